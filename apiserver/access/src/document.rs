//! The code that the readers of kube-apiserver's configuration files share.

use keelstone_machinery::{codec, field::Causes};
use serde_json::Value;

/// The object of a file, YAML or JSON.
///
/// # Errors
/// Why it cannot be read.
pub fn parse(text: &str) -> Result<Value, String> {
    codec::decode_yaml(text.as_bytes()).map(|decoded| decoded.object).map_err(|error| error.message)
}

/// Refuses a document that is not `wanted`, a kind of `group` in one of these versions.
///
/// # Errors
/// The kind that it is instead.
pub fn check_kind(api_version: &str, kind: &str, group: &str, versions: &[&str], wanted: &str) -> Result<(), String> {
    let version = api_version.strip_prefix(group).and_then(|rest| rest.strip_prefix('/'));
    if kind == wanted && version.is_some_and(|version| versions.contains(&version)) {
        return Ok(());
    }
    Err(format!("{api_version}, Kind={kind} is not known"))
}

/// # Errors
/// All faults of a document, in one message.
pub fn sound(causes: &Causes) -> Result<(), String> {
    let wrong: Vec<String> = causes.list().iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect();
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("; ")) }
}
