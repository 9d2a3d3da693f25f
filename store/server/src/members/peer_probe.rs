//! Samples the links, the disk and the followers, so that operators learn what is slow before it costs writes.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures::future::join_all;
use keelstone_raft::Timing;
use tokio::time::Instant;

use super::slowness::{Judge, Sample, Slowness};
use crate::{constants::PEER_PROBE_INTERVAL, member::Member};

pub(crate) async fn run(member: Arc<Member>) {
    // From here on a disk makes the time-outs grow. An operator who expects slow hardware has raised the setting.
    let threshold = member.limits.election_max.max(Timing::default().election_timeout()) / 3;
    let mut judge = Judge::new(threshold);
    let mut syncs = 0;
    loop {
        let others = member.raft.status().members.into_keys().filter(|id| *id != member.member_id);
        let round_trips = join_all(others.map(|id| round_trip(&member, id, threshold))).await.into_iter().collect();
        let (pace, committed) = (member.raft.pace(), member.raft.status().committed);
        // The last sync of an idle member must not count again in each round.
        let is_new = std::mem::replace(&mut syncs, pace.syncs) != pace.syncs
            || pace.sync > pace.last_sync
            || pace.sync.is_zero();
        let lags = pace.followers.iter().map(|(id, follower)| (*id, follower.lag_entries)).collect();
        let sample = Sample { sync: is_new.then_some(pace.sync), round_trips, committed, lags };
        let found = judge.next(sample, member.env.now());
        let known = member.metrics.slowness.send_replace(found.clone());
        log_changes(&known, &found);
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            () = member.env.next_tick(PEER_PROBE_INTERVAL) => {}
        }
    }
}

/// A slow answer is asked for again, because it may include a reconnection or a stall of either process.
async fn round_trip(member: &Member, id: u64, threshold: Duration) -> (u64, Option<Duration>) {
    match probe(member, id).await {
        Some(first) if first >= threshold => (id, Some(probe(member, id).await.map_or(first, |next| next.min(first)))),
        took => (id, took),
    }
}

async fn probe(member: &Member, id: u64) -> Option<Duration> {
    let started = Instant::now();
    let took = member.raft.ping(id).await.ok().map(|()| started.elapsed());
    member.metrics.meters.links.note(id, took);
    if let Some(check) = member.reconfig_check.as_ref().filter(|_| took.is_none()) {
        check.note_missed(id, started);
    }
    // A follower that hears nothing for this time stands for election.
    if took.is_none_or(|took| took > member.limits.election_max) && member.raft.status().is_leader() {
        member.metrics.heartbeats_failed.fetch_add(1, Relaxed);
    }
    took
}

fn log_changes(known: &Slowness, found: &Slowness) {
    match (known.sync, found.sync) {
        (None, Some(sync)) => tracing::warn!(
            sync_ms = sync.as_millis(),
            "slow fsync: writes and elections take longer; give the data directory a faster disk"
        ),
        (Some(_), None) => tracing::info!("fsync is no longer slow"),
        _ => {}
    }
    for (id, took) in found.round_trips.iter().filter(|(id, _)| !known.round_trips.contains_key(id)) {
        let (peer, round_trip_ms) = (format!("{id:x}"), took.as_millis());
        tracing::warn!(
            peer,
            round_trip_ms,
            "slow link: writes and elections take longer; check the network and the CPU"
        );
    }
    for id in known.round_trips.keys().filter(|id| !found.round_trips.contains_key(id)) {
        tracing::info!(peer = format!("{id:x}"), "the link is no longer slow");
    }
    for (id, entries) in found.lags.iter().filter(|(id, _)| !known.lags.contains_key(id)) {
        tracing::warn!(peer = format!("{id:x}"), entries, "lagging follower: check its disk and its link's bandwidth");
    }
    for id in known.lags.keys().filter(|id| !found.lags.contains_key(id)) {
        tracing::info!(peer = format!("{id:x}"), "the follower no longer counts as lagging");
    }
}
