//! The agent's specs as CRI messages. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::SELinuxOptions;

use super::{machine::Machine, pb, users};
use crate::{
    cgroups::Limits,
    constants::CPU_PERIOD_US,
    runtime::{ContainerSpec, Device, Mount, PodIdentity, PortMapping, Profile, Recursive, SandboxSpec},
};

/// The labels that CRI tools know pods and containers by.
pub const POD_NAME: &str = "io.kubernetes.pod.name";
pub const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub const POD_UID: &str = "io.kubernetes.pod.uid";
pub const CONTAINER_NAME: &str = "io.kubernetes.container.name";
/// The node that owns the sandbox: agents that share a runtime leave each other's sandboxes alone.
pub const NODE: &str = "keelstone.io/node";
/// The start's number, for people who look with the runtime's own tools.
const ATTEMPT: &str = "keelstone.io/attempt";
/// The image as the pod's spec names it: the runtime tells another name of the same one.
pub const IMAGE: &str = "keelstone.io/image";

/// Paths that show or change the machine, hidden from containers that are not privileged, as the kubelet does.
const MASKED: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
/// A runtime may cut a larger user id to 32 bits, and so to root's.
const USER_ID_MAX: i64 = (1 << 31) - 1;
const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

fn pod_labels(pod: &PodIdentity) -> [(String, String); 3] {
    [
        (POD_NAME.into(), pod.name.clone()),
        (POD_NAMESPACE.into(), pod.namespace.clone()),
        (POD_UID.into(), pod.uid.clone()),
    ]
}

/// Matches what the agent of this node has started.
pub fn own(node: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(NODE.into(), node.to_owned())])
}

/// `first_user` starts the range of a sandbox with users of its own.
fn namespaces(spec: &SandboxSpec, first_user: Option<u32>) -> pb::NamespaceOption {
    let node_or =
        |on_node: bool, other: pb::NamespaceMode| if on_node { pb::NamespaceMode::Node } else { other } as i32;
    let pid = if spec.share_process_namespace { pb::NamespaceMode::Pod } else { pb::NamespaceMode::Container };
    pb::NamespaceOption {
        network: node_or(spec.host_network, pb::NamespaceMode::Pod),
        pid: node_or(spec.host_pid, pid),
        ipc: node_or(spec.host_ipc, pb::NamespaceMode::Pod),
        userns_options: first_user.map(users::namespace),
        ..Default::default()
    }
}

/// The namespaces of a container: an ephemeral one may share the processes of another.
fn namespaces_of_container(
    sandbox: &SandboxSpec,
    spec: &ContainerSpec,
    first_user: Option<u32>,
) -> pb::NamespaceOption {
    let shared = namespaces(sandbox, first_user);
    match spec.target_id.split_once("://") {
        None => shared,
        Some((_, target)) => {
            pb::NamespaceOption { pid: pb::NamespaceMode::Target as i32, target_id: target.to_owned(), ..shared }
        }
    }
}

fn profile(profile: &Profile) -> pb::SecurityProfile {
    use pb::security_profile::ProfileType;
    let (kind, local) = match profile {
        Profile::Unconfined => (ProfileType::Unconfined, ""),
        Profile::RuntimeDefault => (ProfileType::RuntimeDefault, ""),
        Profile::Localhost(name) => (ProfileType::Localhost, name.as_str()),
    };
    pb::SecurityProfile { profile_type: kind as i32, localhost_ref: local.to_owned() }
}

fn se_linux(options: &SELinuxOptions) -> pb::SeLinuxOption {
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    pb::SeLinuxOption {
        user: text(&options.user),
        role: text(&options.role),
        r#type: text(&options.type_),
        level: text(&options.level),
    }
}

/// Also for a running container that is given more or less.
pub fn resources(limits: &Limits) -> pb::LinuxContainerResources {
    pb::LinuxContainerResources {
        cpu_period: CPU_PERIOD_US,
        cpu_quota: if limits.cpu_quota_us > 0 { limits.cpu_quota_us } else { -1 },
        cpu_shares: limits.cpu_shares,
        memory_limit_in_bytes: limits.memory_bytes,
        ..Default::default()
    }
}

