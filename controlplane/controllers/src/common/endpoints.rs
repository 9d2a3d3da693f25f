//! The logic that Endpoints and EndpointSlices share: which pods and ports stand behind a Service.

use k8s_openapi::{
    api::core::v1::{Node, ObjectReference, Pod, Service, ServicePort},
    apimachinery::pkg::util::intstr::IntOrString,
};
use keelstone_client::{Object, Store};
use keelstone_machinery::selector::LabelSelector;
use std::{cell::LazyCell, collections::BTreeMap};

use super::{pods, selector};

/// A label of Endpoints and EndpointSlices of headless Services.
pub const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// One port that a pod serves for a Service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub name: String,
    pub port: i32,
    pub protocol: String,
    pub app_protocol: Option<String>,
}

/// The pods that a Service selects by `spec.selector`; `None` if its endpoints are not this controller's task.
pub fn selector_of(service: &Service) -> Option<LabelSelector> {
    Some(LabelSelector::from_map(&serde_json::to_value(selected_labels(service)?).unwrap_or_default()))
}

fn selected_labels(service: &Service) -> Option<&BTreeMap<String, String>> {
    let spec = service.spec.as_ref().filter(|spec| spec.type_.as_deref() != Some("ExternalName"))?;
    spec.selector.as_ref().filter(|selector| !selector.is_empty())
}

pub fn is_headless(service: &Service) -> bool {
    let address = service.spec.as_ref().and_then(|spec| spec.cluster_ip.as_deref());
    address == Some("None")
}

/// Whether the Service counts pods that are not ready as ready (`publishNotReadyAddresses`).
pub fn publishes_not_ready(service: &Service) -> bool {
    service.spec.as_ref().and_then(|spec| spec.publish_not_ready_addresses) == Some(true)
}

/// The pod's own name in the Service's domain, if it has one.
pub fn hostname(pod: &Pod, service: &Service) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let in_domain = spec.subdomain.as_deref() == Some(service.name());
    spec.hostname.clone().filter(|hostname| in_domain && !hostname.is_empty())
}

pub fn reference(pod: &Pod) -> ObjectReference {
    ObjectReference {
        kind: Some("Pod".to_owned()),
        namespace: Some(pod.namespace().to_owned()),
        name: Some(pod.name().to_owned()),
        uid: Some(pod.uid().to_owned()),
        ..ObjectReference::default()
    }
}

/// The pod's addresses of one family.
pub fn addresses(pod: &Pod, ipv6: bool) -> Vec<String> {
    let Some(status) = &pod.status else { return Vec::new() };
    let mut all: Vec<String> = status.pod_ips.iter().flatten().map(|ip| ip.ip.clone()).collect();
    if all.is_empty() {
        all.extend(status.pod_ip.clone());
    }
    all.retain(|ip| !ip.is_empty() && ip.contains(':') == ipv6);
    all
}

/// The ports of the Service that this pod serves: a target port that is named, but not among the pod's, is
/// left out.
pub fn ports(service: &Service, pod: &Pod) -> Vec<Port> {
    let all = service.spec.as_ref().and_then(|spec| spec.ports.as_ref());
    let named = LazyCell::new(|| named_ports(pod));
    let find = |name: &str, protocol: &str| named.get(&(name, protocol)).copied();
    let mut ports: Vec<Port> = all.into_iter().flatten().filter_map(|port| resolve(port, find)).collect();
    ports.sort();
    ports
}

fn resolve(port: &ServicePort, named_port: impl Fn(&str, &str) -> Option<i32>) -> Option<Port> {
    let protocol = port.protocol.clone().unwrap_or_else(|| "TCP".to_owned());
    let number = match &port.target_port {
        None | Some(IntOrString::Int(0)) => port.port,
        Some(IntOrString::Int(number)) => *number,
        Some(IntOrString::String(name)) => named_port(name, &protocol)?,
    };
    let name = port.name.clone().unwrap_or_default();
    Some(Port { name, port: number, protocol, app_protocol: port.app_protocol.clone() })
}

/// The pod's port numbers by name and protocol. If several containers use a name, the first counts.
fn named_ports(pod: &Pod) -> BTreeMap<(&str, &str), i32> {
    let mut named = BTreeMap::new();
    let Some(spec) = &pod.spec else { return named };
    // Of the init containers only sidecars, which keep running, serve anything.
    let sidecars = spec.init_containers.iter().flatten().filter(|c| c.restart_policy.as_deref() == Some("Always"));
    let ports = spec.containers.iter().chain(sidecars).flat_map(|container| container.ports.iter().flatten());
    for port in ports {
        if let Some(name) = port.name.as_deref() {
            named.entry((name, port.protocol.as_deref().unwrap_or("TCP"))).or_insert(port.container_port);
        }
    }
    named
}

/// The Services that a pod may stand behind.
pub fn services_of(pod: &Pod, services: &Store<Service>) -> Vec<String> {
    let matches = |service: &Service| selected_labels(service).is_some_and(|labels| selector::has_labels(pod, labels));
    services.list_in(pod.namespace()).iter().filter(|service| matches(service)).map(|service| service.key()).collect()
}

/// Maps each node that `matters` to the keys of the Services that have pods on it.
pub(crate) fn services_on(
    pods: &Store<Pod>,
    services: &Store<Service>,
    matters: fn(&Node) -> bool,
) -> impl Fn(&Node) -> Vec<String> + use<> {
    pods::add_indexes(pods);
    let (pods, services) = (pods.clone(), services.clone());
    move |node| {
        let on_node = if matters(node) { pods.by_index(pods::BY_NODE, node.name()) } else { Vec::new() };
        on_node.iter().flat_map(|pod| services_of(pod, &services)).collect()
    }
}

/// A Service's labels without the labels that controllers own.
pub fn labels_of(service: &Service) -> BTreeMap<String, String> {
    let mut labels = service.metadata.labels.clone().unwrap_or_default();
    labels.remove(HEADLESS_LABEL);
    if is_headless(service) {
        labels.insert(HEADLESS_LABEL.to_owned(), String::new());
    }
    labels
}

/// Whether a pod has, or had until its end began, something to serve.
pub fn serves(pod: &Pod) -> bool {
    !pods::is_finished(pod) && !pods::node_name(pod).is_empty()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    /// Compared each with each, these ports take minutes.
    #[test]
    fn many_named_ports_are_resolved_and_the_first_of_a_name_counts() {
        let each = |port: fn(u16) -> Value| (1..=u16::MAX).map(port).collect::<Value>();
        let own = each(|number| json!({"name": format!("p{number}"), "containerPort": number}));
        let wanted = each(|number| json!({"port": number, "targetPort": format!("p{}", u32::from(number) + 65_533)}));
        let later =
            json!([{"name": "p65535", "containerPort": 1}, {"name": "p65536", "containerPort": 2, "protocol": "UDP"}]);
        let pod = json!({"spec": {"containers": [{"name": "a", "ports": own}, {"name": "b", "ports": later}]}});
        let found = ports(&from_value(json!({"spec": {"ports": wanted}})).unwrap(), &from_value(pod).unwrap());
        assert_eq!(found.iter().map(|port| port.port).collect::<Vec<_>>(), [65_534, 65_535]);
    }
}
