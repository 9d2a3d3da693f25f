//! RuntimeClass: a pod gets the overhead and the scheduling constraints of the class that it names.

use std::sync::Arc;

use keelstone_machinery::{amounts, status::ApiResult, validation::path_segment_name};
use serde_json::Value;

use super::{Operation, Request};
use crate::{Listed, Lister, constants::MERGED_TOLERATIONS_MAX};

pub(super) async fn add_runtime_class(request: &Request, pod: &mut Value, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let Some(class) = find(request, pod, lister).await? else { return Ok(()) };
    let (spec, overhead) = (&mut pod["spec"], &class["overhead"]["podFixed"]);
    if overhead.is_object() {
        if amounts::read(&spec["overhead"]).is_empty() {
            spec["overhead"] = overhead.clone();
        }
        check_overhead(request, spec, overhead)?;
    }
    add_scheduling(spec, &class["scheduling"]).map_err(|text| request.forbidden(&text))
}

/// A new pod has the overhead of its class, also after the webhooks.
pub(super) async fn check(request: &Request, pod: &Value, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    if !request.is("", "pods") || request.operation != Operation::Create {
        return Ok(());
    }
    let class = find(request, pod, lister).await?;
    check_overhead(request, &pod["spec"], class.as_ref().map_or(&Value::Null, |class| &class["overhead"]["podFixed"]))
}

async fn find(request: &Request, pod: &Value, lister: &Arc<dyn Lister>) -> ApiResult<Option<Listed>> {
    const GROUP: &str = "node.k8s.io";
    // Validation refuses a name that no object can have, and says why.
    let is_possible = |name: &&str| !name.is_empty() && path_segment_name(name).is_empty();
    let Some(name) = pod["spec"]["runtimeClassName"].as_str().filter(is_possible) else { return Ok(None) };
    let class = match lister.get(GROUP, "runtimeclasses", "", name) {
        Some(class) => Some(class),
        None => lister.get_fresh(GROUP, "runtimeclasses", "", name).await?,
    };
    class.map(Some).ok_or_else(|| request.forbidden(&format!("pod rejected: RuntimeClass {name:?} not found")))
}

fn check_overhead(request: &Request, spec: &Value, overhead: &Value) -> ApiResult<()> {
    if amounts::read(&spec["overhead"]) == amounts::read(overhead) {
        return Ok(());
    }
    Err(request.forbidden(match overhead {
        Value::Null => "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        _ => "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
    }))
}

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
    let all: Vec<&Value> =
        [&*spec, scheduling].iter().filter_map(|of| of["tolerations"].as_array()).flatten().collect();
    if scheduling.is_object() && !all.is_empty() {
        spec["tolerations"] = without_redundant(all).into_iter().cloned().collect();
    }
    Ok(())
}

/// Of equal tolerations, the first one stays.
fn without_redundant(all: Vec<&Value>) -> Vec<&Value> {
    if all.len() > MERGED_TOLERATIONS_MAX {
        return all;
    }
    let mut kept: Vec<&Value> = Vec::new();
    for (index, one) in all.iter().enumerate() {
        let later = all[index + 1..].iter().filter(|other| *other != one);
        if !kept.iter().chain(later).any(|other| other == one || includes(other, one)) {
            kept.push(one);
        }
    }
    kept
}

/// True if `wide` tolerates all that `narrow` does, for at least as long.
fn includes(wide: &Value, narrow: &Value) -> bool {
    let [[key, effect, operator, value], other] = [wide, narrow]
        .map(|one| ["key", "effect", "operator", "value"].map(|name| one[name].as_str().unwrap_or_default()));
    let [other_key, other_effect, other_operator, other_value] = other;
    let seconds = |one: &Value| one["tolerationSeconds"].as_i64().unwrap_or(i64::MAX);
    let has_taints = match operator {
        "Exists" => key.is_empty() || key == other_key,
        "" | "Equal" => (key, "Equal", value) == (other_key, other_operator, other_value),
        _ => false,
    };
    has_taints
        && (effect.is_empty() || effect == other_effect)
        && (effect != "NoExecute" || seconds(wide) >= seconds(narrow))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{FixedLister, admission::testing::request};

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
        check(&request("pods", "p"), &pod, &lister).await.map_err(|error| error.message)?;
        Ok(pod["spec"].take())
    }

    #[test]
    fn tolerations_are_merged_up_to_the_limit() {
        let one = json!({"operator": "Exists"});
        assert_eq!(without_redundant(vec![&one; MERGED_TOLERATIONS_MAX]).len(), 1);
        assert_eq!(without_redundant(vec![&one; MERGED_TOLERATIONS_MAX + 1]).len(), MERGED_TOLERATIONS_MAX + 1);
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
    async fn an_impossible_name_is_left_to_validation() {
        for spec in ["", "..", "a/b", "a%b"].map(|name| json!({"runtimeClassName": name})) {
            assert_eq!(admitted(spec.clone()).await.unwrap(), spec);
        }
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
