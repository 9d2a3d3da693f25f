//! The kubelet's admission: whether a pod may run on this node at all. What the agent does not implement is
//! refused here, with an event and a failed phase, and never run without it.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{Container, ContainerPort, Node, Pod, PodSpec, Volume};
use keelstone_client::Object;
use keelstone_machinery::constants::SAFE_SYSCTLS;
use keelstone_pki::KeyKind;
use keelstone_placement::{NodeLabels, selects_node, untolerated};

use crate::{
    cgroups::{Qos, amounts, is_critical},
    config::Capacity,
    eviction::signals::Condition,
    statics::is_static,
    volumes::{key_kind, used_volumes},
};

/// The pods and the node's state against which a new pod is checked for admission.
pub struct AdmitContext {
    /// The other pods of this node that are not being deleted.
    pub others: Vec<Arc<Pod>>,
    pub node: Option<Arc<Node>>,
    pub capacity: Capacity,
    /// Kernel parameters that the operator allows beside the safe ones.
    pub allowed_sysctls: Vec<String>,
    /// The node is shutting down.
    pub goes_down: bool,
    /// The node's pressure conditions: the resources that it runs short of.
    pub pressure: Vec<Condition>,
}

/// Reason and message of the refusal, if the pod is refused.
pub fn refusal(pod: &Pod, context: &AdmitContext) -> Option<(String, String)> {
    let spec = pod.spec.as_ref()?;
    if context.goes_down {
        return Some(("NodeShutdown".into(), "Pod was rejected as the node is shutting down.".into()));
    }
    if pod.label("kubernetes.io/os").is_some_and(|os| os != "linux") {
        let message = "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
        return Some(("PodOSSelectorNodeLabelDoesNotMatch".into(), message.into()));
    }
    if spec.os.as_ref().is_some_and(|os| os.name != "linux") {
        let message = "Failed to admit pod as the OS field doesn't match node OS";
        return Some(("PodOSNotSupported".into(), message.into()));
    }
    if let Some(what) = not_implemented(spec) {
        return Some(("UnsupportedPodSpec".into(), format!("this node does not implement {what}")));
    }
    if let Some(name) = unsafe_sysctl(spec, &context.allowed_sysctls) {
        return Some(("SysctlForbidden".into(), format!("this node does not allow the sysctl {name}")));
    }
    if !context.pressure.is_empty() && !is_critical(pod) && !bears(pod, &context.pressure) {
        let names: Vec<&str> = context.pressure.iter().map(|condition| condition.name()).collect();
        return Some(("Evicted".into(), format!("The node had condition: [{}]. ", names.join(" "))));
    }
    if let Some((reason, why)) = context.node.as_ref().and_then(|node| wrong_node(pod, node)) {
        return Some((reason.into(), format!("Predicate {reason} failed: {why}")));
    }
    if takes_ports(pod, context) {
        let message = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports";
        return Some(("NodePorts".into(), message.into()));
    }
    no_room(pod, context)
}

/// Whether the pod is admitted despite pressure: memory pressure alone refuses only BestEffort pods that do
/// not tolerate it.
fn bears(pod: &Pod, pressure: &[Condition]) -> bool {
    let tolerations = pod.spec.iter().flat_map(|s| s.tolerations.iter().flatten());
    let mut tolerates = tolerations.filter(|t| t.effect.as_deref().is_none_or(|e| e.is_empty() || e == "NoSchedule"));
    let of_memory = |key: Option<&str>| matches!(key, None | Some("" | "node.kubernetes.io/memory-pressure"));
    pressure == [Condition::Memory]
        && (Qos::of(pod) != Qos::BestEffort || tolerates.any(|t| of_memory(t.key.as_deref())))
}

