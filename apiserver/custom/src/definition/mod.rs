//! CustomResourceDefinitions: their defaults, what is wrong with them, and what becomes of their names.
//!
//! The original joins what all versions have in common before it checks, and names faults by the place that it has then:
//! `spec.validation` for the schema of all versions, `spec.versions[1].schema` for that of one.

mod conversion;
mod default_values;
mod keywords;
mod rules;
mod status;
mod structure;
mod versions;
mod warnings;

use std::collections::BTreeSet;

use keelstone_machinery::{
    codec,
    field::{Causes, Path},
    meta,
    validation::{dns1035_label, dns1123_subdomain},
};
use serde_json::{Value, json};

pub use status::{condition, is_established, names_in_use, set_condition, settle};
pub use warnings::warnings;

/// The annotation that the groups of Kubernetes itself need.
const APPROVAL: &str = "api-approved.kubernetes.io";
/// Held by definitions until their objects are gone.
pub const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_default()
}

fn items<'a>(value: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value[name].as_array().into_iter().flatten()
}

/// Fills in the names that follow from others, and the conversion.
pub fn default(definition: &mut Value) {
    let kind = text(&definition["spec"]["names"], "kind").to_owned();
    let Some(spec) = definition.get_mut("spec").filter(|spec| spec["names"].is_object()) else { return };
    if text(&spec["names"], "singular").is_empty() {
        spec["names"]["singular"] = kind.to_lowercase().into();
    }
    if text(&spec["names"], "listKind").is_empty() && !kind.is_empty() {
        spec["names"]["listKind"] = format!("{kind}List").into();
    }
    if !spec["conversion"].is_object() {
        spec["conversion"] = json!({"strategy": "None"});
    }
    // Kubernetes' internal type decodes defaults and enums, and has no place for an empty webhook.
    codec::whole_floats_to_integers(spec);
    if let Some(conversion) = spec["conversion"].as_object_mut() {
        conversion.retain(|_, value| !value.as_object().is_some_and(|webhook| webhook.values().all(Value::is_null)));
    }
    let service = "/conversion/webhook/clientConfig/service";
    if let Some(service) = spec.pointer_mut(service).filter(|service| service.is_object() && service["port"].is_null())
    {
        service["port"] = 443.into();
    }
}

/// Adds the current storage version to the versions in which objects have been stored.
pub fn note_stored_version(definition: &mut Value) {
    let storage = items(&definition["spec"], "versions").find(|version| version["storage"] == true);
    let Some(name) = storage.map(|version| version["name"].clone()) else { return };
    if !definition["status"].is_object() {
        definition["status"] = json!({});
    }
    let mut stored: Vec<Value> = items(&definition["status"], "storedVersions").cloned().collect();
    if !stored.contains(&name) {
        stored.push(name);
    }
    definition["status"]["storedVersions"] = stored.into();
}

/// How much of a schema with errors is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// Not its defaults and CEL rules, whose errors would mostly follow from the first ones.
    FirstErrors,
    All,
}

/// Errors of a new definition, except for those of its metadata.
pub fn check(definition: &Value, causes: &mut Causes) {
    check_to(Depth::FirstErrors, definition, causes);
}

/// As [`check`], but no error hides another. An update may keep the errors that an earlier release has stored, and
/// these must not turn off other checks.
pub fn check_all(definition: &Value, causes: &mut Causes) {
    check_to(Depth::All, definition, causes);
}

fn check_to(depth: Depth, definition: &Value, causes: &mut Causes) {
    let spec = &definition["spec"];
    let wanted = format!("{}.{}", text(&spec["names"], "plural"), text(spec, "group"));
    if meta::name(definition) != wanted {
        let detail = "must be spec.names.plural+\".\"+spec.group";
        causes.invalid(&Path::from("metadata.name"), meta::name(definition), detail);
    }
    check_spec(spec, depth, causes);
    check_status(definition, causes);
    check_stored_versions(definition, causes);
    let approval = status::approval(definition);
    if let Some((_, "MissingAnnotation" | "InvalidAnnotation", message)) = &approval {
        let at = Path::from("metadata.annotations").key(APPROVAL);
        match meta::annotation(definition, APPROVAL) {
            None | Some("") => causes.required(&at, message),
            Some(given) => causes.invalid(&at, given, message),
        }
    }
    if spec["preserveUnknownFields"] == true {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
                      spec.versions[*].schema instead";
        causes.invalid(&Path::from("spec.preserveUnknownFields"), true, detail);
        let strategy = text(&spec["conversion"], "strategy");
        if strategy != "None" {
            let detail = "must be None if spec.preserveUnknownFields is true";
            causes.invalid(&Path::from("spec.conversion.strategy"), strategy, detail);
        }
    }
}

/// Errors of what controllers write.
pub fn check_status(definition: &Value, causes: &mut Causes) {
    check_names(&definition["status"]["acceptedNames"], &Path::from("status.acceptedNames"), causes);
}

