//! How long the syncs of a slow disk take.

use std::time::Duration;

use keelstone_env::Random;

/// A sync is shorter than its longest time by up to so many of 100 parts.
const JITTER_PERCENT: u64 = 25;
/// A disk that stalls does so at the beginning of each such period. All disks stall together, as on shared storage.
const STALL_PERIOD: Duration = Duration::from_secs(7);

/// The time of a disk's syncs. The default takes none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncTime {
    pub longest: Duration,
    /// For so long the disk regularly completes no sync.
    pub stall: Duration,
}

impl SyncTime {
    pub fn new(longest: Duration, stall: Duration) -> Self {
        Self { longest, stall }
    }

    /// The time of a sync that begins at this simulated time.
    pub(crate) fn draw(self, now: Duration, random: &dyn Random) -> Duration {
        let into_period = Duration::from_micros((now.as_micros() % STALL_PERIOD.as_micros()) as u64);
        self.stall.saturating_sub(into_period) + self.longest * (100 - random.below(JITTER_PERCENT) as u32) / 100
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tokio::time::Instant;

    use super::*;
    use crate::{Host, SeededRandom};

    #[test]
    fn a_sync_waits_for_the_end_of_a_stall() {
        let (ms, random) = (Duration::from_millis, SeededRandom::new(1));
        let stalling = SyncTime::new(Duration::ZERO, ms(1_500));
        let times = [7_000, 8_000, 9_000].map(|at| stalling.draw(ms(at), &random));
        assert_eq!(times, [ms(1_500), ms(500), ms(0)]);
    }

    #[test]
    fn only_the_work_that_syncs_waits() {
        let (mut sim, host) = (turmoil::Builder::new().build(), Host::new(1, "h", 0));
        host.set_sync_time(SyncTime::new(Duration::from_secs(2), Duration::ZERO));
        sim.client("h", async move {
            let (env, start) = (host.env(), Instant::now());
            let disk = env.disk().clone();
            // It syncs the file and its directory.
            let writing = env.offload(move || disk.write_atomically(Path::new("/f"), b"x"));
            let other = async {
                tokio::time::sleep(Duration::from_millis(10)).await;
                env.offload(|| ()).await;
                start.elapsed()
            };
            let (written, other) = tokio::join!(writing, other);
            assert!(other < Duration::from_millis(20), "{other:?}");
            assert!((3.0..4.1).contains(&start.elapsed().as_secs_f64()), "{:?}", start.elapsed());
            Ok(written?)
        });
        sim.run().unwrap();
    }
}
