//! Changes and plans as text for a terminal. Pure.

use jiff::{Timestamp, tz::TimeZone};
use keelstone_history::{Action, Change, Moment, mask};
use keelstone_machinery::{codec, meta};
use serde_json::Value;
use similar::TextDiff;

use crate::{
    Id, Plan, Step,
    content::{remove, written},
};

const CONTEXT_LINES: usize = 3;
pub const TABLE_HEAD: [&str; 4] = ["TIME", "REVISION", "CHANGE", "OBJECT"];

/// In a form that `--to` takes as one word.
pub fn time(moment: &Moment, zone: &TimeZone) -> String {
    let time = Timestamp::from_second(moment.unix_s()).unwrap_or_default();
    match zone.to_offset(time) {
        offset if offset.is_zero() => time.to_string(),
        offset => time.display_with_offset(offset).to_string(),
    }
}

pub fn moment(moment: &Moment, zone: &TimeZone) -> String {
    format!("{} (revision {})", time(moment, zone), moment.revision)
}

/// Names and values may have control characters, which a terminal would obey.
pub fn plain(text: &str) -> String {
    let escaped = |c: char| if c.is_control() && c != '\n' { c.escape_default().collect() } else { String::from(c) };
    text.chars().map(escaped).collect()
}

/// A unified diff of two objects as YAML. Null stands for no object.
fn diff(before: &Value, after: &Value) -> String {
    let yaml = |object: &Value| match object {
        Value::Null => String::new(),
        object => codec::encode_yaml(object).unwrap_or_else(|error| format!("{}\n", error.message)),
    };
    let (before, after) = (yaml(before), yaml(after));
    TextDiff::from_lines(&before, &after).unified_diff().context_radius(CONTEXT_LINES).to_string()
}

fn action(change: &Change) -> &'static str {
    match change.action {
        Action::Created => "created",
        Action::Status => "status",
        Action::Deleting => "deleting",
        Action::Deleted => "deleted",
        Action::Unreadable => "unreadable",
        _ => "changed",
    }
}

fn authors(change: &Change) -> String {
    match change.authors.join(", ") {
        names if names.is_empty() => names,
        names => format!(" by {names}"),
    }
}

/// The object of a change, as `keelstone history` and `keelstone undo` take it.
pub fn name(change: &Change) -> String {
    let kind = Some(meta::kind(change.object())).filter(|kind| !kind.is_empty()).unwrap_or(&change.resource);
    Id::new((&change.group, kind), "", &change.name).to_string()
}

/// A change with its diff. Without `has_status`, the diff leaves the status out.
pub fn version(change: &Change, has_status: bool, zone: &TimeZone) -> String {
    let [before, after] = [&change.before, &change.after].map(|object| {
        let mut object = object.clone();
        remove(&mut object, "/metadata", &["managedFields", "resourceVersion", "generation"]);
        remove(&mut object, "", if has_status { &[] } else { &["status"] });
        object
    });
    let body = if change.error.is_empty() { diff(&before, &after) } else { format!("{}\n", change.error) };
    format!("{}: {}{}\n{body}", moment(&change.at, zone), action(change), authors(change))
}

/// The cells of a change below [`TABLE_HEAD`].
pub fn row(change: &Change, has_namespace: bool, zone: &TimeZone) -> [String; 4] {
    let place =
        if has_namespace && !change.namespace.is_empty() { format!(" in {}", change.namespace) } else { String::new() };
    let object = format!("{}{place}{}", name(change), authors(change));
    [time(&change.at, zone), change.at.revision.to_string(), action(change).to_owned(), object]
}

/// The revision to go back to in order to undo a change. `None` if an undo would not restore anything of it, and for a later
/// part of a deletion, which began earlier.
pub fn revision_before(change: &Change) -> Option<i64> {
    let is_restorable = match change.action {
        Action::Changed => written(&change.before) != written(&change.after),
        action => [Action::Deleting, Action::Deleted].contains(&action),
    };
    (is_restorable && meta::deletion_timestamp(&change.before).is_none()).then_some(change.at.revision - 1)
}

impl Step {
    /// What the step does, as the infinitive and as the participle.
    pub fn verb(&self) -> [&'static str; 2] {
        match (&self.before, &self.after) {
            (Value::Null, _) => ["create", "created"],
            (_, Value::Null) => ["delete", "deleted"],
            (before, after) if before == after => ["complete", "completed"],
            _ => ["change", "changed"],
        }
    }
}

/// Each step with its diff, and then what the user must know before agreeing.
pub fn plan(plan: &Plan, shows_secrets: bool, zone: &TimeZone) -> String {
    let mut text = String::new();
    for step in &plan.steps {
        let (mut before, mut after) = (step.before.clone(), step.after.clone());
        if !shows_secrets {
            mask(&mut before, &mut after);
        }
        let place = if step.id.namespace.is_empty() { String::new() } else { format!(" in {}", step.id.namespace) };
        text += &format!("{} {}{place}\n{}\n", step.verb()[0], step.id, diff(&before, &after));
    }
    let count = |verb| plan.steps.iter().filter(|step| step.verb()[0] == verb).count();
    let counts = ["create", "change", "delete", "complete"].map(|verb| (count(verb), verb));
    let counts = counts.iter().filter(|(count, _)| *count > 0).map(|(count, verb)| format!("{count} to {verb}"));
    let counts = Some(Vec::from_iter(counts).join(", ")).filter(|counts| !counts.is_empty());
    text += &format!("Back to {}: {}.\n", moment(&plan.to, zone), counts.as_deref().unwrap_or("nothing to write"));
    text.extend(plan.warnings.iter().map(|warning| format!("Note: {warning}.\n")));
    text.extend(plan.losses.iter().map(|loss| format!("NOT RESTORED: {loss}.\n")));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_a_terminal_and_in_a_shell() {
        assert_eq!(plain("a\u{1b}[2Jb\r\n"), "a\\u{1b}[2Jb\\r\n");
    }
}