/// Errors of a change from `old` to `new`, beside the errors of `new` itself.
pub fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    let mut fixed = vec!["/spec/group", "/spec/names/plural"];
    if is_established(old) {
        fixed.extend(["/spec/scope", "/spec/names/kind"]);
    }
    for pointer in fixed {
        let of = |definition: &Value| definition.pointer(pointer).cloned().unwrap_or_default();
        let at = Path::from(pointer.trim_start_matches('/').replace('/', ".").as_str());
        causes.immutable(&at, &of(new), &of(old));
    }
}

fn check_spec(spec: &Value, depth: Depth, causes: &mut Causes) {
    let at = Path::new("spec");
    let group = text(spec, "group");
    if group.is_empty() {
        causes.required(&at.child("group"), "");
    } else if !dns1123_subdomain(group).is_empty() {
        causes.invalid(&at.child("group"), group, &dns1123_subdomain(group).join(","));
    } else if !group.contains('.') {
        causes.invalid(&at.child("group"), group, "should be a domain with at least one dot");
    }
    match text(spec, "scope") {
        "" => causes.required(&at.child("scope"), ""),
        "Cluster" | "Namespaced" => {}
        other => causes.not_supported(&at.child("scope"), other, &["Cluster", "Namespaced"]),
    }
    versions::check(spec, depth, &at, causes);
    let (names, at_names) = (&spec["names"], at.child("names"));
    for name in ["plural", "singular", "kind", "listKind"] {
        if text(names, name).is_empty() {
            causes.required(&at_names.child(name), "");
        }
    }
    check_names(names, &at_names, causes);
    conversion::check(&spec["conversion"], &at.child("conversion"), causes);
}

fn check_names(names: &Value, at: &Path, causes: &mut Causes) {
    for name in ["plural", "singular"] {
        let wrong = dns1035_label(text(names, name));
        if !text(names, name).is_empty() && !wrong.is_empty() {
            causes.invalid(&at.child(name), text(names, name), &wrong.join(","));
        }
    }
    for name in ["kind", "listKind"] {
        let wrong = dns1035_label(&text(names, name).to_lowercase());
        if !text(names, name).is_empty() && !wrong.is_empty() {
            let detail = format!("may have mixed case, but should otherwise match: {}", wrong.join(","));
            causes.invalid(&at.child(name), text(names, name), &detail);
        }
    }
    for list in ["shortNames", "categories"] {
        for (index, name) in items(names, list).enumerate() {
            let name = name.as_str().unwrap_or_default();
            let wrong = dns1035_label(name);
            if !wrong.is_empty() {
                causes.invalid(&at.child(list).index(index), name, &wrong.join(","));
            }
        }
    }
    let kind = text(names, "kind");
    if !kind.is_empty() && kind == text(names, "listKind") {
        causes.invalid(&at.child("listKind"), kind, "kind and listKind may not be the same");
    }
}

