//! RuntimeClass: a pod gets the overhead and the scheduling constraints of the class that it names.

use std::sync::Arc;

use keelstone_machinery::{quantity::Quantity, status::ApiResult};
use serde_json::Value;

use super::Request;
use crate::Lister;

pub(super) async fn add_runtime_class(request: &Request, pod: &mut Value, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    const GROUP: &str = "node.k8s.io";
    let Some(spec) = pod.get_mut("spec").filter(|spec| spec.is_object()) else { return Ok(()) };
    let mut class = None;
    // Validation refuses an empty name.
    if let Some(name) = spec["runtimeClassName"].as_str().filter(|name| !name.is_empty()) {
        class = match lister.get(GROUP, "runtimeclasses", "", name) {
            Some(class) => Some(class),
            None => lister.get_fresh(GROUP, "runtimeclasses", "", name).await?,
        };
        if class.is_none() {
            return Err(request.forbidden(&format!("pod rejected: RuntimeClass {name:?} not found")));
        }
    }
    let class = class.as_ref().map_or(&Value::Null, |class| &***class);
    add_overhead(spec, &class["overhead"]["podFixed"]).map_err(|text| request.forbidden(text))?;
    add_scheduling(spec, &class["scheduling"]).map_err(|text| request.forbidden(&text))
}

fn add_overhead(spec: &mut Value, overhead: &Value) -> Result<(), &'static str> {
    let given = spec["overhead"].as_object().filter(|given| !given.is_empty());
    match (given, overhead.as_object()) {
        (None, None) => Ok(()),
        (Some(_), None) => Err("pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"),
        (Some(given), Some(wanted)) => {
            let amount = |value: Option<&Value>| value.and_then(|value| Quantity::from_value(value).ok());
            let same = given.len() == wanted.len()
                && wanted.iter().all(|(name, value)| amount(Some(value)) == amount(given.get(name)));
            same.then_some(()).ok_or("pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead")
        }
        (None, Some(_)) => {
            spec["overhead"] = overhead.clone();
            Ok(())
        }
    }
}

/// Merges the class's node selector and tolerations into the pod.
fn add_scheduling(spec: &mut Value, scheduling: &Value) -> Result<(), String> {
    for (key, value) in scheduling["nodeSelector"].as_object().into_iter().flatten() {
        let own = &spec["nodeSelector"][key];
        if !own.is_null() && own != value {
            let (wanted, own) = (value.as_str().unwrap_or_default(), own.as_str().unwrap_or_default());
            return Err(format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {wanted}; pod.spec.nodeSelector[{key}] = {own}"
            ));
        }
        spec["nodeSelector"][key] = value.clone();
    }
    let mut tolerations = spec["tolerations"].as_array().cloned().unwrap_or_default();
    let before = tolerations.len();
    for toleration in scheduling["tolerations"].as_array().into_iter().flatten() {
        if !tolerations.contains(toleration) {
            tolerations.push(toleration.clone());
        }
    }
    if tolerations.len() > before {
        spec["tolerations"] = Value::Array(tolerations);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{admission::testing::request, FixedLister};

    async fn admitted(spec: Value) -> Result<Value, String> {
        let mut lister = FixedLister::default();
        let class = json!({
            "metadata": {"name": "vm"}, "overhead": {"podFixed": {"memory": "100Mi"}},
            "scheduling": {"nodeSelector": {"kvm": "yes"}, "tolerations": [{"key": "kvm", "operator": "Exists"}]},
        });
        lister.add("node.k8s.io", "runtimeclasses", class);
        let mut pod = json!({"spec": spec});
        let lister: Arc<dyn Lister> = Arc::new(lister);
        add_runtime_class(&request("pods", "p"), &mut pod, &lister).await.map_err(|error| error.message)?;
        Ok(pod["spec"].take())
    }

    #[tokio::test]
    async fn a_pod_gets_what_its_class_says() {
        let spec = admitted(json!({"runtimeClassName": "vm", "nodeSelector": {"zone": "a"}})).await.unwrap();
        assert_eq!(spec["overhead"], json!({"memory": "100Mi"}));
        assert_eq!(spec["nodeSelector"], json!({"zone": "a", "kvm": "yes"}));
        assert_eq!(spec["tolerations"][0]["key"], "kvm");
        assert_eq!(admitted(json!({})).await.unwrap(), json!({}));
    }

    #[tokio::test]
    async fn what_does_not_fit_its_class_is_refused() {
        for (spec, text) in [
            (json!({"runtimeClassName": "gone"}), "pod rejected: RuntimeClass \"gone\" not found"),
            (
                json!({"overhead": {"cpu": "1"}}),
                "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
            ),
            (
                json!({"runtimeClassName": "vm", "overhead": {"cpu": "1"}}),
                "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
            ),
            (
                json!({"runtimeClassName": "vm", "nodeSelector": {"kvm": "no"}}),
                "conflict: runtimeClass.scheduling.nodeSelector[kvm] = yes; pod.spec.nodeSelector[kvm] = no",
            ),
        ] {
            assert_eq!(admitted(spec).await.unwrap_err(), format!("pods \"p\" is forbidden: {text}"));
        }
    }
}
