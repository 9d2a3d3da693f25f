//! The container of a pod that a request means, and where it is.

use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

const LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

/// The named container, or the only one.
///
/// # Errors
/// 400 if there is no such container, or a choice.
pub fn container_of(pod: &Value, asked: &str) -> ApiResult<String> {
    let names = |list: &str| {
        let containers = pod["spec"][list].as_array().into_iter().flatten();
        containers.filter_map(|c| c["name"].as_str()).collect::<Vec<_>>()
    };
    let (name, all): (&str, Vec<&str>) = (meta::name(pod), LISTS.into_iter().flat_map(names).collect());
    if !asked.is_empty() {
        let is_there = all.contains(&asked);
        let said = || ApiStatus::bad_request(format!("container {asked} is not valid for pod {name}"));
        return is_there.then(|| asked.to_owned()).ok_or_else(said);
    }
    match names("containers").as_slice() {
        [only] => Ok((*only).to_owned()),
        _ => Err(ApiStatus::bad_request(format!(
            "a container name must be specified for pod {name}, choose one of: [{}]",
            all.join(" ")
        ))),
    }
}

/// The name of the pod's node; `None` while it has none.
pub fn node_of(pod: &Value) -> Option<&str> {
    pod.pointer("/spec/nodeName").and_then(Value::as_str).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_container_is_named_or_the_only_one() {
        let one = json!({"metadata": {"name": "p"}, "spec": {
            "containers": [{"name": "a"}], "ephemeralContainers": [{"name": "debugger"}],
        }});
        assert_eq!(container_of(&one, "").unwrap(), "a");
        assert_eq!(container_of(&one, "debugger").unwrap(), "debugger");
        assert_eq!(container_of(&one, "b").unwrap_err().message, "container b is not valid for pod p");
        let two = json!({"metadata": {"name": "p"}, "spec": {
            "containers": [{"name": "a"}, {"name": "b"}], "initContainers": [{"name": "i"}],
        }});
        assert_eq!(container_of(&two, "i").unwrap(), "i");
        let refused = container_of(&two, "").unwrap_err();
        assert_eq!(refused.message, "a container name must be specified for pod p, choose one of: [i a b]");
    }
}