fn check_stored_versions(definition: &Value, causes: &mut Causes) {
    let at = Path::from("status.storedVersions");
    let stored = &definition["status"]["storedVersions"];
    let names: Vec<&str> = stored.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if names.is_empty() {
        return causes.invalid(&at, stored.clone(), "must have at least one stored version");
    }
    let versions = || items(&definition["spec"], "versions");
    let mut left: BTreeSet<&str> = names.iter().copied().collect();
    for version in versions() {
        let name = text(version, "name");
        if !left.remove(name) && version["storage"] == true {
            causes.invalid(&at, stored.clone(), &format!("must have the storage version {name}"));
        }
    }
    for (index, name) in names.into_iter().enumerate() {
        if left.contains(name) {
            let detail = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions \
                 until a storage migration ensures no data remains persisted in {name} and removes {name} from \
                 status.storedVersions"
            );
            causes.invalid(&at.index(index), name, &detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definition() -> Value {
        json!({"metadata": {"name": "widgets.example.com"}, "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {
                "type": "object", "properties": {"spec": {"type": "object", "properties": {"size": {"type": "integer"}}}}}}}]}})
    }

    fn errors(change: impl FnOnce(&mut Value)) -> Vec<String> {
        let mut definition = definition();
        change(&mut definition);
        default(&mut definition);
        note_stored_version(&mut definition);
        let mut causes = Causes::new();
        check(&definition, &mut causes);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    fn schema_errors(schema: Value) -> Vec<String> {
        errors(|d| d["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] = schema)
    }

    #[test]
    fn shared_selectable_fields_must_be_in_each_version() {
        let found = errors(|definition| {
            let versions = definition["spec"]["versions"].as_array_mut().unwrap();
            versions.push(json!({"name": "v2", "schema": {"openAPIV3Schema": {"type": "object"}}}));
            versions.iter_mut().for_each(|version| version["selectableFields"] = json!([{"jsonPath": ".spec.size"}]));
        });
        assert!(matches!(&found[..], [one] if one.contains("is an invalid path")), "{found:?}");
    }

    #[test]
    fn an_update_reports_the_error_of_a_rule_once() {
        for rule in ["", "self.missing"] {
            let (mut definition, mut causes) = (definition(), Causes::new());
            definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["x-kubernetes-validations"] =
                json!([{"rule": rule}]);
            check_all(&definition, &mut causes);
            assert_eq!(causes.list().iter().filter(|cause| cause.field.ends_with(".rule")).count(), 1, "{rule}");
        }
    }

    #[test]
    fn a_small_definition_is_valid() {
        assert_eq!(errors(|_| {}), [""; 0]);
        let mut filled = definition();
        default(&mut filled);
        assert_eq!(filled["spec"]["names"]["listKind"], "WidgetList");
        assert_eq!(filled["spec"]["names"]["singular"], "widget");
        assert_eq!(filled["spec"]["conversion"], json!({"strategy": "None"}));
    }

    /// A change that makes a fault, and the fault.
    type Case = (fn(&mut Value), &'static str);

    #[test]
    fn faults_of_names_and_versions_are_found() {
        let cases: [Case; 10] = [
            (
                |d| d["metadata"]["name"] = "x".into(),
                "metadata.name: Invalid value: \"x\": must be spec.names.plural+\".\"+spec.group",
            ),
            (
                |d| d["spec"]["scope"] = "Other".into(),
                "spec.scope: Unsupported value: \"Other\": supported values: \"Cluster\", \"Namespaced\"",
            ),
            (
                |d| d["spec"]["names"]["listKind"] = "Widget".into(),
                "spec.names.listKind: Invalid value: \"Widget\": kind and listKind may not be the same",
            ),
            (
                |d| d["spec"]["versions"][0]["schema"] = Value::Null,
                "spec.versions[0].schema.openAPIV3Schema: Required value",
            ),
            (
                |d| {
                    d["spec"]["versions"][0]["additionalPrinterColumns"] =
                        json!([{"name": "a", "type": "x", "jsonPath": ".a"}])
                },
                "spec.additionalPrinterColumns[0].type: Invalid value: \"x\": must be one of boolean,date,integer,number,string",
            ),
            (
                |d| {
                    d["spec"]["versions"][0]["subresources"] =
                        json!({"scale": {"specReplicasPath": ".a", "statusReplicasPath": ".status.b"}})
                },
                "spec.subresources.scale.specReplicasPath: Invalid value: \".a\": should be a json path under .spec",
            ),
            (
                |d| d["spec"]["versions"][0]["selectableFields"] = json!([{"jsonPath": ".spec.none"}]),
                "spec.selectableFields[0].jsonPath: Invalid value: \".spec.none\": is an invalid path: does not refer to a valid field",
            ),
            (
                |d| d["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["anyOf"] = json!([{"properties": {"a": {}}}]),
                "spec.validation.openAPIV3Schema.properties[a]: Required value: because it is defined in \
                 spec.validation.openAPIV3Schema.anyOf[0].properties[a]",
            ),
            (
                |d| d["spec"]["preserveUnknownFields"] = true.into(),
                "spec.preserveUnknownFields: Invalid value: true: cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead",
            ),
            (
                |d| d["spec"]["conversion"] = json!({"strategy": "Webhook"}),
                "spec.conversion.webhookClientConfig: Required value: required when strategy is set to Webhook",
            ),
        ];
        for (change, wanted) in cases {
            let found = errors(change);
            assert!(found.iter().any(|error| error == wanted), "{wanted}\nis not in {found:#?}");
        }
    }

    #[test]
    fn schemas_must_be_structural() {
        let at = "spec.validation.openAPIV3Schema.properties[spec]";
        for (schema, wanted) in [
            (json!({}), ".type: Required value: must not be empty for specified object fields"),
            (json!({"type": "array"}), ".items: Required value: must be specified"),
            (
                json!({"type": "object", "anyOf": [{"type": "object"}]}),
                ".anyOf[0].type: Forbidden: must be empty to be structural",
            ),
            (
                json!({"type": "object", "uniqueItems": true}),
                ".uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes quadratic",
            ),
            (json!({"type": "object", "$ref": "x"}), ".$ref: Forbidden: $ref is not supported"),
            (
                json!({"type": "string", "pattern": "("}),
                ".pattern: Invalid value: \"(\": must be a valid regular expression, but isn't",
            ),
            (
                json!({"type": "string", "x-kubernetes-list-type": "map"}),
                ".type: Invalid value: \"string\": must be array if x-kubernetes-list-type is specified",
            ),
            (json!({"type": "integer", "default": "x"}), ".default: Invalid value: \"string\""),
            (
                json!({"type": "object", "default": {"a": 1}}),
                ".default: Invalid value: {\"a\":1}: must not have unknown fields",
            ),
            (
                json!({"type": "object", "x-kubernetes-validations": [{"rule": "self.none > 1"}]}),
                ".x-kubernetes-validations[0].rule: ",
            ),
        ] {
            let found = schema_errors(schema);
            let wanted = format!("{at}{wanted}");
            assert!(found.iter().any(|error| error.starts_with(&wanted)), "{wanted}\nis not in {found:#?}");
        }
        for fine in [
            json!({"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]}),
            json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}),
            json!({"type": "object", "additionalProperties": {"type": "string"}}),
            json!({"type": "object", "properties": {"a": {"type": "string", "default": "x"}}, "oneOf": [{"required": ["a"]}]}),
        ] {
            assert_eq!(schema_errors(fine), [""; 0]);
        }
    }
}
