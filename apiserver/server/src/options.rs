//! The options of writes that are in the query: CreateOptions, UpdateOptions and PatchOptions.

use keelstone_machinery::{
    constants::FIELD_MANAGER_BYTES_MAX,
    field::{Causes, Path},
    gvk::GroupKind,
    schema::FieldValidation,
    status::{ApiResult, ApiStatus},
};
use serde_json::json;

use crate::{context::Context, query::Query};

const VALIDATIONS: [&str; 4] = ["", "Ignore", "Strict", "Warn"];

/// `dryRun`: the request changes nothing. [`check`] knows no other value than `All`.
pub fn is_dry_run(query: &Query) -> bool {
    query.find("dryRun").is_some()
}

/// `fieldValidation`, of which [`check`] knows all values.
pub fn field_validation(query: &Query) -> FieldValidation {
    FieldValidation::parse(query.get("fieldValidation")).unwrap_or_default()
}

/// # Errors
/// 422 that names each option with a value that it cannot have.
pub fn check(context: &Context) -> ApiResult<()> {
    let kind = match context.info.verb.as_str() {
        "create" => "CreateOptions",
        "update" => "UpdateOptions",
        "patch" => "PatchOptions",
        // The options of a deletion are checked together with its body.
        _ => return Ok(()),
    };
    invalid_if_any(kind, wrong(&context.query))
}

/// # Errors
/// 422 with these causes.
pub fn invalid_if_any(kind: &str, causes: Causes) -> ApiResult<()> {
    if causes.is_empty() {
        return Ok(());
    }
    Err(ApiStatus::invalid(&GroupKind { group: "meta.k8s.io".into(), kind: kind.into() }, "", causes))
}

fn wrong(query: &Query) -> Causes {
    let mut causes = Causes::new();
    let dry_runs: Vec<&str> = query.all("dryRun").collect();
    if dry_runs.iter().any(|value| *value != "All") {
        causes.not_supported(&Path::new("dryRun"), json!(dry_runs), &["All"]);
    }
    let (manager, at) = (query.get("fieldManager"), Path::new("fieldManager"));
    if manager.len() > FIELD_MANAGER_BYTES_MAX {
        causes.too_long(&at, FIELD_MANAGER_BYTES_MAX);
    } else if manager.chars().any(char::is_control) {
        causes.invalid(&at, manager, "should only contain printable characters");
    }
    let given = query.get("fieldValidation");
    if !VALIDATIONS.contains(&given) {
        causes.not_supported(&Path::new("fieldValidation"), given, &VALIDATIONS);
    }
    causes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_that_is_wrong_is_named() {
        let fields = |query: &str| {
            let causes = wrong(&Query::parse(query));
            causes.list().iter().map(|cause| cause.field.clone()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(fields("dryRun=All&fieldManager=me&fieldValidation=Strict"), "");
        assert!(is_dry_run(&Query::parse("dryRun=All")) && !is_dry_run(&Query::parse("")));
        assert_eq!(fields("dryRun=&fieldManager=&fieldValidation="), "dryRun");
        assert_eq!(fields("dryRun=Some&fieldManager=a%0Ab&fieldValidation=No"), "dryRun fieldManager fieldValidation");
        assert_eq!(fields(&format!("fieldManager={}", "a".repeat(129))), "fieldManager");
    }
}
