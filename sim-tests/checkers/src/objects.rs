//! The store's log as changes of Kubernetes objects.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{Event, Violation};

/// The magic and version of the stored envelope come before the JSON.
pub const ENVELOPE_BYTES: usize = 4;

/// One change of an object.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub revision: i64,
    /// `pods`
    pub resource: String,
    /// `namespace/name`, or `name`.
    pub name: String,
    /// `None`: it was removed.
    pub object: Option<Value>,
}

/// The changes under `/registry/<group>/<resource>/`. What is not JSON in the envelope is left out.
pub fn changes(log: &[Event]) -> Vec<Change> {
    log.iter().filter_map(change).collect()
}

fn change(event: &Event) -> Option<Change> {
    let (_group, rest) = event.key.strip_prefix("/registry/")?.split_once('/')?;
    let (resource, name) = rest.split_once('/')?;
    let object = match &event.value {
        Some(text) => Some(serde_json::from_str(text.get(ENVELOPE_BYTES..)?).ok()?),
        None => None,
    };
    Some(Change { revision: event.revision, resource: resource.to_owned(), name: name.to_owned(), object })
}

/// The uid of an object's first owner, or nothing.
pub fn owner(object: &Value) -> &str {
    text(&object["metadata"]["ownerReferences"][0]["uid"])
}

pub fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

/// The object has this condition with the status True.
pub fn is_so(object: &Value, condition: &str) -> bool {
    object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|c| c["type"] == condition && c["status"] == "True")
}

/// All objects at one revision.
#[derive(Default)]
pub struct State<'a>(BTreeMap<(&'a str, &'a str), &'a Value>);

impl<'a> State<'a> {
    pub fn of<'s>(&'s self, resource: &'s str) -> impl Iterator<Item = &'a Value> + 's {
        self.0.iter().filter(move |((of, _), _)| *of == resource).map(|(_, object)| *object)
    }
}

/// A change that leaves an object, as [`replay`] shows it.
pub struct Write<'a> {
    pub resource: &'a str,
    pub new: &'a Value,
    /// `None`: the object is created.
    pub old: Option<&'a Value>,
}

/// Shows `judge` each write with the state after it.
///
/// # Errors
/// The first objection of `judge`, as a violation of `invariant`.
pub fn replay<'a>(
    changes: &[&'a Change],
    invariant: &'static str,
    mut judge: impl FnMut(Write<'a>, &State<'a>) -> Option<String>,
) -> Result<(), Violation> {
    let (mut state, mut story) = (State::default(), Story::default());
    for Change { revision, resource, name, object } in changes {
        let Some(new) = object else {
            state.0.remove(&(resource, name));
            story.tell(*revision, &format!("{resource} {name} is removed"));
            continue;
        };
        let old = state.0.insert((resource, name), new);
        let status = new["status"].as_object().into_iter().flatten().filter(|(_, value)| !value.is_array());
        let status: String = status.map(|(key, value)| format!(" {key}={value}")).collect();
        story.tell(*revision, &format!("{resource} {name}{}{status}", if is_over(new) { " (over)" } else { "" }));
        if let Some(objection) = judge(Write { resource, new, old }, &state) {
            return Err(Violation::new(invariant, story.after(&format!("{resource} {name}: {objection}"))));
        }
    }
    Ok(())
}

/// The text at a place, or nothing.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// How much a suffix of a quantity stands for, in thousandths. Longer ones come first.
const SUFFIXES: [(&str, f64); 9] = [
    ("Ki", 1_024e3),
    ("Mi", 1_048_576e3),
    ("Gi", 1_073_741_824e3),
    ("Ti", 1_099_511_627_776e3),
    ("k", 1e6),
    ("M", 1e9),
    ("G", 1e12),
    ("m", 1.0),
    ("", 1e3),
];

/// Thousandths of a quantity such as `300m`, `2` or `64Mi`; 0 for what is none.
pub fn millis(quantity: &Value) -> i128 {
    let Some(text) = quantity.as_str() else { return i128::from(quantity.as_i64().unwrap_or(0)) * 1_000 };
    let read =
        SUFFIXES.iter().find_map(|(suffix, scale)| Some(text.strip_suffix(suffix)?.parse::<f64>().ok()? * scale));
    read.unwrap_or(0.0) as i128
}

#[deprecated(since = "0.2.0", note = "use `millis`")]
pub fn cpu_millis(quantity: &Value) -> i64 {
    i64::try_from(millis(quantity)).unwrap_or(i64::MAX)
}

/// It is on its way out, or has run to its end.
pub fn is_over(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null() || is_finished(object)
}

/// A pod that has run to its end.
pub fn is_finished(pod: &Value) -> bool {
    matches!(pod["status"]["phase"].as_str(), Some("Failed" | "Succeeded"))
}

/// An account of events, for people: the last lines are told with a violation.
#[derive(Clone, Debug, Default)]
pub struct Story(Vec<String>);

impl Story {
    const LINES_MAX: usize = 40;

    pub fn tell(&mut self, revision: i64, what: &str) {
        self.0.push(format!("  {revision}: {what}"));
    }

    /// `what`, and what came before it.
    pub fn after(&self, what: &str) -> String {
        let last = &self.0[self.0.len().saturating_sub(Self::LINES_MAX)..];
        format!("{what}; before it:\n{}", last.join("\n"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// A change of `default/<name>`.
    pub(crate) fn set(revision: i64, resource: &str, name: &str, object: Value) -> Change {
        Change { revision, resource: resource.into(), name: format!("default/{name}"), object: Some(object) }
    }

    pub(crate) fn gone(revision: i64, resource: &str, name: &str) -> Change {
        Change { revision, resource: resource.into(), name: format!("default/{name}"), object: None }
    }

    #[test]
    fn the_log_is_read_as_changes() {
        let event =
            |key: &str, value: Option<&str>| Event { revision: 3, key: key.into(), value: value.map(Into::into) };
        let log = [
            event("/registry/core/pods/default/a", Some("kso\u{1}{\"spec\":{}}")),
            event("/registry/core/nodes/n", None),
            event("compact_rev_key", Some("1")),
        ];
        let read = changes(&log);
        assert_eq!(read[0], set(3, "pods", "a", json!({"spec": {}})));
        assert_eq!((read[1].name.as_str(), &read[1].object, read.len()), ("n", &None, 2));
    }

    #[test]
    fn quantities_are_read() {
        let read = [json!("300m"), json!("2"), json!(1), json!("64Mi"), json!("1.5k"), json!("x")].map(|q| millis(&q));
        assert_eq!(read, [300, 2_000, 1_000, 67_108_864_000, 1_500_000, 0]);
    }
}
