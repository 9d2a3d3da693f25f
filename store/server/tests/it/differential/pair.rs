//! Sends the same calls to a real etcd and to this store, and compares their answers.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_etcd_api::{mvccpb, pb};

use super::{program::Step, target::Target, watching::Watching};
use crate::{
    common::{Cluster, etcd::Etcd, put},
    requests::{Call, delete},
};

/// A real etcd and this store. The comparison allows these differences:
///
/// | difference | reason |
/// |---|---|
/// | the lease of a key in a keys-only range | etcd leaves the lease out |
/// | the grouping of events into responses | the test checks only the order of events, and that one revision's events come together |
/// | the previous value of an event whose revision was compacted | etcd leaves the value out; this store sends the value or ends the watch |
/// | the previous value of a key's second event in one revision | etcd sends the value before the revision; this store sends the value before the event, as the API says |
/// | a transaction that deletes a key and puts it with `ignore_value` or `ignore_lease` | etcd panics, and again at each start; this store writes an empty value or no lease |
/// | the cancel reason of a watch that a compaction ended | etcd sends only the compact revision |
/// | the hash of the compacted revision, if it was not asked for before the compaction | etcd sends the hash that it computed during the compaction; this store hashes what is left |
/// | the remaining seconds of a lease | the two stores answer at different times |
pub struct Pair {
    etcd: Etcd,
    ours: Option<Cluster>,
    pub theirs: Target,
    pub own: Target,
    /// The revisions at which programs asked for a compaction.
    compacted: BTreeSet<i64>,
}

/// The watches of one program.
struct Watches {
    theirs: Watching,
    own: Watching,
    requests: BTreeMap<i64, pb::WatchCreateRequest>,
    /// For each watch, the revision up to which it has sent all events, unless the watch has ended.
    settled: BTreeMap<i64, i64>,
}

impl Pair {
    /// Starts both stores. Returns `None` if the etcd binary is missing.
    pub async fn start() -> Option<Self> {
        let etcd = Etcd::start_newest(1).await?;
        let ours = Cluster::start(1).await;
        let (theirs, own) = (Target::new(&etcd.endpoints[0]), Target::new(&ours.endpoints()[0]));
        Some(Self { etcd, ours: Some(ours), theirs, own, compacted: BTreeSet::new() })
    }

    pub async fn stop(mut self) {
        if let Some(ours) = self.ours.take() {
            ours.stop_all().await;
        }
    }

    /// Returns whether the etcd process has ended by itself.
    pub fn etcd_has_ended(&mut self) -> bool {
        self.etcd.has_ended()
    }

    /// Sends a call to both stores and compares the answers.
    pub async fn compare(&mut self, call: &Call) -> Result<(), String> {
        let (expected, found) = tokio::join!(self.theirs.run(call), self.own.run(call));
        if expected == found {
            return Ok(());
        }
        let short = |text: &str| text.chars().take(900).collect::<String>();
        let call = short(&format!("{call:?}"));
        Err(format!("{call}\n  etcd: {}\n  ours: {}\n", short(&expected), short(&found)))
    }

    /// Runs a program on both stores, then removes all keys and leases from them.
    pub async fn run(&mut self, program: &[Step]) -> Result<(), String> {
        let mut watches = Watches {
            theirs: Watching::new(self.theirs.channel.clone()),
            own: Watching::new(self.own.channel.clone()),
            requests: BTreeMap::new(),
            settled: BTreeMap::new(),
        };
        for step in program {
            match step.at(self.own.revision) {
                Step::Call(Call::Compact(request)) => self.compact(&mut watches, request).await?,
                Step::HashAroundCompaction => self.hash_around_compaction(&mut watches).await?,
                Step::Call(call) => self.compare(&call).await?,
                Step::Watch(request) => watches.create(request, &self.compacted).await?,
                Step::Cancel(index) => self.cancel(&mut watches, index).await?,
            }
        }
        self.settle(&mut watches).await?;
        watches.compare()?;
        // The test hashes a new revision, because for the revision of a compaction etcd returns the hash that it
        // computed during that compaction.
        self.compare(&Call::Put(put("a", "last"))).await?;
        self.compare(&Call::HashKv(self.own.revision)).await?;
        for lease in [7, 8, 99] {
            self.compare(&Call::Revoke(pb::LeaseRevokeRequest { id: lease })).await?;
        }
        self.compare(&Call::DeleteRange(delete("\0", "\0"))).await
    }

    /// A compaction may remove events that a lagging watch has not sent yet. The watches catch up first, so that the
    /// speed of a store makes no difference.
    async fn compact(&mut self, watches: &mut Watches, request: pb::CompactionRequest) -> Result<(), String> {
        self.settle(watches).await?;
        self.compacted.insert(request.revision);
        self.compare(&Call::Compact(request)).await
    }

    async fn hash_around_compaction(&mut self, watches: &mut Watches) -> Result<(), String> {
        let physical = |revision| pb::CompactionRequest { revision, physical: true };
        self.compare(&Call::Put(put("a", "first"))).await?;
        // etcd keeps the hash of a compaction only if the one before has finished, which this one waits for.
        self.compact(watches, physical(self.own.revision)).await?;
        self.compare(&Call::Put(put("a", "second"))).await?;
        self.compare(&Call::Put(put("a", "third"))).await?;
        let revision = self.own.revision;
        self.compare(&Call::HashKv(revision)).await?;
        self.compact(watches, physical(revision)).await?;
        self.compare(&Call::HashKv(revision)).await
    }

