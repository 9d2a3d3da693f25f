//! The one switch for planted bugs: each is put in alone, so that the simulation can prove that it finds it.
//!
//! Only the simulation turns one on, on its own thread; in builds without debug assertions (release) the
//! question is always answered with no, and the branch is not in the binary.

use std::cell::Cell;

/// Declares an enumeration of bugs, its ids and its groups from one table.
macro_rules! bugs {
    (
        $(#[$about:meta])* enum $name:ident;
        $($(#[$group_doc:meta])* $group:ident { $($(#[$doc:meta])* $bug:ident = $id:literal,)* })*
    ) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($($(#[$doc])* $bug,)*)*
        }

        impl $name {
            pub const ALL: &[Self] = &[$($(Self::$bug,)*)*];
            $($(#[$group_doc])* pub const $group: &[Self] = &[$(Self::$bug,)*];)*

            /// The bug's name on the simulator's command line: its tracker and number, if it has them.
            pub fn id(self) -> &'static str {
                match self {
                    $($(Self::$bug => $id,)*)*
                }
            }
        }
    };
}

bugs! {
    /// A bug as it was, or its effect at the nearest seam of ours.
    enum Bug;
    /// Known bugs of other systems and of earlier releases.
    KNOWN {
        /// etcd 13766: the applied index becomes durable apart from the data.
        AppliedIndexApart = "etcd-13766",
        /// etcd 14370: an entry counts as durable before it is synced.
        FlushedBeforeSync = "etcd-14370",
        /// etcd 15220: a progress notification overtakes the events before it.
        ProgressBeforeEvents = "etcd-15220",
        /// etcd 15271: after a snapshot is installed, a watch tells what it has told before.
        WatchGoesBack = "etcd-15271",
        /// etcd 17529: a slow watcher that compaction has passed goes on without what it missed.
        SlowWatcherSkips = "etcd-17529",
        /// etcd 17780: a crash beside compaction lowers the revision.
        RevisionFromRows = "etcd-17780",
        /// etcd 12528 and 15247: a deposed leader's expiry revokes a lease that was renewed elsewhere.
        DeposedLeaderRevokes = "etcd-12528",
        /// openraft 1802: an entry is committed without a quorum. Its effect: a follower that cannot be reached
        /// counts as one that has the entries.
        CommitWithoutQuorum = "openraft-1802",
        /// raft-dev 2015 (single-server membership change): two leaders in one term. Its effect, quorums that do
        /// not overlap: a vote that cannot be asked for counts as granted.
        VoteWithoutQuorum = "raft-dev-2015",
        /// tikv 6340: a new leader serves reads before it has committed anything in its term.
        ReadBeforeOwnCommit = "tikv-6340",
        /// kubernetes 59848: a client that was restarted lists at resourceVersion 0, from a cache behind what it has seen.
        ListRewinds = "k8s-59848",
        /// kubernetes 129795: expectations are given up before the cache shows the writes.
        ExpectationsForgotten = "k8s-129795",
        /// kubernetes 137308: the scheduler decides on an old cache after a failover. Its effect: pods that were bound
        /// before it led are unknown to it until they change.
        SchedulerColdCache = "k8s-137308",
        /// kubernetes 88097 and 65200: the garbage collector takes an owner that its cache does not show for gone.
        CollectorColdCache = "k8s-88097",
        /// controller-runtime 2591: an informer stops at an object that does not fit its type, so that nobody hears of the others.
        OddObjectStopsInformer = "controller-runtime-2591",
        /// kubernetes 107457: a restored store hands out revisions that clients have seen before.
        RestoreRewinds = "k8s-107457",
        /// Keelstone e72fb531: the identity that a refused start has left in an empty folder lets the next start vote.
        EmptyLogVotes = "empty-log-votes",
        /// Keelstone e72fb531: a master whose flags name no other founder founds a second cluster after the loss of its disk.
        FoundsAgain = "founds-again",
        /// Keelstone e72fb531: a member votes on an older copy of its folder.
        OldFolderVotes = "old-folder-votes",
    }
    /// Bugs of a store that are easily overlooked.
    OF_STORE {
        /// Of two writes of a key that follow each other at once, readers see the first.
        EarlierOfTwo = "earlier-of-two",
        /// A read of an older revision shows the newest state.
        PresentForPast = "present-for-past",
        /// An installed snapshot lacks keys, although its hash is right.
        IncompleteInstall = "incomplete-install",
        /// A watch that has seen another leader stays open and tells nothing more.
        SilentWatch = "silent-watch",
        /// The events of one revision come in two answers of a watch.
        SplitRevision = "split-revision",
        /// A new leader never ends the leases that were granted before it led and that nobody keeps alive.
        ForgottenLeases = "forgotten-leases",
        /// A leader that has lost its quorum keeps a member that still hears it from voting for another (openraft 2080).
        DeafMajority = "deaf-majority",
        /// The lock service answers before it is the caller's turn.
        ImpatientLock = "impatient-lock",
        /// The quota's alarm of a member that is away stays on.
        LastingAlarm = "lasting-alarm",
        /// Whether a user may read is decided when its call arrives, by what the member knows then.
        EarlyPermission = "early-permission",
        /// A candidate of an election is told that it leads before the others have gone.
        ImpatientCandidate = "impatient-candidate",
        /// Where no time was noted for as long as the retention, all history counts as old.
        QuietForOld = "quiet-for-old",
        /// One member's word that another is gone counts without a quorum.
        LoneWitness = "lone-witness",
    }
    /// Bugs of a scheduler and of controllers that are easily overlooked.
    OF_CONTROLLERS {
        /// Work goes on, and writes, when its leadership has ended (kthena 1793).
        OutlivedTerm = "outlived-term",
        /// The scheduler does not count the memory that pods ask for.
        UncountedMemory = "uncounted-memory",
        /// A taint comes and goes for ever.
        RestlessTaint = "restless-taint",
        /// A Job counts a pod that succeeded before the pod has lost its finalizer, and so counts it again.
        DoubleCount = "double-count",
        /// A CronJob forgets the time of its last run.
        RepeatedRun = "repeated-run",
        /// A DaemonSet acts on a cache that does not show its own pods yet.
        HastyDaemon = "hasty-daemon",
        /// A disruption budget counts pods whose eviction is on its way.
        ForgottenEviction = "forgotten-eviction",
        /// The controller of quotas takes objects that it has counted before for gone.
        UncountedObjects = "uncounted-objects",
        /// An EndpointSlice keeps its first endpoints for ever.
        LingeringEndpoint = "lingering-endpoint",
        /// A volume for one node is attached to the next before the last has let it go.
        SecondAttachment = "second-attachment",
        /// Each node gets the first range for pods.
        ReusedRange = "reused-range",
        /// The collector of pods takes a node that is not ready for one that does not exist.
        SilentForGone = "silent-for-gone",
        /// The transaction of a fenced write does not compare the Lease's revision.
        UnfencedWrite = "unfenced-write",
        /// A write that its leader has given up is retried after the barrier that should stop it.
        StaleBarrier = "stale-barrier",
        /// A Lease is taken early from a holder that is not fenced, for the token that its predecessor left.
        TrustedAnnotation = "trusted-annotation",
        /// A new leader acts on its standby caches before they show what its predecessor wrote.
        EarlyStandby = "early-standby",
        /// An unreachable node takes a Service's last ready endpoints with it.
        LastEndpointDoubted = "last-endpoint-doubted",
    }
}

bugs! {
    /// A bug in a cluster's life cycle. [`Bug`] is exhaustive, so it cannot take these.
    #[non_exhaustive]
    enum LifecycleBug;
    /// Bugs of backups and restores.
    OF_RESTORES {
        /// A restore to a time takes the copy that ends last, even if its master was down at that time.
        LatestCopy = "latest-copy",
        /// A restore to a time also replays the writes after that time.
        LateRestore = "late-restore",
        /// A master's start replaces the encryption keys in the record with its own.
        ForgottenKey = "forgotten-key",
        /// A StorageVersionMigration does not rewrite an unchanged object.
        IdleMigration = "idle-migration",
        /// Every restore of one backup starts at the same revision.
        FixedEpoch = "fixed-epoch",
        /// A restored master does not stop the members of the cluster that it replaces.
        SurvivingCluster = "surviving-cluster",
        /// An informer ignores a listed object whose resourceVersion is lower than the cached one.
        IgnoredRelist = "ignored-relist",
    }
    /// Bugs of credentials.
    OF_CREDENTIALS {
        /// Removing a machine does not revoke its certificates.
        UnrevokedMachine = "unrevoked-machine",
        /// A rotation keeps the secrets with which machines ask for new certificates.
        LastingSecret = "lasting-secret",
        /// A rotation never stops trusting the old CA.
        LastingCa = "lasting-ca",
    }
    /// Bugs of `keelstone status`.
    OF_STATUS {
        /// The status does not test whether writes succeed.
        UntestedWrites = "untested-writes",
        /// The status does not compare the masters' settings.
        UncomparedSettings = "uncompared-settings",
        /// The status does not compare the masters' clocks.
        UncomparedClocks = "uncompared-clocks",
    }
    /// Bugs of tunnels and of the cluster's settings.
    OF_SETTINGS {
        /// A worker opens no tunnel to a master that joins after the worker's start.
        FixedTunnels = "fixed-tunnels",
        /// A master submits its whole file, and so undoes the edits of other masters.
        OutdatedFile = "outdated-file",
        /// A key that is removed from a master's file stays in the record.
        LastingKey = "lasting-key",
        /// The edits before a refused one take effect.
        PartialEdit = "partial-edit",
    }
    /// Bugs of upgrades.
    OF_UPGRADES {
        /// The record takes settings while the cluster can still go back.
        EarlySettings = "early-settings",
        /// A master that does not understand the question for its release counts as upgraded.
        MiscountedMaster = "miscounted-master",
    }
    /// Bugs that take months to show.
    OF_YEARS {
        /// Certificates are never renewed.
        NoRenewal = "no-renewal",
        /// Old backups are never deleted.
        LastingBackups = "lasting-backups",
    }
}

bugs! {
    /// A time-out that does not suit the hardware. [`Bug`] is exhaustive, so it cannot take these.
    #[non_exhaustive]
    enum TimingBug;
    /// Bugs that only slow disks or bad links show.
    OF_STORE {
        /// Keelstone 0.2.0: a candidate waits 200 ms for a vote, however slow the disks are.
        FixedVoteTime = "fixed-vote-time",
        /// Keelstone 0.2.0: a leader waits 200 ms for the answer to a heartbeat, however long the round trip is.
        FixedHeartbeatTime = "fixed-heartbeat-time",
        /// Keelstone 0.2.0: a connection is closed in the middle of a large append, although bytes are moving.
        ImpatientConnection = "impatient-connection",
        /// Keelstone 0.2.0: a leader with a slow disk hands over to a member whose disk is as slow.
        BlindHandOver = "blind-hand-over",
        /// Time-outs stay long after the hardware has recovered.
        LastingTimeouts = "lasting-timeouts",
    }
}

/// Gives an enumeration of bugs its side of the switch.
macro_rules! plantable {
    ($($name:ident => $switch:ident),*) => {$(
        impl $name {
            /// As [`plant`].
            pub fn plant(self) -> Planted {
                PLANTED.set(Some(Switch::$switch(self)));
                Planted(())
            }

            /// As [`planted`].
            #[inline(always)]
            pub fn is_planted(self) -> bool {
                Switch::$switch(self).is_on()
            }
        }
    )*};
}

plantable!(LifecycleBug => Lifecycle, TimingBug => Timing);

impl Bug {
    pub fn by_id(id: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| bug.id() == id)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Switch {
    Bug(Bug),
    Lifecycle(LifecycleBug),
    Timing(TimingBug),
}

impl Switch {
    #[inline(always)]
    fn is_on(self) -> bool {
        // A thread that is ending has no thread-local values any more.
        cfg!(debug_assertions) && PLANTED.try_with(Cell::get) == Ok(Some(self))
    }
}

thread_local! {
    static PLANTED: Cell<Option<Switch>> = const { Cell::new(None) };
}

/// From now on this thread runs with `bug`, until the guard is dropped.
pub fn plant(bug: Bug) -> Planted {
    PLANTED.set(Some(Switch::Bug(bug)));
    Planted(())
}

/// See [`plant`].
pub struct Planted(());

impl Drop for Planted {
    fn drop(&mut self) {
        PLANTED.set(None);
    }
}

/// Whether the simulation has planted `bug` on this thread; never true outside of the simulation.
#[inline(always)]
pub fn planted(bug: Bug) -> bool {
    Switch::Bug(bug).is_on()
}

/// Declares the released `Defect` and `PutIn` of a crate as forwards to these bugs.
#[doc(hidden)]
#[macro_export]
macro_rules! deprecated_defects {
    ($($bug:ident),*) => {
        /// The bugs that can be planted in this crate and the crates above it.
        #[deprecated(since = "0.2.0", note = "use `keelstone_env::bug::Bug`")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Defect {
            $($bug,)*
        }

        #[deprecated(since = "0.2.0", note = "use `keelstone_env::bug::Planted`")]
        pub type PutIn = $crate::bug::Planted;

        impl From<Defect> for $crate::bug::Bug {
            fn from(defect: Defect) -> Self {
                match defect {
                    $(Defect::$bug => Self::$bug,)*
                }
            }
        }

        impl Defect {
            pub const ALL: &[Self] = &[$(Self::$bug,)*];

            pub fn id(self) -> &'static str {
                $crate::bug::Bug::from(self).id()
            }

            pub fn is_in(self) -> bool {
                $crate::bug::planted(self.into())
            }

            pub fn put_in(self) -> PutIn {
                $crate::bug::plant(self.into())
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bug_is_there_only_while_it_is_planted_and_alone() {
        assert!(!planted(Bug::ListRewinds));
        let guard = plant(Bug::ListRewinds);
        assert!(planted(Bug::ListRewinds) && !planted(Bug::WatchGoesBack));
        drop(guard);
        assert!(!planted(Bug::ListRewinds));
        let _guard = LifecycleBug::FixedEpoch.plant();
        assert!(LifecycleBug::FixedEpoch.is_planted() && !LifecycleBug::LatestCopy.is_planted());
        assert!(!Bug::ALL.iter().copied().any(planted));
    }

    #[test]
    fn ids_name_one_bug_each() {
        assert!(Bug::ALL.iter().all(|bug| Bug::by_id(bug.id()) == Some(*bug)));
        assert_eq!(Bug::by_id("etcd-1"), None);
    }
}
