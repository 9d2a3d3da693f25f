//! A pod's status, from the same view as the plan. Pure.

use k8s_openapi::api::core::v1::{
    Container, ContainerStatus, HostIP, Pod, PodIP, PodStatus, ResourceRequirements, VolumeMount, VolumeMountStatus,
};

use super::{
    conditions::conditions,
    container::{container_status, end_waiting, time},
    memory::{Failure, PodMemory},
    phase::phase,
    resources,
    spec::{container, ephemerals},
    view::View,
};
use crate::runtime::SandboxState;

/// The status of `pod` as it is now. Conditions that others own are kept.
pub fn status(pod: &Pod, sandboxes: &[SandboxState], memory: &PodMemory, host_ip: &str, now_unix_s: i64) -> PodStatus {
    let view = View { pod, sandboxes, memory, now_unix_s };
    let old = pod.status.clone().unwrap_or_default();
    let why = memory.failed.clone();
    let explain = |why: Option<Failure>| {
        why.map_or_else(|| (old.reason.clone(), old.message.clone()), |why| (Some(why.reason), Some(why.message)))
    };
    let start_time = old.start_time.clone().or_else(|| Some(time(memory.began_unix_s.unwrap_or(now_unix_s))));
    let is_rejected = match old.phase.as_deref() {
        Some("Failed") => true,
        Some("Succeeded") => false,
        _ => why.is_some() && memory.allocation.is_none(),
    };
    // A pod that the node has rejected reports only why.
    if is_rejected && sandboxes.is_empty() && old.container_statuses.is_none() {
        let (reason, message) = explain(why);
        let (phase, observed_generation) = (Some("Failed".to_owned()), view.observed_generation());
        return PodStatus { phase, reason, message, start_time, observed_generation, ..old };
    }
    let of = |containers: &[Container]| containers.iter().map(|c| container_status(&view, c)).collect::<Vec<_>>();
    let (mut inits, mut mains) = (of(view.inits()), of(view.mains()));
    mains.sort_by(|a, b| a.name.cmp(&b.name));
    let all: Vec<ContainerStatus> = inits.iter().chain(&mains).cloned().collect();
    let phase = phase(&view, &all);
    // A pod that was refused has never had containers.
    if matches!(phase, "Succeeded" | "Failed") && memory.allocation.is_some() {
        end_waiting(&view, &mut inits, &mut mains);
    }
    let mut ephemeral = of(&ephemerals(pod));
    // One that is added to a pod that has ended never starts.
    ephemeral.retain(|s| !matches!(old.phase.as_deref(), Some("Succeeded" | "Failed")) || view.told(&s.name).is_some());
    for status in &mut ephemeral {
        // Nobody waits for ephemeral containers: they are neither ready nor started.
        (status.ready, status.started) = (false, None);
        status.resources = status.container_id.as_ref().map(|_| ResourceRequirements::default());
    }
    let host_network = pod.spec.as_ref().and_then(|s| s.host_network).unwrap_or(false);
    let pod_ip = match view.sandbox() {
        Some(_) if host_network => Some(host_ip.to_owned()),
        Some(s) => Some(s.ip.clone()).filter(|ip| !ip.is_empty()),
        // The address of a pod that ended stays known.
        None => old.pod_ip.clone().filter(|_| matches!(phase, "Succeeded" | "Failed")),
    };
    let (reason, message) = explain(why.filter(|_| phase == "Failed"));
    let (allocated_resources, resources) = resources::of_pod(&view, phase == "Running");
    PodStatus {
        allocated_resources,
        resources,
        phase: Some(phase.to_owned()),
        conditions: Some(conditions(&view, &old, phase, &all)),
        host_ip: Some(host_ip.to_owned()),
        host_ips: Some(vec![HostIP { ip: host_ip.to_owned() }]),
        pod_ips: pod_ip.clone().map(|ip| vec![PodIP { ip }]),
        pod_ip,
        start_time,
        init_container_statuses: (!inits.is_empty()).then_some(inits),
        container_statuses: Some(mains),
        ephemeral_container_statuses: (!ephemeral.is_empty()).then_some(ephemeral),
        observed_generation: view.observed_generation(),
        reason,
        message,
        ..old
    }
}

/// Adds the containers' mounts to a [`status`]. `is_recursive`: the runtime can make the mounts below one read-only too.
pub fn add_mounts(status: &mut PodStatus, pod: &Pod, is_recursive: bool) {
    let shown = |mount: VolumeMount| {
        let read_only = mount.read_only.filter(|read_only| *read_only);
        let is_enabled = is_recursive && matches!(mount.recursive_read_only.as_deref(), Some("Enabled" | "IfPossible"));
        let recursive_read_only = read_only.map(|_| if is_enabled { "Enabled" } else { "Disabled" }.to_owned());
        let mut shown = VolumeMountStatus { name: mount.name, mount_path: mount.mount_path, ..Default::default() };
        (shown.read_only, shown.recursive_read_only) = (read_only, recursive_read_only);
        shown
    };
    for status in status.init_container_statuses.iter_mut().chain(&mut status.container_statuses).flatten() {
        let mounts = container(pod, &status.name).and_then(|c| c.volume_mounts).filter(|mounts| !mounts.is_empty());
        status.volume_mounts = mounts.map(|mounts| mounts.into_iter().map(shown).collect());
    }
}

/// Adds the second addresses of a pod's sandbox and of its node to a [`status`].
pub fn add_second_family(status: &mut PodStatus, pod: &Pod, of_sandbox: Option<&String>, of_node: Option<&String>) {
    status.host_ips.iter_mut().for_each(|all| all.extend(of_node.map(|ip| HostIP { ip: ip.clone() })));
    let Some(addresses) = &mut status.pod_ips else { return };
    let told =
        pod.status.as_ref().filter(|told| told.pod_ip == status.pod_ip).and_then(|told| told.pod_ips.as_ref()?.get(1));
    // The addresses of a pod that ended stay known.
    let second = if status.pod_ip == status.host_ip { of_node } else { of_sandbox.or(told.map(|told| &told.ip)) };
    addresses.extend(second.map(|ip| PodIP { ip: ip.clone() }));
}
