//! Patches and bodies whose result, or whose work, is larger than they are.

use keelstone_machinery::{
    ApiStatus,
    apply::apply,
    codec::{self, JSON, PROTOBUF, YAML},
    constants::{
        BODY_DEPTH_MAX, BODY_VALUES_MAX, CAUSES_BYTES_MAX, CONFLICT_PATHS_BYTES_MAX, JSON_PATCH_COPY_BYTES_MAX,
        JSON_PATCH_OPERATIONS_MAX, JSON_PATCH_SHIFTED_ITEMS_MAX, STRATEGIC_REPEATED_BYTES_MAX,
    },
    field::{Causes, Path},
    gvk::{GroupKind, GroupVersionKind},
    patch::{json_patch, strategic_merge_patch},
    readable::RESERVED_KEY,
    schema::Schema,
};
use serde_json::{Map, Value, json};

/// Maps within each other, each under the key `a`.
fn nested(levels: usize) -> Value {
    (1..levels).fold(json!({}), |inner, _| json!({ "a": inner }))
}

#[test]
fn no_operation_of_a_json_patch_nests_deeper_than_a_body() {
    let half = BODY_DEPTH_MAX / 2;
    let path = "/a".repeat(half);
    for (levels, fits) in [(half, true), (half + 1, false)] {
        let document = json!({"a": nested(half), "b": nested(levels)});
        for op in ["add", "replace", "copy", "move"] {
            let patch = json!([{"op": op, "path": path, "from": "/b", "value": nested(levels)}]);
            match json_patch(&document, &patch) {
                Ok(patched) => assert!(fits && codec::decode_json(patched.to_string().as_bytes()).is_ok(), "{op}"),
                Err(error) => {
                    assert!(!fits && error.code == 422 && error.message.contains("exceeded max depth"), "{op}")
                }
            }
        }
    }
}

#[test]
fn moves_to_deeper_places_count_as_copies() {
    let document = json!({"a": "x".repeat(JSON_PATCH_COPY_BYTES_MAX / 4 - 2), "b": {}});
    let there_and_back =
        [json!({"op": "move", "from": "/a", "path": "/b/a"}), json!({"op": "move", "from": "/b/a", "path": "/a"})];
    let patch = |times: usize| there_and_back.iter().cycle().take(2 * times).cloned().collect::<Value>();
    assert!(json_patch(&document, &patch(4)).is_ok());
    assert_eq!(json_patch(&document, &patch(5)).map(drop).unwrap_err().code, 413);
}

#[test]
fn a_json_patch_shifts_a_bounded_number_of_items() {
    let patch = Value::from(vec![json!({"op": "move", "from": "/0", "path": "/-"}); JSON_PATCH_OPERATIONS_MAX]);
    let list = |more: usize| Value::from(vec![0; JSON_PATCH_SHIFTED_ITEMS_MAX / JSON_PATCH_OPERATIONS_MAX + more]);
    assert!(json_patch(&list(0), &patch).is_ok());
    assert_eq!(json_patch(&list(1), &patch).map(drop).unwrap_err().code, 413);
}

#[test]
fn json_within_protobuf_counts_as_part_of_its_body() {
    let decode = |entries: Vec<Value>| {
        let entries: Value = entries.into_iter().map(|fields| json!({ "fieldsV1": fields })).collect();
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"managedFields": entries}});
        codec::decode(PROTOBUF, &codec::encode_protobuf(&object).unwrap(), None)
            .map(drop)
            .map_err(|error| error.message)
    };
    assert_eq!(decode(vec![nested(BODY_DEPTH_MAX - 4)]), Ok(()));
    assert!(decode(vec![nested(BODY_DEPTH_MAX - 3)]).unwrap_err().contains("exceeded max depth"));
    let half = Value::from(vec![0; BODY_VALUES_MAX / 2]);
    assert_eq!(decode(vec![half.clone()]), Ok(()));
    assert!(decode(vec![half.clone(), half]).unwrap_err().contains("more than 300000 values"));
}

