//! Fields whose zero value means that they are not set. Charts write `hostNetwork: false`; a program in Go reads the object and writes
//! it back without the field. That must neither start a rollout nor count as a change of what is immutable.

use serde_json::{Map, Value};

use crate::codec::{protobuf::zero, whole_floats_to_integers};
use crate::facts::{Facts, FieldFacts, Shape, TypeFacts};
use crate::gvk::GroupVersionKind;
use crate::schema::Schema;

/// True for a value that Go leaves out of this field.
pub fn is_unset(field: &FieldFacts, value: &Value) -> bool {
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

/// The value that Go writes for this field if it is not set; `None` if it leaves the field out. Go leaves out no struct.
pub(crate) fn always_written(field: &FieldFacts) -> Option<Value> {
    match &field.shape {
        _ if field.pointer => (!field.omit).then_some(Value::Null),
        Shape::Struct(_) | Shape::Quantity | Shape::IntOrString | Shape::Duration => Some(zero(&field.shape)),
        _ if field.omit => None,
        Shape::List(_) | Shape::NamedList(_) | Shape::Map(_) | Shape::Bytes => Some(Value::Null),
        shape => Some(zero(shape)),
    }
}

/// An object of a built-in kind as kube-apiserver holds it, which decides what patches find and what managers own. Nulls
/// stay.
pub fn as_go(schema: &Schema, mut object: Value) -> Value {
    if !schema.is_custom() {
        let facts = schema.facts();
        facts.by_gvk(schema.gvk()).into_iter().for_each(|id| write_as_go(facts, &Shape::Struct(id), &mut object));
    }
    object
}

fn write_as_go(facts: &Facts, shape: &Shape, value: &mut Value) {
    match (shape, value) {
        (Shape::Struct(id), Value::Object(map)) => {
            let ty = facts.get(*id);
            map.retain(|name, value| {
                let Some(field) = ty.fields.get(name) else { return true };
                let is_set = !is_unset(field, value);
                write_as_go(facts, &field.shape, value);
                is_set
            });
            for (name, field) in &ty.fields {
                let is_shown =
                    || matches!(field.shape, Shape::Time | Shape::MicroTime) && ty.times_shown.contains(name);
                let zero = always_written(field).or_else(|| is_shown().then_some(Value::Null));
                if let Some(mut zero) = zero.filter(|_| !map.contains_key(name)) {
                    write_as_go(facts, &field.shape, &mut zero);
                    map.insert(name.clone(), zero);
                }
            }
        }
        (Shape::List(inner) | Shape::NamedList(inner), Value::Array(list)) => {
            list.iter_mut().for_each(|item| write_as_go(facts, inner, item));
        }
        (Shape::Map(inner), Value::Object(map)) => map.values_mut().for_each(|item| write_as_go(facts, inner, item)),
        (Shape::OrBool(inner) | Shape::OrList(inner), value) => write_as_go(facts, inner, value),
        // Earlier releases stored the limits of a CRD as they were sent.
        (Shape::Float64, number) => whole_floats_to_integers(number),
        _ => {}
    }
}

/// True if Go reads this value of the field as it reads none.
fn is_blank(facts: &Facts, field: &FieldFacts, value: &Value) -> bool {
    let all_blank = |ty: &TypeFacts, map: &Map<String, Value>| {
        map.iter().all(|(name, value)| ty.fields.get(name).is_some_and(|field| is_blank(facts, field, value)))
    };
    match (&field.shape, value) {
        (Shape::Struct(id), Value::Object(map)) => !field.pointer && all_blank(facts.get(*id), map),
        (Shape::List(_) | Shape::NamedList(_), Value::Array(list)) => !field.pointer && list.is_empty(),
        _ => value.is_null() || is_unset(field, value) || always_written(field).as_ref() == Some(value),
    }
}

/// Writes each field that is unset in both objects as `old` writes it, except in the status. Stored objects keep their zeros,
/// because the hashes of templates are made from them.
pub fn spell_like(schema: &Schema, new: &mut Value, old: &Value) {
    let facts = schema.facts();
    let (Some(kind), Some(map), false) = (facts.kind(schema.gvk()), new.as_object_mut(), schema.is_custom()) else {
        return;
    };
    let fields = kind.fields.iter().filter(|(name, _)| *name != "status");
    fields.for_each(|(name, field)| respell_field(facts, name, field, map, old.get(name)));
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

/// True if Go reads the same status from two objects, although only one of them may spell out its empty values.
pub fn has_same_status(schema: &Schema, new: &Value, old: &Value) -> bool {
    let (facts, [new, old]) = (schema.facts(), [new, old].map(|object| object.get("status")));
    let field = facts.kind(schema.gvk()).and_then(|kind| kind.fields.get("status"));
    is_same_field(facts, field.filter(|_| !schema.is_custom()), new, old)
}

/// True if Go reads the same pod template from both values.
pub fn is_same_template(a: &Value, b: &Value) -> bool {
    let facts = Facts::global();
    let kind = facts.kind(&GroupVersionKind::new("", "v1", "PodTemplate"));
    is_same_field(facts, kind.and_then(|kind| kind.fields.get("template")), Some(a), Some(b))
}

/// Gives `new` the status of `old` if only their empty values differ.
pub fn keep_same_status(schema: &Schema, new: &mut Value, old: &Value) {
    let is_respelled = new.get("status") != old.get("status") && has_same_status(schema, new, old);
    if let Some(new) = new.as_object_mut().filter(|_| is_respelled) {
        new.remove("status");
        new.extend(old.get("status").map(|status| ("status".into(), status.clone())));
    }
}

fn is_same_field(facts: &Facts, field: Option<&FieldFacts>, new: Option<&Value>, old: Option<&Value>) -> bool {
    match (field, new, old) {
        (Some(field), Some(new), Some(old)) => is_same(facts, &field.shape, new, old),
        (Some(field), Some(only), None) | (Some(field), None, Some(only)) => is_blank(facts, field, only),
        _ => new == old,
    }
}

fn is_same(facts: &Facts, shape: &Shape, new: &Value, old: &Value) -> bool {
    match (shape, new, old) {
        (Shape::Struct(id), Value::Object(new), Value::Object(old)) => {
            let mut names = new.keys().chain(old.keys().filter(|name| !new.contains_key(*name)));
            names.all(|name| is_same_field(facts, facts.get(*id).fields.get(name), new.get(name), old.get(name)))
        }
        (Shape::List(inner), Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| is_same(facts, inner, new, old))
        }
        _ => new == old,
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
            let fields = ty.fields.iter().filter(|(name, _)| *name != "managedFields");
            fields.for_each(|(name, field)| respell_field(facts, name, field, new, old.get(name)));
        }
        _ => {}
    }
}

fn respell_field(facts: &Facts, name: &str, field: &FieldFacts, new: &mut Map<String, Value>, old: Option<&Value>) {
    match (new.get_mut(name), old, facts.struct_of(&field.shape)) {
        (Some(zero), None, _) if is_blank(facts, field, zero) => drop(new.remove(name)),
        (None, Some(zero), _) if is_blank(facts, field, zero) => drop(new.insert(name.to_owned(), zero.clone())),
        (Some(new), Some(old), Some(ty)) if !matches!(field.shape, Shape::Map(_)) => respell(facts, ty, new, old),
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
