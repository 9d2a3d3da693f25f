//! Defaults must be valid themselves, and have no field that would be dropped.

use keelstone_cel::Rules;
use keelstone_machinery::field::{Causes, Path, Step};
use serde_json::Value;

use crate::{constants::DEFAULT_VALUES_MAX, defaults, embedded, prune, schema::Schema, values};

/// Errors of the defaults in a structural schema.
pub fn check(schema: &Value, at: &Path, causes: &mut Causes) {
    if let Some(default) = schema.get("default").filter(|default| !default.is_null()) {
        check_default(schema, default, &at.child("default"), causes);
    }
    if schema["items"].is_object() {
        check(&schema["items"], &at.child("items"), causes);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        check(field, &at.child("properties").key(name), causes);
    }
}

/// The error of defaults that multiply each other beyond the bound.
pub fn check_size(schema: &Value, at: &Path, causes: &mut Causes) {
    if !defaults::are_bounded(&Schema::read(schema)) {
        let detail =
            format!("the defaults have more than {DEFAULT_VALUES_MAX} values once they are filled into each other");
        causes.forbidden(at, &detail);
    }
}

fn check_default(json: &Value, default: &Value, at: &Path, causes: &mut Causes) {
    let schema = Schema::read(json);
    if !prune::part(&schema, &mut default.clone()).is_empty() {
        causes.invalid(at, default.clone(), "must not have unknown fields");
    }
    let mut found = Causes::new();
    embedded::check(&schema, default, &Path::root(), &mut found);
    if found.is_empty() {
        values::check(&schema, default, None, &Step::Root, &mut found);
    }
    if found.is_empty() {
        found = Rules::compile(json).check(default, None).causes;
    }
    for mut cause in found.into_vec() {
        cause.field = match cause.field.as_str() {
            "<nil>" | "" => at.to_string(),
            below => at.child(below).to_string(),
        };
        causes.push(cause);
    }
}
