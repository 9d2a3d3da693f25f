//! Jitter and limited bandwidth for the frames that leave a host.

use std::{
    num::NonZeroU32,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// A frame that would wait longer for its turn on a limited link is dropped, as by a router with a full queue.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(100);

/// The quality of a link's outgoing direction. It can be changed while frames flow.
#[derive(Clone, Debug, Default)]
pub struct Uplink(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    jitter: Duration,
    kbit_per_s: Option<NonZeroU32>,
    /// When the last queued frame has been sent.
    busy_until: Option<Instant>,
}

impl Uplink {
    /// Delays each frame by a random time up to `jitter`. Frames keep their order.
    pub fn set_jitter(&self, jitter: Duration) {
        self.state().jitter = jitter;
    }

    /// Limits the bandwidth; 0 removes the limit.
    pub fn set_bandwidth(&self, kbit_per_s: u32) {
        self.state().kbit_per_s = NonZeroU32::new(kbit_per_s);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// When a frame that arrives `now` leaves the link; `None` if it is dropped.
    pub(crate) fn admit(&self, now: Instant, bytes: usize) -> Option<Instant> {
        let mut state = self.state();
        let mut sent = now;
        if let Some(kbit_per_s) = state.kbit_per_s {
            let turn = state.busy_until.map_or(now, |until| until.max(now));
            if turn - now > QUEUE_TIME_MAX {
                return None;
            }
            sent = turn + Duration::from_millis(8 * bytes as u64) / kbit_per_s.get();
            state.busy_until = Some(sent);
        }
        Some(if state.jitter.is_zero() { sent } else { sent + state.jitter.mul_f64(rand::random()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_limited_link_queues_frames_up_to_its_bound_and_drops_the_rest() {
        let (uplink, now) = (Uplink::default(), Instant::now());
        uplink.set_bandwidth(1_000);
        // 1,250 bytes take 10 ms. The eleventh frame waits exactly as long as the bound allows.
        let sent: Vec<Instant> = (0..20).filter_map(|_| uplink.admit(now, 1_250)).collect();
        assert_eq!(sent, (1..=11).map(|i| now + 10 * i * MS).collect::<Vec<_>>());
        assert_eq!(uplink.admit(now + 10 * MS, 1_250), Some(now + 120 * MS), "dropped frames take no time");
        assert_eq!(uplink.admit(now + 900 * MS, 1_250), Some(now + 910 * MS), "an idle link saves up nothing");
        uplink.set_bandwidth(0);
        assert_eq!(uplink.admit(now, 1_250), Some(now));
    }

    #[test]
    fn jitter_covers_its_range_and_stays_within_it() {
        let (uplink, now) = (Uplink::default(), Instant::now());
        uplink.set_jitter(200 * MS);
        let waits: Vec<Duration> = (0..1_000).map(|_| uplink.admit(now, 100).unwrap() - now).collect();
        assert!(waits.iter().all(|wait| *wait <= 200 * MS));
        assert!(waits.iter().any(|wait| *wait < 50 * MS) && waits.iter().any(|wait| *wait > 150 * MS));
    }
}
