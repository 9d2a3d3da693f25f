//! The rules that policies of both kinds share, and their bindings.

use std::collections::BTreeSet;

use keelstone_machinery::{field::Causes, validation};
use keelstone_registry::Column;
use serde_json::{Value, json};

use super::{check_name, match_conditions, mutating_admission_policy::PATCHES, rules};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, default_if_absent, get_mut, has, items, items_mut, remove, text};

const MATCH_POLICIES: &[&str] = &["Equivalent", "Exact"];
/// Words of the language that no variable can be named by.
const WORDS: [&str; 21] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "false",
    "for",
    "function",
    "if",
    "import",
    "in",
    "let",
    "loop",
    "namespace",
    "null",
    "package",
    "return",
    "true",
    "var",
    "void",
    "while",
];

pub const PARAM_KIND: Column =
    column("ParamKind", "string", "ParamKind specifies the kind of resources used to parameterize this policy");

pub static BINDING_COLUMNS: &[Column] = &[
    columns::NAME,
    column("PolicyName", "string", "PolicyName indicates the policy definition which the policy binding binded to"),
    column("ParamRef", "string", "ParamRef indicates the param resource which sets the configuration param"),
    columns::AGE,
];

pub fn default(object: &mut Value) {
    let Some(spec) = get_mut(object, "spec") else { return };
    default_if_absent(spec, "failurePolicy", "Fail");
    default_match(spec, "matchConstraints");
}

pub fn default_binding(object: &mut Value) {
    if let Some(spec) = get_mut(object, "spec") {
        default_match(spec, "matchResources");
    }
}

fn default_match(spec: &mut Value, field: &str) {
    let Some(found) = get_mut(spec, field).filter(|found| found.is_object()) else { return };
    default_if_absent(found, "matchPolicy", "Equivalent");
    default_if_absent(found, "namespaceSelector", json!({}));
    default_if_absent(found, "objectSelector", json!({}));
    for field in ["resourceRules", "excludeResourceRules"] {
        items_mut(found, field).for_each(|rule| default_if_absent(rule, "scope", "*"));
    }
}

/// The cells of a policy's row; `rules` is the list that is counted.
pub fn row(object: &Value, rules: &str, now: i64) -> Vec<Value> {
    let kind = at(object, "spec.paramKind");
    let kind =
        if kind.is_null() { "<unset>".into() } else { format!("{}/{}", text(kind, "apiVersion"), text(kind, "kind")) };
    vec![columns::name(object), items(object, rules).len().into(), kind.into(), columns::age(object, now)]
}

pub fn binding_row(object: &Value, now: i64) -> Vec<Value> {
    let params = at(object, "spec.paramRef");
    let params = match (text(params, "namespace"), text(params, "name")) {
        (_, "") if has(params, "selector") => columns::selector(at(params, "selector")),
        (_, "") => "<unset>".into(),
        ("", name) => format!("*/{name}"),
        (namespace, name) => format!("{namespace}/{name}"),
    };
    vec![columns::name(object), columns::cell(object, "spec.policyName"), params.into(), columns::age(object, now)]
}

pub fn check(object: &Value, causes: &mut Causes) {
    check_name(object, causes);
    let spec = at(object, "spec");
    if has(spec, "failurePolicy") {
        check::one_of(causes, "spec.failurePolicy", text(spec, "failurePolicy"), &["Fail", "Ignore"]);
    }
    if has(spec, "paramKind") {
        check_param_kind(causes, at(spec, "paramKind"));
    }
    if has(spec, "matchConstraints") {
        check_match(causes, "spec.matchConstraints", at(spec, "matchConstraints"));
        if items(spec, "matchConstraints.resourceRules").is_empty() {
            check::required(causes, "spec.matchConstraints.resourceRules", "");
        }
    } else {
        check::required(causes, "spec.matchConstraints", "");
    }
    match_conditions::check(causes, "spec", spec);
    for (index, variable) in items(spec, "variables").iter().enumerate() {
        let path = format!("spec.variables[{index}]");
        match text(variable, "name") {
            name if name.trim().is_empty() => check::required(causes, &format!("{path}.name"), "name is not specified"),
            name if !is_identifier(name) => {
                check::invalid(causes, &format!("{path}.name"), &name.into(), "must be a valid CEL identifier");
            }
            _ => {}
        }
        if text(variable, "expression").trim().is_empty() {
            check::required(causes, &format!("{path}.expression"), "expression is not specified");
        }
    }
    keelstone_cel::policy::validate(&without_refused_parts(spec), causes);
}

