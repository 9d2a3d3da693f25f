//! Decides the fate of an unused token that Kubernetes before 1.24 made by itself. Pure.

use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use keelstone_access::authn::token_use::{Day, INVALID_SINCE, LAST_USED};
use keelstone_client::Object;

use crate::constants::UNUSED_TOKEN_DAYS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The token is refused from now on. An operator who still needs it removes the label.
    Invalidate,
    Delete,
}

/// Only a token that was made automatically is listed by its account. A token that somebody has asked for always stays.
pub fn is_automatic(secret: &Secret, account: &ServiceAccount) -> bool {
    account.secrets.iter().flatten().any(|listed| listed.name.as_deref() == Some(secret.name()))
}

/// The step that is due, unless a pod reads the Secret. Uses have been recorded from the day `since` on.
pub fn plan(secret: &Secret, since: Day, today: Day) -> Option<Step> {
    let is_long_ago = |day: Day| today.0 - day.0 > UNUSED_TOKEN_DAYS;
    let created = Day::of(secret.metadata.creation_timestamp.as_ref()?.0.as_second());
    // A day that cannot be read may be any day.
    let used = secret.label(LAST_USED).map_or(Some(created), Day::parse)?;
    if ![since, created, used].into_iter().all(is_long_ago) {
        return None;
    }
    match secret.label(INVALID_SINCE).and_then(Day::parse) {
        None => Some(Step::Invalidate),
        Some(invalid) => is_long_ago(invalid).then_some(Step::Delete),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_token_is_refused_after_a_year_without_use_and_deleted_after_another() {
        let (old, young) = ("2025-05-31", "2025-06-01");
        for (since, created, labels, step) in [
            (old, old, json!({}), Some(Step::Invalidate)),
            (young, old, json!({}), None),
            (old, young, json!({}), None),
            (old, old, json!({LAST_USED: old}), Some(Step::Invalidate)),
            (old, old, json!({LAST_USED: young}), None),
            (old, old, json!({LAST_USED: "yesterday"}), None),
            (old, old, json!({INVALID_SINCE: young}), None),
            (old, old, json!({INVALID_SINCE: "yes"}), Some(Step::Invalidate)),
            (old, old, json!({INVALID_SINCE: old}), Some(Step::Delete)),
            (old, old, json!({INVALID_SINCE: old, LAST_USED: young}), None),
        ] {
            let secret = json!({"metadata": {"creationTimestamp": format!("{created}T12:00:00Z"), "labels": labels}});
            let [since, today] = [since, "2026-06-01"].map(|day| Day::parse(day).unwrap());
            assert_eq!(plan(&serde_json::from_value(secret.clone()).unwrap(), since, today), step, "{since} {secret}");
        }
    }
}
