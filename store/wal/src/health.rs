use std::{
    ops::Range,
    sync::{Mutex, PoisonError},
};

use tokio::time::Instant;

/// How the disk under the log does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalHealth {
    /// The disk has no space: writes wait until it has. Nothing that was durable is touched.
    pub full: bool,
    /// When the write that is under way began; absent if no write is.
    pub busy_since: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct HealthCell {
    health: Mutex<WalHealth>,
    last_write: Mutex<Option<Range<Instant>>>,
}

impl HealthCell {
    pub(crate) fn get(&self) -> WalHealth {
        *self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn last_write(&self) -> Option<Range<Instant>> {
        self.last_write.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn begin_write(&self, now: Instant) {
        self.health.lock().unwrap_or_else(PoisonError::into_inner).busy_since = Some(now);
    }

    pub(crate) fn end_write(&self, now: Instant) {
        let began = self.health.lock().unwrap_or_else(PoisonError::into_inner).busy_since.take();
        *self.last_write.lock().unwrap_or_else(PoisonError::into_inner) = began.map(|began| began..now);
    }

    /// Returns whether that is news.
    pub(crate) fn full(&self, full: bool) -> bool {
        let mut health = self.health.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut health.full, full) != full
    }
}
