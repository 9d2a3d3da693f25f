//! Lets one request be followed: its audit id, and the log line of a slow one.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use http::{HeaderMap, HeaderValue, StatusCode};
use keelstone_env::Env;
use keelstone_storage::{Phase, Spent};
use tokio::time::Instant;

use crate::{
    audit::AUDIT_ID,
    constants::{LOGGED_AUDIT_ID_BYTES_MAX, LOGGED_PATH_CHARS_MAX, SLOW_LINES_PER_S_MAX, SLOW_REQUEST_TIME},
    paths,
};

/// Gives a request an audit id unless its client has. Returns the id, and the span that puts it into log lines.
pub fn identify(env: &Env, headers: &mut HeaderMap) -> (HeaderValue, tracing::Span) {
    let given = headers.get(AUDIT_ID).filter(|id| id.to_str().is_ok_and(|id| !id.is_empty())).cloned();
    let id = given.unwrap_or_else(|| {
        let mut id = HeaderValue::try_from(env.random().uuid()).expect("a uuid is ASCII");
        // Keeps the id out of HTTP/2's table of headers, where it would push out those that repeat.
        id.set_sensitive(true);
        headers.insert(AUDIT_ID, id.clone());
        id
    });
    let text = id.to_str().unwrap_or_default();
    // At the highest level, so that no filter shows a line without the id.
    let span = tracing::error_span!("request", audit_id = text.get(..LOGGED_AUDIT_ID_BYTES_MAX).unwrap_or(text));
    (id, span)
}

/// Logs slow requests. In an overload all are slow, so the lines of one second are bounded.
#[derive(Default)]
pub struct SlowRequests(Mutex<Window>);

#[derive(Default)]
struct Window {
    begun: Option<Instant>,
    lines: u32,
    left_out: u64,
}

impl Window {
    /// The number of lines that were left out before this one; `None` if this one is too.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.begun.is_none_or(|begun| now - begun >= Duration::from_secs(1)) {
            (self.begun, self.lines) = (Some(now), 0);
        }
        if self.lines == SLOW_LINES_PER_S_MAX {
            self.left_out += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.left_out))
    }
}

impl SlowRequests {
    pub fn note(&self, env: &Env, verb: &str, path: &str, status: StatusCode, took: Duration, spent: Spent) {
        // The status waits for a silent master by design, and a dashboard asks for it all the time.
        if took < SLOW_REQUEST_TIME || path == paths::CLUSTER_STATUS {
            return;
        }
        let Some(left_out) = self.0.lock().unwrap_or_else(PoisonError::into_inner).admit(env.now()) else { return };
        let ms = |phase| spent.on(phase).as_millis();
        tracing::info!(
            verb,
            path = path.chars().take(LOGGED_PATH_CHARS_MAX).collect::<String>(),
            code = status.as_u16(),
            total_ms = took.as_millis(),
            queue_ms = ms(Phase::Queue),
            admission_ms = ms(Phase::Admission),
            webhook_ms = ms(Phase::Webhook),
            quorum_ms = ms(Phase::Quorum),
            disk_ms = ms(Phase::Disk),
            other_ms = took.saturating_sub(spent.total()).as_millis(),
            lines_left_out = (left_out > 0).then_some(left_out),
            "a slow request"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_beyond_the_bound_are_counted_in_the_next_one() {
        let (mut window, now) = (Window::default(), Env::os().now());
        assert!((0..SLOW_LINES_PER_S_MAX).all(|_| window.admit(now) == Some(0)));
        let later = |ms| now + Duration::from_millis(ms);
        assert_eq!([0, 999, 1_000, 1_001].map(|ms| window.admit(later(ms))), [None, None, Some(2), Some(0)]);
    }
}
