//! Writing and checking `status.conditions`.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{child, copy, int, is_empty, items, set, text};

const REASON_BYTES_MAX: usize = 1024;
const MESSAGE_BYTES_MAX: usize = 32 * 1024;

/// The rules of `meta/v1` conditions, which the list at `path` has.
pub fn check(object: &Value, path: &str, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, condition) in items(object, path).iter().enumerate() {
        let field = |name: &str| format!("{path}[{index}].{name}");
        let (kind, reason) = (text(condition, "type"), text(condition, "reason"));
        match kind {
            "" => check::required(causes, &field("type"), ""),
            kind => check::qualified_name(causes, &field("type"), kind),
        }
        if !seen.insert(kind) {
            check::duplicate(causes, &format!("{path}[{index}]"), kind);
        }
        check::required_one_of(causes, &field("status"), text(condition, "status"), &["False", "True", "Unknown"]);
        check::not_negative(causes, &field("observedGeneration"), int(condition, "observedGeneration"));
        if is_empty(condition, "lastTransitionTime") {
            check::required(causes, &field("lastTransitionTime"), "");
        }
        if reason.is_empty() {
            check::required(causes, &field("reason"), "");
        } else if !is_reason(reason) {
            let detail = "a condition reason must start with alphabetic character, optionally followed by a string of \
                          alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'";
            check::invalid(causes, &field("reason"), &reason.into(), detail);
        }
        if reason.len() > REASON_BYTES_MAX {
            check::too_long(causes, &field("reason"), REASON_BYTES_MAX);
        }
        if text(condition, "message").len() > MESSAGE_BYTES_MAX {
            check::too_long(causes, &field("message"), MESSAGE_BYTES_MAX);
        }
    }
}

fn is_reason(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || "_,:".contains(c);
    text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.chars().all(inner) && !text.ends_with([',', ':'])
}

/// Puts a condition into the object's status, in place of the one of its type. If the condition's status is as
/// before, so is its lastTransitionTime.
pub fn put(object: &mut Value, mut condition: Value) {
    let Some(status) = child(object, "status") else { return };
    let mut list = items(status, "conditions").to_vec();
    match list.iter_mut().find(|c| text(c, "type") == text(&condition, "type")) {
        Some(old) => {
            if text(old, "status") == text(&condition, "status") {
                copy(&mut condition, old, "lastTransitionTime");
            }
            // The stored one may have more nulls, which must not cause a write.
            if !check::same(old, &condition) {
                *old = condition;
            }
        }
        None => list.push(condition),
    }
    set(status, "conditions", list);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn rules() {
        let errors = |more: Value| {
            let mut condition = json!({"type": "A", "status": "True", "reason": "R", "lastTransitionTime": "t"});
            condition.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            let mut causes = Causes::new();
            check(&json!({"c": [condition]}), "c", &mut causes);
            causes.len()
        };
        assert_eq!((errors(json!({})), errors(json!({"reason": "a:b_"}))), (0, 0));
        for wrong in [json!({"type": ""}), json!({"status": "x"}), json!({"reason": "a:"}), json!({"reason": "1"})] {
            assert_eq!(errors(wrong.clone()), 1, "{wrong}");
        }
        let message = |bytes| errors(json!({"message": "x".repeat(bytes)}));
        assert_eq!((message(MESSAGE_BYTES_MAX), message(MESSAGE_BYTES_MAX + 1)), (0, 1));
        let reason = |bytes| errors(json!({"reason": "x".repeat(bytes)}));
        assert_eq!((reason(REASON_BYTES_MAX), reason(REASON_BYTES_MAX + 1)), (0, 1));
    }

    #[test]
    fn the_time_is_that_of_the_last_change() {
        let mut object = json!({});
        let condition = |status: &str, time: &str| json!({"type": "A", "status": status, "lastTransitionTime": time});
        put(&mut object, condition("True", "1"));
        put(&mut object, condition("True", "2"));
        assert_eq!(object["status"]["conditions"], json!([condition("True", "1")]));
        put(&mut object, condition("False", "3"));
        assert_eq!(object["status"]["conditions"], json!([condition("False", "3")]));
    }
}
