//! The hardware of a run, which is the same for all members, and the bounds that follow from it.

use std::time::Duration;

use keelstone_world::{LinkSpeed, SyncTime};

/// (29) Leaders are elected, and clients and controllers get on, within a multiple of [`Hardware::delay`].
pub const PROGRESS: &str = "progress on slow hardware (29)";
/// (29) While nothing fails, the leader stays.
pub const STEADY: &str = "no needless election (29)";
/// (29) A member gets what it lacks in a multiple of the time that its link needs for it.
pub const CATCH_UP: &str = "a follower catches up (29)";
/// (29) On hardware that has been healthy for [`RECOVERY_TIME`], fail-over is as fast as before.
pub const RECOVERY: &str = "fast fail-over returns (29)";

pub const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// A write is forwarded, waits for the batch before it, is replicated, and is synced by the member that answers.
const WRITE_DELAYS: u32 = 6;
/// An election takes about five syncs and seven round trips, and may have to be repeated.
const ELECTION_DELAYS: u32 = 20;

/// The default is healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hardware {
    /// The longest time of a sync outside of stalls.
    pub sync_ms: u64,
    /// All disks regularly stall for so long.
    pub stall_ms: u64,
    pub round_trip_ms: u64,
    /// The rate of each link in each direction; 0: no limit.
    pub link_kbit_s: u64,
}

impl Hardware {
    pub fn is_slow(self) -> bool {
        self != Self::default()
    }

    pub fn sync_time(self) -> SyncTime {
        SyncTime::new(Duration::from_millis(self.sync_ms), Duration::from_millis(self.stall_ms))
    }

    pub fn link(self) -> LinkSpeed {
        LinkSpeed::new(Duration::from_millis(self.round_trip_ms) / 2, self.link_kbit_s)
    }

    /// The longest sync plus the longest round trip: the unit of all bounds.
    pub fn delay(self) -> Duration {
        Duration::from_millis(self.sync_ms + self.stall_ms + self.round_trip_ms) + self.link().queue_time()
    }

    /// What this hardware may add to one call.
    pub fn write_time(self) -> Duration {
        WRITE_DELAYS * self.delay()
    }

    /// What it may add to a fail-over.
    pub fn election_time(self) -> Duration {
        ELECTION_DELAYS * self.delay()
    }

    /// The bound on this hardware of work that has `healthy` as its bound, and includes an election and some writes.
    pub fn stretch(self, healthy: Duration) -> Duration {
        healthy + 2 * self.election_time()
    }

    /// The invariant that a missed bound breaks, if it is `healthy` on healthy hardware.
    pub fn invariant(self, healthy: &'static str) -> &'static str {
        if self.is_slow() { PROGRESS } else { healthy }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn healthy_hardware_stretches_no_bound() {
        let bound = Duration::from_secs(25);
        assert_eq!(Hardware::default().stretch(bound), bound);
        let slow = Hardware { sync_ms: 300, round_trip_ms: 200, ..Hardware::default() };
        assert_eq!(slow.stretch(bound), Duration::from_secs(45));
    }
}
