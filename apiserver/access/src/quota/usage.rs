use std::collections::BTreeMap;

use keelstone_machinery::{
    amounts::{add_to_limits, peak, raise},
    quantity::Quantity,
};
use serde_json::Value;

use super::{
    amounts::{self, Amounts},
    devices,
};

/// Group, version and plural of the kinds whose objects are always followed. Others are counted where a quota names them.
pub const COUNTED: [(&str, &str, &str); 18] = [
    ("", "v1", "configmaps"),
    ("", "v1", "limitranges"),
    ("", "v1", "persistentvolumeclaims"),
    ("", "v1", "pods"),
    ("", "v1", "podtemplates"),
    ("", "v1", "replicationcontrollers"),
    ("", "v1", "resourcequotas"),
    ("", "v1", "secrets"),
    ("", "v1", "serviceaccounts"),
    ("", "v1", "services"),
    ("apps", "v1", "daemonsets"),
    ("apps", "v1", "deployments"),
    ("apps", "v1", "replicasets"),
    ("apps", "v1", "statefulsets"),
    ("batch", "v1", "cronjobs"),
    ("batch", "v1", "jobs"),
    ("networking.k8s.io", "v1", "ingresses"),
    ("networking.k8s.io", "v1", "networkpolicies"),
];
const COMPUTE: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];

/// True if a write to this subresource, or to the object itself if it is empty, can increase what the object uses.
pub fn can_grow(group: &str, resource: &str, subresource: &str) -> bool {
    // A claim's status has its allocated size.
    matches!(subresource, "" | "resize") || (group, resource) == ("", "persistentvolumeclaims")
}

/// The amounts that an object uses, by the names that quotas have for them.
pub fn usage(group: &str, resource: &str, object: &Value) -> Amounts {
    let mut used = Amounts::new();
    let one = Quantity::from_units(1);
    let domain = if group.is_empty() { String::new() } else { format!(".{group}") };
    used.insert(format!("count/{resource}{domain}"), one);
    match (group, resource) {
        ("", "pods") => used.extend(of_pod(object)),
        ("", "services") => used.extend(of_service(object)),
        ("", "persistentvolumeclaims") => used.extend(of_claim(object)),
        ("", "configmaps" | "replicationcontrollers" | "resourcequotas" | "secrets") => {
            used.insert(resource.to_owned(), one);
        }
        _ if devices::is_claim(group, resource) => used.extend(devices::of_classes(object)),
        _ => {}
    }
    used
}

/// A pod that is over uses nothing any more.
fn of_pod(pod: &Value) -> Amounts {
    if matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed")) {
        return Amounts::new();
    }
    let mut used = Amounts::from([("pods".to_owned(), Quantity::from_units(1))]);
    let mut requests = held(pod, "requests");
    let mut limits = held(pod, "limits");
    let overhead = amounts::read(&pod["spec"]["overhead"]);
    amounts::add(&mut requests, overhead.clone());
    add_to_limits(&mut limits, overhead);
    for (name, amount) in requests {
        used.insert(format!("requests.{name}"), amount);
        // Resources with a domain have the long name alone.
        if !name.contains('/') {
            used.insert(name, amount);
        }
    }
    let limits = limits.into_iter().filter(|(name, _)| COMPUTE.contains(&name.as_str()));
    used.extend(limits.map(|(name, amount)| (format!("limits.{name}"), amount)));
    used
}

/// A pod's `requests` or `limits`. During a resize it holds the greater of what it asks for and what its node gives it.
/// An infeasible resize counts too, because the next resize would otherwise be admitted without a charge.
fn held(pod: &Value, list: &str) -> Amounts {
    let items = |pointer: &str| pod.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    let statuses = items("/status/initContainerStatuses").chain(items("/status/containerStatuses"));
    let statuses =
        statuses.filter(|status| status["resources"].is_object() || status["allocatedResources"].is_object());
    let statuses: BTreeMap<_, _> = statuses.rev().map(|status| (status["name"].as_str(), status)).collect();
    if statuses.is_empty() {
        return amounts::of_pod(pod, list);
    }
    // Each container counts with the first of these fields that its status has, or else with its spec.
    let total = |fields: &[&str]| {
        let of = |container: &Value| {
            let reported =
                |field: &&str| Some(amounts::read(statuses.get(&container["name"].as_str())?.pointer(field)?));
            let asked = || amounts::read(&container["resources"][list]);
            fields.iter().filter_map(reported).find(|amounts| !amounts.is_empty()).unwrap_or_else(asked)
        };
        let inits = items("/spec/initContainers").map(|init| (of(init), init["restartPolicy"] == "Always"));
        peak(items("/spec/containers").map(of), inits, |sum, more| amounts::add(sum, more.clone()), raise)
    };
    let fields: &[&str] =
        if list == "requests" { &["/resources/requests", "/allocatedResources"] } else { &["/resources/limits"] };
    let mut held = total(&[]);
    (0..fields.len()).for_each(|first| raise(&mut held, &total(&fields[first..])));
    held.extend(amounts::read(&pod["spec"]["resources"][list]));
    held
}

