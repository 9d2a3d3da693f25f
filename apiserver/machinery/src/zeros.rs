//! Fields whose zero value means that they are not set. Charts write `hostNetwork: false`; a program in Go reads the object and writes
//! it back without the field. That must neither start a rollout nor count as a change of what is immutable.

use serde_json::Value;

use crate::facts::{Facts, FieldFacts, Shape, TypeFacts};
use crate::schema::Schema;

/// True for a value that Go leaves out of this field.
pub(crate) fn is_unset(field: &FieldFacts, value: &Value) -> bool {
    let is_zero = match (&field.shape, value) {
        (Shape::Bool, Value::Bool(set)) => !set,
        (Shape::String | Shape::Bytes, Value::String(text)) => text.is_empty(),
        (Shape::Int32 | Shape::Int64 | Shape::Float64, Value::Number(number)) => number.as_f64() == Some(0.0),
        (Shape::List(_) | Shape::NamedList(_), Value::Array(list)) => list.is_empty(),
        (Shape::Map(_), Value::Object(map)) => map.is_empty(),
        _ => false,
    };
    is_zero && field.omit && !field.pointer
}

/// Writes each field of `new.spec` that is unset in both objects as `old` writes it. Stored objects keep their zeros, because the
/// hashes of templates are made from them.
pub fn spell_like(schema: &Schema, new: &mut Value, old: &Value) {
    let facts = schema.facts();
    let spec = facts.kind(schema.gvk()).and_then(|kind| facts.struct_of(&kind.fields.get("spec")?.shape));
    if let (Some(spec), Some(new), false) = (spec, new.get_mut("spec"), schema.is_custom()) {
        respell(facts, spec, new, &old["spec"]);
    }
}

/// Drops the counts of zero that Go leaves out of a status: scripts take the presence of `status.succeeded` for a success. Other
/// empty values stay, because agents compare what they have written with what they read.
pub fn omit_in_status(schema: &Schema, object: &mut Value) {
    let facts = schema.facts();
    let status = facts.kind(schema.gvk()).and_then(|kind| facts.struct_of(&kind.fields.get("status")?.shape));
    if let (Some(ty), Some(Value::Object(status)), false) = (status, object.get_mut("status"), schema.is_custom()) {
        status.retain(|name, value| !(value.is_number() && ty.fields.get(name).is_some_and(|f| is_unset(f, value))));
    }
}

/// The values are of type `ty`, or lists of it.
fn respell(facts: &Facts, ty: &TypeFacts, new: &mut Value, old: &Value) {
    match (new, old) {
        (new, old) if new == old => {}
        (Value::Array(new), Value::Array(old)) => {
            new.iter_mut().zip(old).for_each(|(new, old)| respell(facts, ty, new, old))
        }
        (Value::Object(new), Value::Object(old)) => {
            for (name, field) in &ty.fields {
                match (new.get_mut(name), old.get(name), facts.struct_of(&field.shape)) {
                    (Some(zero), None, _) if is_unset(field, zero) => drop(new.remove(name)),
                    (None, Some(zero), _) if is_unset(field, zero) => drop(new.insert(name.clone(), zero.clone())),
                    (Some(new), Some(old), Some(ty)) if !matches!(field.shape, Shape::Map(_)) => {
                        respell(facts, ty, new, old)
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::gvk::GroupVersionKind;

    fn spelled(new: &Value, old: &Value) -> Value {
        let mut new = json!({"spec": new});
        spell_like(&GroupVersionKind::new("", "v1", "Pod").into(), &mut new, &json!({"spec": old}));
        new["spec"].take()
    }

    #[test]
    fn a_zero_and_no_value_are_one_spec() {
        let of_chart = json!({"hostNetwork": false, "containers": [{"env": [], "volumeMounts": [{"name": "a", "readOnly": false}]}]});
        let of_go = json!({"containers": [{"volumeMounts": [{"name": "a"}]}]});
        assert_eq!(spelled(&of_go, &of_chart), of_chart);
        assert_eq!(spelled(&of_chart, &of_go), of_go);
    }

    #[test]
    fn a_zero_that_means_something_is_a_change() {
        let new = json!({"automountServiceAccountToken": false, "hostPID": false});
        assert_eq!(spelled(&new, &json!({"hostPID": true, "hostIPC": true, "priority": 0})), new);
    }
}
