//! An object checked against its kind's schema: unknown fields, types, canonical values.

mod pruner;

use std::sync::Arc;

use serde_json::Value;

use self::pruner::{Mode, walk};
use crate::constants::STRICT_ERRORS_MAX;
use crate::facts::{Facts, Shape};
use crate::field::quoted;
use crate::gvk::GroupVersionKind;
use crate::status::{ApiResult, ApiStatus};

/// The `fieldValidation` parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldValidation {
    /// Unknown and duplicate fields are an error.
    Strict,
    /// ... are warnings (the default).
    #[default]
    Warn,
    Ignore,
}

impl FieldValidation {
    /// Reads the parameter; empty is the default, anything else unknown `None`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "" | "Warn" => Some(Self::Warn),
            "Strict" => Some(Self::Strict),
            "Ignore" => Some(Self::Ignore),
            _ => None,
        }
    }
}

/// The facts about the fields of a kind that is not in the global table of facts.
pub trait CustomFields: Send + Sync {
    /// A table that has the kind: it says which fields are owned alone.
    fn facts(&self) -> &Facts;

    /// True if the status is written through its own subresource only.
    fn has_status(&self) -> bool;

    /// Drops the fields that the schema does not know, and gives `unknown field "spec.foo"` for each.
    ///
    /// # Errors
    /// The text for the first value that cannot be read.
    fn prune(&self, object: &mut Value) -> Result<Vec<String>, String>;

    /// Checks the types and field names of an applied configuration, which may have null anywhere.
    ///
    /// # Errors
    /// The text for the first value that does not fit.
    fn check_configuration(&self, _config: &Value) -> Result<(), String> {
        Ok(())
    }

    /// As [`CustomFields::prune`], for the result of an apply. Its nulls are left to validation.
    ///
    /// # Errors
    /// As [`CustomFields::prune`].
    fn prune_applied(&self, object: &mut Value) -> Result<Vec<String>, String> {
        self.prune(object)
    }
}

/// A kind and what is known of its fields.
#[derive(Clone)]
pub struct Schema {
    gvk: GroupVersionKind,
    /// `None`: the global table of facts has it.
    custom: Option<Arc<dyn CustomFields>>,
}

impl From<GroupVersionKind> for Schema {
    /// A built-in kind.
    fn from(gvk: GroupVersionKind) -> Self {
        Self { gvk, custom: None }
    }
}

impl Schema {
    pub fn custom(gvk: GroupVersionKind, fields: Arc<dyn CustomFields>) -> Self {
        Self { gvk, custom: Some(fields) }
    }

    pub fn gvk(&self) -> &GroupVersionKind {
        &self.gvk
    }

    pub fn facts(&self) -> &Facts {
        self.custom.as_ref().map_or_else(|| Facts::global(), |custom| custom.facts())
    }

    /// Custom kinds have no protobuf form, and no merge keys for strategic merge patches.
    pub fn is_custom(&self) -> bool {
        self.custom.is_some()
    }

    /// True if the kind's status is written through its own subresource only.
    pub fn has_status(&self) -> bool {
        if let Some(custom) = &self.custom {
            return custom.has_status();
        }
        let Some(ty) = self.facts().kind(&self.gvk) else { return true };
        matches!(ty.fields.get("status").map(|field| &field.shape), Some(Shape::Struct(_)))
    }

    /// As [`check_fields`].
    ///
    /// # Errors
    /// As [`check_fields`].
    pub fn check_fields(
        &self,
        object: &mut Value,
        duplicates: &[String],
        validation: FieldValidation,
    ) -> ApiResult<Vec<String>> {
        match &self.custom {
            None => check_fields(&self.gvk, object, duplicates, validation),
            Some(custom) => {
                let unknown = custom.prune(object).map_err(|error| wrong(&self.gvk, &error))?;
                report(&self.gvk, unknown, duplicates, validation)
            }
        }
    }

    /// As [`prune`].
    ///
    /// # Errors
    /// As [`prune`].
    pub fn prune(&self, object: &mut Value) -> Result<Vec<String>, String> {
        match &self.custom {
            None => prune(&self.gvk, object),
            Some(custom) => custom.prune(object),
        }
    }

    /// Checks an applied configuration, and gives its values their canonical form. Nulls stay, because they can be owned.
    pub(crate) fn read_configuration(&self, config: &mut Value) -> Result<(), String> {
        if let Some(custom) = &self.custom {
            return custom.check_configuration(config);
        }
        let unknown = walk(&self.gvk, config, Mode::Configuration)?;
        let errors: Vec<_> = unknown.iter().map(|path| format!(".{path}: field not declared in schema")).collect();
        match errors.as_slice() {
            [] => Ok(()),
            [error] => Err(error.clone()),
            errors => Err(format!("errors:\n  {}", errors.join("\n  "))),
        }
    }

