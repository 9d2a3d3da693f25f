//! The intended differences of the API, and how the comparison recognizes those that end a program.

use std::collections::BTreeSet;

use keelstone_machinery::meta;
use serde_json::Value;

use crate::{
    alike::{differences, is_custom, value, Difference},
    generate::pointers,
    program::{Step, TWICE},
    script::Answer,
    webhook,
};

pub(crate) const NO_500: &str = "Invalid input that causes a 500 in Kubernetes gets a 400 or 422.";
const WORDING: &str = "Field descriptions, some error messages, and the order of causes, warnings and verbs differ.";
const REVIEWS: &str = "Responses to reviews and token requests have no metadata.";
const ZEROS: &str = "Zero values that Go omits, such as `hostNetwork: false`, are stored as created.";
const IDLE_WRITES: &str = "A write that changes nothing causes no watch event.";
const LAST_STEP: &str = "A pod that is deleted without a grace period causes one watch event.";
const SCALE: &str =
    "A write to `scale` has a time in `managedFields`, and does not split the entries of other managers.";
const TRACKING: &str =
    "Managers are also tracked if a list item lacks its key, or a custom object has an invalid part that is discarded.";
const DUPLICATES: &str =
    "An apply does not fail because the stored object has list items with a duplicate or missing key.";
const PRUNING: &str =
    "An apply does not fail because it sends a conversion webhook an object with missing or null metadata.";
const STATUS_CREATES: &str = "A write to the `status` of an object that does not exist gets a 404.";
const FINALIZERS: &str = "A write to `status` cannot add a finalizer that has no domain.";
const GENERATION: &str = "An update that leaves the stored object unchanged does not increment `generation`.";
const METRICS: &str = "A write to an autoscaler in `autoscaling/v1` that does not change its spec keeps its metrics.";
const ATOMIC: &str =
    "An update that only writes an empty value differently, also within an atomic field, does not take over that field.";
const INVALID_FIRST: &str = "An apply that is malformed and also conflicts gets a 400, not a 409.";
const ONE_WARNING: &str = "A duplicate field in a JSON patch gets one warning, not two.";
const WHOLE_KEYS: &str = "A strategic merge patch finds a list item by a merge key such as `port: 80.0`.";
const UNOWNED_SCALE: &str = "An apply to the `scale` of a custom object also works if no manager owns its replicas.";
const SELECTOR: &str = "A headless Service can get a selector without also getting a new `ipFamilyPolicy`.";
const COLUMNS: &str = "A table of CSIStorageCapacities shows their classes and capacities.";
const EXTERNAL: &str = "A Service that gets the type `ExternalName` loses its `internalTrafficPolicy`.";
const TAINT_TIME: &str = "No manager owns the `timeAdded` that the server gives a device's taint.";
const METADATA: &str = "PartialObjectMetadata has the same annotations as the whole object.";
const WHOLE_REPLICAS: &str = "A custom object's number of replicas may be written as `2.0`.";
const RULE_WARNINGS: &str = "There is no warning if an update keeps a value that violates a CEL rule.";
const NAMESPACES: &str = "`orphanDependents: false` means background deletion also for a namespace.";
const LIFECYCLE: &str = "An empty container `lifecycle` is dropped.";
const RAW_TWICE: &str = "If a key occurs twice, the raw fields in its two values are merged.";
const HOSTS: &str = "An Ingress that gets a new host or class also gets the annotation `keelstone.io/hosts-added`.";
pub(crate) const ORDER: &str = "`$setElementOrder` is ignored for a list that has no merge key or no items.";

/// All that the comparison overlooks, in the words of docs/reference/api.md. A test keeps the two the same.
pub const INTENDED: [&str; 31] = [
    NO_500,
    WORDING,
    REVIEWS,
    ZEROS,
    IDLE_WRITES,
    LAST_STEP,
    SCALE,
    TRACKING,
    DUPLICATES,
    PRUNING,
    STATUS_CREATES,
    FINALIZERS,
    GENERATION,
    METRICS,
    ATOMIC,
    INVALID_FIRST,
    ONE_WARNING,
    WHOLE_KEYS,
    ORDER,
    UNOWNED_SCALE,
    HOSTS,
    LIFECYCLE,
    RAW_TWICE,
    NAMESPACES,
    SELECTOR,
    COLUMNS,
    EXTERNAL,
    TAINT_TIME,
    METADATA,
    WHOLE_REPLICAS,
    RULE_WARNINGS,
];

pub(crate) const ADDED_HOSTS: &str = "keelstone.io/hosts-added";
/// The faults of a configuration that kube-apiserver finds only when it decodes the merged object.
const FOUND_AFTER_CONFLICTS: [&str; 7] = [
    "illegal base64",
    "Time",
    "cannot unmarshal number",
    "intstr.IntOrString",
    "parsing time",
    "quantities must match",
    "strict decoding error",
];

