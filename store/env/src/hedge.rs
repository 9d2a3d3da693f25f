//! Hedged attempts: one attempt that hangs must not delay the next, and one that is only slow must not be cancelled.

use std::{
    collections::VecDeque,
    future::{Future, poll_fn},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

/// The attempts that [`hedged`] keeps open; a further one cancels the oldest.
pub const HEDGES_MAX: usize = 64;

/// Starts `attempt` at once and again after each `pause`, and returns the first result. An attempt that returns `None` has
/// none. The caller bounds the time.
pub async fn hedged<T, F>(mut pause: impl FnMut() -> Duration, mut attempt: impl FnMut() -> F) -> T
where
    F: Future<Output = Option<T>>,
{
    let mut open = VecDeque::new();
    loop {
        if open.len() == HEDGES_MAX {
            open.pop_front();
        }
        open.push_back(Box::pin(attempt()));
        if let Ok(result) = tokio::time::timeout(pause(), poll_fn(|cx| poll_all(&mut open, cx))).await {
            return result;
        }
    }
}

fn poll_all<T>(open: &mut VecDeque<Pin<Box<impl Future<Output = Option<T>>>>>, cx: &mut Context<'_>) -> Poll<T> {
    let mut next = 0;
    while let Some(attempt) = open.get_mut(next) {
        match attempt.as_mut().poll(cx) {
            Poll::Ready(Some(result)) => return Poll::Ready(result),
            Poll::Ready(None) => drop(open.remove(next)),
            Poll::Pending => next += 1,
        }
    }
    Poll::Pending
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    /// Starts an attempt each second; attempt `n` takes `seconds(n)`, or has no result. Returns the winner and its time.
    async fn race(seconds: impl Fn(u64) -> Option<f64>) -> Option<(u64, f64)> {
        let (start, mut count) = (Instant::now(), 0);
        let attempt = || {
            count += 1;
            let (number, seconds) = (count, seconds(count));
            async move {
                sleep(Duration::from_secs_f64(seconds?)).await;
                Some(number)
            }
        };
        let winner = timeout(Duration::from_secs(500), hedged(|| Duration::from_secs(1), attempt)).await.ok()?;
        Some((winner, start.elapsed().as_secs_f64()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_attempt_is_kept_and_a_hanging_or_failed_one_is_overtaken() {
        assert_eq!(race(|_| Some(2.5)).await, Some((1, 2.5)));
        assert_eq!(race(|n| Some(if n < 3 { 1e6 } else { 0.5 })).await, Some((3, 2.5)));
        assert_eq!(race(|n| (n > 1).then_some(0.5)).await, Some((2, 1.5)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_attempt_is_cancelled_at_the_bound() {
        let bound = HEDGES_MAX as f64;
        assert_eq!(race(|_| Some(bound - 0.5)).await, Some((1, bound - 0.5)));
        assert_eq!(race(|_| Some(bound + 0.5)).await, None);
    }
}