    /// Brings the result of an apply into the form of a decoded object. A custom object keeps its nulls for validation.
    ///
    /// # Errors
    /// 400 for a value of the wrong type.
    pub fn finish_applied(&self, object: &mut Value) -> ApiResult<()> {
        let pruned = match &self.custom {
            Some(custom) => custom.prune_applied(object),
            // The configuration was checked, so an error here comes from a time that an older version stored.
            None => walk(&self.gvk, object, Mode::Object).or_else(|_| {
                mend(&self.gvk, object);
                walk(&self.gvk, object, Mode::Object)
            }),
        };
        pruned.map(drop).map_err(|error| wrong(&self.gvk, &error))
    }

    /// As [`mend`].
    pub fn mend(&self, object: &mut Value) -> bool {
        self.custom.is_none() && mend(&self.gvk, object)
    }
}

/// Checks an object's fields against its kind: wrong types are an error, unknown fields are dropped, nulls
/// are removed, quantities and times take their canonical form. Gives the warnings, for `Warn`. Objects of
/// kinds without a schema are left alone.
///
/// # Errors
/// 400: `strict decoding error: unknown field "spec.foo"` for `Strict`, or a value of the wrong type.
pub fn check_fields(
    gvk: &GroupVersionKind,
    object: &mut Value,
    duplicates: &[String],
    validation: FieldValidation,
) -> ApiResult<Vec<String>> {
    let unknown = walk(gvk, object, Mode::Object).map_err(|error| wrong(gvk, &error))?;
    report(gvk, unknown_fields(&unknown), duplicates, validation)
}

fn wrong(gvk: &GroupVersionKind, error: &str) -> ApiStatus {
    ApiStatus::bad_request(format!("{0} in version {1:?} cannot be handled as a {0}: {error}", gvk.kind, gvk.version))
}

/// The second half of `check_fields`: what becomes of the `unknown` fields, as `prune` gave them, and of those
/// given twice, as the codec gave them.
///
/// # Errors
/// 400 that names them for `Strict`.
pub fn report(
    gvk: &GroupVersionKind,
    unknown: Vec<String>,
    duplicates: &[String],
    validation: FieldValidation,
) -> ApiResult<Vec<String>> {
    let mut problems = unknown;
    problems.extend_from_slice(duplicates);
    problems.truncate(STRICT_ERRORS_MAX);
    match validation {
        FieldValidation::Ignore => Ok(Vec::new()),
        FieldValidation::Warn => Ok(problems),
        FieldValidation::Strict if problems.is_empty() => Ok(problems),
        FieldValidation::Strict => Err(wrong(gvk, &strict_error(&problems))),
    }
}

/// The text of a strict error: `strict decoding error: unknown field "spec.foo"`.
pub fn strict_error(problems: &[String]) -> String {
    // Faults of the YAML itself name their line, and the message lists them one per line.
    let (of_yaml, mut others): (Vec<&str>, Vec<&str>) =
        problems.iter().map(String::as_str).partition(|problem| problem.starts_with("line "));
    let of_yaml = format!("yaml: unmarshal errors:\n  {}", of_yaml.join("\n  "));
    if others.len() < problems.len() {
        others.insert(0, &of_yaml);
    }
    format!("strict decoding error: {}", others.join(", "))
}

/// As `check_fields`, for a part of an object: gives `unknown field "spec.foo"` for each field dropped, and adds
/// nothing.
///
/// # Errors
/// The text for the first value of the wrong type.
pub fn prune(gvk: &GroupVersionKind, object: &mut Value) -> Result<Vec<String>, String> {
    prune_to_paths(gvk, object).map(|paths| unknown_fields(&paths))
}

/// As [`prune`], but gives only the path of each field dropped.
///
/// # Errors
/// As [`prune`].
pub fn prune_to_paths(gvk: &GroupVersionKind, object: &mut Value) -> Result<Vec<String>, String> {
    walk(gvk, object, Mode::Part)
}

/// The warning for each of these paths: `unknown field "spec.foo"`.
pub fn unknown_fields(paths: &[String]) -> Vec<String> {
    paths.iter().map(|path| format!("unknown field {}", quoted(path))).collect()
}