/// The intended difference that explains why the responses to a write differ, if it also makes the stored objects differ.
/// `before` is the object as kube-apiserver last returned it.
pub(crate) fn explain(step: &Step, ours: &Answer, theirs: &Answer, before: &Value) -> Option<&'static str> {
    let content = |object: &Value| {
        let mut object = value("", object).unwrap_or_default();
        if is_custom(&object) {
            webhook::convert(&mut object, "any/v1");
        }
        (object["metadata"], object["status"]) = (Value::Null, Value::Null);
        object
    };
    let (mine, other) = (ours.body.first()?, theirs.body.first()?);
    let is_unchanged = ours.code == 200 && content(mine) == content(before);
    let is_immutable = |cause: &Value| cause["reason"] == "FieldValueForbidden";
    let found = differences(ours, theirs);
    let only_in = |places: &[&str]| found.iter().all(|one| places.iter().any(|place| one.at.starts_with(place)));
    let [owners, generation] = ["/body/metadata/managedFields", "/body/metadata/generation"];
    let is_malformed = |message: &str| FOUND_AFTER_CONFLICTS.iter().any(|words| message.contains(words));
    let lacks_key = mine["metadata"]["managedFields"].to_string().contains("\"i:");
    let is_untracked = (lacks_key || is_custom(other)) && meta::managed_fields(other) == meta::managed_fields(before);
    let message = other["message"].as_str().unwrap_or_default();
    let lacks_object = step.title.ends_with(" status")
        && ours.code == 404
        && ["services", "validatingadmissionpolicies"].iter().any(|kind| mine["details"]["kind"] == *kind);
    let has_lost_metrics = other["apiVersion"] == "autoscaling/v1"
        && !before["spec"]["metrics"][1].is_null()
        && meta::generation(mine) == meta::generation(before);
    let is_fractional_key = |pointer: &String| {
        let is_key = pointer.ends_with("/port") || pointer.ends_with("/containerPort");
        is_key && step.body.pointer(pointer).is_some_and(Value::is_f64)
    };
    let misses_item = step.title == "strategic patch" && pointers(&step.body).iter().any(is_fractional_key);
    let is_finalizer =
        |cause: &Value| cause["message"].as_str().is_some_and(|text| text.contains("standard finalizer"));
    let refuses_finalizer = mine["details"]["causes"].as_array().is_some_and(|causes| causes.iter().all(is_finalizer));
    let is_extra_annotation =
        |one: &Difference| one.at.starts_with("/body/metadata/annotations") && one.theirs.is_none();
    // Only the checks of `scale` name a field with a leading dot.
    let is_whole_float = |cause: &Value| {
        let pointer = cause["field"].as_str().unwrap_or_default().replace('.', "/");
        step.body.pointer(&pointer).or(step.body[0].get("value")).is_some_and(Value::is_f64) && pointer.starts_with('/')
    };
    let has_new_taint = meta::api_version(other) == "resource.k8s.io/v1"
        && other["spec"].to_string().contains(r#""timeAdded":"<time>""#);
    let lacks_selector = before["spec"]["clusterIP"] == "None" && before["spec"]["selector"].is_null();
    let gets_selector = step.body.to_string().contains("selector");
    let has_order = step.body.to_string().contains("$setElementOrder");
    let sent_inits = step.body["spec"]["initContainers"].to_string();
    let has_empty_amounts = [r#""limits":{}"#, r#""requests":{}"#].iter().any(|list| sent_inits.contains(list));
    let keeps_init_containers =
        ours.code == 200 && value("", &mine["spec"]["initContainers"]) == value("", &before["spec"]["initContainers"]);
    let has_key_twice = step.body.to_string().contains(TWICE);
    match theirs.code {
        200 if step.title.ends_with(" status") && refuses_finalizer => Some(FINALIZERS),
        200 | 422 if misses_item && has_port_twice(other) => Some(WHOLE_KEYS),
        200 if other["spec"]["type"] == "ExternalName" && only_in(&["/body/spec/internalTrafficPolicy"]) => {
            Some(EXTERNAL)
        }
        200 | 201 if has_new_taint && only_in(&[owners]) => Some(TAINT_TIME),
        200 if step.title == "metadata" && found.iter().all(is_extra_annotation) => Some(METADATA),
        422 if other["details"]["causes"].as_array().is_some_and(|all| all.iter().all(is_whole_float)) => {
            Some(WHOLE_REPLICAS)
        }
        202 if meta::kind(other) == "Namespace" && only_in(&["/body/metadata/finalizers"]) => Some(NAMESPACES),
        200 | 201 if found.iter().all(|one| one.at.ends_with("/f:lifecycle") && one.ours.is_none()) => Some(LIFECYCLE),
        200 | 201 if has_key_twice && found.iter().all(|one| one.at.contains("/opaque/parameters")) => Some(RAW_TWICE),
        201 | 400 | 422 | 500 if lacks_object => Some(STATUS_CREATES),
        500 if ["no elements in any of the given", "list element types are not"]
            .iter()
            .any(|words| message.starts_with(words)) =>
        {
            Some(ORDER)
        }
        500 if has_order && ["received a %!s(<nil>)", "merge key: "].iter().any(|end| message.ends_with(end)) => {
            Some(ORDER)
        }
        // Kubernetes takes this for a resize, which the pod's node does not support.
        403 if has_empty_amounts && keeps_init_containers => Some(ZEROS),
        500 if message.ends_with("invalid group/version: autoscaling/v1") => Some(UNOWNED_SCALE),
        500 if message.contains("returned invalid metadata") => Some(PRUNING),
        500 if ["duplicate entries", "omits all key"].iter().any(|words| message.contains(words))
            && !message.contains("typed patch object") =>
        {
            Some(DUPLICATES)
        }
        200 | 201 if is_untracked && only_in(&[owners]) => Some(TRACKING),
        422 if is_unchanged && other["details"]["causes"].as_array()?.iter().all(is_immutable) => Some(ZEROS),
        200 if is_unchanged && only_in(&[generation]) => Some(GENERATION),
        200 if has_lost_metrics && only_in(&[generation]) => Some(METRICS),
        200 if only_in(&[owners, generation]) && takes_unchanged(mine, other, before) => Some(ATOMIC),
        422 if lacks_selector && gets_selector && other["details"]["causes"][0]["field"] == "spec.ipFamilyPolicy" => {
            Some(SELECTOR)
        }
        200 if step.title == "table"
            && step.line.contains("/csistoragecapacities")
            && only_in(&["/body/columnDefinitions", "/body/rows"]) =>
        {
            Some(COLUMNS)
        }
        409 if ours.code == 400 && is_malformed(mine["message"].as_str()?) => Some(INVALID_FIRST),
        _ => None,
    }
}

/// The intended difference after which the stored objects differ, although the responses are equal.
pub(crate) fn hidden_divergence(step: &Step, ours: &Answer, before: &Value) -> Option<&'static str> {
    let object = ours.body.first()?;
    let had_policy = [before, &step.body].iter().any(|one| one["spec"]["internalTrafficPolicy"].is_string());
    if object["spec"]["type"] == "ExternalName" && had_policy {
        return Some(EXTERNAL);
    }
    // Patches and ownership work differently if only our object has annotations.
    meta::annotations(object).map(|(key, _)| key).eq([ADDED_HOSTS]).then_some(HOSTS)
}

