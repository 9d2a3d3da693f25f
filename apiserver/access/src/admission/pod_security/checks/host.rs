use super::{
    super::pod::{Pod, counted, items, quoted, text},
    Violation, violation,
};

/// The pod does not share the node's network, processes or memory.
pub fn no_namespaces(pod: Pod<'_>) -> Option<Violation> {
    let shared: Vec<String> = ["hostNetwork", "hostPID", "hostIPC"]
        .into_iter()
        .filter(|name| pod.spec[*name] == true)
        .map(|name| format!("{name}=true"))
        .collect();
    if shared.is_empty() {
        return None;
    }
    violation("host namespaces", shared.join(", "))
}

pub fn no_ports(pod: Pod<'_>) -> Option<Violation> {
    let (containers, ports) = pod.containers_with(|container| {
        let taken = items(&container["ports"]).iter().filter_map(|port| port["hostPort"].as_i64());
        taken.filter(|port| *port != 0).map(|port| port.to_string())
    });
    if containers.is_empty() {
        return None;
    }
    let what = counted("hostPort", "hostPorts", ports.len());
    let ports = ports.into_iter().collect::<Vec<_>>().join(", ");
    violation("hostPort", format!("{containers} {} {what} {ports}", containers.use_or_uses()))
}

/// Probes and hooks ask the container itself: the node would ask others in the pod's name.
pub fn no_other_host_asked(pod: Pod<'_>) -> Option<Violation> {
    const HANDLERS: [&str; 5] =
        ["/livenessProbe", "/readinessProbe", "/startupProbe", "/lifecycle/postStart", "/lifecycle/preStop"];
    let (mut containers, hosts) = pod.containers_with(|container| {
        let handlers = HANDLERS.iter().filter_map(|at| container.pointer(at));
        let asked = handlers.flat_map(|handler| ["httpGet", "tcpSocket"].map(|way| text(&handler[way]["host"])));
        asked.filter(|host| !host.is_empty())
    });
    if containers.is_empty() {
        return None;
    }
    containers.0.sort_unstable();
    let what = counted("probe or lifecycle host", "probe or lifecycle hosts", hosts.len());
    violation("probe or lifecycle host", format!("{containers} {} {what} {}", containers.use_or_uses(), quoted(hosts)))
}
