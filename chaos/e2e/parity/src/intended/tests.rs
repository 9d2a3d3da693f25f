//! A rule must accept its intended difference, and not a fault that looks similar.

use serde_json::{Value, json};

use super::{Mismatch, explain, explain_panic};
use crate::{alike, program::Step, script::Answer, webhook};

/// Whether two responses to a request differ in an intended way. An object counts as a 200, and its field `headers`
/// holds the response's headers.
fn is_intended(title: &str, body: &Value, ours: &Value, theirs: &Value) -> bool {
    is_intended_after(&[], title, body, ours, theirs)
}

fn is_intended_after(earlier: &[Step], title: &str, body: &Value, ours: &Value, theirs: &Value) -> bool {
    is_intended_from(&Value::Null, earlier, &step(title, body), ours, theirs)
}

fn step(title: &str, body: &Value) -> Step {
    Step { title: title.into(), body: body.clone(), ..Step::default() }
}

fn is_intended_from(before: &Value, earlier: &[Step], step: &Step, ours: &Value, theirs: &Value) -> bool {
    let success = if step.line.starts_with("POST ") { 201 } else { 200 };
    let code = |answer: &Value| answer["code"].as_u64().map_or(success, |code| u16::try_from(code).unwrap());
    let answer = |body: &Value| {
        let mut body = body.clone();
        let headers = body.as_object_mut().and_then(|map| map.remove("headers")).unwrap_or(json!([]));
        Answer { code: code(&body), headers: serde_json::from_value(headers).unwrap(), body: vec![body] }
    };
    let differences = alike::differences(&answer(ours), &answer(theirs));
    assert!(!differences.is_empty(), "{ours} is like {theirs}");
    let mut bodies = earlier.iter().map(|step| &step.body);
    let mismatch = Mismatch {
        step,
        setup: earlier,
        earlier,
        codes: (code(ours), code(theirs)),
        ours,
        theirs,
        before,
        definition: bodies.find(|body| body["kind"] == "CustomResourceDefinition").unwrap_or(&Value::Null),
        differences: &differences,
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
fn a_whole_float_explains_only_an_immutable_set_with_the_same_items() {
    let with = |set: Value| thing(&json!({"uid": "u"}), &json!({"set": set}));
    let (before, theirs) = (with(json!([2, 1])), invalid("spec.set", "failed rule: self == oldSelf"));
    let is_excused = |sent, ours| is_intended_from(&before, &[], &step("update", &with(sent)), &with(ours), &theirs);
    assert!(is_excused(json!([1, 2.0]), json!([1, 2])));
    assert!(!is_excused(json!([1, 2]), json!([1, 2])) && !is_excused(json!([1, 3.0]), json!([1, 3])));

    let mut ours = before.clone();
    webhook::convert(&mut ours, "g.example.com/v2");
    let theirs = invalid("spec.setV2", "failed rule: self == oldSelf");
    let patch = |set| step("JSON patch", &json!([{"op": "replace", "path": "/spec", "value": {"setV2": set}}]));
    assert!(is_intended_from(&before, &[], &patch(json!([2.0, 1])), &ours, &theirs));
    assert!(!is_intended_from(&before, &[], &patch(json!([2, 1])), &ours, &theirs));
}

#[test]
fn only_a_stored_empty_list_explains_a_missing_conflict_or_another_copy() {
    let with = |list: Value| json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "endpoints": list});
    let (empty, full, null) = (with(json!([])), with(json!([{}])), with(Value::Null));
    let conflict = json!({"code": 409, "details": {"causes": [{"field": ".endpoints"}]}});
    let is_excused = |before, earlier, sent| {
        is_intended_from(before, &[step("create", earlier)], &step("apply", sent), &empty, &conflict)
    };
    assert!(is_excused(&null, &empty, &empty));
    assert!(
        !is_excused(&full, &empty, &empty) && !is_excused(&null, &null, &empty) && !is_excused(&null, &empty, &full)
    );
    let copies = ["/endpoints", "/kind"].map(|from| json!([{"op": "copy", "from": from, "path": "/addressType"}]));
    assert!(is_excused(&null, &empty, &copies[0]) && !is_excused(&null, &empty, &copies[1]));
}

