//! The way from `kubectl apply` to `kubectl apply --server-side` and back, through the annotation that the first keeps.

use serde_json::Value;

use super::compare::compare;
use super::fields::FieldSet;
use super::{keys, typed};
use crate::{codec, constants::ANNOTATIONS_BYTES_MAX, meta, schema::Schema};

/// The manager of `kubectl apply --server-side`.
pub const MANAGER: &str = "kubectl";
const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The fields that are still as the last client-side apply set them. The manager takes these without a conflict.
/// As in Kubernetes, there are none if the annotation does not fit the schema, or the object has duplicate list items.
pub fn unchanged(schema: &Schema, live: &Value) -> FieldSet {
    let fits = |last: &Value| {
        schema.read_configuration(&mut last.clone()).is_ok()
            && [last, live].iter().all(|one| keys::check(schema, one).is_ok())
    };
    let applied = meta::annotation(live, ANNOTATION).and_then(|text| codec::decode_json(text.as_bytes()).ok());
    let applied = applied.map(|decoded| decoded.object).filter(|last| last["apiVersion"] == live["apiVersion"]);
    let Some(applied) = applied.filter(fits) else { return FieldSet::default() };
    let node = typed::root(schema);
    let (mut fields, since) = (node.paths(&applied), compare(node, &applied, live));
    fields.subtract(&since.written);
    fields.subtract(&since.removed);
    fields
}

/// Writes the configuration into the annotation, if the object has one. One that becomes too large is dropped.
pub fn renew(object: &mut Value, config: &Value) {
    if meta::annotation(object, ANNOTATION).is_none_or(str::is_empty) {
        return;
    }
    let mut config = config.clone();
    match config.pointer_mut("/metadata/annotations") {
        Some(Value::Object(annotations)) => {
            annotations.remove(ANNOTATION);
            annotations.values_mut().filter(|value| value.is_null()).for_each(|value| *value = "".into());
        }
        _ => meta::set(&mut config, "annotations", Value::Null),
    }
    // As Go writes JSON, so that kubectl finds no change.
    let text = format!("{config}\n").replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026");
    meta::set_annotation(object, ANNOTATION, Some(&text));
    if meta::annotations(object).map(|(key, value)| key.len() + value.len()).sum::<usize>() > ANNOTATIONS_BYTES_MAX {
        meta::set_annotation(object, ANNOTATION, None);
    }
}
