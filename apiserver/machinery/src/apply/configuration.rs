use serde_json::Value;

use super::{keys, merge::merge, typed};
use crate::{constants::BODY_DEPTH_MAX, readable, schema::Schema};

/// Lays a configuration over an object, as an applied one, but without owners. Lists, maps and structs that are owned as one
/// cannot be in it: it would not be known whose the rest of them is.
///
/// # Errors
/// The text for a configuration that does not fit the schema, or that has such parts.
pub fn merge_configuration(schema: &Schema, live: &Value, config: &Value) -> Result<Value, String> {
    readable::check(config, BODY_DEPTH_MAX).map_err(|fault| fault.to_string())?;
    let node = typed::root(schema);
    keys::check(schema, config).map_err(|error| format!("failed to convert patch object to typed object: {error}"))?;
    let mut whole = Vec::new();
    typed::find_whole(node, config, "", &mut whole);
    if whole.is_empty() {
        return Ok(merge(node, live, config));
    }
    let parts = whole.join(", ");
    Err(format!("invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {parts}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gvk::GroupVersionKind;
    use serde_json::json;

    #[test]
    fn parts_are_merged_unless_they_are_owned_as_one() {
        let schema = Schema::from(GroupVersionKind::new("", "v1", "Pod"));
        let live = json!({"metadata": {"labels": {"a": "1"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        let merge = |config: Value| merge_configuration(&schema, &live, &config);
        assert_eq!(
            merge(json!({"metadata": {"labels": {"b": "2"}}, "spec": {"containers": [{"name": "c", "tty": true}]}})),
            Ok(json!({
                "metadata": {"labels": {"a": "1", "b": "2"}},
                "spec": {"containers": [{"name": "c", "image": "i", "tty": true}]},
            }))
        );
        let wrong = merge(json!({"spec": {"containers": [{"name": "c", "args": ["a"]}]}})).unwrap_err();
        assert!(wrong.ends_with("structs: .spec.containers[0].args"), "{wrong}");
        assert!(merge(json!({"spec": {"containers": [{"name": "c"}, {"name": "c"}]}})).is_err());
        let deep = (0..BODY_DEPTH_MAX).fold(json!({}), |inner, _| json!({ "a": inner }));
        assert!(merge(deep).unwrap_err().contains("exceeded max depth"));
    }
}