#[test]
fn only_a_field_that_is_pruned_explains_another_generation() {
    let schema = json!({"openAPIV3Schema": {"properties": {"spec": {"properties": {"size": {}}}}}});
    let earlier = [step("create", &json!({"spec": {"versions": [{"schema": schema}]}}))];
    let at = |generation: i64| thing(&json!({"uid": "u", "generation": generation}), &json!({"size": 1}));
    let before = thing(&json!({"generation": 1}), &json!({"size": 1, "of_another_version": 2}));
    let is_excused =
        |spec, ours| is_intended_from(&before, &earlier, &step("apply", &json!({"spec": spec})), &at(ours), &at(2));
    assert!(is_excused(json!({"unknown": 1}), 1));
    assert!(!is_excused(json!({"size": 1}), 1) && !is_excused(json!({"unknown": 1}), 3));
}

#[test]
fn only_a_pruned_field_explains_that_an_unchanged_value_is_not_ratcheted() {
    let spec = json!({"properties": {"list": {"items": {"properties": {"name": {}}}}}});
    let schema = json!({"openAPIV3Schema": {"properties": {"spec": spec}}});
    let earlier = [step("create", &json!({"spec": {"versions": [{"schema": schema}]}}))];
    let with = |items: &[Value]| thing(&json!({"uid": "u"}), &json!({"list": items}));
    let (stored, free) = ([json!({"name": "a"})], json!({"free": 1}));
    let is_excused = |sent: &Value, ours: &[Value], field| {
        let apply = step("apply", &with(std::slice::from_ref(sent)));
        is_intended_from(&with(&stored), &earlier, &apply, &with(ours), &invalid(field, "too many"))
    };
    assert!(is_excused(&free, &stored, "spec.list"));
    assert!(is_excused(&free, &[json!({"name": "a", "default": 1})], "spec.list"));
    assert!(!is_excused(&stored[0], &stored, "spec.list") && !is_excused(&free, &stored, "spec.other"));
    assert!(!is_excused(&free, &[json!({"name": "b"})], "spec.list"));
    assert!(!is_excused(&free, &[json!({"name": "a"}), json!({"name": "b"})], "spec.list"));
}

#[test]
fn only_kubernetes_may_drop_ancient_changes_and_only_after_an_older_entry() {
    let with = |managers: &[(&str, &str)], others: usize| {
        let all = managers.iter().chain(std::iter::repeat_n(&("other", "2002"), others));
        let entries = all.map(|(manager, time)| json!({"manager": manager, "operation": "Update", "time": time}));
        json!({"metadata": {"managedFields": entries.collect::<Vec<_>>()}})
    };
    let [ancient, older, newer] = [("ancient-changes", "2001"), ("scaler", ""), ("scaler", "2003")];
    let (merged, dropped, patch) = (with(&[ancient], 9), with(&[older], 9), step("merge patch", &json!({})));
    let is_intended = |before: Value, ours, theirs| is_intended_from(&before, &[], &patch, ours, theirs);
    assert!(is_intended(with(&[ancient, older], 9), &merged, &dropped));
    assert!(!is_intended(with(&[ancient, older], 9), &dropped, &merged));
    assert!(!is_intended(with(&[ancient, newer], 9), &merged, &dropped));
    assert!(!is_intended(with(&[ancient, older], 7), &merged, &dropped));
}

#[test]
fn only_an_external_name_with_an_address_may_be_refused() {
    let refusal = invalid("spec.clusterIPs", "Forbidden: may not be set for ExternalName services");
    let is_intended = |spec| is_intended("update", &Value::Null, &refusal, &json!({"spec": spec}));
    assert!(is_intended(json!({"type": "ExternalName", "clusterIP": "192.0.2.2"})));
    assert!(!is_intended(json!({"type": "ExternalName"})));
    assert!(!is_intended(json!({"type": "ClusterIP", "clusterIP": "192.0.2.2"})));
}

