//! The tests for the intended differences of CRDs and custom objects.

use std::collections::BTreeSet;

use keelstone_machinery::meta;
use serde_json::Value;

use super::mismatch::{GENERATION, Mismatch, OWNERS, all_causes, pointer_to};
use crate::{
    alike::{Difference, between, is_custom, value},
    generate::{is_empty_metadata, pointers},
    plain::items,
    program::TWICE,
    text, webhook,
};

impl Mismatch<'_> {
    pub(super) fn deletes_definitions(&self) -> bool {
        self.step.title == "delete all"
            && self.ours["details"]["kind"] == "customresourcedefinitions"
            && self.is_only_in(&["/body/details/kind"])
    }

    /// Kubernetes does not look at a CRD again if it asks for the names that it has.
    pub(super) fn ends_name_conflict(&self) -> bool {
        let is_accepted = |condition: &Value| condition["type"] == "NamesAccepted" && condition["status"] == "True";
        let has_names = |one: &Value| items(&one["status"]["conditions"]).any(is_accepted);
        has_names(self.ours) && !has_names(self.theirs) && self.is_only_in(&["/body/status/conditions/0/"])
    }

    pub(super) fn has_rule_within_scalar(&self) -> bool {
        let is_container = |schema: &Value| schema["x-kubernetes-int-or-string"] == true && schema["type"].is_string();
        all_causes(self.ours, |cause| text(&cause["message"]).contains("failed to convert to declType"))
            && pointers(&self.step.body).iter().filter_map(|at| self.step.body.pointer(at)).any(is_container)
    }

    pub(super) fn shares_only_selectable_fields(&self) -> bool {
        let misses_schema =
            |status: &Value| text(&status["message"]).contains(r#"selectableFields: Invalid value: "": may only"#);
        matches!(self.codes.0, 200 | 201 | 409 | 422)
            && misses_schema(self.theirs)
            && !misses_schema(self.ours)
            && self.theirs["details"]["causes"][1].is_null()
    }

    pub(super) fn has_empty_keyword(&self) -> bool {
        let versions = items(&self.ours["spec"]["versions"]);
        let mut keywords = versions.filter_map(|version| version["schema"]["openAPIV3Schema"].as_object()).flatten();
        all_causes(self.theirs, |cause| text(&cause["message"]).contains("allowed at the root of the schema"))
            && keywords.any(|(name, given)| (given.is_object() || given.is_array()) && value(name, given).is_none())
    }

    pub(super) fn repeats_schema(&self) -> bool {
        let repeats = |at: &String| at.contains(TWICE) && at.contains("/openAPIV3Schema");
        let is_of_schema = |one: &Difference| {
            one.at.contains("/openAPIV3Schema")
                || ["/headers", "/body/details/causes"].iter().any(|at| one.at.starts_with(at))
        };
        // The merged schema may be valid where the other is not, and a strict request is refused only by us.
        let is_verdict =
            self.codes.0 != self.codes.1 && [self.codes.0, self.codes.1].iter().any(|code| [400, 422].contains(code));
        pointers(&self.step.body).iter().any(repeats) && (is_verdict || self.differences.iter().all(is_of_schema))
    }

    pub(super) fn has_fractional_integer(&self) -> bool {
        // Only the checks of `scale` name a field with a leading dot.
        let is_whole_float = |cause: &Value| {
            let (pointer, body) = (text(&cause["field"]).replace('.', "/"), &self.step.body);
            pointer.starts_with('/') && body.pointer(&pointer).or(body[0].get("value")).is_some_and(Value::is_f64)
        };
        let fails_rule = |cause: &Value| text(&cause["message"]).contains("expected int, got float64");
        let before = self.before_in_our_version();
        let is_respelled = |cause: &Value| {
            let field = pointer_to(text(&cause["field"]));
            // A missing field is a fault of the map that lacks it.
            let parent = field.rsplit_once('/').filter(|_| cause["reason"] == "FieldValueRequired");
            let at = parent.map_or(field.as_str(), |(parent, _)| parent);
            let has_float = |sent: &Value| {
                sent.is_f64() || pointers(sent).iter().any(|at| sent.pointer(at).is_some_and(Value::is_f64))
            };
            // A rule compares sets regardless of their order.
            let is_set = text(&cause["message"]).ends_with("self == oldSelf");
            let sorted = |list: &Value| items(list).map(Value::to_string).collect::<BTreeSet<_>>();
            before.pointer(at).zip(self.ours.pointer(at)).is_some_and(|(stored, ours)| {
                (ours == stored || is_set && ours.is_array() && sorted(ours) == sorted(stored))
                    && self.sent_at(at).is_some_and(|sent| has_float(sent) && sent != stored)
            })
        };
        let is_inexact = |cause: &Value| {
            let stored = self.ours.pointer(&pointer_to(text(&cause["field"])));
            cause["reason"] == "FieldValueTypeInvalid"
                && stored.is_some_and(|number| *number == 1_i64 << 53)
                && self.has_sent("9007199254740992.0")
        };
        self.codes.1 == 422
            && all_causes(self.theirs, |cause| {
                is_whole_float(cause) || fails_rule(cause) || is_respelled(cause) || is_inexact(cause)
            })
    }

    fn before_in_our_version(&self) -> Value {
        let mut before = self.before.clone();
        if is_custom(&before) && is_custom(self.ours) {
            webhook::convert(&mut before, meta::api_version(self.ours));
        }
        before
    }

    /// The value that the request sets at this pointer, in an object or in a JSON patch.
    fn sent_at(&self, at: &str) -> Option<&Value> {
        let in_patch = items(&self.step.body)
            .filter_map(|operation| operation["value"].pointer(at.strip_prefix(text(&operation["path"]))?));
        in_patch.last().or(self.step.body.pointer(at))
    }

    /// Kubernetes finds no old item for the key `2.0`, and skips the item's rules that use `oldSelf`.
    pub(super) fn evades_rule_by_fractional_key(&self) -> bool {
        let is_of_such_item = |cause: &Value| {
            let key = self.step.body.pointer(&format!("{}/m", pointer_to(text(&cause["field"]))));
            text(&cause["message"]).contains("oldSelf") && key.is_some_and(Value::is_f64)
        };
        self.codes == (422, 200) && all_causes(self.ours, is_of_such_item)
    }

    pub(super) fn has_fractional_factor(&self) -> bool {
        self.codes.1 == 422 && text(&self.theirs["message"]).contains("must be positive: 0")
    }

    pub(super) fn has_list_for_format(&self) -> bool {
        let says_so = |status: &Value| text(&status["message"]).contains(r#"must be of type string: "array""#);
        says_so(self.ours) && !says_so(self.theirs)
    }

    pub(super) fn counts_pruned_field(&self) -> bool {
        let mut pruned = pointers(&self.step.body);
        pruned.retain(|at| at.ends_with("/unknown") && self.ours.pointer(at).is_none());
        let counts_it = |cause: &Value| {
            let field = pointer_to(text(&cause["field"]));
            pruned.iter().filter_map(|at| at.strip_prefix(&field)?.strip_prefix('/')).any(|rest| {
                cause["reason"] == "FieldValueTooMany" && rest == "unknown"
                    || text(&cause["message"]).ends_with("self == oldSelf")
            })
        };
        self.step.title.starts_with("apply") && items(&self.theirs["details"]["causes"]).any(counts_it)
    }

    /// Unlike [`Self::counts_idle_update`], this needs no earlier response in the same version.
    pub(super) fn counts_pruned_change(&self) -> bool {
        is_custom(self.theirs)
            && self.is_only_in(&[GENERATION])
            && meta::generation(self.ours) == meta::generation(self.before)
            && !self.pruned_by_apply().is_empty()
    }

    /// For Kubernetes, the value that has the pruned field has changed, so it must meet the current schema.
    pub(super) fn ratchets_pruned_change(&self) -> bool {
        let (pruned, before) = (self.pruned_by_apply(), self.before_in_our_version());
        // The schema may have changed since the last response.
        let is_default =
            |one: &Difference| one.theirs.is_none() && one.ours.as_ref().is_some_and(|new| !new.is_object());
        let is_unchanged = |(ours, stored)| between(ours, stored).iter().all(is_default);
        let is_explained = |cause: &Value| {
            let field = pointer_to(text(&cause["field"]));
            pruned.iter().any(|at| at.starts_with(&format!("{field}/")))
                && self.ours.pointer(&field).zip(before.pointer(&field)).is_some_and(is_unchanged)
        };
        self.codes == (200, 422) && is_custom(self.ours) && all_causes(self.theirs, is_explained)
    }

    fn pruned_by_apply(&self) -> Vec<String> {
        let mut sent = if self.step.title == "apply" { pointers(&self.step.body) } else { Vec::new() };
        sent.retain(|at| at.starts_with("/spec/") && self.ours.pointer(at).is_none() && self.is_undeclared(at));
        sent
    }

    pub(super) fn returns_pruned_field(&self) -> bool {
        let is_removed = meta::deletion_timestamp(self.theirs).is_some() && meta::finalizers(self.theirs).is_empty();
        let is_pruned = |one: &Difference| {
            let at = one.at.trim_start_matches("/body");
            let is_dropped = |sent: &Value| sent.is_null() || self.is_undeclared(at) || is_empty_metadata(at, sent);
            one.ours.is_none() && self.step.body.pointer(at).is_some_and(is_dropped)
        };
        self.step.title == "apply"
            && is_custom(self.theirs)
            && is_removed
            && self.differences.iter().any(is_pruned)
            && self.differences.iter().all(|one| is_pruned(one) || one.at == GENERATION)
    }

    /// Whether the schema of some version lacks the field at this pointer.
    fn is_undeclared(&self, at: &str) -> bool {
        fn below<'a>(schema: &'a Value, key: &str) -> Option<&'a Value> {
            let kept = (schema["x-kubernetes-preserve-unknown-fields"] == true).then_some(schema);
            schema["properties"].get(key).or(schema.get("items")).or(schema.get("additionalProperties")).or(kept)
        }
        if at.contains("/metadata/") {
            return at.ends_with("/unknown");
        }
        let steps = self.setup.iter().chain(self.earlier);
        let mut versions = steps.flat_map(|step| items(&step.body["spec"]["versions"]));
        versions.any(|version| at.split('/').skip(1).try_fold(&version["schema"]["openAPIV3Schema"], below).is_none())
    }

    pub(super) fn keeps_item_without_key(&self) -> bool {
        // Kubernetes skips the CEL rules of such an object, which may refuse the update here.
        let skips_rules = self.codes.0 == 422
            && text(&self.theirs["message"]).contains("rules were not checked")
            && all_causes(self.ours, |cause| text(&cause["message"]).contains(" rule: "));
        let object = if skips_rules { self.before } else { self.ours };
        let is_kept = |cause: &Value| {
            let Some((item, _)) = text(&cause["field"]).rsplit_once(']') else { return cause["field"] == "<nil>" };
            let item = pointer_to(item);
            let mut paths = items(&self.step.body).map(|operation| text(&operation["path"]));
            // An apply puts its own items after the stored ones.
            self.step.body.pointer(&item).is_none_or(|sent| sent["name"].is_string())
                && paths.all(|path| !path.starts_with(&item) && !item.starts_with(path.trim_end_matches('-')))
                && object.pointer(&item).is_some_and(|item| item["name"].is_null())
        };
        let lacks_key = ["].name: Required", "] in body must be of type object"];
        (self.codes == (200, 422) || skips_rules)
            && lacks_key.iter().any(|words| text(&self.theirs["message"]).contains(words))
            && match meta::kind(self.ours) {
                // It writes no list.
                "Scale" => all_causes(self.theirs, |cause| text(&cause["field"]).contains('[')),
                _ => is_custom(object) && all_causes(self.theirs, is_kept),
            }
    }

    pub(super) fn scales_unowned_replicas(&self) -> bool {
        self.internal_error().ends_with("invalid group/version: autoscaling/v1")
            || self.codes.0 == 200 && self.internal_error().contains("the spec replicas field")
    }

    pub(super) fn converts_mistyped_kind(&self) -> bool {
        let says = |words| self.internal_error().contains(words);
        self.step.title == "apply status"
            && self.codes.0 == 200
            && (says(".kind: Invalid value") || says(".apiVersion: Invalid value"))
            && says("must be a string")
    }

    pub(super) fn converts_without_metadata(&self) -> bool {
        // A policy that needs another version reports the failure as a 403.
        matches!(self.codes.1, 403 | 500) && text(&self.theirs["message"]).contains("returned invalid metadata")
    }

    pub(super) fn has_removed_version(&self) -> bool {
        let Some((_, version)) = self.internal_error().split_once("to an invalid group/version: ") else {
            return false;
        };
        meta::managed_fields(self.before).iter().any(|entry| entry["apiVersion"] == version)
    }

    pub(super) fn spares_unserved_version(&self) -> bool {
        let mut versions = items(&self.definition["spec"]["versions"]);
        let Some(unserved) = versions.find(|version| version["served"] == false) else { return false };
        let is_in_it = |entry: &Value| text(&entry["apiVersion"]).ends_with(text(&unserved["name"]));
        self.writes_status()
            && meta::managed_fields(self.before).iter().any(is_in_it)
            && (self.codes.1 == 409 || self.is_only_in(&[OWNERS]))
    }
}
