//! The day on which the token in a Secret was last used. Operators read it from a label, and the controller that removes
//! unused tokens goes by it.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Mutex, MutexGuard, PoisonError},
};

use keelstone_machinery::meta;
use serde_json::Value;
use tokio::sync::Notify;

/// Labels of a Secret; their values are days.
pub const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
pub const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
/// The ConfigMap in kube-system whose value `since` is the day from which on uses have been recorded.
pub const TRACKING: &str = "kube-apiserver-legacy-service-account-token-tracking";

/// Secrets that wait for their label. A further one is noted at a later use of its token.
const WAITING_SECRETS_MAX: usize = 1024;
const DAY_S: i64 = 24 * 60 * 60;

/// A day in UTC, counted from 1970 and written like `2026-01-31`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub i64);

impl Day {
    pub fn of(unix_s: i64) -> Self {
        Self(unix_s.div_euclid(DAY_S))
    }

    pub fn parse(text: &str) -> Option<Self> {
        meta::parse_rfc3339(&format!("{text}T00:00:00Z")).map(|(unix_s, _)| Self::of(unix_s))
    }
}

impl fmt::Display for Day {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(meta::rfc3339_from_unix(self.0 * DAY_S).trim_end_matches("T00:00:00Z"))
    }
}

/// Whether the Secret shows a use of today. Tomorrow counts too: around midnight, masters whose clocks differ would
/// otherwise write in turn.
pub fn is_recorded(secret: &Value, today: Day) -> bool {
    meta::label(secret, LAST_USED).and_then(Day::parse).is_some_and(|day| (0..=1).contains(&(day.0 - today.0)))
}

/// The uses that are not recorded yet. A request does not wait for that write, so that it is answered without a quorum too.
#[derive(Default)]
pub struct TokenUses {
    waiting: Mutex<BTreeSet<(String, String)>>,
    noted: Notify,
}

impl TokenUses {
    fn waiting(&self) -> MutexGuard<'_, BTreeSet<(String, String)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, secret: &Value, today: Day) {
        if is_recorded(secret, today) {
            return;
        }
        let mut waiting = self.waiting();
        if waiting.len() < WAITING_SECRETS_MAX {
            waiting.insert((meta::namespace(secret).to_owned(), meta::name(secret).to_owned()));
            self.noted.notify_one();
        }
    }

    /// Waits for uses, and returns the namespaces and names of their Secrets.
    pub async fn take(&self) -> BTreeSet<(String, String)> {
        self.noted.notified().await;
        std::mem::take(&mut self.waiting())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_use_is_recorded_once_a_day() {
        let today = Day::parse("2026-02-28").unwrap();
        assert_eq!(today.to_string(), "2026-02-28");
        for (day, recorded) in
            [("2026-02-27", false), ("2026-02-28", true), ("2026-03-01", true), ("2026-03-02", false), ("x", false)]
        {
            assert_eq!(is_recorded(&json!({"metadata": {"labels": {LAST_USED: day}}}), today), recorded, "{day}");
        }
    }

    #[tokio::test]
    async fn no_more_secrets_wait_than_the_bound() {
        let uses = TokenUses::default();
        for number in 0..=WAITING_SECRETS_MAX {
            uses.note(&json!({"metadata": {"namespace": "n", "name": number.to_string()}}), Day(0));
        }
        assert_eq!(uses.take().await.len(), WAITING_SECRETS_MAX);
    }
}