#[test]
fn only_kubernetes_may_keep_a_name_conflict_and_only_with_the_same_accepted_names() {
    let with = |status: &str, singular: &str| {
        let conditions = json!([{"type": "NamesAccepted", "status": status}]);
        json!({"status": {"acceptedNames": {"singular": singular}, "conditions": conditions}})
    };
    assert!(is_intended("get", &Value::Null, &with("True", "a"), &with("False", "a")));
    assert!(!is_intended("get", &Value::Null, &with("True", "b"), &with("False", "a")));
    assert!(!is_intended("get", &Value::Null, &with("False", "a"), &with("True", "a")));
}

#[test]
fn an_empty_lifecycle_explains_one_more_generation_in_kubernetes() {
    let at = |n: i64| {
        let annotations = json!({"deprecated.daemonset.template.generation": n.to_string()});
        json!({"metadata": {"generation": n, "annotations": annotations}})
    };
    let body = json!({"spec": {"template": {"spec": {"containers": [{"lifecycle": {}}]}}}});
    assert!(is_intended("apply", &body, &at(1), &at(2)));
    assert!(!is_intended("apply", &body, &at(2), &at(1)));
    assert!(!is_intended("apply", &body, &at(1), &at(3)));
    assert!(!is_intended("apply", &json!({}), &at(1), &at(2)));
}

#[test]
fn an_empty_lifecycle_explains_only_a_warning_that_we_lack() {
    let is_excused = |ours: &[&str], theirs: &[&str]| {
        let at = |generation, headers| json!({"metadata": {"generation": generation}, "headers": headers});
        is_intended("apply", &json!({"lifecycle": {}}), &at(1, ours), &at(2, theirs))
    };
    assert!(is_excused(&["warning: a"], &["warning: a", "warning: b"]));
    assert!(!is_excused(&["warning: a", "warning: b"], &["warning: a"]));
    assert!(!is_excused(&["warning: a"], &["warning: b", "warning: c"]));
    assert!(!is_excused(&[], &["retry-after: 1"]));
}