pub fn sandbox(spec: &SandboxSpec, node: &str, cgroup: &str, first_user: Option<u32>) -> pb::PodSandboxConfig {
    let dns = !(spec.dns_servers.is_empty() && spec.dns_searches.is_empty() && spec.dns_options.is_empty());
    let seccomp = if spec.privileged { Profile::Unconfined } else { Profile::RuntimeDefault };
    let mut labels = spec.labels.clone();
    labels.extend(pod_labels(&spec.pod));
    labels.extend(own(node));
    let mut annotations = spec.annotations.clone();
    // The agent takes this one for its own word, so a pod must not set it.
    annotations.remove(users::FIRST_USER);
    annotations.extend(first_user.map(|first| (users::FIRST_USER.to_owned(), first.to_string())));
    pb::PodSandboxConfig {
        metadata: Some(pb::PodSandboxMetadata {
            name: spec.pod.name.clone(),
            uid: spec.pod.uid.clone(),
            namespace: spec.pod.namespace.clone(),
            attempt: spec.attempt,
        }),
        // On the host's network it keeps the host's name.
        hostname: if spec.host_network { String::new() } else { spec.hostname.clone() },
        log_directory: spec.log_dir.display().to_string(),
        dns_config: dns.then(|| pb::DnsConfig {
            servers: spec.dns_servers.clone(),
            searches: spec.dns_searches.clone(),
            options: spec.dns_options.clone(),
        }),
        port_mappings: if spec.host_network { Vec::new() } else { spec.port_mappings.iter().map(port).collect() },
        labels,
        annotations,
        linux: Some(pb::LinuxPodSandboxConfig {
            cgroup_parent: cgroup.to_owned(),
            security_context: Some(pb::LinuxSandboxSecurityContext {
                namespace_options: Some(namespaces(spec, first_user)),
                privileged: spec.privileged,
                seccomp: Some(profile(&seccomp)),
                selinux_options: spec.se_linux.as_ref().map(se_linux),
            }),
            sysctls: spec.sysctls.clone(),
            ..Default::default()
        }),
    }
}

/// An image by its name or id, and by the name that the pod has for it; that is empty where no pod is concerned.
pub fn image_spec(image: &str, in_pod: &str) -> pb::ImageSpec {
    pb::ImageSpec { image: image.to_owned(), user_specified_image: in_pod.to_owned() }
}

fn port(mapping: &PortMapping) -> pb::PortMapping {
    let protocol = match mapping.protocol.as_str() {
        "UDP" => pb::Protocol::Udp,
        "SCTP" => pb::Protocol::Sctp,
        _ => pb::Protocol::Tcp,
    };
    pb::PortMapping {
        protocol: protocol as i32,
        container_port: i32::from(mapping.container_port),
        host_port: i32::from(mapping.host_port),
        host_ip: mapping.host_ip.clone(),
    }
}

fn mount(mount: &Mount, machine: &Machine, first_user: Option<u32>) -> pb::Mount {
    // Files keep their owners as the pod sees them, although its users are others on the node.
    let users = first_user.map(users::namespace).unwrap_or_default();
    let propagation = match mount.propagation.as_str() {
        "HostToContainer" => pb::MountPropagation::PropagationHostToContainer,
        "Bidirectional" => pb::MountPropagation::PropagationBidirectional,
        _ => pb::MountPropagation::PropagationPrivate,
    };
    pb::Mount {
        container_path: mount.container_path.clone(),
        host_path: mount.host_path.display().to_string(),
        readonly: mount.read_only,
        selinux_relabel: mount.relabel,
        propagation: propagation as i32,
        recursive_read_only: match mount.recursive_read_only {
            Recursive::No => false,
            Recursive::IfPossible => machine.features.recursive_read_only,
            Recursive::Must => true,
        },
        image: mount.image.as_ref().map(|image| image_spec(&image.name, &image.name)),
        image_sub_path: mount.image.as_ref().map(|image| image.sub_path.clone()).unwrap_or_default(),
        uid_mappings: users.uids,
        gid_mappings: users.gids,
    }
}

fn device(device: &Device) -> pb::Device {
    pb::Device {
        container_path: device.container_path.clone(),
        host_path: device.host_path.display().to_string(),
        permissions: device.permissions.clone(),
    }
}

