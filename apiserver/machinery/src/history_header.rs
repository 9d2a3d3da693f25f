//! The header by which an informer notices that the store has lost writes that the informer has seen. A resourceVersion cannot
//! tell it: after a rollback of all masters' disks, the store uses the same revisions again for other writes.

use std::{fmt, time::Duration};

/// A request with this header, whatever its value, gets a response with a [`History`] in it.
pub const HISTORY_HEADER: &str = "keelstone-history";

/// What an API server knows of the store's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History {
    /// The time since the server's start, by its monotonic clock.
    pub uptime: Duration,
    /// The revision that its caches have reached.
    pub revision: u64,
}

impl History {
    pub fn new(uptime: Duration, revision: u64) -> Self {
        Self { uptime, revision }
    }

    /// Reads `UPTIME_MS REVISION`. A later release may append further words.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(str::parse);
        Some(Self::new(Duration::from_millis(numbers.next()?.ok()?), numbers.next()?.ok()?))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.uptime.as_millis(), self.revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_two_numbers() {
        let history = History::new(Duration::from_millis(1_500), 7);
        assert_eq!(history.to_string(), "1500 7");
        assert_eq!(["1500 7", "1500 7 more"].map(History::parse), [Some(history); 2]);
        assert_eq!(["", "1500", "-1 7", "1500 x"].map(History::parse), [None; 4]);
    }
}
