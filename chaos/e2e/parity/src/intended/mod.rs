//! The intended differences of the API, in the words of docs/reference/api.md. A test keeps the two the same.

mod custom;
mod mismatch;
#[cfg(test)]
mod tests;

use serde_json::Value;

pub(crate) use self::mismatch::Mismatch;
use crate::{generate::pointers, program::Step};

pub(crate) const NO_500: &str = "Invalid input that causes a 500 in Kubernetes gets a 400 or 422.";
const NULL_ITEM: &str = "The `test` of a JSON patch can compare lists with null items.";
const ORDER: &str = "`$setElementOrder` is ignored for a list that has no merge key or no items.";
const WORDING: &str = "Field descriptions, some error messages, and the order of causes, warnings and verbs differ.";
const EXTERNAL: &str = "A Service that gets the type `ExternalName` loses its `internalTrafficPolicy`.";
const HOSTS: &str = "An Ingress that gets a new host or class also gets the annotation `keelstone.io/hosts-added`.";
const LIFECYCLE: &str = "An empty container `lifecycle` is dropped.";
const FINALIZERS: &str = "Deleting a namespace keeps the order and the duplicates of its finalizers.";
pub(crate) const ADDED_HOSTS: &str = "keelstone.io/hosts-added";

/// The differences that [`crate::alike`] does not report.
const OVERLOOKED: &[&str] = &[
    NO_500,
    NULL_ITEM,
    WORDING,
    "Responses to reviews and token requests have no metadata.",
    "`azureDisk.readOnly` and `fileKeyRef.optional` do not get the default `false`.",
    "A write that changes nothing causes no watch event.",
    "A pod that is deleted without a grace period causes one watch event.",
    "A write to `scale` does not split the `managedFields` entries of other managers.",
    "A duplicate field in a JSON patch gets one warning, not two.",
];