/// True for an object with two ports of one number, and for a refusal because of duplicate ports.
fn has_port_twice(answer: &Value) -> bool {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let is_duplicate = |cause: &Value| {
        cause["reason"] == "FieldValueDuplicate" && cause["field"].as_str().is_some_and(|at| at.contains(".ports["))
    };
    let repeats = |pointer: &String| {
        let ports = answer.pointer(pointer).map(items).unwrap_or_default();
        let numbers: BTreeSet<_> =
            ports.iter().map(|one| one["port"].as_u64().or(one["containerPort"].as_u64())).collect();
        numbers.len() < ports.len()
    };
    items(&answer["details"]["causes"]).iter().any(is_duplicate)
        || pointers(answer).iter().filter(|pointer| pointer.ends_with("/ports")).any(repeats)
}

/// True if only in `theirs` an update takes an atomic field that has not changed, or takes it from another manager. Go
/// tells an empty map from none there.
fn takes_unchanged(ours: &Value, theirs: &Value, before: &Value) -> bool {
    fn within(our_fields: &Value, their_fields: &Value, now: &Value, before: &Value) -> bool {
        let Some(fields) = their_fields.as_object().filter(|fields| !fields.is_empty()) else {
            let can_be_nil = now.is_array() || now.is_object() || now == "";
            return our_fields.is_null() && can_be_nil && !before.is_null() && value("", now) == value("", before);
        };
        fields.iter().any(|(key, below)| {
            key.strip_prefix("f:").is_some_and(|name| within(&our_fields[key], below, &now[name], &before[name]))
        })
    }
    let lacks = |object: &Value, entry: &Value| {
        let is_same = |own: &&Value| ["manager", "operation", "subresource"].iter().all(|key| own[key] == entry[key]);
        let own = meta::managed_fields(object).iter().find(is_same).unwrap_or(&Value::Null);
        within(&own["fieldsV1"], &entry["fieldsV1"], theirs, before)
    };
    let mut updates = meta::managed_fields(theirs).iter().filter(|entry| entry["operation"] == "Update");
    let mut applies = meta::managed_fields(ours).iter().filter(|entry| entry["operation"] == "Apply");
    !is_custom(theirs) && (updates.any(|entry| lacks(ours, entry)) || applies.any(|entry| lacks(theirs, entry)))
}