    /// Waits until every watch has sent all its events.
    async fn settle(&mut self, watches: &mut Watches) -> Result<(), String> {
        for id in watches.requests.keys().copied().collect::<Vec<_>>() {
            self.settle_one(watches, id).await?;
        }
        Ok(())
    }

    /// Writes a last event for a watch and waits until both stores have sent it. Later events are not compared.
    async fn settle_one(&mut self, watches: &mut Watches, id: i64) -> Result<(), String> {
        if !watches.are_live(id) {
            // The watch has ended on one store, so it must end on the other store too.
            return watches.reach(id, i64::MAX).await;
        }
        let request = watches.requests[&id].clone();
        let key = String::from_utf8(request.key.to_vec()).unwrap();
        self.compare(&Call::Put(put(&key, "end"))).await?;
        let written = self.own.revision;
        self.compare(&Call::DeleteRange(delete(&key, ""))).await?;
        let last = if request.filters.contains(&1) { written } else { self.own.revision };
        watches.settled.insert(id, last);
        // A watch that waits for a future revision has no events yet.
        match last >= request.start_revision {
            true => watches.reach(id, last).await,
            false => Ok(()),
        }
    }

    /// Cancels the live watch at `index`, modulo the number of live watches.
    async fn cancel(&mut self, watches: &mut Watches, index: usize) -> Result<(), String> {
        let live: Vec<i64> = watches.requests.keys().copied().filter(|id| watches.are_live(*id)).collect();
        let Some(id) = live.get(index % live.len().max(1)).copied() else { return Ok(()) };
        // The watch catches up first, because a cancellation drops the events that a store has not sent yet.
        self.settle_one(watches, id).await?;
        match watches.are_live(id) {
            true => tokio::try_join!(watches.theirs.cancel(id), watches.own.cancel(id)).map(drop),
            false => Ok(()),
        }
    }
}

impl Watches {
    async fn create(&mut self, mut request: pb::WatchCreateRequest, compacted: &BTreeSet<i64>) -> Result<(), String> {
        let empty = !request.range_end.is_empty() && request.range_end[..] != [0] && request.key >= request.range_end;
        if empty {
            // Both stores refuse a watch of an empty range with the id -1. The table of requests tests that case.
            return Ok(());
        }
        // If a previous value lies before the compacted revision, etcd leaves it out and this store may end the watch.
        request.prev_kv &= compacted.last().is_none_or(|compacted| request.start_revision > *compacted);
        request.watch_id = i64::try_from(self.requests.len()).unwrap() + 1;
        self.requests.insert(request.watch_id, request.clone());
        tokio::try_join!(self.theirs.create(request.clone()), self.own.create(request)).map(drop)
    }

    /// Returns whether neither store has reported the end of the watch.
    fn are_live(&self, id: i64) -> bool {
        self.theirs.live().contains(&id) && self.own.live().contains(&id)
    }

    async fn reach(&mut self, id: i64, revision: i64) -> Result<(), String> {
        tokio::try_join!(self.theirs.reach(id, revision), self.own.reach(id, revision)).map(drop)
    }

    fn compare(&self) -> Result<(), String> {
        for (id, request) in &self.requests {
            let (expected, found) = (self.theirs.said.get(id).cloned(), self.own.said.get(id).cloned());
            let (mut expected, mut found) = (expected.unwrap_or_default(), found.unwrap_or_default());
            let settled = self.settled.get(id).copied().unwrap_or(i64::MAX);
            let compared = |event: &mvccpb::Event| {
                let at = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
                at <= settled
            };
            expected.events.retain(compared);
            found.events.retain(compared);
            if let Some(revision) = found.torn {
                return Err(format!("{request:?}: the events of revision {revision} came apart"));
            }
            let same = expected.events.len() == found.events.len()
                && expected.events.iter().zip(&found.events).all(|(expected, found)| same_event(expected, found))
                && same_end(&expected.ended, &found.ended);
            if !same {
                return Err(format!("{request:?}\n  etcd: {expected:?}\n  ours: {found:?}\n"));
            }
        }
        Ok(())
    }
}

fn same_event(expected: &mvccpb::Event, found: &mvccpb::Event) -> bool {
    let at = |kv: &Option<mvccpb::KeyValue>| kv.as_ref().map(|kv| kv.mod_revision);
    let second = found.prev_kv.is_some() && at(&found.prev_kv) == at(&found.kv);
    let prev_equal = expected.prev_kv.is_none() || second || expected.prev_kv == found.prev_kv;
    expected.r#type == found.r#type && expected.kv == found.kv && prev_equal
}

fn same_end(expected: &Option<(i64, String)>, found: &Option<(i64, String)>) -> bool {
    match (expected, found) {
        (Some((expected, _)), Some((found, _))) if *expected != 0 => expected == found,
        _ => expected == found,
    }
}
