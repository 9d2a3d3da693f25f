use std::time::Duration;

use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    status::{ApiResult, ApiStatus},
};
use serde_json::{Value, json};

/// The query of a list, watch or deletecollection, as parsed from the URL and not yet checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListParams {
    pub label_selector: String,
    pub field_selector: String,
    pub resource_version: String,
    pub resource_version_match: String,
    pub limit: i64,
    pub continue_token: String,
    pub allow_watch_bookmarks: bool,
    pub send_initial_events: Option<bool>,
    /// timeoutSeconds of a watch.
    pub timeout: Option<Duration>,
}

/// The parameters that a write request carries beside the object.
#[derive(Clone, Debug, Default)]
pub struct WriteRequest {
    /// The requesting user, as `authentication.k8s.io/v1` UserInfo; null for the server itself.
    pub user: Value,
    /// The field manager: `fieldManager`, else made from the User-Agent (at most 128 characters).
    pub manager: String,
    pub dry_run: bool,
    /// `status`, or empty for the main resource.
    pub subresource: String,
}

/// The v1 DeleteOptions, in the body or in the query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOptions {
    /// gracePeriodSeconds.
    pub grace_period_s: Option<i64>,
    pub propagation_policy: Option<Propagation>,
    pub precondition_uid: Option<String>,
    pub precondition_resource_version: Option<String>,
    pub dry_run: bool,
}

/// propagationPolicy: what becomes of the dependents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    Background,
    Foreground,
    Orphan,
}

impl DeleteOptions {
    /// The v1 DeleteOptions as webhooks and policies see them.
    pub fn to_value(&self) -> Value {
        let mut options = json!({"kind": "DeleteOptions", "apiVersion": "meta.k8s.io/v1"});
        let mut preconditions = serde_json::Map::new();
        for (field, text) in [("uid", &self.precondition_uid), ("resourceVersion", &self.precondition_resource_version)]
        {
            text.iter().for_each(|text| drop(preconditions.insert(field.into(), json!(text))));
        }
        if !preconditions.is_empty() {
            options["preconditions"] = preconditions.into();
        }
        if let Some(seconds) = self.grace_period_s {
            options["gracePeriodSeconds"] = json!(seconds);
        }
        if let Some(policy) = self.propagation_policy {
            options["propagationPolicy"] = json!(format!("{policy:?}"));
        }
        if self.dry_run {
            options["dryRun"] = json!(["All"]);
        }
        options
    }

    /// Reads a v1 DeleteOptions body; kind and apiVersion may be missing.
    ///
    /// # Errors
    /// 400 for a field of the wrong form, 422 for a value that it cannot have.
    pub fn from_value(body: &Value) -> ApiResult<Self> {
        let wrong = |what: &str| ApiStatus::bad_request(format!("invalid DeleteOptions: {what}"));
        let text = |v: &Value| v.as_str().map(str::to_owned);
        if !body.is_object() && !body.is_null() {
            return Err(wrong("not an object"));
        }
        let grace_period_s = match &body["gracePeriodSeconds"] {
            Value::Null => None,
            value => Some(value.as_i64().ok_or_else(|| wrong("gracePeriodSeconds is not an integer"))?),
        };
        let orphan_dependents = body["orphanDependents"].as_bool();
        let policy = body["propagationPolicy"].as_str().map(str::to_owned);
        if let (Some(_), Some(policy)) = (orphan_dependents, &policy) {
            return Err(invalid(|at, causes| {
                let detail = "orphanDependents and deletionPropagation cannot be both set";
                causes.invalid(&at.child("propagationPolicy"), policy.as_str(), detail);
            }));
        }
        let propagation_policy = match (policy.as_deref(), orphan_dependents) {
            (Some(policy), _) => Some(Propagation::parse(policy)?),
            (None, Some(true)) => Some(Propagation::Orphan),
            (None, Some(false)) => Some(Propagation::Background),
            (None, None) => None,
        };
        let dry_runs = match &body["dryRun"] {
            Value::Null => &[][..],
            value => value.as_array().ok_or_else(|| wrong("dryRun is not a list"))?,
        };
        if dry_runs.iter().any(|value| *value != "All") {
            return Err(invalid(|at, causes| causes.not_supported(&at.child("dryRun"), dry_runs.to_vec(), &["All"])));
        }
        Ok(Self {
            grace_period_s,
            propagation_policy,
            precondition_uid: text(&body["preconditions"]["uid"]),
            precondition_resource_version: text(&body["preconditions"]["resourceVersion"]),
            dry_run: !dry_runs.is_empty(),
        })
    }
}

fn invalid(find: impl FnOnce(&Path, &mut Causes)) -> ApiStatus {
    let mut causes = Causes::new();
    find(&Path::root(), &mut causes);
    ApiStatus::invalid(&GroupKind { group: "meta.k8s.io".into(), kind: "DeleteOptions".into() }, "", causes)
}

impl Propagation {
    /// # Errors
    /// 422 for an unknown policy.
    pub fn parse(text: &str) -> ApiResult<Self> {
        match text {
            "Background" => Ok(Self::Background),
            "Foreground" => Ok(Self::Foreground),
            "Orphan" => Ok(Self::Orphan),
            other => Err(invalid(|at, causes| {
                let supported = ["Foreground", "Background", "Orphan", "nil"];
                causes.not_supported(&at.child("propagationPolicy"), other, &supported);
            })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn delete_options_without_kind_are_read() {
        let options = DeleteOptions::from_value(&json!({
            "gracePeriodSeconds": 0, "propagationPolicy": "Foreground",
            "preconditions": {"uid": "u", "resourceVersion": "5"}, "dryRun": ["All"],
        }))
        .unwrap();
        assert_eq!(options.grace_period_s, Some(0));
        assert_eq!(options.propagation_policy, Some(Propagation::Foreground));
        assert_eq!(options.precondition_uid.as_deref(), Some("u"));
        assert_eq!(options.precondition_resource_version.as_deref(), Some("5"));
        assert!(options.dry_run);
        assert_eq!(DeleteOptions::from_value(&Value::Null).unwrap(), DeleteOptions::default());
        let orphan = DeleteOptions::from_value(&json!({"orphanDependents": true})).unwrap();
        assert_eq!(orphan.propagation_policy, Some(Propagation::Orphan));
    }

    #[test]
    fn wrong_delete_options_are_refused() {
        for (body, code) in [
            (json!([]), 400),
            (json!({"gracePeriodSeconds": "x"}), 400),
            (json!({"propagationPolicy": "Maybe"}), 422),
            (json!({"orphanDependents": true, "propagationPolicy": "Orphan"}), 422),
            (json!({"dryRun": ["Some"]}), 422),
        ] {
            assert_eq!(DeleteOptions::from_value(&body).unwrap_err().code, code, "{body}");
        }
    }
}
