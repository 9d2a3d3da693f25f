//! The downward API: a pod's own fields and resources as text.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, Pod, ResourceFieldSelector};
use keelstone_client::Object;
use keelstone_machinery::{field::quoted, quantity::Quantity};

use crate::{config::AgentConfig, materials::MaterialError};

/// The text of a field: `metadata.name`, `metadata.labels['app']`, `status.podIP`, `spec.nodeName` ...
///
/// # Errors
/// If the field is not one that the downward API has.
pub fn pod_field(config: &AgentConfig, pod: &Pod, path: &str, pod_ips: &[String]) -> Result<String, MaterialError> {
    let all = |map: &Option<BTreeMap<String, String>>| {
        let lines = map.iter().flatten().map(|(k, v)| format!("{k}={}", quoted(v)));
        lines.collect::<Vec<_>>().join("\n")
    };
    let addresses = if pod_ips.is_empty() { &config.addresses() } else { pod_ips };
    let text = match path {
        "metadata.name" => pod.name().to_owned(),
        "metadata.namespace" => pod.namespace().to_owned(),
        "metadata.uid" => pod.uid().to_owned(),
        "metadata.labels" => all(&pod.metadata.labels),
        "metadata.annotations" => all(&pod.metadata.annotations),
        "spec.nodeName" => config.node_name.clone(),
        "spec.serviceAccountName" => pod.spec.as_ref().and_then(|s| s.service_account_name.clone()).unwrap_or_default(),
        "status.podIP" => addresses[0].clone(),
        "status.podIPs" => addresses.join(","),
        "status.hostIP" => config.address.clone(),
        "status.hostIPs" => config.addresses().join(","),
        _ => {
            let named = |prefix: &str, map: &Option<BTreeMap<String, String>>| {
                let key = path.strip_prefix(prefix)?.strip_prefix("['")?.strip_suffix("']")?;
                Some(map.as_ref().and_then(|m| m.get(key)).cloned().unwrap_or_default())
            };
            named("metadata.labels", &pod.metadata.labels)
                .or_else(|| named("metadata.annotations", &pod.metadata.annotations))
                .ok_or_else(|| MaterialError::Missing(format!("unsupported fieldPath: {path}")))?
        }
    };
    Ok(text)
}

/// The amount of a container's resource, divided by the divisor and rounded up. Without a limit it is the pod's, or what
/// the node has.
///
/// # Errors
/// If the resource or the container is unknown, or an amount cannot be read.
pub fn resource_field(
    config: &AgentConfig,
    pod: &Pod,
    container: &Container,
    selector: &ResourceFieldSelector,
) -> Result<String, MaterialError> {
    let wrong = |text: String| MaterialError::Missing(text);
    let spec = pod.spec.as_ref();
    let container = match selector.container_name.as_deref().filter(|n| !n.is_empty()) {
        None => container,
        Some(name) => {
            let mut all = spec.into_iter().flat_map(|s| s.containers.iter().chain(s.init_containers.iter().flatten()));
            all.find(|c| c.name == name).ok_or_else(|| wrong(format!("container {name} not found")))?
        }
    };
    let (kind, name) = selector.resource.split_once('.').unwrap_or(("", ""));
    let of_node = match name {
        "cpu" => format!("{}m", config.for_pods().cpu_millis),
        "memory" => config.for_pods().memory_bytes.to_string(),
        "ephemeral-storage" => config.for_pods().ephemeral_storage_bytes.to_string(),
        // Never more than what was asked for.
        huge if huge.starts_with("hugepages-") => "0".into(),
        _ => return Err(wrong(format!("unsupported container resource: {}", selector.resource))),
    };
    let parse = |text: &str| Quantity::parse(text).map_err(|_| wrong(format!("{text} is not a quantity")));
    let resources = container.resources.as_ref();
    let given = match kind {
        "limits" => {
            let of_pod = spec.and_then(|s| s.resources.as_ref()?.limits.as_ref()?.get(name));
            let own = resources.and_then(|r| r.limits.as_ref()?.get(name));
            let limits = [own, of_pod].into_iter().flatten().map(|q| q.0.clone());
            limits.into_iter().find(|q| parse(q).is_ok_and(|q| !q.is_zero())).unwrap_or(of_node)
        }
        "requests" => resources.and_then(|r| r.requests.as_ref()?.get(name)).map_or("0".into(), |q| q.0.clone()),
        _ => return Err(wrong(format!("unsupported container resource: {}", selector.resource))),
    };
    let divisor = selector.divisor.as_ref().map_or("1", |d| d.0.as_str());
    let divisor = Some(parse(divisor)?).filter(|d| !d.is_zero()).unwrap_or_else(|| Quantity::from_units(1));
    let (amount, divisor) = match name {
        "cpu" => (parse(&given)?.milli(), divisor.milli()),
        _ => (parse(&given)?.units(), divisor.units()),
    };
    let (amount, divisor) = (i128::from(amount), i128::from(divisor.max(1)));
    Ok(((amount + divisor - 1) / divisor).to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn amounts_are_divided_and_rounded_up() {
        let resources = json!({"limits": {"cpu": "1500m", "memory": "1G", "hugepages-2Mi": "4Mi"},
                               "requests": {"memory": "1000000001"}});
        let pod: Pod = serde_json::from_value(json!({"spec": {
            "containers": [{"name": "a", "resources": resources}, {"name": "b"}], "initContainers": [{"name": "i"}],
            "resources": {"limits": {"memory": "3Gi"}},
        }}))
        .unwrap();
        let of = |container: &str, resource: &str, divisor: &str| {
            let selector = json!({"containerName": container, "resource": resource, "divisor": divisor});
            let first = &pod.spec.as_ref().unwrap().containers[0];
            resource_field(&AgentConfig::example(), &pod, first, &serde_json::from_value(selector).unwrap())
        };
        for (container, resource, divisor, expected) in [
            ("", "limits.cpu", "0", "2"),
            ("a", "limits.cpu", "1m", "1500"),
            ("a", "limits.memory", "1Mi", "954"),
            ("a", "requests.memory", "1G", "2"),
            ("a", "requests.cpu", "1", "0"),
            ("a", "limits.hugepages-2Mi", "1Mi", "4"),
            ("b", "limits.hugepages-2Mi", "1", "0"),
            ("b", "limits.cpu", "1", "4"),
            ("i", "limits.memory", "1Gi", "3"),
            ("b", "limits.ephemeral-storage", "1Ti", "1"),
        ] {
            assert_eq!(of(container, resource, divisor).unwrap(), expected, "{container} {resource} {divisor}");
        }
        assert!(of("z", "limits.cpu", "1").is_err() && of("a", "limits.gpu", "1").is_err());
    }
}
