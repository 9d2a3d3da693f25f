//! The four kinds of patches and the owners of fields, without a server: many more executions than `write` has.
//!
//! The parts of a patch's input are a document and the patch.

use keelstone_machinery::{
    apply::{self, FieldSet},
    codec,
    constants::JSON_PATCH_COPY_BYTES_MAX,
    gvk::GroupVersionKind,
    patch,
    schema::Schema,
};
use serde_json::Value;

use crate::{Target, input, json};

pub const TARGET: Target = Target {
    name: "patch",
    parsers: &[
        ("json-patch", json_patch),
        ("merge", merge),
        ("strategic", strategic),
        ("apply", server_side_apply),
        ("fields", fields),
    ],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/patch.txt"),
    computed_seeds: Vec::new,
};

const NOW: &str = "2026-01-01T00:00:00Z";

fn pod() -> GroupVersionKind {
    GroupVersionKind::new("", "v1", "Pod")
}

fn document_and_patch(bytes: &[u8]) -> Option<(Value, Value)> {
    let (document, patch) = input::two_parts(bytes);
    let read = |bytes| codec::decode_json(bytes).ok().map(|decoded| decoded.object);
    Some((read(document).filter(Value::is_object)?, read(patch)?))
}

/// The document must fit a pod's schema, as a stored one does.
fn as_pod(mut document: Value) -> Option<Value> {
    codec::default_gvk(&mut document, &pod()).ok()?;
    codec::check_gvk(&document, &pod()).ok()?;
    Schema::from(pod()).prune(&mut document).ok().map(|_| document)
}

/// The result can be read again, and only `copy` makes it larger than its sources.
fn json_patch(bytes: &[u8]) -> Option<()> {
    let (document, patch) = document_and_patch(bytes)?;
    let text = patch::json_patch(&document, &patch).ok()?.to_string();
    serde_json::from_str::<Value>(&text).expect("a patched document can be read");
    let sources = document.to_string().len() + patch.to_string().len();
    assert!(text.len() <= sources + JSON_PATCH_COPY_BYTES_MAX, "a patched document of {} bytes", text.len());
    Some(())
}

/// The result has no more values than its sources, and the same patch changes nothing a second time.
fn merge(bytes: &[u8]) -> Option<()> {
    let (document, patch) = document_and_patch(bytes)?;
    let patched = patch::merge_patch(&document, &patch).ok()?;
    assert!(json::count(&patched) <= json::count(&document) + json::count(&patch), "a merge makes values up");
    assert_eq!(patch::merge_patch(&patched, &patch).ok(), Some(patched), "a second merge changes the document");
    Some(())
}

/// The result is no larger and no deeper than its sources.
fn strategic(bytes: &[u8]) -> Option<()> {
    let (document, patch) = document_and_patch(bytes)?;
    let document = as_pod(document)?;
    let patched = patch::strategic_merge_patch(&pod(), &document, &patch).ok()?;
    assert!(json::count(&patched) <= json::count(&document) + json::count(&patch), "a merge makes values up");
    assert!(json::depth(&patched) <= json::depth(&document).max(json::depth(&patch)), "a merge nests deeper");
    Some(())
}

/// After a forced apply, the same configuration meets no conflict and changes nothing.
fn server_side_apply(bytes: &[u8]) -> Option<()> {
    let (live, configuration) = document_and_patch(bytes)?;
    let (mut live, schema) = (as_pod(live)?, Schema::from(pod()));
    let configuration = as_pod(configuration)?;
    apply::track_update(&schema, None, &mut live, "creator", "", NOW);
    let applied = apply::apply(&schema, Some(&live), &configuration, "applier", true, "", NOW).ok()?;
    let again = apply::apply(&schema, Some(&applied), &configuration, "applier", false, "", NOW);
    json::assert_same(&again.expect("a second apply succeeds"), &applied, "a second apply changes the object");
    Some(())
}

/// A set of fields (FieldsV1) is the same once written and read, and nothing remains of it without itself.
fn fields(bytes: &[u8]) -> Option<()> {
    let set = FieldSet::from_value(&codec::decode_json(bytes).ok()?.object)?;
    let mut again = FieldSet::from_value(&set.to_value()).expect("our own set of fields can be read");
    assert_eq!(again.paths(), set.paths(), "a set of fields changes when it is written");
    again.subtract(&set);
    assert_eq!(again.paths(), [""; 0], "a set has fields that it does not have");
    Some(())
}