/// A patch of another type than its mutation's is refused as a whole, so its expression is not compiled.
/// A variable without an expression is not declared.
fn without_refused_parts(spec: &Value) -> Value {
    let mut spec = spec.clone();
    for variable in items_mut(&mut spec, "variables").filter(|one| text(one, "expression").trim().is_empty()) {
        remove(variable, "name");
    }
    for mutation in items_mut(&mut spec, "mutations") {
        for (kind, field) in PATCHES {
            if text(mutation, "patchType") != kind {
                remove(mutation, field);
            }
        }
    }
    spec
}

fn is_identifier(name: &str) -> bool {
    let plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    plain && !name.starts_with(|c: char| c.is_ascii_digit()) && !WORDS.contains(&name)
}

fn check_param_kind(causes: &mut Causes, param_kind: &Value) {
    let (version, kind) = (text(param_kind, "apiVersion"), text(param_kind, "kind"));
    let (group, name) = version.split_once('/').unwrap_or(("", version));
    let at_version = "spec.paramKind.apiVersion";
    if version.is_empty() {
        check::required(causes, at_version, "");
    } else if name.contains('/') {
        check::invalid(causes, at_version, &version.into(), &format!("unexpected GroupVersion string: {version}"));
    } else {
        if !group.is_empty() {
            check::dns_subdomain(causes, at_version, group);
        }
        if name.is_empty() {
            check::invalid(causes, at_version, &version.into(), "version must be specified");
        }
        for message in validation::dns1035_label(name).iter().filter(|_| !name.is_empty()) {
            check::invalid(causes, at_version, &name.into(), message);
        }
    }
    let messages = validation::dns1035_label(&kind.to_lowercase());
    if kind.is_empty() {
        check::required(causes, "spec.paramKind.kind", "");
    } else if !messages.is_empty() {
        let detail = format!("may have mixed case, but should otherwise match: {}", messages.join(","));
        check::invalid(causes, "spec.paramKind.kind", &kind.into(), &detail);
    }
}

fn check_match(causes: &mut Causes, path: &str, found: &Value) {
    check::one_of(causes, &format!("{path}.matchPolicy"), text(found, "matchPolicy"), MATCH_POLICIES);
    for field in ["namespaceSelector", "objectSelector"] {
        check::label_selector(causes, &format!("{path}.{field}"), at(found, field));
    }
    for field in ["resourceRules", "excludeResourceRules"] {
        for (index, rule) in items(found, field).iter().enumerate() {
            let path = format!("{path}.{field}[{index}]");
            check_names(causes, &path, items(rule, "resourceNames"));
            rules::check(causes, &path, rule);
        }
    }
}

fn check_names(causes: &mut Causes, path: &str, names: &[Value]) {
    let mut seen = BTreeSet::new();
    for (index, name) in names.iter().enumerate() {
        let (path, name) = (format!("{path}.resourceNames[{index}]"), name.as_str().unwrap_or_default());
        for message in validation::path_segment_name(name) {
            check::invalid(causes, &path, &name.into(), &message);
        }
        if !seen.insert(name) {
            check::duplicate(causes, &path, name);
        }
    }
}

/// A deletion has no object that could be changed; a star stands for the other operations here.
pub fn check_mutable(causes: &mut Causes, path: &str, found: &Value) {
    for operation in items(found, "resourceRules").iter().flat_map(|rule| items(rule, "operations")) {
        if !["*", "CONNECT", "CREATE", "UPDATE"].iter().any(|known| operation == known) {
            check::not_supported(
                causes,
                &format!("{path}.resourceRules.operations"),
                operation,
                &["CONNECT", "CREATE", "UPDATE"],
            );
        }
    }
}

pub fn check_binding(object: &Value, causes: &mut Causes) {
    check_name(object, causes);
    let spec = at(object, "spec");
    match text(spec, "policyName") {
        "" => check::required(causes, "spec.policyName", ""),
        name => check::dns_subdomain(causes, "spec.policyName", name),
    }
    if has(spec, "matchResources") {
        check_match(causes, "spec.matchResources", at(spec, "matchResources"));
    }
    let params = at(spec, "paramRef");
    if params.is_null() {
        return;
    }
    let (name, has_selector) = (text(params, "name"), has(params, "selector"));
    if !name.is_empty() {
        for message in validation::path_segment_name(name) {
            check::invalid(causes, "spec.paramRef.name", &name.into(), &message);
        }
    }
    if has_selector {
        check::label_selector(causes, "spec.paramRef.selector", at(params, "selector"));
    }
    match (name.is_empty(), has_selector) {
        (false, true) => {
            for field in ["name", "selector"] {
                check::forbidden(causes, &format!("spec.paramRef.{field}"), "name and selector are mutually exclusive");
            }
        }
        (true, false) => check::required(causes, "spec.paramRef", "one of name or selector must be specified"),
        _ => {}
    }
    let action = text(params, "parameterNotFoundAction");
    check::required_one_of(causes, "spec.paramRef.parameterNotFoundAction", action, &["Deny", "Allow"]);
}