type Test = fn(&Mismatch<'_>) -> bool;

/// The differences that end a program, because the stored objects may differ from then on.
#[rustfmt::skip]
const RECOGNIZED: &[(Test, &str)] = &[
    (|m| m.spoils_metadata_by_status(),
        "A write to `status` cannot set a finalizer or an annotation that an update could not set."),
    (|m| m.has_fractional_key() || m.has_fractional_integer() || m.evades_rule_by_fractional_key()
        || m.rewrites_fractional_data(),
        "`2.0` counts as `2` in a merge key, in a custom object's replicas, ratcheting, CEL rules and integers from 2^53 on, \
         and in immutable raw data."),
    (|m| m.respells_raw_number(), "A patch of another field does not rewrite a stored `2.0` in raw data as `2`."),
    (|m| m.refuses_in_preferred_type(), "An error is in JSON if the client prefers a Table or metadata in JSON."),
    (|m| m.owns_added_hosts() || m.keeps_owner_of_annotations(), HOSTS),
    (|m| m.hides_traffic_policy(), EXTERNAL),
    (|m| m.owns_taint_time(), "No manager owns the `timeAdded` that the server gives a device's taint."),
    (|m| m.omits_annotations(), "PartialObjectMetadata has the same annotations as the whole object."),
    (|m| m.follows_deletion_policy(), "Namespaces and CRDs follow the same propagation policies as other kinds."),
    (|m| m.shuffles_finalizers() && m.is_only_in(&["/body/metadata/finalizers"]), FINALIZERS),
    (|m| m.releases_in_dry_run(),
        "A dry run of a deletion that removes the last finalizer gets the same response as the real one."),
    (|m| m.defaults_deleted_node(),
        "An empty `status.allocatable` gets its default also in the response to an update that deletes the Node."),
    (|m| m.echoes_version_in_dry_run(),
        "A dry run does not return the `selfLink` that was sent, nor a `resourceVersion` for a new object."),
    (|m| m.deletes_definitions(), "Deleting a collection of CRDs works like deleting each of them."),
    (|m| m.ends_name_conflict(), "A CRD that gives up a conflicting name gets `NamesAccepted` again."),
    (|m| m.has_rule_within_scalar(), "A CEL rule is refused if a schema above it has `x-kubernetes-int-or-string`."),
    (|m| m.shares_only_selectable_fields(),
        "The versions of a CRD may have equal schemas but different `selectableFields`, or the reverse."),
    (|m| m.has_empty_keyword(),
        "The root of a schema may have empty keywords, such as `definitions: {}`, also with the subresource `status`."),
    (|m| m.keeps_empty_lifecycle() || m.refuses_empty_lifecycle(), LIFECYCLE),
    (|m| m.repeats_raw_field(), "If a key occurs twice, the raw fields in its two values are merged."),
    (|m| m.repeats_schema(),
        "If a key occurs twice in a CRD, the schemas in its two values are merged, and it is always reported."),
    (|m| m.creates_by_status(), "A write to the `status` of an object that does not exist gets a 404."),
    (|m| m.cannot_order(), ORDER),
    (|m| m.refuses_other_zeros(),
        "Zero values that Go omits, such as `hostNetwork: false`, are stored as created."),
    (|m| m.scales_unowned_replicas(),
        "The `scale` of a custom object also works if its replicas are absent or have no manager."),
    (|m| m.has_list_for_format() || m.has_fractional_factor(),
        "A schema's `format` never admits a list, and its fractional limits are not truncated for integers."),
    (|m| m.counts_pruned_field() || m.counts_pruned_change() || m.ratchets_pruned_change() || m.returns_pruned_field(),
        "An applied custom object is pruned before it is validated."),
    (|m| m.keeps_item_without_key(),
        "A custom object with a stored list item that lacks its key can still be updated in its other fields."),
    (|m| m.has_malformed_revision(), "Obsolete annotations of workloads are neither checked nor removed."),
    (|m| m.conflicts_before_admission(), "A write with an outdated or missing `resourceVersion` is refused before admission."),
    (|m| m.scales_below_zero(), "A Scale with a negative number is refused before admission."),
    (|m| m.mutates_unfit_object(),
        "A mutating policy also works on a Scale, an Eviction, another version of a built-in kind, and an object that \
         does not fit its schema."),
    (|m| m.admits_more_of_deletion(),
        "Admission also sees a repeated deletion of a terminating pod, and the name of each object of a deleted collection."),
    (|m| m.forbids_unlisted_secret(),
        "An ephemeral container with a Secret that its ServiceAccount may not mount gets a 403, not a 500."),
    (|m| m.names_map_key(), WORDING),
    (|m| m.converts_mistyped_kind(),
        "An apply to `status` drops an embedded object's null `apiVersion` or `kind` in every version."),
    (|m| m.converts_without_metadata(),
        "An apply does not fail because it sends a conversion webhook an object with missing or null metadata."),
    (|m| m.has_unfit_object(),
        "An apply does not fail because the stored object has list items with a duplicate or missing key, or does not fit \
         the schema of a manager's version."),
    (|m| m.has_removed_version() || m.spares_unserved_version(),
        "A manager whose API version is no longer served does not make an apply fail, nor lose fields to a write to `status`."),
    (|m| m.is_untracked(),
        "Managers are also tracked if a list item lacks its key, or a part of a custom object does not fit its schema."),
    (|m| m.counts_idle_update(),
        "An update that leaves the stored object unchanged does not increment `generation`."),
    (|m| m.dates_idle_apply(), "An apply that changes no value and no owner keeps its time in `managedFields`."),
    (|m| m.has_entry_before_ancient(), "Of more than ten `Update` entries, the oldest always joins `ancient-changes`."),
    (|m| m.loses_metrics() || m.has_lost_current_metrics(),
        "A write to an autoscaler in `autoscaling/v1` keeps the metrics of a spec or status that it does not change."),
    (|m| m.takes_unchanged_field(),
        "An update that only writes an empty value or a whole number differently, also within an atomic field, does not \
         take over that field."),
    (|m| m.reads_empty_list_as_null(),
        "A stored empty list does not become null, so a JSON patch copies a list, and applying it again causes no conflict."),
    (|m| m.gives_headless_a_selector(),
        "A headless Service can get a selector without also getting a new `ipFamilyPolicy`."),
    (|m| m.gives_external_name_an_address(), "An update cannot give a Service both the type `ExternalName` and another `clusterIP`."),
    (|m| m.checks_port_in_dry_run(), "A dry run also refuses a node port that is out of range."),
    (|m| m.corrects_table(),
        "A table of CSIStorageCapacities shows their classes and capacities, and one of IPAddresses has no extra cell."),
    (|m| m.is_malformed_apply(),
        "A malformed apply gets a 400, even if it also conflicts or its malformed part would be discarded."),
];

/// All that the comparison accepts.
pub fn sentences() -> impl Iterator<Item = &'static str> {
    OVERLOOKED.iter().copied().chain(RECOGNIZED.iter().map(|(_, sentence)| *sentence))
}

/// The intended difference that explains why two responses differ.
pub(crate) fn explain(mismatch: &Mismatch<'_>) -> Option<&'static str> {
    RECOGNIZED.iter().find(|(applies, _)| !mismatch.differences.is_empty() && applies(mismatch)).map(|(_, text)| *text)
}

/// The intended difference that explains why a valid request makes kube-apiserver close the connection.
pub(crate) fn explain_panic(Step { body, .. }: &Step) -> Option<&'static str> {
    let tests_null_item = |operation: &Value| {
        let mut lists = pointers(operation).into_iter().filter_map(|at| operation.pointer(&at)?.as_array());
        operation["op"] == "test" && lists.any(|list| list.contains(&Value::Null))
    };
    match body.as_array() {
        Some(operations) => operations.iter().any(tests_null_item).then_some(NULL_ITEM),
        None => body.to_string().contains("$setElementOrder/").then_some(ORDER),
    }
}

/// The intended difference after which the stored objects differ, although the responses are equal.
pub(crate) fn hidden_divergence(mismatch: &Mismatch<'_>) -> Option<&'static str> {
    let &Mismatch { step, ours: object, theirs, before, .. } = mismatch;
    if mismatch.shuffles_finalizers() {
        return Some(FINALIZERS);
    }
    if mismatch::has_empty_lifecycle(theirs) {
        return Some(LIFECYCLE);
    }
    let had_policy = [before, &step.body].iter().any(|one| one["spec"]["internalTrafficPolicy"].is_string());
    if object["spec"]["type"] == "ExternalName" && had_policy {
        return Some(EXTERNAL);
    }
    mismatch.has_only_added_hosts().then_some(HOSTS)
}