/// Whether a `hostPort` of the pod is in use. The scheduler checks that too, but not all pods come from it.
fn takes_ports(pod: &Pod, context: &AdmitContext) -> bool {
    let taken: Vec<HostPort> = context.others.iter().filter(|p| !ended(p)).flat_map(|p| host_ports(p)).collect();
    let meets = |a: &HostPort, b: &HostPort| {
        let everywhere = |ip: &str| matches!(ip, "" | "0.0.0.0" | "::");
        (a.protocol, a.port) == (b.protocol, b.port) && (a.ip == b.ip || everywhere(a.ip) || everywhere(b.ip))
    };
    host_ports(pod).iter().any(|wanted| taken.iter().any(|t| meets(wanted, t)))
}

struct HostPort<'a> {
    protocol: &'a str,
    ip: &'a str,
    port: i32,
}

fn host_ports(pod: &Pod) -> Vec<HostPort<'_>> {
    let containers = pod.spec.iter().flat_map(amounts::long_running);
    containers.flat_map(|c| c.ports.iter().flatten()).filter_map(host_port).collect()
}

fn host_port(port: &ContainerPort) -> Option<HostPort<'_>> {
    let (protocol, ip) = (port.protocol.as_deref().unwrap_or("TCP"), port.host_ip.as_deref().unwrap_or(""));
    Some(HostPort { protocol, ip, port: port.host_port.filter(|port| *port > 0)? })
}

/// The first feature in the spec that the agent does not implement.
fn not_implemented(spec: &PodSpec) -> Option<String> {
    used_volumes(spec).find_map(unsupported_volume).or_else(|| {
        let inits = spec.init_containers.iter().flatten();
        inits.chain(&spec.containers).find_map(unsupported_in_container)
    })
}

fn unsupported_volume(volume: &Volume) -> Option<String> {
    let known = volume.empty_dir.is_some()
        || volume.host_path.is_some()
        || volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
        || volume.image.is_some()
        || volume.nfs.is_some()
        || volume.csi.is_some()
        || volume.persistent_volume_claim.is_some()
        || volume.ephemeral.is_some();
    let projected = volume.projected.iter().flat_map(|p| p.sources.iter().flatten());
    let certificates = projected.into_iter().filter_map(|s| s.pod_certificate.as_ref());
    let foreign = certificates.into_iter().find(|c| key_kind(&c.key_type) == KeyKind::Unknown);
    let no = |asked: bool, what: &str| asked.then(|| format!("the {what} of volume {}", volume.name));
    no(!known, "type").or_else(|| foreign.map(|c| format!("the {} key of volume {}", c.key_type, volume.name)))
}

fn unsupported_in_container(container: &Container) -> Option<String> {
    let probes = [&container.liveness_probe, &container.readiness_probe, &container.startup_probe];
    let encrypted = |mode: Option<&str>| mode.is_some_and(|mode| mode != "Plaintext");
    if probes.into_iter().flatten().any(|p| p.grpc.as_ref().is_some_and(|g| encrypted(g.mode.as_deref()))) {
        return Some(format!("the gRPC probe over TLS of container {}", container.name));
    }
    let mut rules = container.restart_policy_rules.iter().flatten();
    let is_unknown = rules.any(|rule| !matches!(rule.action.as_str(), "Restart" | "RestartAllContainers"));
    is_unknown.then(|| format!("the restart rules of container {}", container.name))
}

/// The first sysctl that is neither safe nor allowed.
fn unsafe_sysctl(spec: &PodSpec, allowed: &[String]) -> Option<String> {
    let sysctls = spec.security_context.iter().flat_map(|s| s.sysctls.iter().flatten());
    let fits = |name: &str| {
        let own = |pattern: &String| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == pattern,
        };
        SAFE_SYSCTLS.contains(&name) || allowed.iter().any(own)
    };
    for sysctl in sysctls {
        // Some write them with slashes.
        let name = sysctl.name.replace('/', ".");
        let of_host = name.starts_with("net.") && spec.host_network == Some(true);
        let of_ipc = (name.starts_with("kernel.") || name.starts_with("fs.mqueue.")) && spec.host_ipc == Some(true);
        if !fits(&name) || of_host || of_ipc {
            return Some(name);
        }
    }
    None
}