#[test]
fn only_the_deletion_of_a_namespace_may_drop_a_duplicate_finalizer() {
    let is_excused = |title, kind: &str, theirs: &[&str]| {
        let with = |finalizers: &[&str]| json!({"kind": kind, "metadata": {"finalizers": finalizers}});
        is_intended(title, &Value::Null, &with(&["a", "a", "orphan"]), &with(theirs))
    };
    assert!(is_excused("delete", "Namespace", &["orphan", "a"]));
    assert!(!is_excused("delete", "Namespace", &["orphan"]));
    assert!(!is_excused("update", "Namespace", &["orphan", "a"]));
    assert!(!is_excused("delete", "Pod", &["orphan", "a"]));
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
    let is_excused_for =
        |kind| is_intended_after(&orphaned, "delete", &dry, &json!({"status": "Success"}), &json!({"kind": kind}));
    assert!(is_excused_for("Event") && !is_excused_for("Status"));
    let is_pod_excused = |finalizer: &str, name: &str| {
        let ours = json!({"kind": "Pod", "metadata": {"name": "a", "finalizers": [finalizer]}});
        is_intended_after(&orphaned, "delete", &dry, &ours, &json!({"kind": "Pod", "metadata": {"name": name}}))
    };
    assert!(is_pod_excused("orphan", "") && !is_pod_excused("orphan", "a") && !is_pod_excused("a/b", ""));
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
fn an_unknown_field_is_excused_only_if_the_patch_orders_it() {
    let theirs = json!({"code": 500, "message": r#"unable to find api field in struct S for the json field "a""#});
    let is_excused = |key: &str| is_intended("strategic patch", &json!({key: []}), &json!({}), &theirs);
    assert_eq!(["$setElementOrder/a", "$setElementOrder/b", "a"].map(is_excused), [true, false, false]);
}

fn thing(metadata: &Value, spec: &Value) -> Value {
    json!({"apiVersion": "g.example.com/v1", "kind": "Thing", "metadata": metadata, "spec": spec})
}

#[test]
fn an_old_time_is_excused_only_if_the_apply_changes_nothing() {
    let dated = |time: &str, size: u32| {
        let entry = json!({"manager": "m", "operation": "Apply", "time": time, "fieldsV1": {"f:spec": {}}});
        thing(&json!({"uid": "u", "managedFields": [entry]}), &json!({"size": size}))
    };
    let is_excused = |title, size| {
        let old = "2001-01-01T00:00:00Z";
        is_intended_from(&dated(old, 1), &[], &step(title, &Value::Null), &dated(old, size), &dated("<time>", size))
    };
    assert!(is_excused("apply", 1) && !is_excused("apply", 2) && !is_excused("update", 1));
}

#[test]
fn a_new_object_may_lack_its_version_only_in_a_dry_run() {
    let [ours, theirs] = [json!({"name": "a"}), json!({"name": "a", "resourceVersion": "1"})];
    let [ours, theirs] = [ours, theirs].map(|metadata| thing(&metadata, &json!({})));
    let is_excused = |url| is_intended_from(&Value::Null, &[], &Step::new("create", "POST", url), &ours, &theirs);
    assert!(is_excused("/things?dryRun=All") && !is_excused("/things"));
}

#[test]
fn a_whole_float_is_excused_only_if_it_equals_the_stored_number() {
    let sized = |size: Value| thing(&json!({"uid": "u"}), &json!({"size": size}));
    let is_excused = |sent: Value, stored: u32| {
        let (update, theirs) = (step("update", &sized(sent)), invalid("spec.size", "should be less than 2"));
        is_intended_from(&sized(stored.into()), &[], &update, &sized(2.into()), &theirs)
    };
    assert!(is_excused(2.0.into(), 2) && !is_excused(2.0.into(), 3) && !is_excused(2.into(), 2));
}

#[test]
fn an_applied_field_may_be_missing_only_if_it_is_undeclared_and_its_object_is_gone() {
    let is_excused = |finalizers: &[&str], applied: &Value, declared: Value| {
        let schema = json!({"openAPIV3Schema": {"properties": {"spec": declared}}});
        let setup = [step("create", &json!({"spec": {"versions": [{"schema": schema}]}}))];
        let entry = json!({"manager": "m", "operation": "Apply", "fieldsV1": {"f:spec": {}}});
        let metadata =
            json!({"uid": "u", "deletionTimestamp": "<time>", "finalizers": finalizers, "managedFields": [entry]});
        let [ours, theirs] = [json!({"a": 1}), json!({"a": 1, "b": 1})].map(|spec| thing(&metadata, &spec));
        is_intended_after(&setup, "apply", &json!({"spec": applied}), &ours, &theirs)
    };
    let (a, b) = (json!({"a": 1}), json!({"b": 1}));
    assert!(is_excused(&[], &b, json!({})));
    assert!(!is_excused(&["a/b"], &b, json!({})) && !is_excused(&[], &a, json!({})));
    assert!(!is_excused(&[], &b, json!({"properties": {"b": {}}})));
    assert!(!is_excused(&[], &b, json!({"x-kubernetes-preserve-unknown-fields": true})));
}

#[test]
fn the_apply_that_deletes_an_object_may_return_only_empty_embedded_metadata() {
    let is_excused = |(deleted, labels): (Option<&str>, Value)| {
        let metadata = json!({"uid": "u", "deletionTimestamp": deleted});
        let embedding = |inner| thing(&metadata, &json!({"inner": {"metadata": inner}}));
        let [ours, theirs] = [json!({"name": "a"}), json!({"name": "a", "labels": labels})].map(embedding);
        is_intended("apply", &theirs, &ours, &theirs)
    };
    let cases = [(Some("<time>"), json!({})), (Some("<time>"), json!({"a": "b"})), (None, json!({}))];
    assert_eq!(cases.map(is_excused), [true, false, false]);
}

#[test]
fn the_added_hosts_keep_an_owner_of_the_annotations_only_if_they_are_alone() {
    let is_excused = |(annotation, field): (&str, &str)| {
        let with = |annotations: Value, owners| json!({"metadata": {"name": "a", "annotations": annotations, "managedFields": owners}});
        let owners = json!([{"fieldsV1": {"f:metadata": {field: {}}}}]);
        let ours = with(json!({super::ADDED_HOSTS: "a", annotation: "a"}), owners);
        is_intended("JSON patch", &Value::Null, &ours, &with(json!({annotation: "a"}), json!([])))
    };
    let cases = [(super::ADDED_HOSTS, "f:annotations"), (super::ADDED_HOSTS, "f:labels"), ("note", "f:annotations")];
    assert_eq!(cases.map(is_excused), [true, false, false]);
}

#[test]
fn only_the_storage_may_refuse_a_pod_with_an_empty_overhead() {
    let theirs = json!({"code": 403, "message": "Pod Overhead set without corresponding RuntimeClass"});
    let is_excused = |ours| is_intended("create", &json!({"spec": {"overhead": {}}}), &ours, &theirs);
    assert!(is_excused(json!({"code": 201})) && is_excused(json!({"code": 409, "reason": "AlreadyExists"})));
    assert!(is_excused(json!({"code": 400, "message": "resourceVersion should not be set on objects to be created"})));
    assert!(!is_excused(json!({"code": 400, "message": "cannot be decoded"})));
}

#[test]
fn a_respelled_number_explains_a_missing_field_only_in_its_own_map() {
    let stored = thing(&json!({"uid": "u"}), &json!({"b": {"c": 2}, "size": 2}));
    let cause = json!({"field": "spec.b.a", "reason": "FieldValueRequired"});
    let theirs = json!({"code": 422, "details": {"causes": [cause]}});
    let is_excused =
        |spec| is_intended_from(&stored, &[], &step("merge patch", &json!({"spec": spec})), &stored, &theirs);
    assert!(is_excused(json!({"b": {"c": 2.0}})) && !is_excused(json!({"b": {"c": 2}, "size": 2.0})));
}

#[test]
fn an_item_without_a_key_is_excused_only_if_it_was_stored() {
    let with = |item| thing(&json!({"uid": "u"}), &json!({"b": [item]}));
    let (keyless, keyed) = (with(json!({"zone": "x"})), with(json!({"name": "p"})));
    let refusal = |field, message| json!({"code": 422, "status": "Failure", "message": message, "details": {"causes": [{"field": field}]}});
    let theirs = refusal("spec.b[0].name", "spec.b[0].name: Required value, some validation rules were not checked");
    let is_excused = |before, sent, ours| is_intended_from(before, &[], &step("apply", sent), ours, &theirs);
    assert!(is_excused(&keyless, &keyed, &keyless) && !is_excused(&keyed, &keyless, &keyless));
    let by_rule = invalid("spec.f", "failed rule: self == oldSelf");
    assert!(is_excused(&keyless, &keyed, &by_rule) && !is_excused(&keyed, &keyed, &by_rule));
    assert!(!is_excused(&keyless, &keyed, &invalid("spec.f", "should be less than or equal to 1")));
}

#[test]
fn a_json_patch_is_untracked_only_if_it_adds_a_condition_without_a_type() {
    let is_excused = |condition| {
        let patch = json!([{"op": "add", "path": "/status/conditions/0", "value": condition}]);
        let tracked = json!({"metadata": {"name": "a", "managedFields": [{"manager": "one"}]}});
        is_intended("JSON patch", &patch, &tracked, &json!({"metadata": {"name": "a"}}))
    };
    assert!(is_excused(json!({"status": "True"})) && !is_excused(json!({"type": "P"})));
}

#[test]
fn a_webhook_may_refuse_the_deletion_of_a_collection_only_if_it_is_repeated() {
    let ours = json!({"code": 403, "message": "admission webhook denied"});
    let is_excused = |earlier, seconds: Option<u32>| {
        let theirs = json!({"items": [{"metadata": {"deletionGracePeriodSeconds": seconds}}]});
        is_intended_after(&[step(earlier, &Value::Null)], "delete all", &Value::Null, &ours, &theirs)
    };
    assert!(is_excused("eviction", Some(30)) && !is_excused("eviction", None) && !is_excused("get", Some(30)));
}

#[test]
fn a_transition_rule_may_be_skipped_only_for_an_item_with_a_fractional_key() {
    let is_excused = |key: Value, message| {
        let sent = thing(&json!({"uid": "u"}), &json!({"special": [{"m": key}]}));
        is_intended("merge patch", &sent, &invalid("spec.special[0]", message), &sent)
    };
    assert!(is_excused(2.0.into(), "self.n >= oldSelf.n"));
    assert!(!is_excused(2.into(), "self.n >= oldSelf.n") && !is_excused(2.0.into(), "self.n > 0"));
}

#[test]
fn skipped_rules_are_no_cause_of_their_own() {
    let sized = |size: Value| thing(&json!({"uid": "u"}), &json!({"size": size}));
    let is_excused = |message: &str| {
        let causes =
            json!([{"field": "spec.size", "reason": "FieldValueTypeInvalid"}, {"field": "<nil>", "message": message}]);
        let theirs = json!({"code": 422, "details": {"causes": causes}});
        is_intended("update", &sized(2_f64.powi(53).into()), &sized((1_i64 << 53).into()), &theirs)
    };
    assert!(is_excused("some validation rules were not checked") && !is_excused("failed rule"));
}

#[test]
fn an_item_without_its_key_is_excused_only_if_a_json_patch_leaves_it_alone() {
    let (ours, theirs) =
        (thing(&json!({"uid": "u"}), &json!({"k": [{}]})), invalid("spec.k[0].name", "Required value"));
    let is_excused = |path| is_intended("JSON patch", &json!([{"op": "add", "path": path}]), &ours, &theirs);
    assert_eq!(["/metadata/labels", "/spec/k/0/a", "/spec/k/-", "/spec"].map(is_excused), [true, false, false, false]);
}

#[test]
fn an_empty_lifecycle_explains_only_its_own_owners() {
    let with = |image, owners: Value| json!({"metadata": {"name": "a", "managedFields": owners}, "image": image});
    let is_excused = |container: Value, image, fields: Value| {
        let theirs = with(image, json!([{"manager": "one", "fieldsV1": {"f:containers": {"a": fields}}}]));
        is_intended("update", &json!([container]), &with("a", json!([])), &theirs)
    };
    let (empty, owned) = (json!({"lifecycle": {}}), json!({"f:lifecycle": {}}));
    assert!(is_excused(empty.clone(), "a", owned.clone()));
    assert!(!is_excused(empty.clone(), "a", json!({"f:lifecycle": {}, "f:image": {}})));
    assert!(!is_excused(empty, "b", owned.clone()) && !is_excused(json!({}), "a", owned));
}

#[test]
fn only_an_empty_lifecycle_may_be_refused_by_kubernetes_alone() {
    let is_excused = |lifecycle: Value| {
        let pod = json!({"spec": {"initContainers": [{"lifecycle": lifecycle}]}});
        is_intended("apply", &pod, &json!({"kind": "Pod"}), &invalid("spec.initContainers[0].lifecycle", ""))
    };
    assert!(is_excused(json!({})) && !is_excused(json!({"preStop": {"sleep": {"seconds": 1}}})));
}

#[test]
fn an_empty_lifecycle_does_not_excuse_another_change_of_an_immutable_template() {
    let job = |container| json!({"kind": "Job", "spec": {"template": {"spec": {"containers": [container]}}}});
    let is_excused = |image: &str| {
        let patch = step("merge patch", &job(json!({"image": image, "lifecycle": {}})));
        let (before, ours) = (job(json!({"image": "a"})), job(json!({"image": image})));
        is_intended_from(&before, &[], &patch, &ours, &invalid("spec.template", "field is immutable"))
    };
    assert_eq!(["a", "b"].map(is_excused), [true, false]);
}

#[test]
fn a_scale_may_pass_a_stored_item_without_a_key_but_not_its_own_fault() {
    let scale = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 4}});
    let is_excused = |fields: &[&str]| {
        let causes: Vec<_> = fields.iter().map(|field| json!({"field": field})).collect();
        let refusal = json!({"code": 422, "message": "spec.a[0].name: Required", "details": {"causes": causes}});
        is_intended("scale", &scale, &scale, &refusal)
    };
    assert!(is_excused(&["spec.a[0].name"]) && !is_excused(&["spec.a[0].name", "spec.replicas"]));
}