/// Removes the times that no client can read. Older versions stored such times; without this, an object that has one
/// could not be changed. False if there are none.
pub fn mend(gvk: &GroupVersionKind, object: &mut Value) -> bool {
    let before = object.clone();
    walk(gvk, object, Mode::Mend).is_ok() && *object != before
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn deployment() -> GroupVersionKind {
        GroupVersionKind::new("apps", "v1", "Deployment")
    }

    fn sample() -> Value {
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a", "creationTimestamp": null},
            "spec": {"replicas": 1, "foo": 1, "template": {"metadata": {"labels": {"a": null}}, "spec": {"containers": [
                {"name": "c", "bar": {}, "resources": {"requests": {"cpu": "1000m", "memory": 1024}}}]}}}, "status": {}})
    }

    #[test]
    fn unknown_fields_are_dropped_and_named() {
        let mut object = sample();
        let duplicates = ["duplicate field \"spec.replicas\"".to_owned()];
        let warnings = check_fields(&deployment(), &mut object, &duplicates, FieldValidation::Warn).unwrap();
        assert_eq!(
            warnings,
            [
                "unknown field \"spec.foo\"",
                "unknown field \"spec.template.spec.containers[0].bar\"",
                "duplicate field \"spec.replicas\""
            ]
        );
        assert_eq!(
            object,
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a"},
                "spec": {"replicas": 1, "template": {"metadata": {"labels": {"a": ""}}, "spec": {"containers": [
                    {"name": "c", "resources": {"requests": {"cpu": "1", "memory": "1024"}}}]}}}, "status": {}})
        );
    }

    #[test]
    fn strict_errors_have_the_known_text() {
        let error = check_fields(&deployment(), &mut sample(), &[], FieldValidation::Strict).unwrap_err();
        assert_eq!((error.code, error.reason.as_str()), (400, "BadRequest"));
        assert_eq!(
            error.message,
            "Deployment in version \"v1\" cannot be handled as a Deployment: strict decoding error: unknown field \
             \"spec.foo\", unknown field \"spec.template.spec.containers[0].bar\""
        );
        assert!(check_fields(&deployment(), &mut sample(), &[], FieldValidation::Ignore).unwrap().is_empty());
    }

    #[test]
    fn wrong_types_are_errors() {
        let cases = [
            (
                json!({"spec": {"replicas": "x"}}),
                "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32",
            ),
            (
                json!({"spec": {"replicas": 1.5}}),
                "json: cannot unmarshal number 1.5 into Go struct field DeploymentSpec.spec.replicas of type int32",
            ),
            (
                json!({"spec": {"replicas": 5_000_000_000_i64}}),
                "json: cannot unmarshal number 5000000000 into Go struct field DeploymentSpec.spec.replicas of type int32",
            ),
            (
                json!({"spec": []}),
                "json: cannot unmarshal array into Go struct field Deployment.spec of type v1.DeploymentSpec",
            ),
            (
                json!({"metadata": {"labels": {"a": 1}}}),
                "json: cannot unmarshal number into Go struct field ObjectMeta.metadata.labels.a of type string",
            ),
            (
                json!({"spec": {"template": {"spec": {"containers": [{"image": true}]}}}}),
                "json: cannot unmarshal bool into Go struct field Container.spec.template.spec.containers.image of type string",
            ),
        ];
        for (mut object, text) in cases {
            assert_eq!(prune(&deployment(), &mut object), Err(text.to_owned()));
        }
    }

    #[test]
    fn values_take_their_canonical_form() {
        let secret = GroupVersionKind::new("", "v1", "Secret");
        let mut object =
            json!({"metadata": {"creationTimestamp": "2026-01-02T05:04:05.5+02:00"}, "data": {"a": "YWJj\n"}});
        prune(&secret, &mut object).unwrap();
        assert_eq!(object, json!({"metadata": {"creationTimestamp": "2026-01-02T03:04:05Z"}, "data": {"a": "YWJj"}}));
        assert_eq!(
            prune(&secret, &mut json!({"data": {"a": "!"}})),
            Err("illegal base64 data at input byte 0".to_owned())
        );
        assert!(prune(&secret, &mut json!({"metadata": {"creationTimestamp": "x"}})).is_err());
    }

    #[test]
    fn a_stored_time_that_no_client_can_read_is_taken_away() {
        let template = |metadata: Value| json!({"spec": {"template": {"metadata": metadata}}});
        let mut object = template(json!({"creationTimestamp": "", "deletionTimestamp": "-001-12-31T14:00:00Z"}));
        assert!(prune(&deployment(), &mut object.clone()).is_err());
        assert!(mend(&deployment(), &mut object));
        assert_eq!(object, template(json!({})));
        assert!(!mend(&deployment(), &mut object), "there is nothing more to mend");
    }

    #[test]
    fn a_time_that_is_not_set_is_null_where_the_reference_shows_it() {
        let service = GroupVersionKind::new("", "v1", "Service");
        let mut object = json!({"metadata": {}, "status": {"conditions": [{"type": "A"}]}});
        let mut part = object.clone();
        assert_eq!(check_fields(&service, &mut object, &[], FieldValidation::Warn), Ok(Vec::new()));
        assert_eq!(object["status"]["conditions"], json!([{"type": "A", "lastTransitionTime": null}]));
        assert_eq!(object["metadata"], json!({}));
        assert_eq!(prune(&service, &mut part), Ok(Vec::new()));
        assert_eq!(
            part["status"]["conditions"],
            json!([{"type": "A"}]),
            "what is applied gets nothing that it does not say"
        );
    }

    #[test]
    fn kinds_without_a_schema_are_left_alone() {
        let mut object = json!({"a": 1});
        assert_eq!(prune(&GroupVersionKind::new("x", "v1", "Y"), &mut object), Ok(Vec::new()));
        assert_eq!(object, json!({"a": 1}));
    }
}
