//! The text of `/metrics`.

use keelstone_metrics::Scrape;
use keelstone_raft::RaftStatus;

use crate::{
    constants::{CLUSTER_VERSION, ETCD_VERSION},
    features::FEATURES,
    listeners::method::Method,
    member::Member,
};

/// All metrics in Prometheus' text form, under the names that etcd's dashboards use.
pub(crate) fn metrics(member: &Member) -> String {
    let mut scrape = Scrape::default();
    let status = member.status();
    raft(&mut scrape, member, &status);
    pace(&mut scrape, member);
    state(&mut scrape, member);
    watches(&mut scrape, member);
    backup(&mut scrape, member);
    identity(&mut scrape, member);
    calls(&mut scrape, member);
    traffic(&mut scrape, member);
    member.metrics.meters.links.collect(&mut scrape, |id| status.members.contains_key(&id));
    durations(&mut scrape, member);
    conditions(&mut scrape, member);
    process(&mut scrape);
    member.metrics.collect_methods(&mut scrape);
    scrape.finish()
}

fn raft(scrape: &mut Scrape, member: &Member, status: &RaftStatus) {
    let own = &member.metrics;
    scrape.gauge("etcd_server_has_leader", "Whether a leader is known.").value(status.leader.is_some());
    scrape.gauge("etcd_server_is_leader", "Whether this member leads.").value(status.is_leader());
    scrape.gauge("etcd_server_is_learner", "Whether this member is a learner.").value(status.is_learner);
    scrape.gauge("etcd_server_proposals_committed_total", "Committed proposals.").value(status.committed);
    scrape.gauge("etcd_server_proposals_applied_total", "Applied proposals.").value(status.applied);
    scrape.gauge("etcd_server_proposals_pending", "Proposals waiting for an answer.").value(&own.proposals_pending);
    scrape
        .gauge("keelstone_store_feature_level", "The feature level that all members support.")
        .value(status.feature_level);
    let late = "Probes that a leader's follower answered too late for a heartbeat, or not at all.";
    for (name, help, count) in [
        ("etcd_server_leader_changes_seen_total", "Leader changes seen.", &own.leader_changes_seen),
        ("etcd_server_proposals_failed_total", "Proposals without an answer.", &own.proposals_failed),
        ("etcd_server_read_indexes_failed_total", "Linearizable reads that failed.", &own.read_indexes_failed),
        ("etcd_server_heartbeat_send_failures_total", late, &own.heartbeats_failed),
        ("etcd_server_slow_apply_total", "Batches that took more than 100 ms to apply.", &own.meters.slow_applies),
    ] {
        scrape.counter(name, help).value(count);
    }
}

fn pace(scrape: &mut Scrape, member: &Member) {
    let pace = member.raft.pace();
    let help = "The election timeout in use, which slow disks and links extend.";
    scrape.gauge("keelstone_store_election_timeout_seconds", help).value(pace.election_timeout.as_secs_f64());
    let lags =
        scrape.gauge("keelstone_store_follower_lag_entries", "Entries of this leader's log that a follower lacks.");
    for (id, follower) in &pace.followers {
        lags.sample(&[("To", &format!("{id:x}"))], follower.lag_entries);
    }
}

fn state(scrape: &mut Scrape, member: &Member) {
    let (total, in_use) = member.mvcc.size_bytes();
    scrape.gauge("etcd_server_quota_backend_bytes", "Quota of the store in bytes.").value(member.limits.quota_bytes);
    scrape.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the store on disk.").value(total);
    scrape.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the live data.").value(in_use);
    scrape.gauge("etcd_debugging_mvcc_keys_total", "Keys that exist.").value(member.mvcc.keys());
    scrape.gauge("etcd_debugging_mvcc_current_revision", "The current revision.").value(member.mvcc.revision());
    let compacted = member.mvcc.compacted_revision();
    scrape.gauge("etcd_debugging_mvcc_compact_revision", "The last compaction's revision.").value(compacted);
    // Kubernetes writes by transactions alone.
    let activity = member.mvcc.activity();
    scrape.counter("etcd_mvcc_put_total", "Puts applied, including those in transactions.").value(activity.puts);
    scrape
        .counter("etcd_mvcc_delete_total", "Keys deleted, including by transactions and leases.")
        .value(activity.deletes);
    for (name, method) in [("etcd_mvcc_txn_total", Method::Txn), ("etcd_mvcc_range_total", Method::Range)] {
        scrape.counter(name, "Calls seen by this member.").value(member.metrics.started_total(method));
    }
    let help = "Watchers so far behind that they read from the store.";
    scrape.gauge("etcd_debugging_mvcc_slow_watcher_total", help).value(activity.slow_watchers);
}

