use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_env::{Backoff, Env};
use tokio::time::Instant;

use crate::constants::{
    CREATIONS_CALM_S, CREATIONS_FREE_MAX, CREATIONS_KEYS_MAX, CREATIONS_PAUSE_MS_MAX, CREATIONS_UNCONFIRMED_MAX,
    RETRY_MS_MIN,
};

/// Keys that create objects again and again. Most have good reasons (many replicas, a client that deletes them), but
/// one may do it for an object that is long gone, against the garbage collector: neither would ever end.
pub(crate) struct Repeats {
    env: Env,
    by_key: Mutex<BTreeMap<String, Row>>,
}

/// Reconciliations that created something, without a calm between them.
struct Row {
    times: u32,
    unconfirmed: u32,
    last: Instant,
}

/// Whether a key may be reconciled now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    Go,
    /// Go on if the cache shows what is there.
    Confirm,
    Wait(Duration),
}

impl Repeats {
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), by_key: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Row>> {
        self.by_key.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn turn(&self, key: &str) -> Turn {
        let now = self.env.now();
        let rows = self.lock();
        let Some(row) = rows.get(key).filter(|row| !row.is_over(now)) else { return Turn::Go };
        let left = row.pause().saturating_sub(now.duration_since(row.last));
        if !left.is_zero() {
            Turn::Wait(left)
        } else if row.unconfirmed >= CREATIONS_UNCONFIRMED_MAX {
            Turn::Confirm
        } else {
            Turn::Go
        }
    }

    /// The cache shows what is there.
    pub fn confirmed(&self, key: &str) {
        if let Some(row) = self.lock().get_mut(key) {
            row.unconfirmed = 0;
        }
    }

    /// The key has created something.
    pub fn created(&self, key: &str) {
        let now = self.env.now();
        let mut rows = self.lock();
        if rows.len() >= CREATIONS_KEYS_MAX && !rows.contains_key(key) {
            rows.retain(|_, row| !row.is_over(now));
            if rows.len() >= CREATIONS_KEYS_MAX {
                rows.clear();
            }
        }
        let row = rows.entry(key.to_owned()).or_insert(Row { times: 0, unconfirmed: 0, last: now });
        if row.is_over(now) {
            (row.times, row.unconfirmed) = (0, 0);
        }
        row.times = row.times.saturating_add(1);
        row.unconfirmed = row.unconfirmed.saturating_add(1);
        row.last = now;
    }
}

impl Row {
    fn is_over(&self, now: Instant) -> bool {
        now.duration_since(self.last) >= Duration::from_secs(CREATIONS_CALM_S)
    }

    fn pause(&self) -> Duration {
        let Some(doublings) = self.times.checked_sub(CREATIONS_FREE_MAX) else { return Duration::ZERO };
        Backoff::from_millis(RETRY_MS_MIN, CREATIONS_PAUSE_MS_MAX).nth(doublings)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_creates_again_and_again_is_asked_and_slowed_down_until_it_rests() {
        let repeats = Repeats::new(&Env::os());
        let mut turns = Vec::new();
        for _ in 0..13 {
            turns.push(repeats.turn("a"));
            if let Turn::Wait(pause) = repeats.turn("a") {
                advance(pause).await;
            }
            if repeats.turn("a") == Turn::Confirm {
                repeats.confirmed("a");
            }
            repeats.created("a");
        }
        use Turn::{Confirm, Go, Wait};
        let waits = [5, 10, 20].map(|ms| Wait(Duration::from_millis(ms)));
        assert_eq!(turns[..10], [Go, Go, Confirm, Go, Confirm, Go, Confirm, Go, Confirm, Go]);
        assert_eq!(turns[10..], waits);
        assert_eq!(repeats.turn("b"), Go);
        (0..100).for_each(|_| repeats.created("a"));
        assert_eq!(repeats.turn("a"), Wait(Duration::from_millis(CREATIONS_PAUSE_MS_MAX)));
        advance(Duration::from_secs(CREATIONS_CALM_S)).await;
        assert_eq!(repeats.turn("a"), Go);
    }

    #[tokio::test(start_paused = true)]
    async fn the_keys_are_bounded() {
        let repeats = Repeats::new(&Env::os());
        (0..=CREATIONS_KEYS_MAX).for_each(|key| repeats.created(&key.to_string()));
        assert_eq!(repeats.lock().len(), 1);
    }
}
