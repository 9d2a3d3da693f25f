use std::collections::BTreeSet;

use serde_json::Value;

/// `kubectl apply` keeps a copy of the whole Secret here.
const LAST_APPLIED: &str = "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";

/// Hides the values in two versions of a Secret, and still shows which of them differ. Other objects stay as they are.
pub fn mask(before: &mut Value, after: &mut Value) {
    let is_secret = |object: &Value| object["kind"] == "Secret" && object["apiVersion"] == "v1";
    if !is_secret(before) && !is_secret(after) {
        return;
    }
    let keys = [&*before, &*after].into_iter().filter_map(|secret| secret["data"].as_object()).flatten();
    // The keys of a Secret have no character that a pointer escapes.
    let places: BTreeSet<String> = keys.map(|(key, _)| format!("/data/{key}")).chain([LAST_APPLIED.into()]).collect();
    for place in places {
        match (before.pointer_mut(&place), after.pointer_mut(&place)) {
            (Some(old), Some(new)) if old != new => (*old, *new) = ("*** (before)".into(), "*** (after)".into()),
            (old, new) => old.into_iter().chain(new).for_each(|value| *value = "***".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_fact_of_a_change_is_left() {
        let secret = |data: Value| {
            let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": data.to_string()});
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"annotations": annotations}, "data": data})
        };
        let mut before = secret(json!({"same": "c2Vj", "changed": "b2xk", "gone": "Z29u"}));
        let mut after = secret(json!({"same": "c2Vj", "changed": "bmV3"}));
        let mut alone = after.clone();
        mask(&mut before, &mut after);
        mask(&mut Value::Null, &mut alone);
        assert_eq!(before["data"], json!({"same": "***", "changed": "*** (before)", "gone": "***"}));
        assert_eq!(after["data"], json!({"same": "***", "changed": "*** (after)"}));
        assert!(!json!([before, after, alone]).to_string().contains("c2Vj"));
    }
}
