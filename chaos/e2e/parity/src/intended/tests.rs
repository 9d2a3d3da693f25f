//! A rule must accept its intended difference, and not a fault that looks similar.

use serde_json::{json, Value};

use super::{explain, explain_panic, Mismatch};
use crate::{
    alike::Difference,
    program::{Step, TWICE},
};

/// Whether two responses to a request differ in an intended way. An object counts as a 200.
fn is_intended(title: &str, body: &Value, ours: &Value, theirs: &Value) -> bool {
    is_intended_after(&[], title, body, ours, theirs)
}

fn is_intended_after(earlier: &[Step], title: &str, body: &Value, ours: &Value, theirs: &Value) -> bool {
    let code = |answer: &Value| answer["code"].as_u64().map_or(200, |code| u16::try_from(code).unwrap());
    let mismatch = Mismatch {
        step: &Step { title: title.into(), body: body.clone(), ..Step::default() },
        earlier,
        codes: (code(ours), code(theirs)),
        ours,
        theirs,
        before: &Value::Null,
        definition: &Value::Null,
        has_mutators: earlier.iter().any(|step| step.body["kind"] == "MutatingWebhookConfiguration"),
        differences: &[Difference { at: "/body".into(), ours: Some(ours.clone()), theirs: Some(theirs.clone()) }],
    };
    explain(&mismatch).is_some()
}

fn invalid(field: &str, message: &str) -> Value {
    let cause = json!({"field": field, "reason": "FieldValueInvalid", "message": message});
    json!({"code": 422, "message": format!("{field}: {message}"), "details": {"causes": [cause]}})
}

#[test]
fn a_pruned_field_explains_only_an_immutable_field_above_it() {
    let (body, pruned) = (json!({"spec": {"ab": [{"unknown": 1}]}}), json!({"spec": {"ab": [{}]}}));
    let changed = |field| invalid(field, "failed rule: self == oldSelf");
    assert!(is_intended("apply", &body, &pruned, &changed("spec.ab")));
    assert!(!is_intended("apply", &body, &pruned, &changed("spec.a")));
    assert!(!is_intended("apply", &body, &body, &changed("spec.ab")));
    assert!(!is_intended("update", &body, &pruned, &changed("spec.ab")));
    assert!(!is_intended("apply", &body, &pruned, &invalid("spec.ab", "failed rule: self.size() > 1")));
}

#[test]
fn a_keyword_that_is_zero_is_not_empty() {
    let is_empty = |schema: Value| {
        let definition = json!({"spec": {"versions": [{"schema": {"openAPIV3Schema": schema}}]}});
        is_intended("create", &definition, &definition, &invalid("spec", "allowed at the root of the schema"))
    };
    assert!(is_empty(json!({"definitions": {}})) && !is_empty(json!({"minProperties": 0})));
}

#[test]
fn shared_selectable_fields_do_not_explain_an_internal_error() {
    let theirs = invalid("spec.selectableFields", r#"Invalid value: "": may only be set"#);
    assert!(is_intended("create", &Value::Null, &json!({}), &theirs));
    assert!(!is_intended("create", &Value::Null, &json!({"code": 500}), &theirs));
}

#[test]
fn an_invalid_finalizer_in_a_status_does_not_explain_a_skipped_mutating_webhook() {
    let is_denied_later = |webhook: &str| {
        let theirs = json!({"code": 403, "message": format!("admission webhook \"{webhook}.example.com\" denied")});
        is_intended("update status", &Value::Null, &invalid("metadata.finalizers", "standard finalizer"), &theirs)
    };
    assert!(is_denied_later("c") && !is_denied_later("a"));
}

#[test]
fn discarded_managers_explain_only_a_refusal_of_managers() {
    let custom = json!({"apiVersion": "g.example.com/v1", "kind": "Thing", "metadata": {"uid": "u"}});
    let is_discarded = |field| is_intended("update", &custom, &invalid(field, "wrong"), &custom);
    assert_eq!(["metadata.managedFields[0].operation", "<nil>", "spec"].map(is_discarded), [true, false, false]);
}

#[test]
fn a_mistyped_kind_is_excused_only_where_the_write_discards_it() {
    let theirs = json!({"code": 500, "message": "spec.a.kind: Invalid value: 1: must be a string"});
    assert_eq!(
        ["apply status", "update"].map(|title| is_intended(title, &Value::Null, &json!({}), &theirs)),
        [true, false]
    );
}

#[test]
fn a_negative_scale_is_excused_only_if_kubernetes_does_not_store_it() {
    let webhook = [Step { body: json!({"kind": "MutatingWebhookConfiguration"}), ..Step::default() }];
    let mut ours = invalid("spec.replicas", "Invalid value: -1");
    ours["details"]["kind"] = "Scale".into();
    let is_excused = |earlier, spec| {
        is_intended_after(earlier, "scale", &Value::Null, &ours, &json!({"kind": "Scale", "spec": spec}))
    };
    assert!(is_excused(&webhook, json!({})));
    assert!(!is_excused(&webhook, json!({"replicas": -1})) && !is_excused(&[], json!({})));
}

#[test]
fn a_dry_run_is_excused_only_if_it_removes_the_garbage_collectors_last_finalizer() {
    let orphaned = [Step { body: json!({"propagationPolicy": "Orphan"}), ..Step::default() }];
    let is_excused = |earlier, options: &Value, finalizers: &[&str]| {
        let theirs = json!({"metadata": {"name": "a", "finalizers": finalizers}});
        is_intended_after(earlier, "delete", options, &json!({"status": "Success"}), &theirs)
    };
    let dry = json!({"dryRun": ["All"]});
    assert!(is_excused(&orphaned, &dry, &[]));
    assert!(
        !is_excused(&orphaned, &dry, &["a/b"])
            && !is_excused(&orphaned, &json!({}), &[])
            && !is_excused(&[], &dry, &[])
    );
}

#[test]
fn a_null_explains_a_closed_connection_only_as_an_item_in_a_test() {
    let patches = [("test", json!({"a": [null]})), ("test", json!({"a": null})), ("add", json!([null]))];
    let steps = patches.map(|(op, value)| Step { body: json!([{"op": op, "value": value}]), ..Step::default() });
    assert_eq!(steps.map(|step| explain_panic(&step).is_some()), [true, false, false]);
}

#[test]
fn a_reported_duplicate_is_excused_only_within_a_raw_field() {
    let is_excused = |path| {
        let ours = json!({"code": 400, "message": format!("duplicate field {path:?}")});
        is_intended("create", &json!({TWICE: 1}), &ours, &json!({}))
    };
    assert_eq!(["opaque.parameters.a", "opaque.parameters", "data.a"].map(is_excused), [true, false, false]);
}

#[test]
fn an_unknown_field_is_excused_only_if_the_patch_orders_it() {
    let theirs = json!({"code": 500, "message": r#"unable to find api field in struct S for the json field "a""#});
    let is_excused = |key: &str| is_intended("strategic patch", &json!({key: []}), &json!({}), &theirs);
    assert_eq!(["$setElementOrder/a", "$setElementOrder/b", "a"].map(is_excused), [true, false, false]);
}