fn of_service(service: &Value) -> Amounts {
    let spec = &service["spec"];
    let ports = || spec["ports"].as_array().into_iter().flatten();
    let given = || ports().filter(|port| port["nodePort"].as_i64().unwrap_or(0) != 0).count();
    let (node_ports, balancers) = match spec["type"].as_str() {
        Some("NodePort") => (ports().count(), 0),
        Some("LoadBalancer") if spec["allocateLoadBalancerNodePorts"] == false => (given(), 1),
        Some("LoadBalancer") => (ports().count(), 1),
        _ => (0, 0),
    };
    let counts = [("services", 1), ("services.nodeports", node_ports), ("services.loadbalancers", balancers)];
    let quantity = |count: usize| Quantity::from_units(i64::try_from(count).unwrap_or(i64::MAX));
    counts.map(|(name, count)| (name.to_owned(), quantity(count))).into()
}

fn of_claim(claim: &Value) -> Amounts {
    // The binder, too, prefers the old annotation.
    let annotated = claim["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"].as_str();
    let class = annotated.or(claim["spec"]["storageClassName"].as_str()).unwrap_or_default();
    let own = [("persistentvolumeclaims", Some(Quantity::from_units(1))), ("requests.storage", storage(claim))];
    let mut used = Amounts::new();
    for (name, amount) in own {
        let Some(amount) = amount else { continue };
        used.insert(name.to_owned(), amount);
        if !class.is_empty() {
            used.insert(format!("{class}.storageclass.storage.k8s.io/{name}"), amount);
        }
    }
    used
}

/// A volume stays as large as it has grown, also if the claim then asks for less.
fn storage(claim: &Value) -> Option<Quantity> {
    let size = |amounts: &Value| Quantity::from_value(&amounts["storage"]).ok().map(Quantity::rounded_up);
    size(&claim["spec"]["resources"]["requests"]).max(size(&claim["status"]["allocatedResources"]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn shown(resource: &str, object: Value) -> Vec<String> {
        usage("", resource, &object).into_iter().map(|(name, amount)| format!("{name}={amount}")).collect()
    }

    #[test]
    fn pods_use_what_they_ask_for_until_they_are_over() {
        let resources = json!({"requests": {"cpu": "500m", "a.b/gpu": "2"}, "limits": {"cpu": "1", "a.b/gpu": "2"}});
        let mut pod = json!({"spec": {"containers": [{"resources": resources}], "overhead": {"cpu": "100m"}}});
        assert_eq!(
            shown("pods", pod.clone()),
            ["count/pods=1", "cpu=600m", "limits.cpu=1100m", "pods=1", "requests.a.b/gpu=2", "requests.cpu=600m"]
        );
        pod["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "0"}});
        assert!(shown("pods", pod.clone()).contains(&"limits.cpu=0".to_owned()));
        pod["status"] = json!({"phase": "Failed"});
        assert_eq!(shown("pods", pod), ["count/pods=1"]);
    }

    #[test]
    fn services_use_ports_and_claims_their_class() {
        let service = |spec: Value| shown("services", json!({"spec": spec}))[1..].join(" ");
        let ports = json!([{"port": 1}, {"port": 2, "nodePort": 30001}]);
        assert_eq!(service(json!({"ports": ports})), "services=1 services.loadbalancers=0 services.nodeports=0");
        assert!(service(json!({"type": "NodePort", "ports": ports})).ends_with("services.nodeports=2"));
        let few = json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": ports});
        assert_eq!(service(few), "services=1 services.loadbalancers=1 services.nodeports=1");
        let annotated = json!({"metadata": {"annotations": {"volume.beta.kubernetes.io/storage-class": "gold"}}});
        assert!(of_claim(&annotated).contains_key("gold.storageclass.storage.k8s.io/persistentvolumeclaims"));
        let claim = json!({"spec": {"storageClassName": "gold", "resources": {"requests": {"storage": "1Gi"}}}});
        assert_eq!(
            shown("persistentvolumeclaims", claim),
            [
                "count/persistentvolumeclaims=1",
                "gold.storageclass.storage.k8s.io/persistentvolumeclaims=1",
                "gold.storageclass.storage.k8s.io/requests.storage=1Gi",
                "persistentvolumeclaims=1",
                "requests.storage=1Gi",
            ]
        );
        let custom = usage("example.com", "widgets", &json!({}));
        assert_eq!(custom.keys().collect::<Vec<_>>(), ["count/widgets.example.com"]);
    }
}