/// The user that the container runs as if its spec names none: from its image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageUser {
    pub uid: Option<i64>,
    pub name: String,
}

impl ImageUser {
    /// Why a container that must not be root cannot be started, as the kubelet says it.
    pub fn non_root_violation(&self, spec: &ContainerSpec) -> Option<String> {
        if !spec.run_as_non_root {
            return None;
        }
        match (spec.run_as_user, self.uid) {
            (Some(0), _) => Some("container's runAsUser breaks non-root policy".into()),
            (Some(_), _) => None,
            (None, _) if !self.name.is_empty() => Some(format!(
                "container has runAsNonRoot and image has non-numeric user ({}), cannot verify user is non-root",
                self.name
            )),
            (None, None | Some(0)) => Some("container has runAsNonRoot and image will run as root".into()),
            (None, Some(1..=USER_ID_MAX)) => None,
            (None, Some(uid)) => Some(format!(
                "container has runAsNonRoot and image has an invalid user id ({uid}): it must be from 1 to {USER_ID_MAX}"
            )),
        }
    }
}

/// `image` is the image's id.
pub fn container(
    sandbox: &SandboxSpec,
    spec: &ContainerSpec,
    image: &str,
    user: &ImageUser,
    machine: &Machine,
    first_user: Option<u32>,
) -> pb::ContainerConfig {
    let mut labels = BTreeMap::from(pod_labels(&sandbox.pod));
    labels.insert(CONTAINER_NAME.into(), spec.name.clone());
    let mut annotations = spec.annotations.clone();
    annotations.insert(ATTEMPT.to_owned(), spec.attempt.to_string());
    annotations.insert(IMAGE.to_owned(), spec.image.clone());
    let envs = spec.env.iter().map(|(key, value)| pb::KeyValue { key: key.clone(), value: value.clone() });
    pb::ContainerConfig {
        metadata: Some(pb::ContainerMetadata { name: spec.name.clone(), attempt: spec.attempt }),
        image: Some(image_spec(image, &spec.image)),
        command: spec.command.clone(),
        args: spec.args.clone(),
        working_dir: spec.working_dir.clone(),
        envs: envs.collect(),
        mounts: spec.mounts.iter().map(|m| mount(m, machine, first_user)).collect(),
        devices: spec.devices.iter().map(device).collect(),
        cdi_devices: spec.cdi_devices.iter().map(|name| pb::CdiDevice { name: name.clone() }).collect(),
        labels,
        annotations,
        log_path: spec.log_path.clone(),
        stdin: spec.stdin,
        stdin_once: spec.stdin_once,
        tty: spec.tty,
        linux: Some(pb::LinuxContainerConfig {
            resources: Some(container_resources(spec, machine)),
            security_context: Some(security(sandbox, spec, user, machine, first_user)),
        }),
    }
}

fn container_resources(spec: &ContainerSpec, machine: &Machine) -> pb::LinuxContainerResources {
    let limits =
        Limits { cpu_shares: spec.cpu_shares, cpu_quota_us: spec.cpu_quota_us, memory_bytes: spec.memory_limit_bytes };
    let huge_pages = machine.huge_page_sizes.iter().map(|size| pb::HugepageLimit {
        page_size: size.clone(),
        limit: spec.huge_page_limits_bytes.get(size).copied().unwrap_or(0),
    });
    let mut unified = BTreeMap::new();
    if machine.is_unified {
        // The kernel ends the whole container, not the one process that happened to be in its way.
        unified.insert("memory.oom.group".to_owned(), "1".to_owned());
        if machine.has_swap_limits {
            unified.insert("memory.swap.max".to_owned(), "0".to_owned());
        }
    }
    // Memory and swap together: no container swaps.
    let no_swap = if machine.has_swap_limits && !machine.is_unified { spec.memory_limit_bytes } else { 0 };
    pb::LinuxContainerResources {
        oom_score_adj: spec.oom_score_adj,
        hugepage_limits: huge_pages.collect(),
        unified,
        memory_swap_limit_in_bytes: no_swap,
        ..resources(&limits)
    }
}

