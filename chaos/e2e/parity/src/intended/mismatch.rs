//! Two responses that differ, and the tests for the intended differences that are not specific to custom resources.

use std::collections::BTreeSet;

use keelstone_machinery::{codec, constants::UPDATE_MANAGERS_MAX, meta};
use serde_json::{Map, Value, json};

use super::ADDED_HOSTS;
use crate::{
    alike::{Difference, is_custom, value},
    generate::pointers,
    plain::items,
    program::{Step, TWICE},
    text, webhook,
};

pub(super) const OWNERS: &str = "/body/metadata/managedFields";
pub(super) const GENERATION: &str = "/body/metadata/generation";
/// The faults of a configuration that kube-apiserver finds only when it decodes the merged object.
const FOUND_AFTER_CONFLICTS: [&str; 8] = [
    "JSONSchemaProps.",
    "illegal base64",
    "Time",
    "cannot unmarshal number",
    "intstr.IntOrString",
    "parsing time",
    "quantities must match",
    "strict decoding error",
];
/// Words of the refusals and warnings of webhooks, policies and their match conditions.
const OF_ADMISSION: [&str; 3] = ["webhook ", "ValidatingAdmissionPolicy '", "resulted in error"];

pub(crate) struct Mismatch<'a> {
    pub step: &'a Step,
    pub setup: &'a [Step],
    pub earlier: &'a [Step],
    /// Our status code, and kube-apiserver's.
    pub codes: (u16, u16),
    /// The first document of each response, with its messages.
    pub ours: &'a Value,
    pub theirs: &'a Value,
    /// The object as kube-apiserver last returned it.
    pub before: &'a Value,
    /// The CustomResourceDefinition, once the program has changed it.
    pub definition: &'a Value,
    pub differences: &'a [Difference],
}