fn watches(scrape: &mut Scrape, member: &Member) {
    let own = &member.metrics;
    scrape.gauge("etcd_debugging_mvcc_watcher_total", "Watchers.").value(&own.watchers);
    scrape.gauge("etcd_debugging_mvcc_watch_stream_total", "Watch streams.").value(&own.watch_streams);
    scrape.counter("etcd_debugging_mvcc_events_total", "Events sent to watchers.").value(&own.watch_events_sent);
}

fn backup(scrape: &mut Scrape, member: &Member) {
    let Some(backup) = member.backup_progress() else { return };
    let behind = member.mvcc.revision().saturating_sub(backup.revision).max(0);
    scrape.gauge("keelstone_backup_revision", "Up to which revision the backup is complete.").value(backup.revision);
    scrape.gauge("keelstone_backup_behind_revisions", "Revisions that the backup does not hold yet.").value(behind);
    let unix_s = backup.unix_ms / 1000;
    scrape.gauge("keelstone_backup_complete_unix_seconds", "When the backup was last complete.").value(unix_s);
    scrape.gauge("keelstone_backup_failing", "Whether the backup is failing.").value(backup.error.is_some());
}

fn identity(scrape: &mut Scrape, member: &Member) {
    let id = format!("{:x}", member.member_id);
    let major_minor = CLUSTER_VERSION.rsplit_once('.').map_or(CLUSTER_VERSION, |(start, _)| start);
    for (name, label, value) in [
        ("etcd_server_version", "server_version", ETCD_VERSION),
        ("etcd_cluster_version", "cluster_version", major_minor),
        ("etcd_server_id", "server_id", id.as_str()),
    ] {
        scrape.gauge(name, "The running version, as a label.").sample(&[(label, value)], 1.0);
    }
}

fn calls(scrape: &mut Scrape, member: &Member) {
    let own = &member.metrics;
    scrape.counter("etcd_server_health_success", "Health checks that succeeded.").value(&own.health_successes);
    scrape.counter("etcd_server_health_failures", "Health checks that failed.").value(&own.health_failures);
    for (name, method) in [
        ("etcd_debugging_lease_granted_total", Method::LeaseGrant),
        ("etcd_debugging_lease_revoked_total", Method::LeaseRevoke),
    ] {
        scrape.counter(name, "Calls to this member that succeeded.").value(own.succeeded_total(method));
    }
    scrape
        .counter("etcd_debugging_lease_renewed_total", "Keep-alives that this member acknowledged.")
        .value(&own.leases_renewed);
}

fn traffic(scrape: &mut Scrape, member: &Member) {
    let meters = &member.metrics.meters;
    for (name, bytes) in [
        ("etcd_network_client_grpc_received_bytes_total", &meters.clients.received_bytes),
        ("etcd_network_client_grpc_sent_bytes_total", &meters.clients.sent_bytes),
        ("etcd_network_peer_received_bytes_total", &meters.peers.received_bytes),
        ("etcd_network_peer_sent_bytes_total", &meters.peers.sent_bytes),
    ] {
        scrape.counter(name, "Bytes on the wire, HTTP and TLS included.").value(bytes);
    }
}

fn durations(scrape: &mut Scrape, member: &Member) {
    let meters = &member.metrics.meters;
    scrape.gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the log.").value(&meters.log_written_bytes);
    for (name, help, histogram) in [
        ("etcd_disk_wal_fsync_duration_seconds", "Syncs of the log.", &meters.log_sync),
        ("etcd_disk_backend_commit_duration_seconds", "Batches applied to the engine.", &meters.engine_write),
        ("keelstone_engine_flush_duration_seconds", "Background flushes of the engine.", &meters.engine_flush),
    ] {
        scrape.histogram(name, help).value(histogram);
    }
}

/// Health checks, alarms, defragmentation, and what of etcd's features is there.
fn conditions(scrape: &mut Scrape, member: &Member) {
    member.metrics.checks.collect(scrape);
    let alarms = scrape.gauge("etcd_debugging_server_alarms", "Active alarms.");
    for alarm in member.mvcc.alarms() {
        let id = format!("{:x}", alarm.member_id);
        alarms.sample(&[("alarm_type", alarm.alarm().as_str_name()), ("server_id", &id)], 1.0);
    }
    let help = "How often this member's state differed from the others' or was damaged.";
    scrape.counter("keelstone_store_state_damaged_total", help).value(member.raft.damages());
    let reclaims = member.reclaiming.try_lock().is_err();
    scrape.gauge("etcd_disk_defrag_inflight", "Whether defragmentation is active.").value(reclaims);
    let features =
        scrape.gauge("etcd_server_feature_enabled", "Whether the behavior of an etcd feature gate is enabled.");
    for (name, stage, is_on) in FEATURES {
        features.sample(&[("name", name), ("stage", stage)], is_on);
    }
}

fn process(scrape: &mut Scrape) {
    let Some(stats) = scrape.process() else { return };
    scrape.gauge("os_fd_used", "Open file descriptors.").value(stats.open_files);
    scrape.gauge("os_fd_limit", "Limit of open file descriptors.").value(stats.open_files_max);
}