fn security(
    sandbox: &SandboxSpec,
    spec: &ContainerSpec,
    user: &ImageUser,
    machine: &Machine,
    first_user: Option<u32>,
) -> pb::LinuxContainerSecurityContext {
    let id = |value: i64| pb::Int64Value { value };
    let paths = |paths: &[&str]| match spec.privileged || spec.unmasked {
        true => Vec::new(),
        false => paths.iter().map(|p| (*p).to_owned()).collect(),
    };
    let masked: Vec<&str> = MASKED.into_iter().chain(machine.thermal_throttles.iter().map(String::as_str)).collect();
    let uid = spec.run_as_user.or(user.uid);
    // A group counts only beside a user; a container without a user runs as root.
    let uid = uid.or(spec.run_as_group.filter(|_| user.name.is_empty()).map(|_| 0));
    pb::LinuxContainerSecurityContext {
        capabilities: Some(pb::Capability {
            add_capabilities: spec.add_capabilities.clone(),
            drop_capabilities: spec.drop_capabilities.clone(),
        }),
        privileged: spec.privileged,
        namespace_options: Some(namespaces_of_container(sandbox, spec, first_user)),
        run_as_user: uid.map(id),
        run_as_group: spec.run_as_group.map(id),
        run_as_username: if uid.is_none() { user.name.clone() } else { String::new() },
        readonly_rootfs: spec.read_only_root,
        supplemental_groups: spec.supplemental_groups.clone(),
        no_new_privs: spec.no_new_privileges && !spec.privileged,
        masked_paths: paths(&masked),
        readonly_paths: paths(&READ_ONLY),
        seccomp: Some(profile(if spec.privileged { &Profile::Unconfined } else { &spec.seccomp })),
        apparmor: spec.app_armor.as_ref().filter(|_| !spec.privileged).map(profile),
        selinux_options: spec.se_linux.as_ref().map(se_linux),
        supplemental_groups_policy: i32::from(spec.strict_groups),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_follow_the_pod() {
        let spec = SandboxSpec::default();
        let modes = |spec: &SandboxSpec| {
            let n = namespaces(spec, None);
            (n.network, n.pid, n.ipc)
        };
        assert_eq!(modes(&spec), (0, 1, 0));
        assert_eq!(modes(&SandboxSpec { share_process_namespace: true, ..spec.clone() }), (0, 0, 0));
        let host = SandboxSpec { host_network: true, host_pid: true, host_ipc: true, ..spec };
        assert_eq!(modes(&host), (2, 2, 2));
    }

    #[test]
    fn a_sandbox_is_known_by_its_labels_and_name() {
        let pod = PodIdentity { uid: "u1".into(), namespace: "ns".into(), name: "web".into() };
        let labels = BTreeMap::from([("app".to_owned(), "web".to_owned()), (POD_UID.to_owned(), "wrong".to_owned())]);
        let spec = SandboxSpec { pod, attempt: 2, labels, hostname: "web".into(), ..SandboxSpec::default() };
        let config = sandbox(&spec, "w1", "/kubepods/podu1", Some(65_536));
        let labels: Vec<String> = config.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(
            labels,
            [
                "app=web",
                "io.kubernetes.pod.name=web",
                "io.kubernetes.pod.namespace=ns",
                "io.kubernetes.pod.uid=u1",
                "keelstone.io/node=w1"
            ]
        );
        assert_eq!(config.metadata.unwrap().attempt, 2);
        let linux = config.linux.unwrap();
        assert_eq!(linux.cgroup_parent, "/kubepods/podu1");
        let users = linux.security_context.unwrap().namespace_options.unwrap().userns_options.unwrap();
        assert_eq!((users.uids[0].host_id, users.gids[0].length), (65_536, 65_536));
        assert_eq!(config.annotations.get("keelstone.io/first-user-id").map(String::as_str), Some("65536"));
        assert!(config.dns_config.is_none());
    }

    #[test]
    fn a_container_that_must_not_be_root_is_not() {
        let asks = |user: Option<i64>| ContainerSpec { run_as_non_root: true, run_as_user: user, ..Default::default() };
        let image = |uid: Option<i64>, name: &str| ImageUser { uid, name: name.into() };
        assert_eq!(image(None, "").non_root_violation(&ContainerSpec::default()), None);
        assert_eq!(image(None, "").non_root_violation(&asks(Some(1))), None);
        assert_eq!(image(Some((1 << 31) - 1), "").non_root_violation(&asks(None)), None);
        assert!(image(Some(-1), "").non_root_violation(&asks(None)).is_some());
        assert_eq!(image(Some(5), "").non_root_violation(&asks(None)), None);
        for (image, user, said) in [
            (image(Some(5), ""), Some(0), "container's runAsUser breaks non-root policy"),
            (image(None, ""), None, "container has runAsNonRoot and image will run as root"),
            (
                image(Some(1 << 31), ""),
                None,
                "container has runAsNonRoot and image has an invalid user id (2147483648): it must be from 1 to 2147483647",
            ),
            (image(Some(0), ""), None, "container has runAsNonRoot and image will run as root"),
            (
                image(None, "www"),
                None,
                "container has runAsNonRoot and image has non-numeric user (www), cannot verify user is non-root",
            ),
        ] {
            assert_eq!(image.non_root_violation(&asks(user)).as_deref(), Some(said));
        }
    }

    #[test]
    fn a_container_names_its_image_also_as_the_pod_does() {
        let spec = ContainerSpec { image: "nginx".into(), ..ContainerSpec::default() };
        let (sandbox, user, machine) = Default::default();
        let image = container(&sandbox, &spec, "sha256:1", &user, &machine, None).image.unwrap();
        assert_eq!([image.image, image.user_specified_image], ["sha256:1", "nginx"]);
    }

    #[test]
    fn privileges_lift_what_confines() {
        let throttle = "/sys/devices/system/cpu/cpu0/thermal_throttle".to_owned();
        let machine = Machine { thermal_throttles: vec![throttle.clone()], ..Machine::default() };
        let plain = security(&SandboxSpec::default(), &ContainerSpec::default(), &ImageUser::default(), &machine, None);
        assert_eq!(plain.masked_paths[MASKED.len()..], [throttle]);
        let spec = ContainerSpec {
            privileged: true,
            no_new_privileges: true,
            seccomp: Profile::RuntimeDefault,
            ..ContainerSpec::default()
        };
        let lifted = security(&SandboxSpec::default(), &spec, &ImageUser::default(), &machine, None);
        assert!(lifted.masked_paths.is_empty() && !lifted.no_new_privs);
        assert_eq!(lifted.seccomp, Some(profile(&Profile::Unconfined)));
        // A group alone would be refused by the runtime.
        let grouped = ContainerSpec { run_as_group: Some(7), ..ContainerSpec::default() };
        let grouped = security(&SandboxSpec::default(), &grouped, &ImageUser::default(), &machine, None);
        assert_eq!(grouped.run_as_user, Some(pb::Int64Value { value: 0 }));
    }

    #[test]
    fn what_the_machine_can_is_asked_for() {
        let spec = ContainerSpec {
            memory_limit_bytes: 1 << 20,
            cpu_shares: 2,
            huge_page_limits_bytes: BTreeMap::from([("2MB".to_owned(), 4 << 20)]),
            ..ContainerSpec::default()
        };
        let mut machine =
            Machine { huge_page_sizes: vec!["2MB".into(), "1GB".into()], has_swap_limits: true, ..Machine::default() };
        let old = container_resources(&spec, &machine);
        assert_eq!((old.memory_swap_limit_in_bytes, old.unified.len(), old.cpu_quota), (1 << 20, 0, -1));
        let pages: Vec<(&str, u64)> = old.hugepage_limits.iter().map(|l| (l.page_size.as_str(), l.limit)).collect();
        assert_eq!(pages, [("2MB", 4 << 20), ("1GB", 0)]);
        machine.is_unified = true;
        let new = container_resources(&spec, &machine);
        assert_eq!((new.memory_swap_limit_in_bytes, new.unified["memory.swap.max"].as_str()), (0, "0"));
        let asked = |recursive| {
            let volume = Mount { recursive_read_only: recursive, ..Mount::default() };
            mount(&volume, &machine, None).recursive_read_only
        };
        assert_eq!([Recursive::No, Recursive::IfPossible, Recursive::Must].map(asked), [false, false, true]);
    }
}
