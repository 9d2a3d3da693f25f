//! Keeps events of one object with one reason from flooding the API: a ReplicaSet of a thousand pods says "Created pod" a
//! thousand times. The numbers are client-go's; unlike there, a flood of one reason silences no other reason.

use std::time::Duration;

use indexmap::{IndexMap, IndexSet};
use tokio::time::Instant;

use crate::constants::{EVENT_BURST_MAX, EVENT_MESSAGES_MAX, EVENT_REFILL_S, EVENT_SERIES_MAX, EVENT_SERIES_S_MAX};

/// The way in which an event is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The event is written with its own message.
    Alone,
    /// The event raises the count of one Event that stands for all further messages.
    Combined,
}

/// Recent events by object and reason, oldest first.
#[derive(Default)]
pub(super) struct Similar(IndexMap<String, Recent>);

struct Recent {
    messages: IndexSet<String>,
    last: Instant,
    /// Each write moves this time on by [`EVENT_REFILL_S`]; it may be ahead of the clock by one burst.
    paid_until: Instant,
    /// The events since the last one that was written.
    unwritten: i32,
}

impl Similar {
    /// How an event is written, and for how many events it counts; `None` if only a later one counts it.
    pub fn judge(&mut self, topic: String, message: &str, now: Instant) -> Option<(Verdict, i32)> {
        if self.0.len() >= EVENT_SERIES_MAX && !self.0.contains_key(&topic) {
            self.0.drain(..EVENT_SERIES_MAX / 2);
        }
        let new = || Recent { messages: IndexSet::new(), last: now, paid_until: now, unwritten: 0 };
        let recent = self.0.entry(topic).or_insert_with(new);
        if now - std::mem::replace(&mut recent.last, now) >= Duration::from_secs(EVENT_SERIES_S_MAX) {
            recent.messages.clear();
            recent.unwritten = 0;
        }
        if recent.messages.len() < EVENT_MESSAGES_MAX && recent.messages.insert(message.to_owned()) {
            return Some((Verdict::Alone, 1));
        }
        recent.unwritten = recent.unwritten.saturating_add(1);
        let refill = Duration::from_secs(EVENT_REFILL_S);
        let paid_until = recent.paid_until.max(now) + refill;
        if paid_until > now + refill * EVENT_BURST_MAX {
            return None;
        }
        recent.paid_until = paid_until;
        let verdict = if recent.messages.contains(message) { Verdict::Alone } else { Verdict::Combined };
        Some((verdict, std::mem::take(&mut recent.unwritten)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_combined_then_held_back_and_counted_later() {
        let (mut similar, now) = (Similar::default(), Instant::now());
        let written: Vec<_> = (0..1_000).filter_map(|i| similar.judge("created".into(), &i.to_string(), now)).collect();
        assert_eq!(written[..EVENT_MESSAGES_MAX], [(Verdict::Alone, 1); EVENT_MESSAGES_MAX]);
        assert_eq!(written[EVENT_MESSAGES_MAX..], [(Verdict::Combined, 1); EVENT_BURST_MAX as usize]);
        assert_eq!(similar.judge("failed".into(), "quota", now), Some((Verdict::Alone, 1)));
        let later = now + Duration::from_secs(EVENT_REFILL_S);
        let rest = 1_001 - i32::try_from(written.len()).unwrap();
        assert_eq!(similar.judge("created".into(), "late", later), Some((Verdict::Combined, rest)));
        assert_eq!(similar.judge("created".into(), "later", later), None);
    }

    #[test]
    fn the_memory_of_topics_is_bounded() {
        let mut similar = Similar::default();
        for topic in 0..=EVENT_SERIES_MAX {
            similar.judge(topic.to_string(), "", Instant::now());
            assert!(similar.0.len() <= EVENT_SERIES_MAX);
        }
    }
}