#[test]
fn any_reason_for_a_revoked_token_is_alike_but_no_other_error() {
    let review =
        |error: &str| Answer { code: 201, headers: Vec::new(), body: vec![json!({"status": {"error": error}})] };
    let ours = review("[invalid bearer token, service account token has been invalidated: pods \"a\" does not exist]");
    let is_alike = |error| alike::differences(&ours, &review(error)).is_empty();
    assert!(is_alike("[invalid bearer token, pod UID (1) does not match service account pod ref claim (2)]"));
    assert!(!is_alike("[invalid bearer token, service account token has expired]"));
}

#[test]
fn an_ephemeral_container_is_forbidden_only_for_the_same_reason() {
    let theirs = json!({"code": 500, "message": "ephemeral container e is not allowed"});
    let is_excused = |message| is_intended("patch", &Value::Null, &json!({"code": 403, "message": message}), &theirs);
    assert!(is_excused("forbidden: ephemeral container e is not allowed") && !is_excused("forbidden: exceeded quota"));
}

#[test]
fn a_malformed_status_may_be_refused_only_if_kubernetes_discards_it() {
    let ours = json!({"code": 400, "message": "cannot unmarshal number into Go struct field"});
    let is_excused = |status| is_intended("apply status", &Value::Null, &ours, &json!({"kind": "K", "status": status}));
    assert!(is_excused(json!({})) && !is_excused(json!({"phase": "Bound"})));
}

