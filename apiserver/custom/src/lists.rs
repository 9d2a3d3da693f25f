//! Lists of type `set` and `map` have no item twice.

use std::collections::BTreeMap;

use keelstone_machinery::{
    facts::ListType,
    field::{Causes, Path},
};
use serde_json::{Map, Value};

use crate::schema::Schema;

/// Errors of the lists within a value.
pub fn check(schema: &Schema, value: &Value, at: &Path, causes: &mut Causes) {
    match value {
        Value::Object(map) => {
            for (name, below) in map {
                if let Some(inner) = schema.properties.get(name) {
                    check(inner, below, &at.child(name), causes);
                } else if let Some(inner) = schema.field(name) {
                    check(inner, below, &at.key(name), causes);
                }
            }
        }
        Value::Array(list) => {
            match schema.list {
                ListType::Atomic => {}
                ListType::Set => twice(list, at, causes),
                ListType::Map => match list.iter().position(|item| !item.is_object() && !item.is_null()) {
                    Some(index) => {
                        let detail = "must be an object for an array of list-type map";
                        causes.invalid(&at.index(index), list[index].clone(), detail);
                    }
                    None => twice(&list.iter().map(|item| keys(schema, item)).collect::<Vec<_>>(), at, causes),
                },
            }
            for (index, item) in list.iter().enumerate() {
                schema.items.iter().for_each(|inner| check(inner, item, &at.index(index), causes));
            }
        }
        _ => {}
    }
}

/// The key fields that tell an item of a list from the others.
fn keys(schema: &Schema, item: &Value) -> Value {
    keys_by(schema, |name| item.get(name)).into()
}

/// The key fields for which `field` has a value.
pub(crate) fn keys_by<'a>(schema: &Schema, field: impl Fn(&str) -> Option<&'a Value>) -> Map<String, Value> {
    schema.keys.iter().filter_map(|name| Some((name.clone(), field(name)?.clone()))).collect()
}

fn twice(items: &[Value], at: &Path, causes: &mut Causes) {
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    for (index, item) in items.iter().enumerate() {
        let count = seen.entry(item.to_string()).or_default();
        *count += 1;
        if *count == 2 {
            causes.duplicate(&at.index(index), item.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn items_that_stand_twice_are_named_once() {
        let schema = Schema::read(&json!({"properties": {
            "set": {"type": "array", "x-kubernetes-list-type": "set"},
            "map": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["a", "b"]}}}));
        let value = json!({"set": [1, "1", 1, 1], "map": [{"a": 1, "x": 1}, {"a": 1, "b": 1}, {"a": 1, "x": 2}]});
        let mut causes = Causes::new();
        check(&schema, &value, &Path::root(), &mut causes);
        let found: Vec<String> = causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect();
        assert_eq!(found, ["map[2]: Duplicate value: {\"a\":1}", "set[2]: Duplicate value: 1"]);
    }
}
