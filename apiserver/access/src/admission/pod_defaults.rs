//! DefaultTolerationSeconds and Priority.

use std::sync::Arc;

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::{Value, json};

use super::{AdmissionConfig, Request};
use crate::{Listed, Lister};

const GROUP: &str = "scheduling.k8s.io";

/// Adds the default tolerations for not-ready and unreachable nodes, unless the pod has its own.
pub(super) fn add_tolerations(pod: &mut Value, config: &AdmissionConfig) {
    let spec = &mut pod["spec"];
    if !spec.is_object() {
        return;
    }
    let wanted = [
        ("node.kubernetes.io/not-ready", config.not_ready_toleration_s),
        ("node.kubernetes.io/unreachable", config.unreachable_toleration_s),
    ];
    let mut list = spec["tolerations"].as_array().cloned().unwrap_or_default();
    for (key, seconds) in wanted {
        if !list.iter().any(|toleration| tolerates(toleration, key)) {
            list.push(json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}));
        }
    }
    spec["tolerations"] = Value::Array(list);
}

fn tolerates(toleration: &Value, key: &str) -> bool {
    let text = |name: &str| toleration[name].as_str().unwrap_or_default();
    let effect_matches = text("effect").is_empty() || text("effect") == "NoExecute";
    effect_matches && (text("key") == key || text("key").is_empty())
}

/// Concurrent writes can leave several.
fn default_class(lister: &Arc<dyn Lister>) -> Option<Listed> {
    let classes = lister.list(GROUP, "priorityclasses", None).into_iter();
    classes.filter(|class| class["globalDefault"] == true).min_by_key(|class| class["value"].as_i64().unwrap_or(0))
}

/// Refuses a second default PriorityClass. One that is already stored can still be updated.
pub(super) fn check_class(
    request: &Request,
    class: &Value,
    old: Option<&Value>,
    lister: &Arc<dyn Lister>,
) -> ApiResult<()> {
    let is_default = |class: &Value| class["globalDefault"] == true;
    if !request.is(GROUP, "priorityclasses") || !is_default(class) || old.is_some_and(is_default) {
        return Ok(());
    }
    let Some(other) = default_class(lister).filter(|other| meta::name(other) != meta::name(class)) else {
        return Ok(());
    };
    let name = meta::name(&other);
    Err(request.forbidden(&format!("PriorityClass {name} is already marked as default. Only one default can exist")))
}

/// An update with the pod's original manifest lacks what [`add_priority`] has added.
pub(super) fn keep_priority(pod: &mut Value, old: &Value) {
    for field in ["priority", "preemptionPolicy"] {
        if let (Some(known), Some(spec)) = (old["spec"].get(field), pod.get_mut("spec").and_then(Value::as_object_mut))
        {
            spec.entry(field).or_insert_with(|| known.clone());
        }
    }
}

/// Resolves `priorityClassName` to `priority`. Without a class: the default PriorityClass, or 0.
pub(super) async fn add_priority(request: &Request, pod: &mut Value, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let spec = &mut pod["spec"];
    if !spec.is_object() {
        return Ok(());
    }
    let name = spec["priorityClassName"].as_str().unwrap_or_default().to_owned();
    let (class, value) = match name.as_str() {
        "system-node-critical" => (None, 2_000_001_000),
        "system-cluster-critical" => (None, 2_000_000_000),
        "" => {
            let default = default_class(lister);
            let value = default.as_ref().and_then(|class| class["value"].as_i64()).unwrap_or(0);
            if let Some(class) = &default {
                spec["priorityClassName"] = class["metadata"]["name"].clone();
            }
            (default, value)
        }
        name => {
            let class = match lister.get(GROUP, "priorityclasses", "", name) {
                Some(class) => Some(class),
                None => lister.get_fresh(GROUP, "priorityclasses", "", name).await?,
            };
            let Some(class) = class else {
                return Err(request.forbidden(&format!("no PriorityClass with name {name} was found")));
            };
            let value = class["value"].as_i64().unwrap_or(0);
            (Some(class), value)
        }
    };
    let given = spec["priority"].as_i64();
    if given.is_some_and(|given| given != value) {
        let text = "the integer value of priority must not be provided in pod spec; priority admission controller \
                    computed {} from the given PriorityClass name";
        return Err(request.forbidden(&text.replace("{}", &value.to_string())));
    }
    spec["priority"] = json!(value);
    let policy = class.as_ref().and_then(|c| c["preemptionPolicy"].as_str()).unwrap_or("PreemptLowerPriority");
    if let Some(given) = spec["preemptionPolicy"].as_str().filter(|given| *given != policy) {
        return Err(request.forbidden(&format!(
            "the string value of PreemptionPolicy ({given}) must not be provided in pod spec; priority admission \
             controller computed {policy} from the given PriorityClass name"
        )));
    }
    spec["preemptionPolicy"] = json!(policy);
    Ok(())
}