#[test]
fn a_strategic_patch_may_repeat_a_key_but_not_without_end() {
    let gvk = GroupVersionKind::new("", "v1", "Pod");
    let image = "x".repeat(STRATEGIC_REPEATED_BYTES_MAX / 4 - r#"{"image":"","name":"c"}"#.len());
    let pod = json!({"spec": {"containers": [{"name": "c", "image": image}]}});
    let patch = |repeats: usize| json!({"spec": {"containers": vec![json!({"name": "c"}); 1 + repeats]}});
    assert!(strategic_merge_patch(&gvk, &pod, &patch(4)).is_ok());
    assert!(
        strategic_merge_patch(&gvk, &pod, &patch(5))
            .map(drop)
            .unwrap_err()
            .message
            .contains("limited to 3145728 bytes")
    );
}

/// Compared each with each, these lists take minutes.
#[test]
fn directives_on_long_lists_end() {
    let names = |prefix: &'static str| (0..100_000).map(move |i| format!("{prefix}{i}"));
    let (kept, others): (Value, Value) = (names("a").collect(), names("b").collect());
    let labels: Value = names("a").map(|name| (name, "")).collect();
    let pod = json!({"metadata": {"finalizers": kept, "labels": labels}});
    let patch = json!({"metadata": {"$deleteFromPrimitiveList/finalizers": others, "labels": {"$retainKeys": kept}}});
    assert!(strategic_merge_patch(&GroupVersionKind::new("", "v1", "Pod"), &pod, &patch).unwrap() == pod);
}

#[test]
fn conflicts_under_a_long_name_are_counted_and_not_all_listed() {
    let schema = Schema::from(GroupVersionKind::new("example.org", "v1", "Thing"));
    let config = |value: i32| {
        let fields: Map<String, Value> = (0..100).map(|i| (i.to_string(), json!(value))).collect();
        json!({"spec": {"x".repeat(CONFLICT_PATHS_BYTES_MAX / 2): fields}})
    };
    let now = "2026-01-01T00:00:00Z";
    let live = apply(&schema, None, &config(1), "one", false, "", now).unwrap();
    let error = apply(&schema, Some(&live), &config(2), "two", false, "", now).map(drop).unwrap_err();
    assert_eq!(error.causes().len(), 2);
    assert!(error.message.starts_with("Apply failed with 100 conflicts") && error.message.ends_with("and 98 more"));
}

#[test]
fn the_reserved_key_gets_into_no_object() {
    let object = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "parameters": {RESERVED_KEY: "x"}});
    let (text, protobuf) = (object.to_string().into_bytes(), codec::encode_protobuf(&object).unwrap());
    for (form, body) in [(JSON, &text), (YAML, &text), (PROTOBUF, &protobuf)] {
        assert!(codec::decode(form, body, None).unwrap_err().message.contains("is reserved"), "{form}");
    }
    for op in ["add", "copy", "move"] {
        let patch = json!([{"op": op, "path": format!("/{RESERVED_KEY}"), "from": "/a", "value": 1}]);
        assert!(json_patch(&json!({"a": 1}), &patch).unwrap_err().message.contains("is reserved"), "{op}");
    }
}

#[test]
fn errors_that_repeat_a_large_value_are_counted_and_not_all_listed() {
    let (mut causes, value) = (Causes::new(), "x".repeat(CAUSES_BYTES_MAX / 2));
    (0..100).for_each(|index| causes.invalid(&Path::new("list").index(index), value.as_str(), "wrong"));
    assert_eq!((causes.list().len(), causes.len()), (2, 100));
    assert!(ApiStatus::invalid(&GroupKind::default(), "a", causes).message.ends_with("and 98 more]"));
}

/// Compared each with each, or copied for each item, these lists take minutes.
#[test]
fn long_lists_in_metadata_are_validated() {
    let finalizers: Value = (0..100_000).map(|i| format!("a/{i}")).collect();
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "u", "controller": true});
    let object = json!({"metadata": {"resourceVersion": "1", "deletionTimestamp": "2026-01-01T00:00:00Z",
        "finalizers": finalizers, "ownerReferences": vec![owner; 20_000]}});
    let mut causes = Causes::new();
    keelstone_machinery::validation::object_meta_update(&object, &object, &mut causes);
    assert_eq!(causes.len(), 19_999);
}
