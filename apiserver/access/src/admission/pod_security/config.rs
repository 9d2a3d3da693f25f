//! The configuration of the plug-in: upstream's `PodSecurityConfiguration`.

use keelstone_machinery::{
    field::{Causes, Path},
    validation,
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    level::{Level, Standard, Version},
    policy::Policy,
};
use crate::document::check_kind;

/// The levels for namespaces without labels, and the exemptions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodSecurityConfig {
    pub defaults: Policy,
    pub exemptions: Exemptions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Exemptions {
    pub usernames: Vec<String>,
    pub namespaces: Vec<String>,
    pub runtime_classes: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    #[serde(default)]
    defaults: Defaults,
    #[serde(default)]
    exemptions: Exemptions,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct Defaults {
    enforce: String,
    enforce_version: String,
    audit: String,
    audit_version: String,
    warn: String,
    warn_version: String,
}

const GROUP: &str = "pod-security.admission.config.k8s.io";
const VERSIONS: [&str; 3] = ["v1", "v1beta1", "v1alpha1"];

impl PodSecurityConfig {
    /// Reads a `PodSecurityConfiguration`.
    ///
    /// # Errors
    /// A text that says what is wrong with it.
    pub fn parse(document: &Value) -> Result<Self, String> {
        let document = Document::deserialize(document).map_err(|error| error.to_string())?;
        check_kind(&document.api_version, &document.kind, GROUP, &VERSIONS, "PodSecurityConfiguration")?;
        let mut causes = Causes::new();
        let given = &document.defaults;
        let defaults = Policy {
            enforce: standard("enforce", &given.enforce, &given.enforce_version, &mut causes),
            audit: standard("audit", &given.audit, &given.audit_version, &mut causes),
            warn: standard("warn", &given.warn, &given.warn_version, &mut causes),
        };
        let exemptions = document.exemptions;
        check_list("namespaces", &exemptions.namespaces, validation::dns1123_label, &mut causes);
        check_list("runtimeClasses", &exemptions.runtime_classes, validation::dns1123_subdomain, &mut causes);
        check_list("usernames", &exemptions.usernames, user_name, &mut causes);
        match causes.list().first() {
            Some(cause) => Err(format!("{}: {}", cause.field, cause.message)),
            None => Ok(Self { defaults, exemptions }),
        }
    }
}

/// A default; what is left out is `privileged` and `latest`.
fn standard(mode: &str, level: &str, version: &str, causes: &mut Causes) -> Standard {
    let mut standard = Standard::PRIVILEGED;
    let path = Path::new("defaults");
    if !level.is_empty() {
        match Level::parse(level) {
            Ok(level) => standard.level = level,
            Err(detail) => causes.invalid(&path.child(mode), level, detail),
        }
    }
    if !version.is_empty() {
        match Version::parse(version) {
            Ok(version) => standard.version = version,
            Err(detail) => causes.invalid(&path.child(&format!("{mode}-version")), version, detail),
        }
    }
    standard
}

fn user_name(name: &str) -> Vec<String> {
    if name.is_empty() { vec!["username must not be empty".to_owned()] } else { Vec::new() }
}

fn check_list(kind: &str, list: &[String], wrong: fn(&str) -> Vec<String>, causes: &mut Causes) {
    for (index, name) in list.iter().enumerate() {
        let path = Path::new("exemptions").child(kind).index(index);
        let messages = wrong(name);
        if !messages.is_empty() {
            causes.invalid(&path, name.as_str(), &messages.join(", "));
        } else if list[..index].contains(name) {
            causes.duplicate(&path, name.as_str());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(change: impl FnOnce(&mut Value)) -> Result<PodSecurityConfig, String> {
        let mut document = json!({
            "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
            "defaults": {"enforce": "baseline", "enforce-version": "v1.30"},
            "exemptions": {"namespaces": ["kube-system"], "runtimeClasses": ["vm"]},
        });
        change(&mut document);
        PodSecurityConfig::parse(&document)
    }

    #[test]
    fn what_is_left_out_is_privileged() {
        let config = read(|_| {}).unwrap();
        assert_eq!(config.defaults.enforce, Standard { level: Level::Baseline, version: Version::Minor(30) });
        assert_eq!(config.defaults.warn, Standard::PRIVILEGED);
        assert_eq!(config.exemptions.runtime_classes, ["vm"]);
        let empty = read(|d| drop(d["defaults"].take()));
        assert!(empty.is_err(), "null is no object");
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (change, text) in [
            (json!({"kind": "Other"}), "Kind=Other is not known"),
            (json!({"apiVersion": "v1"}), "v1, Kind=PodSecurityConfiguration is not known"),
            (json!({"default": {}}), "unknown field `default`"),
            (json!({"defaults": {"warn": "x"}}), "defaults.warn: Invalid value: \"x\": must be one of"),
            (json!({"defaults": {"audit-version": "1"}}), "defaults.audit-version: Invalid value: \"1\": must be"),
            (json!({"exemptions": {"namespaces": ["A"]}}), "exemptions.namespaces[0]: Invalid value: \"A\""),
            (json!({"exemptions": {"usernames": ["a", "a"]}}), "exemptions.usernames[1]: Duplicate value: \"a\""),
            (json!({"exemptions": {"usernames": [""]}}), "username must not be empty"),
        ] {
            let error = read(|document| {
                let (key, value) = change.as_object().unwrap().iter().next().unwrap();
                document[key] = value.clone();
            });
            let error = error.unwrap_err();
            assert!(error.contains(text), "{error}");
        }
    }
}
