//! An object as a flat list of fields, without the values that differ between any two clusters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use regex::Regex;
use serde_json::Value;

use crate::constants::{IGNORED_FIELDS, PREVIOUS_VERSION, VALUE_CHARS_MAX};

static VARYING: LazyLock<Regex> = LazyLock::new(|| {
    let time = r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9:]+)";
    let uid = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}";
    let (address, node) = (r"10(\.[0-9]{1,3}){3}", "hollow-[0-9]+");
    Regex::new(&[time, uid, address, node].join("|")).expect("the pattern is constant")
});

/// Paths such as `status.conditions[Ready].reason`, with their values as JSON.
pub fn flatten(object: &Value) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    let mut pending = vec![(String::new(), object)];
    while let Some((path, value)) = pending.pop() {
        match value {
            Value::Object(members) => {
                let members = members
                    .iter()
                    .filter(|(name, _)| !IGNORED_FIELDS.contains(&name.as_str()) && *name != PREVIOUS_VERSION);
                let dot = if path.is_empty() { "" } else { "." };
                pending.extend(members.map(|(name, member)| (format!("{path}{dot}{name}"), member)));
            }
            Value::Array(items) => {
                pending.extend(labels(items).into_iter().zip(items).map(|(at, item)| (format!("{path}[{at}]"), item)));
            }
            Value::Null => {}
            plain => drop(fields.insert(path, VARYING.replace_all(&plain.to_string(), "*").into_owned())),
        }
    }
    fields
}

/// Conditions and named items go by their type or name, since their order is often that of their arrival.
fn labels(items: &[Value]) -> Vec<String> {
    let by = |field: &str| {
        let labels: Vec<_> = items.iter().filter_map(|item| item[field].as_str().map(str::to_owned)).collect();
        (labels.iter().collect::<BTreeSet<_>>().len() == items.len()).then_some(labels)
    };
    by("type").or_else(|| by("name")).unwrap_or_else(|| (0..items.len()).map(|index| index.to_string()).collect())
}

/// Whether `path` is `parent` or lies below it. Everything lies below the empty path.
pub fn is_within(path: &str, parent: &str) -> bool {
    parent.is_empty() || path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// The fields that a change has set or removed, in one line.
pub fn difference(before: &Value, after: &Value) -> String {
    let (before, after) = (flatten(before), flatten(after));
    let set = after.iter().filter(|(path, value)| before.get(*path) != Some(value));
    let removed = before.keys().filter(|path| !after.contains_key(*path)).map(|path| format!("no {path}"));
    shorten(&set.map(|(path, value)| format!("{path}={value}")).chain(removed).collect::<Vec<_>>().join(", "))
}

pub fn shorten(text: &str) -> String {
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_differs_between_clusters_is_no_difference() {
        let pod = |uid: &str, time: &str, node: &str, order: [&str; 2], version: &str| {
            let conditions = order.map(|kind| json!({"type": kind, "lastTransitionTime": time}));
            json!({"metadata": {"uid": uid, "resourceVersion": version}, "node": node, "conditions": conditions})
        };
        let one = pod("01234567-89ab-cdef-0123-456789abcdef", "2026-01-01T00:00:00Z", "hollow-0", ["A", "B"], "1");
        let mut other =
            pod("ffffffff-89ab-cdef-0123-456789abcdef", "2027-01-01T00:00:01Z", "hollow-2", ["B", "A"], "2");
        assert_eq!(difference(&one, &other), "");
        other["args"] = json!(["-v"]);
        other["node"].take();
        assert_eq!(difference(&one, &other), r#"args[0]="-v", no node"#);
    }

    #[test]
    fn a_path_is_within_whole_segments_only() {
        assert!(is_within("spec.a", "spec") && is_within("spec[0]", "spec") && is_within("spec", ""));
        assert!(!is_within("specs", "spec"));
    }

    #[test]
    fn a_value_is_cut_beyond_the_bound() {
        let longest = "ä".repeat(VALUE_CHARS_MAX);
        assert_eq!((shorten(&longest), shorten(&format!("{longest}ä"))), (longest.clone(), format!("{longest}…")));
    }
}