impl Mismatch<'_> {
    pub(super) fn refuses_in_preferred_type(&self) -> bool {
        let has_choice =
            |header: &String| header.starts_with("Accept:") && header.contains("as=") && header.contains(',');
        let is_type =
            |one: &Difference| one.at == "/headers" && one.theirs == Some(json!(["content-type: application/yaml"]));
        self.codes.0 >= 400 && self.step.headers.iter().any(has_choice) && self.differences.iter().all(is_type)
    }

    pub(super) fn spoils_metadata_by_status(&self) -> bool {
        // Validating admission comes after the validation, but the mutating webhooks `a` and `b` come before it.
        let says = |words: &str| text(&self.theirs["message"]).contains(words);
        let is_valid = self.codes.1 == 200
            || OF_ADMISSION.into_iter().any(says) && !["webhook \"a.", "webhook \"b."].into_iter().any(says);
        self.codes.0 == 422
            && is_valid
            && self.writes_status()
            && all_causes(self.ours, |cause| {
                text(&cause["message"]).contains("standard finalizer")
                    || text(&cause["field"]).starts_with("metadata.annotations")
            })
    }

    pub(super) fn has_fractional_key(&self) -> bool {
        let is_fractional_key = |pointer: &String| {
            let is_key = pointer.ends_with("/port") || pointer.ends_with("/containerPort");
            is_key && self.step.body.pointer(pointer).is_some_and(Value::is_f64)
        };
        matches!(self.codes, (_, 200 | 422))
            && self.step.title == "strategic patch"
            && pointers(&self.step.body).iter().any(is_fractional_key)
            && has_port_twice(self.theirs)
    }

    pub(super) fn rewrites_fractional_data(&self) -> bool {
        let data = &self.before["data"];
        self.codes == (200, 422)
            && all_causes(self.theirs, |cause| cause["field"] == "data")
            && self.ours["data"] == *data
            && pointers(data).iter().any(|pointer| data.pointer(pointer).is_some_and(Value::is_f64))
    }

    pub(super) fn respells_raw_number(&self) -> bool {
        let is_respelled = |one: &Difference| {
            let stored = self.before.pointer(one.at.trim_start_matches("/body")).filter(|number| number.is_f64());
            stored.is_some_and(|stored| {
                one.ours.as_ref() == Some(stored) && one.theirs.as_ref().and_then(Value::as_f64) == stored.as_f64()
            })
        };
        let follows = |one: &Difference| one.at == GENERATION || one.at.starts_with(OWNERS);
        self.differences.iter().any(is_respelled)
            && self.differences.iter().all(|one| is_respelled(one) || follows(one))
    }

    pub(super) fn owns_added_hosts(&self) -> bool {
        let places = || self.differences.iter().map(|one| one.at.replace("~1", "/"));
        places().any(|at| at.ends_with(ADDED_HOSTS))
            && places().all(|at| at.ends_with(ADDED_HOSTS) || at.ends_with("/f:annotations/."))
    }

    /// Patches and ownership work differently if only our object has annotations.
    pub(super) fn has_only_added_hosts(&self) -> bool {
        meta::annotations(self.ours).map(|(key, _)| key).eq([ADDED_HOSTS])
    }

    /// In Kubernetes, the map disappears with its last entry, and its managers lose it.
    pub(super) fn keeps_owner_of_annotations(&self) -> bool {
        self.has_only_added_hosts() && self.is_only_in(&[OWNERS]) && self.has_same_owners_except("f:annotations")
    }

    pub(super) fn hides_traffic_policy(&self) -> bool {
        self.theirs["spec"]["type"] == "ExternalName" && self.is_only_in(&["/body/spec/internalTrafficPolicy"])
    }

    pub(super) fn owns_taint_time(&self) -> bool {
        // The devices of a slice are one atomic field.
        let holds_time = |one: &Difference| {
            let all = format!("{} {:?} {:?}", one.at, one.ours, one.theirs);
            all.contains("f:timeAdded") || all.contains("f:devices")
        };
        meta::api_version(self.theirs) == "resource.k8s.io/v1"
            && self.theirs["spec"].to_string().contains(r#""timeAdded":"<time>""#)
            && self.is_only_in(&[OWNERS])
            && self.differences.iter().any(holds_time)
    }

    pub(super) fn omits_annotations(&self) -> bool {
        let is_extra = |one: &Difference| one.at.starts_with("/body/metadata/annotations") && one.theirs.is_none();
        self.step.title == "metadata" && self.differences.iter().all(is_extra)
    }

    pub(super) fn follows_deletion_policy(&self) -> bool {
        matches!((meta::kind(self.theirs), self.codes.1), ("Namespace", 202) | ("CustomResourceDefinition", 200 | 202))
            && self.step.title == "delete"
            && self.is_only_in(&["/body/metadata/finalizers"])
    }

    pub(super) fn shuffles_finalizers(&self) -> bool {
        let [ours, theirs] = [self.ours, self.theirs].map(meta::finalizers);
        meta::kind(self.theirs) == "Namespace"
            && self.step.title == "delete"
            && ours != theirs
            && BTreeSet::from_iter(ours) == BTreeSet::from_iter(theirs)
    }

    /// Kubernetes returns the object, which is empty if its deletion is not graceful. A real deletion returns a Status,
    /// or the stored object for kinds such as Pod.
    pub(super) fn releases_in_dry_run(&self) -> bool {
        let has = |step: &Step, word| format!("{} {}", step.line, step.body).to_lowercase().contains(word);
        let is_released = matches!(meta::finalizers(self.ours)[..], ["orphan" | "foregroundDeletion"]);
        self.codes == (200, 200)
            && has(self.step, "dryrun")
            && (self.ours["status"] == "Success" || is_released && meta::name(self.theirs).is_empty())
            && meta::kind(self.theirs) != "Status"
            && meta::finalizers(self.theirs).is_empty()
            && self.earlier.iter().any(|step| has(step, "orphan") || has(step, "foreground"))
    }

    /// Kubernetes adds this default when it reads the stored Node.
    pub(super) fn defaults_deleted_node(&self) -> bool {
        meta::deletion_timestamp(self.theirs).is_some()
            && meta::finalizers(self.theirs).is_empty()
            && self.theirs["status"]["allocatable"].is_null()
            && self.is_only_in(&["/body/status/allocatable"])
    }

    pub(super) fn echoes_version_in_dry_run(&self) -> bool {
        self.codes == (201, 201)
            && self.step.line.contains("dryRun")
            && meta::resource_version(self.ours).is_empty()
            && self.is_only_in(&["/body/metadata/resourceVersion"])
    }

    /// In Kubernetes the field has an owner and changes the spec, and a changed template gets its warnings again.
    pub(super) fn keeps_empty_lifecycle(&self) -> bool {
        let of_template = "/body/metadata/annotations/deprecated.daemonset.template.generation";
        // The annotation holds its number as text.
        let number = |side: &Option<Value>| side.as_ref()?.to_string().trim_matches('"').parse::<i64>().ok();
        let is_counted = |one: &Difference| {
            [GENERATION, of_template].contains(&one.at.as_str())
                && number(&one.ours).is_some_and(|n| number(&one.theirs) == Some(n + 1))
        };
        let is_repeated = |one: &Difference| lacks_only_warnings(one) && self.differences.iter().any(is_counted);
        [&self.step.body, self.theirs].into_iter().any(has_empty_lifecycle)
            && self.differences.iter().all(|one| one.at.starts_with(OWNERS) || is_counted(one) || is_repeated(one))
            && self.has_same_owners_except("f:lifecycle")
    }

    pub(super) fn refuses_empty_lifecycle(&self) -> bool {
        let is_empty = |cause: &Value| {
            let at = pointer_to(text(&cause["field"]));
            let Some(sent) = self.step.body.pointer(&at) else { return false };
            let changes_immutable =
                text(&cause["message"]).ends_with("field is immutable") && has_empty_lifecycle(sent);
            at.ends_with("/lifecycle") && value("", sent).is_none()
                || changes_immutable && self.ours.pointer(&at) == self.before.pointer(&at)
        };
        self.is_valid_for_us() && all_causes(self.theirs, is_empty)
    }

    pub(super) fn repeats_raw_field(&self) -> bool {
        self.has_sent(TWICE) && self.differences.iter().all(|one| one.at.contains("/opaque/parameters"))
    }

    pub(super) fn creates_by_status(&self) -> bool {
        let spec = &self.theirs["spec"];
        let has_address = meta::kind(self.theirs) == "Service" && !spec["clusterIP"].is_null();
        matches!(self.codes, (404, 201 | 400 | 409 | 422 | 500))
            && self.writes_status()
            && ["services", "validatingadmissionpolicies"].contains(&text(&self.ours["details"]["kind"]))
            && !has_address
    }

    pub(super) fn cannot_order(&self) -> bool {
        let (starts, ends) = (
            ["no elements in any of the given", "list element types are not"],
            ["received a %!s(<nil>)", "merge key: "],
        );
        let message = self.internal_error();
        let unknown = message.strip_prefix("unable to find api field").and_then(|rest| rest.split('"').nth(1));
        starts.iter().any(|start| message.starts_with(start))
            || unknown.is_some_and(|field| self.has_sent(&format!("$setElementOrder/{field}")))
            || self.has_sent("$setElementOrder") && ends.iter().any(|end| message.ends_with(end))
    }

    pub(super) fn refuses_other_zeros(&self) -> bool {
        let inits = |pod: &Value| value("", &pod["spec"]["initContainers"]);
        match self.codes {
            // Kubernetes takes an empty list of amounts for a resize, which the pod's node does not support.
            (200, 403) => {
                text(&self.theirs["message"]).contains("InPlacePodVerticalScalingInitContainers")
                    && inits(self.ours) == inits(self.before)
            }
            (_, 403) if self.is_valid_for_us() => {
                text(&self.theirs["message"]).contains("Overhead set without")
                    && self.step.body["spec"]["overhead"] == json!({})
            }
            (200, 422) => self.is_unchanged() && all_causes(self.theirs, |one| one["reason"] == "FieldValueForbidden"),
            _ => false,
        }
    }

    pub(super) fn has_malformed_revision(&self) -> bool {
        self.step.line.contains("/daemonsets") && text(&self.theirs["message"]).contains("strconv.ParseInt")
    }

    pub(super) fn conflicts_before_admission(&self) -> bool {
        let is_of_admission =
            |one: &Difference| one.theirs.as_ref().is_some_and(|all| all.to_string().contains("after mutating"));
        let is_outdated = match text(&self.step.body["metadata"]["resourceVersion"]) {
            "1" => text(&self.ours["message"]).contains("has been modified"),
            _ => text(&self.ours["message"]).contains("must be specified for an update"),
        };
        // A missing version gets a 422.
        let is_refused = self.codes == (409, 409) || is_outdated;
        is_refused && self.differences.iter().all(is_of_admission) || is_outdated && self.has_mutators()
    }

    pub(super) fn scales_below_zero(&self) -> bool {
        // A webhook may refuse the Scale or remove its number.
        self.has_mutators()
            && (self.codes.1 >= 400 || self.theirs["kind"] == "Scale" && self.theirs["spec"]["replicas"].is_null())
            && self.ours["details"]["kind"] == "Scale"
            && all_causes(self.ours, |cause| text(&cause["message"]).starts_with("Invalid value: -"))
    }

    pub(super) fn mutates_unfit_object(&self) -> bool {
        self.codes.0 < 500
            && self.codes.1 == 403
            && text(&self.theirs["message"]).contains("failed to convert original object")
    }

    pub(super) fn admits_more_of_deletion(&self) -> bool {
        let is_terminating = |pod: &Value| meta::deletion_grace_period_s(pod).is_some_and(|seconds| seconds > 0);
        let is_admitted = |one: &Difference| {
            let [ours, theirs] =
                [&one.ours, &one.theirs].map(|side| side.as_ref().map(Value::to_string).unwrap_or_default());
            OF_ADMISSION.iter().any(|words| ours.contains(words) && !theirs.contains(words))
        };
        match self.step.title.as_str() {
            "delete" => is_terminating(self.before) && self.codes.1 == 200 && self.differences.iter().any(is_admitted),
            "delete all" if self.codes.1 == 200 => {
                let is_deletion = |step: &Step| step.title == "eviction" || step.title.starts_with("delete");
                self.theirs["items"].as_array().is_some_and(|pods| pods.iter().any(is_terminating))
                    && self.earlier.iter().any(is_deletion)
                    && self.differences.iter().any(is_admitted)
            }
            "delete all" => matches!(self.codes.1, 403 | 422) && self.is_only_in(&["/body/details/name"]),
            _ => false,
        }
    }

    pub(super) fn forbids_unlisted_secret(&self) -> bool {
        let theirs = self.internal_error();
        self.codes.0 == 403
            && theirs.starts_with("ephemeral container ")
            && text(&self.ours["message"]).ends_with(theirs)
    }

    /// After a strategic merge patch, Kubernetes omits the keys of maps from the path of an unknown field.
    pub(super) fn names_map_key(&self) -> bool {
        let is_unknown =
            |header: &Option<Value>| header.as_ref().is_some_and(|one| text(one).contains("unknown field"));
        self.step.title.starts_with("strategic patch")
            && ["/resourceslices/", "/customresourcedefinitions/"].iter().any(|kind| self.step.line.contains(kind))
            && self.differences.iter().all(|one| is_unknown(&one.ours) && is_unknown(&one.theirs))
    }

    pub(super) fn has_unfit_object(&self) -> bool {
        let message = self.internal_error();
        let faults =
            ["duplicate entries", "omits all key", "associative list", ": expected ", "not declared in schema"];
        self.codes.0 < 500
            && faults.iter().any(|fault| message.contains(fault))
            && !message.contains("typed patch object")
    }

    pub(super) fn is_untracked(&self) -> bool {
        let owners = self.ours["metadata"]["managedFields"].to_string();
        // A status that the write discards has no owner.
        let added =
            items(&self.step.body).filter(|operation| text(&operation["path"]).starts_with("/status/conditions/"));
        let added = added.map(|operation| &operation["value"]).filter(|value| value.is_object());
        let mut conditions = items(&self.step.body["status"]["conditions"]).chain(added);
        let lacks_key = owners.contains("\"i:")
            || owners.contains(":null}\"")
            || self.before["secrets"].as_array().is_some_and(|all| all.iter().any(|one| one["name"].is_null()))
            || conditions.any(|one| text(&one["type"]).is_empty());
        // Kubernetes then also discards the entries that the client has sent.
        let has_no_field = |cause: &Value| cause["field"] == "<nil>";
        let refuses_owners = !all_causes(self.ours, has_no_field)
            && all_causes(self.ours, |cause| has_no_field(cause) || text(&cause["field"]).contains("managedFields["));
        (lacks_key || is_custom(self.theirs))
            && meta::managed_fields(self.theirs) == meta::managed_fields(self.before)
            && (self.is_only_in(&[OWNERS]) || refuses_owners)
    }

    pub(super) fn counts_idle_update(&self) -> bool {
        self.is_only_in(&[GENERATION]) && self.is_unchanged()
    }

    pub(super) fn dates_idle_apply(&self) -> bool {
        let is_time = |one: &Difference| one.at.starts_with(OWNERS) && one.at.ends_with("/time");
        self.step.title.starts_with("apply")
            && self.differences.iter().all(is_time)
            && value("", self.ours) == value("", self.before)
    }

    pub(super) fn has_entry_before_ancient(&self) -> bool {
        let is_ancient = |entry: &Value| entry["manager"] == "ancient-changes";
        let updates = meta::managed_fields(self.before).iter().filter(|entry| entry["operation"] == "Update");
        let oldest = updates.clone().min_by_key(|entry| (text(&entry["time"]), text(&entry["manager"])));
        updates.clone().count() >= UPDATE_MANAGERS_MAX
            && updates.clone().any(is_ancient)
            && !oldest.is_some_and(is_ancient)
            && meta::managed_fields(self.ours).iter().any(is_ancient)
            && self.is_only_in(&[OWNERS])
    }

    pub(super) fn loses_metrics(&self) -> bool {
        let (spec, metrics) = (&self.before["spec"], &self.before["spec"]["metrics"]);
        let percent = &metrics[0]["resource"]["target"]["averageUtilization"];
        let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}});
        self.theirs["apiVersion"] == "autoscaling/v1"
            && metrics.is_array()
            && *metrics != json!([{"type": "Resource", "resource": cpu}])
            && ["minReplicas", "maxReplicas"].iter().all(|key| spec[key] == self.theirs["spec"][key])
            && meta::generation(self.ours) == meta::generation(self.before)
            && self.is_only_in(&[GENERATION])
    }

    /// This shows only in `autoscaling/v2`, so after the write.
    pub(super) fn has_lost_current_metrics(&self) -> bool {
        let is_lost = |one: &Difference| {
            one.at.contains("/status/currentMetrics/")
                && one.theirs.as_ref().is_none_or(|amount| amount.to_string().contains(r#""0""#))
        };
        self.earlier.iter().any(|step| step.line.contains("/autoscaling/v1/") && step.title.ends_with(" status"))
            && self.differences.iter().all(is_lost)
    }

    pub(super) fn takes_unchanged_field(&self) -> bool {
        self.codes.1 == 200
            && self.is_only_in(&[OWNERS, GENERATION])
            && takes_unchanged(self.ours, self.theirs, self.before)
    }

    pub(super) fn gives_external_name_an_address(&self) -> bool {
        let spec = &self.theirs["spec"];
        self.codes == (422, 200) && spec["type"] == "ExternalName" && !text(&spec["clusterIP"]).is_empty()
    }

    pub(super) fn gives_headless_a_selector(&self) -> bool {
        let spec = &self.before["spec"];
        self.codes.1 == 422
            && spec["clusterIP"] == "None"
            && spec["selector"].is_null()
            && self.has_sent("selector")
            && self.theirs["details"]["causes"][0]["field"] == "spec.ipFamilyPolicy"
    }

    pub(super) fn checks_port_in_dry_run(&self) -> bool {
        self.step.line.contains("dryRun") && text(&self.ours["message"]).contains("port is not in the valid range")
    }

    pub(super) fn corrects_table(&self) -> bool {
        self.step.title == "table"
            && ["/csistoragecapacities", "/ipaddresses"].iter().any(|kind| self.step.line.contains(kind))
            && self.is_only_in(&["/body/columnDefinitions", "/body/rows"])
    }

    pub(super) fn is_malformed_apply(&self) -> bool {
        let is_discarded = self.step.title == "apply status" && value("", &self.theirs["status"]).is_none();
        (self.codes == (400, 409) || self.codes == (400, 200) && is_discarded)
            && FOUND_AFTER_CONFLICTS.iter().any(|words| text(&self.ours["message"]).contains(words))
    }

    pub(super) fn reads_empty_list_as_null(&self) -> bool {
        let has_empty_list =
            |step: &Step, at: &str| step.body.pointer(at).and_then(Value::as_array).is_some_and(Vec::is_empty);
        let is_stored = |at: &str| {
            self.before.pointer(at) == Some(&Value::Null) && self.earlier.iter().any(|step| has_empty_list(step, at))
        };
        let is_applied_again = |cause: &Value| {
            let at = text(&cause["field"]).replace('.', "/");
            has_empty_list(self.step, &at) && is_stored(&at)
        };
        let is_read = |operation: &Value| operation["from"].as_str().is_some_and(is_stored);
        !is_custom(self.before)
            && (self.codes == (200, 409) && all_causes(self.theirs, is_applied_again)
                || items(&self.step.body).any(is_read))
    }

    pub(super) fn is_only_in(&self, places: &[&str]) -> bool {
        self.differences.iter().all(|one| places.iter().any(|place| one.at.starts_with(place)))
    }

    pub(super) fn has_sent(&self, text: &str) -> bool {
        self.step.body.to_string().contains(text)
    }

    pub(super) fn writes_status(&self) -> bool {
        self.step.title.ends_with(" status")
    }

    /// The message of kube-apiserver's 500; empty for any other response.
    pub(super) fn internal_error(&self) -> &str {
        if self.codes.1 == 500 { text(&self.theirs["message"]) } else { "" }
    }

    /// Whether each manager owns the same paths on both sides, apart from those through `field`. The parents of that
    /// field and a manager's whole entry may be missing, so the two lists cannot be compared item by item.
    fn has_same_owners_except(&self, field: &str) -> bool {
        let owned = |entry: &Value| {
            let owner = ["manager", "operation", "subresource", "apiVersion"].map(|key| entry[key].to_string());
            let is_leaf = |at: &String| entry["fieldsV1"].pointer(at) == Some(&json!({}));
            let paths = pointers(&entry["fieldsV1"]).into_iter().filter(is_leaf);
            let others = paths.filter(|at| at.split('/').all(|part| part != field));
            others.map(|at| (owner.clone(), at.trim_end_matches("/.").to_owned())).collect::<Vec<_>>()
        };
        let all = |object| meta::managed_fields(object).iter().flat_map(owned).collect::<BTreeSet<_>>();
        all(self.ours) == all(self.theirs)
    }

    /// Whether our write has succeeded, or only the storage has refused it. Kubernetes may not get that far.
    fn is_valid_for_us(&self) -> bool {
        self.codes.0 < 300
            || self.ours["reason"] == "AlreadyExists"
            || text(&self.ours["message"]).starts_with("resourceVersion should not be set")
    }

    /// Whether the program has a mutating webhook or policy.
    fn has_mutators(&self) -> bool {
        self.setup.iter().any(|step| meta::kind(&step.body).starts_with("Mutating"))
    }

    /// True if our write has succeeded, and has changed at most the metadata and the status.
    fn is_unchanged(&self) -> bool {
        let content = |object: &Value| {
            let mut object = value("", object).unwrap_or_default();
            if is_custom(&object) {
                webhook::convert(&mut object, "any/v1");
            }
            (object["metadata"], object["status"]) = (Value::Null, Value::Null);
            object
        };
        self.codes.0 == 200 && content(self.ours) == content(self.before)
    }
}

/// The cause that says that CEL rules were skipped does not count, because it only follows from another one.
pub(super) fn all_causes(status: &Value, is_such: impl Fn(&Value) -> bool) -> bool {
    let is_own = |cause: &&Value| !text(&cause["message"]).contains("some validation rules were not checked");
    status["details"]["causes"].as_array().is_some_and(|causes| causes.iter().filter(is_own).all(is_such))
}

pub(super) fn has_empty_lifecycle(object: &Value) -> bool {
    let is_empty = |value: &Value| value.as_object().is_some_and(Map::is_empty);
    let mut fields = object.as_object().into_iter().flatten();
    items(object).any(has_empty_lifecycle)
        || fields.any(|(name, value)| name == "lifecycle" && is_empty(value) || has_empty_lifecycle(value))
}

fn lacks_only_warnings(one: &Difference) -> bool {
    let (Some(Value::Array(ours)), Some(Value::Array(theirs))) = (&one.ours, &one.theirs) else { return false };
    let is_kept = |header: &&Value| ours.contains(header) || !text(header).starts_with("warning: ");
    one.at == "/headers" && theirs.iter().filter(is_kept).eq(ours)
}

/// The JSON pointer for the field of a cause.
pub(super) fn pointer_to(field: &str) -> String {
    format!("/{}", field.replace(['.', '['], "/").replace(']', ""))
}

/// True for an object with two ports of one number, and for a refusal because of duplicate ports.
fn has_port_twice(answer: &Value) -> bool {
    let is_duplicate = |cause: &Value| {
        cause["reason"] == "FieldValueDuplicate" && cause["field"].as_str().is_some_and(|at| at.contains(".ports["))
    };
    let repeats = |pointer: &String| {
        let (mut ports, mut seen) = (answer.pointer(pointer).into_iter().flat_map(items), BTreeSet::new());
        ports.any(|one| !seen.insert(one["port"].as_u64().or(one["containerPort"].as_u64())))
    };
    items(&answer["details"]["causes"]).any(is_duplicate)
        || pointers(answer).iter().filter(|pointer| pointer.ends_with("/ports")).any(repeats)
}

/// True if only in `theirs` an update takes an atomic field that has not changed, or takes it from another manager. Go
/// tells an empty map from none there, and `2.0` from `2` in raw data.
fn takes_unchanged(ours: &Value, theirs: &Value, before: &Value) -> bool {
    fn within(our_fields: &Value, their_fields: &Value, now: &Value, before: &Value) -> bool {
        let Some(fields) = their_fields.as_object().filter(|fields| !fields.is_empty()) else {
            let can_be_nil = now.is_array() || now.is_object() || now.is_null() || now == "";
            let [mut now, mut before] = [now, before].map(|one| value("", one).unwrap_or_default());
            [&mut now, &mut before].into_iter().for_each(codec::whole_floats_to_integers);
            return our_fields.is_null() && can_be_nil && now == before;
        };
        fields.iter().any(|(key, below)| {
            let both = key.strip_prefix("f:").and_then(|name| now.get(name).zip(before.get(name)));
            both.is_some_and(|(now, before)| within(&our_fields[key], below, now, before))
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