/// Reason and cause, if the node's labels or taints keep a new pod away. One that was admitted before stays, also after a
/// reboot.
pub fn wrong_node(pod: &Pod, node: &Node) -> Option<(&'static str, &'static str)> {
    let spec = pod.spec.as_ref().filter(|_| pod.status.as_ref().is_none_or(|status| status.start_time.is_none()))?;
    let labels = node.metadata.labels.clone().unwrap_or_default();
    if !selects_node(spec, NodeLabels { name: node.name(), labels: &labels }) {
        return Some(("NodeAffinity", "node(s) didn't match Pod's node affinity/selector"));
    }
    let taints = node.spec.as_ref()?.taints.as_deref().filter(|_| !is_static(pod))?;
    untolerated(spec.tolerations.as_deref().unwrap_or_default(), taints, &["NoExecute"])?;
    Some(("TaintToleration", "node(s) had taints that the pod didn't tolerate"))
}

/// The pods that must end so that a critical one has room; none if that would not be enough. Guaranteed pods are the first
/// to be spared, BestEffort pods the last.
pub fn victims(pod: &Pod, context: &AdmitContext) -> Vec<Arc<Pod>> {
    let (mut staying, mut candidates): (Vec<_>, Vec<_>) =
        context.others.iter().filter(|other| !ended(other)).cloned().partition(|other| is_critical(other));
    if !is_critical(pod) || lacks_room(pod, &staying, &context.capacity).is_some() {
        return Vec::new();
    }
    candidates.sort_by_key(|other| (Qos::of(other) != Qos::Guaranteed, Qos::of(other) == Qos::BestEffort));
    let mut victims = Vec::new();
    for candidate in candidates {
        staying.push(candidate);
        if lacks_room(pod, &staying, &context.capacity).is_some() {
            victims.extend(staying.pop());
        }
    }
    victims
}

/// Checks that the pod's requests fit, as the scheduler did: two schedulers, or a binding by hand, may have
/// overcommitted the node.
pub fn no_room(pod: &Pod, context: &AdmitContext) -> Option<(String, String)> {
    lacks_room(pod, &context.others, &context.capacity)
}

fn lacks_room(pod: &Pod, others: &[Arc<Pod>], capacity: &Capacity) -> Option<(String, String)> {
    let live: Vec<&Arc<Pod>> = others.iter().filter(|p| !ended(p)).collect();
    if live.len() + 1 > capacity.pods {
        let message = format!(
            "Node didn't have enough resource: pods, requested: 1, used: {}, capacity: {}",
            live.len(),
            capacity.pods
        );
        return Some(("OutOfpods".into(), message));
    }
    let Capacity { cpu_millis, memory_bytes, ephemeral_storage_bytes, .. } = *capacity;
    for (resource, capacity) in [
        ("cpu", i128::from(cpu_millis)),
        ("memory", i128::from(memory_bytes) * 1000),
        ("ephemeral-storage", i128::from(ephemeral_storage_bytes) * 1000),
    ] {
        let requested = |pod: &Pod| pod.spec.as_ref().map_or(0, |spec| amounts::requested(spec, resource));
        let wanted = requested(pod);
        let used: i128 = live.iter().map(|p| requested(p)).sum();
        if wanted > 0 && used + wanted > capacity {
            let message = format!(
                "Node didn't have enough resource: {resource}, requested: {wanted}, used: {used}, capacity: {capacity}"
            );
            return Some((format!("OutOf{resource}"), message));
        }
    }
    None
}

