//! The warnings for a definition that is accepted: parts of its schemas that have no effect.

use std::collections::BTreeSet;

use keelstone_cel::formats;
use serde_json::Value;

use super::items;

/// The fields of a schema that hold one schema, a list of them, or some by name.
const ONE: [&str; 4] = ["additionalItems", "additionalProperties", "items", "not"];
const SEVERAL: [&str; 4] = ["allOf", "anyOf", "items", "oneOf"];
const NAMED: [&str; 4] = ["definitions", "dependencies", "patternProperties", "properties"];

/// The warnings of a definition, without the warnings that the old definition had already.
pub fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let known = old.map(all).unwrap_or_default();
    all(new).into_iter().filter(|text| !known.contains(text)).collect()
}

fn all(definition: &Value) -> BTreeSet<String> {
    let mut out = BTreeSet::new();
    items(&definition["spec"], "versions").for_each(|version| walk(&version["schema"]["openAPIV3Schema"], &mut out));
    out
}

fn walk(schema: &Value, out: &mut BTreeSet<String>) {
    let text = |schema: &Value, field: &str| schema[field].as_str().unwrap_or_default().to_owned();
    let format = text(schema, "format");
    if !format.is_empty() && !formats::is_known(&text(schema, "type"), &format) {
        out.insert(format!("unrecognized format {format:?}"));
    }
    let item = text(&schema["items"], "type");
    if schema["x-kubernetes-list-type"] == "set" && ["object", "array"].contains(&item.as_str()) {
        let why = "is not supported by server-side apply or CEL validation rules";
        out.insert(format!("x-kubernetes-list-type: set for items of type {item:?} {why}"));
    }
    let one = ONE.iter().map(|field| &schema[field]).filter(|below| below.is_object());
    let several = SEVERAL.iter().flat_map(|field| schema[field].as_array().into_iter().flatten());
    let named = NAMED.iter().flat_map(|field| schema[field].as_object().into_iter().flatten()).map(|(_, below)| below);
    one.chain(several).chain(named).for_each(|below| walk(below, out));
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_has_no_effect_is_told_once() {
        let definition = |format: &str| {
            let field = json!({"type": "string", "format": format});
            let sets = json!({"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "object"}});
            let schema = json!({"type": "object", "properties": {"a": field, "b": {"type": "array", "items": field}, "c": sets}});
            json!({"spec": {"versions": [{"schema": {"openAPIV3Schema": schema}}]}})
        };
        assert_eq!(warnings(&definition("date-time"), None).len(), 1);
        assert_eq!(warnings(&definition("color"), None)[0], "unrecognized format \"color\"");
        assert_eq!(warnings(&definition("color"), Some(&definition("date-time"))), ["unrecognized format \"color\""]);
    }
}