#[test]
fn only_a_refusal_for_the_version_may_lack_the_warning_of_admission() {
    let is_intended = |(message, warning): (&str, &str)| {
        let refusal = &invalid("metadata.resourceVersion", message);
        let lacking =
            alike::Difference { at: "/headers".into(), ours: Some(json!([])), theirs: Some(json!([warning])) };
        let mismatch = Mismatch {
            step: &step("JSON patch", &json!([])),
            setup: &[],
            earlier: &[],
            codes: (422, 422),
            ours: refusal,
            theirs: refusal,
            before: &Value::Null,
            definition: &Value::Null,
            differences: &[lacking],
        };
        explain(&mismatch).is_some()
    };
    let (missing, late) = ("must be specified for an update", "duplicate entries after mutating admission");
    let cases = [(missing, late), (missing, "unknown field"), ("must be an unsigned integer", late)];
    assert_eq!(cases.map(is_intended), [true, false, false]);
}

#[test]
fn only_a_node_that_is_gone_may_lack_its_allocatable_amounts() {
    let is_intended = |metadata: Value| {
        let theirs = json!({"kind": "Node", "metadata": metadata, "status": {"capacity": {"cpu": "1"}}});
        let mut ours = theirs.clone();
        ours["status"]["allocatable"] = json!({"cpu": "1"});
        is_intended("update status", &json!({}), &ours, &theirs)
    };
    let deleted = |finalizers: &[&str]| json!({"deletionTimestamp": "2020-01-01T00:00:00Z", "finalizers": finalizers});
    assert_eq!([deleted(&[]), deleted(&["a/b"]), json!({"name": "a"})].map(is_intended), [true, false, false]);
}

#[test]
fn only_the_same_number_may_keep_its_owner() {
    let object = |number: Value, manager: &str| {
        let entry = json!({"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {"f:config": {}}}});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"managedFields": [entry]}, "spec": {"config": [number]}})
    };
    let is_intended = |sent: f64| {
        let [ours, theirs] = ["one", "two"].map(|manager| object(sent.into(), manager));
        is_intended_from(&object(2.into(), "one"), &[], &step("merge patch", &json!({})), &ours, &theirs)
    };
    assert_eq!([2.0, 3.0].map(is_intended), [true, false]);
}