fn ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::config::AgentConfig;

    fn reason(spec: Value, others: &[Value]) -> Option<String> {
        reason_under(spec, others, &[])
    }

    fn reason_under(spec: Value, others: &[Value], pressure: &[Condition]) -> Option<String> {
        let pod = |spec: &Value| -> Pod {
            let mut spec = spec.clone();
            if spec["containers"].is_null() {
                spec["containers"] = json!([]);
            }
            serde_json::from_value(json!({"spec": spec})).unwrap()
        };
        let context = AdmitContext {
            others: others.iter().map(|spec| Arc::new(pod(spec))).collect(),
            node: None,
            capacity: AgentConfig::example().capacity,
            allowed_sysctls: vec!["net.core.*".into()],
            goes_down: false,
            pressure: pressure.to_vec(),
        };
        refusal(&pod(&spec), &context).map(|(reason, _)| reason)
    }

    #[test]
    fn sidecars_and_overhead_take_room() {
        let asks = |name: &str, cpu: &str| json!({"name": name, "resources": {"requests": {"cpu": cpu}}});
        let mut sidecar = asks("s", "2");
        sidecar["restartPolicy"] = json!("Always");
        let spec = json!({"containers": [asks("c", "1")], "initContainers": [sidecar], "overhead": {"cpu": "500m"}});
        assert_eq!(reason(spec.clone(), &[]), None);
        assert_eq!(
            reason(json!({"containers": [asks("c", "600m")]}), std::slice::from_ref(&spec)).as_deref(),
            Some("OutOfcpu")
        );
        assert_eq!(reason(json!({"containers": [asks("c", "500m")]}), &[spec]), None);
    }

    #[test]
    fn a_pod_may_ask_for_resources_that_only_claims_serve() {
        let asked = json!({"example.com/gpu": "1", "deviceclass.resource.kubernetes.io/nic": "2"});
        let container = json!({"name": "c", "resources": {"requests": asked, "limits": asked}});
        assert_eq!(reason(json!({"containers": [container]}), &[]), None);
    }

    #[test]
    fn a_node_that_runs_short_takes_only_who_bears_it() {
        let asks = json!({"containers": [{"name": "c", "resources": {"requests": {"memory": "1Mi"}}}]});
        let tolerates = json!({"tolerations": [{"key": "node.kubernetes.io/memory-pressure", "operator": "Exists"}]});
        let critical = json!({"priority": 2_000_000_000});
        let taken = |spec: &Value, pressure| reason_under(spec.clone(), &[], pressure).is_none();
        let (memory, disk) = ([Condition::Memory], [Condition::Disk]);
        for (spec, under_memory, under_disk) in
            [(json!({}), false, false), (asks, true, false), (tolerates, true, false), (critical, true, true)]
        {
            assert_eq!((taken(&spec, &memory), taken(&spec, &disk)), (under_memory, under_disk), "{spec}");
        }
    }

    #[test]
    fn kernel_parameters_of_others_are_refused() {
        let asks = |name: &str, on_host: bool| {
            let sysctls = json!([{"name": name, "value": "1"}]);
            reason(json!({"hostNetwork": on_host, "securityContext": {"sysctls": sysctls}}), &[])
        };
        for (name, on_host, allowed) in [
            ("net.ipv4.tcp_syncookies", false, true),
            ("net/ipv4/tcp_syncookies", false, true),
            ("net.core.somaxconn", false, true),
            ("net.ipv4.tcp_syncookies", true, false),
            ("kernel.msgmax", false, false),
            ("vm.swappiness", false, false),
        ] {
            assert_eq!(asks(name, on_host).is_none(), allowed, "{name}");
        }
    }

    #[test]
    fn a_sidecar_takes_its_host_port_and_an_init_container_does_not() {
        let ports = json!([{"containerPort": 80, "hostPort": 80}]);
        let init = |policy| json!({"initContainers": [{"name": "i", "ports": ports, "restartPolicy": policy}]});
        let main = json!({"containers": [{"name": "c", "ports": ports}]});
        assert_eq!(reason(main.clone(), &[init(Some("Always"))]).as_deref(), Some("NodePorts"));
        assert_eq!(reason(main, &[init(None)]), None);
    }
}
