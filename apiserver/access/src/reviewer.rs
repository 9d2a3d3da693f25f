//! Webhooks that authentication and authorization ask: what both have in common.

use std::{collections::BTreeMap, mem::take};

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::constants::KEPT_ANSWERS_MAX;

/// Asks a webhook.
#[async_trait]
pub trait Reviewer: Send + Sync + 'static {
    /// Posts a review, and returns it as the webhook has completed it.
    ///
    /// # Errors
    /// Why there is no answer.
    async fn review(&self, review: &Value) -> Result<Value, String>;
}

/// A review as Kubernetes writes it; `version` has its group.
pub(crate) fn review(version: &str, kind: &str, spec: Value, status: Value) -> Value {
    json!({"kind": kind, "apiVersion": version, "metadata": {}, "spec": spec, "status": status})
}

/// Answers that are good for a time. When there are too many, those go that nobody has asked for lately.
pub(crate) struct Kept<T> {
    young: BTreeMap<String, (T, Instant)>,
    old: BTreeMap<String, (T, Instant)>,
}

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self { young: BTreeMap::new(), old: BTreeMap::new() }
    }
}

impl<T: Clone> Kept<T> {
    pub fn get(&mut self, question: &str, now: Instant) -> Option<T> {
        if let Some((answer, until)) = self.old.remove(question) {
            self.keep(question.to_owned(), answer, until);
        }
        self.young.get(question).filter(|(_, until)| now < *until).map(|(answer, _)| answer.clone())
    }

    pub fn keep(&mut self, question: String, answer: T, until: Instant) {
        if self.young.len() >= KEPT_ANSWERS_MAX / 2 {
            self.old = take(&mut self.young);
        }
        self.young.insert(question, (answer, until));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn answers_are_good_for_their_time_and_bounded() {
        let (mut kept, now) = (Kept::default(), Instant::now());
        let until = now + Duration::from_secs(1);
        kept.keep("first".into(), 0, until);
        assert_eq!((kept.get("first", now), kept.get("first", until), kept.get("other", now)), (Some(0), None, None));
        for number in 0..2 * KEPT_ANSWERS_MAX {
            kept.keep(number.to_string(), number, until);
            assert_eq!(kept.get("first", now), Some(0), "it is asked for again and again");
            assert!(kept.young.len() + kept.old.len() <= KEPT_ANSWERS_MAX);
        }
        assert_eq!(kept.get("0", now), None);
    }
}
