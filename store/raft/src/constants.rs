//! Bounds of this crate. Reaching one has a defined answer, named beside it.

use std::time::Duration;

/// Applied bytes after which the state machine is flushed, which bounds the replay after a restart.
pub const FLUSH_BYTES: u64 = 64 << 20;
/// The same for small entries, each of which takes about 100 bytes of memory until the log is purged.
pub(crate) const FLUSH_ENTRIES: u64 = 40_000;
/// Time after which the state machine is flushed if anything was applied. A flush takes six syncs, however little it writes.
pub const FLUSH_INTERVAL: Duration = Duration::from_secs(300);
/// Entries that stay in the log for lagging followers; one that lags more gets a snapshot.
pub const KEPT_ENTRIES: u64 = 10_000;
/// Proposals waiting in a member; the next one is refused with `too many requests`.
pub const PROPOSALS_QUEUED_MAX: usize = 8_192;
/// Proposals that one batch carries into the log or to the leader.
pub const PROPOSALS_BATCH_MAX: usize = 1_024;
/// Bytes after which a batch of proposals is closed.
pub const PROPOSALS_BATCH_BYTES_MAX: usize = 4 << 20;
/// Batches that a member has in flight to the leader, which merges them with the others'.
pub const PROPOSAL_BATCHES_IN_FLIGHT_MAX: usize = 8;
/// Batches in flight into the leader's log; what arrives meanwhile, from all members, makes the next one larger.
pub const LOG_BATCHES_IN_FLIGHT_MAX: usize = 2;
/// Linearizable reads and keep-alives waiting for the next shared round; the next one is refused with
/// `too many requests`.
pub const READS_QUEUED_MAX: usize = 65_536;
/// How long a leader waits for its fastest quorum to confirm a read before it asks the other voters too.
pub const WITNESS_HEDGE_DELAY: Duration = Duration::from_millis(5);
#[deprecated(since = "0.2.0", note = "use `WITNESS_HEDGE_DELAY`")]
pub const WITNESS_PATIENCE: Duration = WITNESS_HEDGE_DELAY;
/// Entries applied in one write batch.
pub const APPLY_BATCH_MAX: usize = 4_096;
/// Bytes of commands applied in one write batch.
pub const APPLY_BATCH_BYTES_MAX: usize = 16 << 20;
/// Entries and bytes of a batch that is applied inline; larger ones go to the blocking pool.
pub const APPLY_SHORT_ENTRIES_MAX: usize = 64;
pub const APPLY_SHORT_BYTES_MAX: usize = 256 << 10;
/// Entries in one message to a follower.
pub const APPEND_ENTRIES_MAX: u64 = 1_024;
/// Bytes of commands in one message to a follower, plus one entry. A message that is refused or cut off was sent in vain, which
/// takes four seconds at 1 Mbit/s.
pub const APPEND_BYTES_MAX: u64 = 512 << 10;
/// Bytes of commands that are read from the log at a time to be applied, plus one entry.
pub(crate) const LOG_PAGE_BYTES_MAX: u64 = 4 << 20;
/// Messages with entries that a follower has not answered yet; the next one waits.
pub const APPENDS_IN_FLIGHT_MAX: usize = 64;
/// A message between members; larger ones are refused. Room for [`APPEND_BYTES_MAX`] and a large last entry.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// How long a snapshot may stand still, sent or received, before the transfer is given up. Its receiver may take as long
/// for each chunk to install it. A link of 1 Mbit/s carries 7 MiB in this time.
pub const SNAPSHOT_CHUNK_TIME_MAX: Duration = Duration::from_secs(60);
/// How long after a snapshot its receiver may take to be heard of again and to be sent what follows.
pub const SNAPSHOT_SETTLE_TIME: Duration = Duration::from_secs(10);
/// Entries kept for followers that receive a snapshot or catch up through the log; one that needs more gets another
/// snapshot. Each takes about 100 bytes of memory.
pub const HELD_ENTRIES_MAX: u64 = 1_000_000;
/// Bytes of log kept for the same followers as [`HELD_ENTRIES_MAX`].
pub const HELD_BYTES_MAX: u64 = 4 << 30;
/// The delay of a message that the simulation duplicates.
pub const REPEATED_LATE: Duration = Duration::from_millis(700);
/// Lease expiries proposed at once. Other commands wait while they are applied, on each member.
pub const LEASE_EXPIRIES_BATCH_MAX: usize = 64;
/// A leader that was frozen for longer than this (its timer came late) lets keep-alives that waited come first.
pub const PAUSE_NOTICED: Duration = Duration::from_millis(500);
/// How long a leader that was frozen waits for keep-alives before any lease expires.
pub const PAUSE_GRACE: Duration = Duration::from_secs(1);
/// Leases that get their deadline in one step after a change of leader.
pub const LEASES_LISTED_MAX: usize = 1_024;
/// Pause before an error of the append stream is returned: openraft retries it at once.
pub const STREAM_ERROR_PAUSE: Duration = Duration::from_millis(50);
/// The feature level of this release. It rises with each command or format that older members do not know; a cluster
/// uses the features of the lowest level among its members. `features.rs` lists each level's features.
pub const FEATURE_LEVEL: u32 = 3;
/// How long a command waits for the cluster to reach its level; then it is `not capable`.
pub const LEVEL_TIME_MAX: Duration = Duration::from_secs(2);
/// Learners in a cluster, as etcd's default; the next one is `too many learner members in cluster`. Members on
/// their way to a vote do not count.
pub const LEARNERS_MAX: usize = 1;
/// A learner that lags by fewer entries may become a voter.
pub const PROMOTION_LAG_ENTRIES_MAX: u64 = 1_000;
/// How often the leader checks the membership for learners that have caught up and changes left half done.
pub const AUTOPILOT_INTERVAL: Duration = Duration::from_millis(200);
/// How often a member checks that its entry in the membership is right, and whether it was removed.
pub const PRESENCE_INTERVAL: Duration = Duration::from_millis(500);
/// How often the others are asked while a member waits to form a cluster or catches up.
pub const FORMATION_INTERVAL: Duration = Duration::from_millis(100);
/// The time-out of a `Describe` call to another member, unless the election time-out is longer.
pub const DESCRIBE_TIME_MAX: Duration = Duration::from_secs(1);
/// Clusters that a recovered or restored member remembers to have succeeded; at the limit the first and the newest stay.
pub const PREDECESSORS_MAX: usize = 16;
/// Addresses of old members that a restored member calls; of more, the last ones given.
pub(crate) const OLD_PEERS_MAX: usize = 32;
/// The pause between the calls to one of them: shorter than an election, so that returning members take no write.
pub(crate) const OLD_PEER_INTERVAL: Duration = Duration::from_millis(250);
/// How long after its start a member calls that often. Machines that are gone for good never answer.
pub(crate) const OLD_PEER_EAGER_TIME: Duration = Duration::from_secs(24 * 3600);
/// The pause between the calls after that.
pub(crate) const OLD_PEER_LATE_INTERVAL: Duration = Duration::from_secs(10);
/// How long another holder of the data folder may take to let go before the start fails.
pub const DATA_LOCK_TIME_MAX: Duration = Duration::from_secs(3);
/// How often the leader compares the members' state hashes.
pub const STATE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The time-out of the call for one member's state hashes.
pub const STATE_CHECK_TIME_MAX: Duration = Duration::from_secs(1);
/// How often a member checks whether its state was found to be damaged.
pub const QUARANTINE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause before a failed repair is retried.
pub const REPAIR_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A leader whose log takes longer for one write hands leadership over, if another member is faster.
pub const SLOW_WRITE_MAX: Duration = Duration::from_secs(1);
/// How many times faster than a distant leader a member must be to take over.
pub(crate) const FASTER_RATIO: u32 = 3;
/// The same for one write of the log. On equal disks, a write that closes a segment takes four syncs instead of one.
pub(crate) const FASTER_WRITE_RATIO: u32 = 6;
/// A leader whose round trip to a quorum is at least this long for [`DISTANT_TIME_MAX`] looks for a nearer member.
pub(crate) const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(200);
pub(crate) const DISTANT_TIME_MAX: Duration = Duration::from_secs(5);
/// More unreplicated bytes than this may explain a long round trip: a link of 1 Mbit/s needs 130 ms for them.
pub(crate) const BACKLOG_BYTES_MIN: u64 = 16 << 10;
/// How long a measurement of a disk or a link keeps the time-outs long.
pub(crate) const PACE_MEMORY: Duration = Duration::from_secs(30);
/// A leader's silence of this length is an outage and no hiccup: it does not make the election time-out longer.
pub(crate) const GAP_MAX: Duration = Duration::from_secs(2);
/// Measurements make the election time-out no longer than this; the setting can.
pub(crate) const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// The longest that one election is given; then the next begins.
pub(crate) const ELECTION_ROUND_MAX: Duration = Duration::from_secs(60);
/// The pause before a leader looks again for a member that does better.
pub const BAD_DISK_REST: Duration = Duration::from_secs(5);
/// The shortest silence after which a member counts as gone; a long election time-out makes it longer.
pub(crate) const GONE_AFTER_MIN: Duration = Duration::from_secs(1);
/// How long a member that has asked all voters, and has enough answers, waits for the others; then it goes on without.
pub(crate) const LATE_ANSWER_TIME_MAX: Duration = Duration::from_millis(20);
/// How long a leader that stops may take to hand its leadership over on healthy hardware; then it leaves the others to elect.
pub const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a member that stops waits for the batches that were forwarded to it; later outcomes are unknown.
pub(crate) const FORWARDED_DRAIN_TIME_MAX: Duration = Duration::from_secs(1);
