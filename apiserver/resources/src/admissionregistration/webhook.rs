//! The rules that webhooks of both kinds share.

use std::collections::BTreeSet;

use keelstone_machinery::{constants::REVIEWS, field::Causes, validation};
use serde_json::{Value, json};

use super::{check_name, match_conditions, rules};
use crate::check;
use crate::client_config;
use crate::constants::{WEBHOOK_TIMEOUT_S_DEFAULT, WEBHOOK_TIMEOUT_S_MAX};
use crate::json::{at, default_if_absent, has, int, items, items_mut, text};

/// The versions of reviews that the server sends.
const REVIEW_VERSIONS: &[&str] = &["v1", "v1beta1"];
const SIDE_EFFECTS: &[&str] = &["None", "NoneOnDryRun"];

/// For the rules that name a resource which no webhook sees.
pub fn warnings(configuration: &Value) -> Vec<String> {
    let mut out = Vec::new();
    for (index, webhook) in items(configuration, "webhooks").iter().enumerate() {
        for (at, rule) in items(webhook, "rules").iter().enumerate() {
            let names = |field, name: &str| items(rule, field).iter().any(|item| item == name);
            for (group, resource) in
                REVIEWS.iter().filter(|(group, one)| names("apiGroups", group) && names("resources", one))
            {
                let why = "is excluded from admission webhooks; this rule will have no effect";
                out.push(format!("webhooks[{index}].rules[{at}]: {resource}.{group} {why}"));
            }
        }
    }
    out
}

pub fn default(object: &mut Value) {
    for hook in items_mut(object, "webhooks") {
        default_if_absent(hook, "failurePolicy", "Fail");
        default_if_absent(hook, "matchPolicy", "Equivalent");
        default_if_absent(hook, "namespaceSelector", json!({}));
        default_if_absent(hook, "objectSelector", json!({}));
        default_if_absent(hook, "timeoutSeconds", WEBHOOK_TIMEOUT_S_DEFAULT);
        items_mut(hook, "rules").for_each(|rule| default_if_absent(rule, "scope", "*"));
        client_config::default(hook);
    }
}

pub fn check(object: &Value, causes: &mut Causes) {
    check_name(object, causes);
    let mut names = BTreeSet::new();
    for (index, hook) in items(object, "webhooks").iter().enumerate() {
        let path = format!("webhooks[{index}]");
        check_hook(causes, &path, hook);
        check_versions(causes, &format!("{path}.admissionReviewVersions"), at(hook, "admissionReviewVersions"));
        let name = text(hook, "name");
        if !name.is_empty() && !names.insert(name) {
            check::duplicate(causes, &format!("{path}.name"), name);
        }
    }
}

fn check_hook(causes: &mut Causes, path: &str, hook: &Value) {
    check_full_name(causes, &format!("{path}.name"), text(hook, "name"));
    for (index, rule) in items(hook, "rules").iter().enumerate() {
        rules::check(causes, &format!("{path}.rules[{index}]"), rule);
    }
    for (field, known) in [
        ("failurePolicy", &["Fail", "Ignore"]),
        ("matchPolicy", &["Equivalent", "Exact"]),
        ("reinvocationPolicy", &["IfNeeded", "Never"]),
    ] {
        if has(hook, field) {
            check::one_of(causes, &format!("{path}.{field}"), text(hook, field), known);
        }
    }
    let side_effects = format!("{path}.sideEffects");
    if has(hook, "sideEffects") {
        check::one_of(causes, &side_effects, text(hook, "sideEffects"), SIDE_EFFECTS);
    } else {
        check::required(causes, &side_effects, &format!("must specify one of {}", SIDE_EFFECTS.join(", ")));
    }
    if let Some(seconds) = int(hook, "timeoutSeconds").filter(|s| !(1..=WEBHOOK_TIMEOUT_S_MAX).contains(s)) {
        let detail = format!("the timeout value must be between 1 and {WEBHOOK_TIMEOUT_S_MAX} seconds");
        check::invalid(causes, &format!("{path}.timeoutSeconds"), &seconds.into(), &detail);
    }
    for field in ["namespaceSelector", "objectSelector"] {
        check::label_selector(causes, &format!("{path}.{field}"), at(hook, field));
    }
    client_config::check(causes, &format!("{path}.clientConfig"), at(hook, "clientConfig"));
    match_conditions::check(causes, path, hook);
}

/// A domain with three parts at least.
fn check_full_name(causes: &mut Causes, path: &str, name: &str) {
    let wrong = validation::dns1123_subdomain(name);
    if name.is_empty() {
        check::required(causes, path, "");
    } else if !wrong.is_empty() {
        check::invalid(causes, path, &name.into(), &wrong.join(","));
    } else if name.split('.').count() < 3 {
        let detail = "should be a domain with at least three segments separated by dots";
        check::invalid(causes, path, &name.into(), detail);
    }
}

fn check_versions(causes: &mut Causes, path: &str, versions: &Value) {
    let names: Vec<&str> = versions.as_array().into_iter().flatten().map(|v| v.as_str().unwrap_or("")).collect();
    let known = REVIEW_VERSIONS.join(", ");
    if names.is_empty() {
        return check::required(causes, path, &format!("must specify one of {known}"));
    }
    let mut seen = BTreeSet::new();
    for (index, name) in names.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if !seen.insert(name) {
            check::invalid(causes, &path, &(*name).into(), "duplicate version");
            continue;
        }
        for message in validation::dns1035_label(name) {
            check::invalid(causes, &path, &(*name).into(), &message);
        }
    }
    if !names.iter().any(|name| REVIEW_VERSIONS.contains(name)) {
        check::invalid(causes, path, versions, &format!("must include at least one of {known}"));
    }
}
