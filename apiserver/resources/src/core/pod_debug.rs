//! The subresource `ephemeralcontainers` of pods: containers that join a running pod for debugging.

use keelstone_machinery::field::Causes;
use serde_json::{Value, json};

use super::pod::{INFO, is_static};
use crate::check;
use crate::equal;
use crate::json::{at, by_name, copy, items, text};

const FIELD: &str = "spec.ephemeralContainers";

/// Keeps all of the old pod but these containers. Returns the new specification.
pub fn spec(new: &Value, old: &Value) -> Value {
    let mut spec = at(old, "spec").clone();
    copy(&mut spec, at(new, "spec"), "ephemeralContainers");
    spec
}

/// An ephemeral container that was added stays as it is: the node has started it.
pub fn validate(new: &Value, old: &Value, causes: &mut Causes) {
    if is_static(old) {
        check::forbidden(causes, check::WHOLE, "static pods do not support ephemeral containers");
        return;
    }
    let now = by_name(items(new, FIELD));
    for container in items(old, FIELD) {
        let name = text(container, "name");
        let problem = match now.get(name) {
            Some(new) if !equal::differ(&INFO, FIELD, &json!([new]), &json!([container])) => continue,
            Some(_) => "changed",
            None => "removed",
        };
        check::forbidden(causes, FIELD, &format!("existing ephemeral containers {name:?} may not be {problem}"));
    }
}

#[cfg(test)]
mod tests {
    use crate::core::pod::Pods;
    use crate::testing::update_errors_of;
    use serde_json::{Value, json};

    fn pod(debuggers: &Value) -> Value {
        json!({"metadata": {}, "spec": {"containers": [{"name": "a", "image": "x"}], "ephemeralContainers": debuggers}})
    }

    fn errors(new: &Value, old: &Value) -> Vec<String> {
        update_errors_of(&Pods, "ephemeralcontainers", pod(new), pod(old))
    }

    #[test]
    fn debuggers_are_added_and_stay() {
        let (one, two) = (json!({"name": "one", "image": "x"}), json!({"name": "two", "image": "x"}));
        assert!(errors(&json!([one]), &Value::Null).is_empty());
        assert!(errors(&json!([two, one]), &json!([one])).is_empty());
        let removed = "spec.ephemeralContainers: Forbidden: existing ephemeral containers \"one\" may not be removed";
        assert_eq!(errors(&json!([two]), &json!([one])), [removed]);
        let changed = "spec.ephemeralContainers: Forbidden: existing ephemeral containers \"one\" may not be changed";
        assert_eq!(errors(&json!([{"name": "one", "image": "y"}]), &json!([one])), [changed]);
    }

    #[test]
    fn nothing_else_changes_and_nothing_else_adds_them() {
        let old = pod(&Value::Null);
        let mut new = pod(&json!([{"name": "one", "image": "x"}]));
        assert_eq!(update_errors_of(&Pods, "", new.clone(), old.clone()).len(), 1);
        new["spec"]["containers"][0]["image"] = "y".into();
        new["metadata"]["labels"] = json!({"a": "b"});
        let (mut after, subresource) = (new, "ephemeralcontainers".into());
        let context = keelstone_registry::WriteContext { subresource, ..Default::default() };
        keelstone_registry::strategy::prepare_change(&Pods, &context, &mut after, &old);
        assert_eq!(after["spec"]["containers"], old["spec"]["containers"]);
        assert_eq!(after["metadata"].get("labels"), None);
        assert_eq!(after["spec"]["ephemeralContainers"][0]["name"], "one");
    }
}
