//! The text of `/metrics`, under the names that etcd's dashboards and alerts ask for.

use std::sync::atomic::Ordering::Relaxed;

use keelstone_raft::RaftStatus;

use crate::{
    constants::{CLUSTER_VERSION, ETCD_VERSION},
    features::FEATURES,
    listeners::method::Method,
    member::Member,
    metrics::{family, sample},
};

/// All metrics in Prometheus' text form, under the names that etcd's dashboards use.
pub(crate) fn metrics(member: &Member) -> String {
    let mut text = String::with_capacity(16 << 10);
    let status = member.status();
    raft(&mut text, member, &status);
    state(&mut text, member);
    watches(&mut text, member);
    backup(&mut text, member);
    identity(&mut text, member);
    calls(&mut text, member);
    traffic(&mut text, member);
    member.metrics.meters.links.write(&mut text, |id| status.members.contains_key(&id));
    durations(&mut text, member);
    conditions(&mut text, member);
    process(&mut text);
    member.metrics.write_methods(&mut text);
    text
}

fn gauge(text: &mut String, name: &str, help: &str, value: impl Into<i128>) {
    family(text, name, "gauge", help);
    sample(text, name, "", value.into());
}

fn counter(text: &mut String, name: &str, help: &str, value: u64) {
    family(text, name, "counter", help);
    sample(text, name, "", value);
}

fn raft(text: &mut String, member: &Member, status: &RaftStatus) {
    let own = &member.metrics;
    gauge(text, "etcd_server_has_leader", "Whether a leader is known.", status.leader.is_some());
    gauge(text, "etcd_server_is_leader", "Whether this member leads.", status.is_leader());
    gauge(text, "etcd_server_is_learner", "Whether this member is a learner.", status.is_learner);
    gauge(text, "etcd_server_proposals_committed_total", "Committed proposals.", status.committed);
    gauge(text, "etcd_server_proposals_applied_total", "Applied proposals.", status.applied);
    let pending = own.proposals_pending.load(Relaxed);
    gauge(text, "etcd_server_proposals_pending", "Proposals waiting for an answer.", pending);
    gauge(text, "keelstone_store_feature_level", "What all members can do.", status.feature_level);
    let late = "Probes that a leader's follower answered too late for a heartbeat, or not at all.";
    for (name, help, count) in [
        ("leader_changes_seen", "Leader changes seen.", &own.leader_changes_seen),
        ("proposals_failed", "Proposals without an answer.", &own.proposals_failed),
        ("read_indexes_failed", "Linearizable reads that failed.", &own.read_indexes_failed),
        ("heartbeat_send_failures", late, &own.heartbeats_failed),
        ("slow_apply", "Batches that took more than 100 ms to apply.", &own.meters.slow_applies),
    ] {
        counter(text, &format!("etcd_server_{name}_total"), help, count.load(Relaxed));
    }
}

fn state(text: &mut String, member: &Member) {
    let (total, in_use) = member.mvcc.size_bytes();
    gauge(text, "etcd_server_quota_backend_bytes", "Quota of the store in bytes.", member.limits.quota_bytes);
    gauge(text, "etcd_mvcc_db_total_size_in_bytes", "Size of the store on disk.", total);
    gauge(text, "etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the live data.", in_use);
    gauge(text, "etcd_debugging_mvcc_keys_total", "Keys that exist.", member.mvcc.keys());
    gauge(text, "etcd_debugging_mvcc_current_revision", "The current revision.", member.mvcc.revision());
    let compacted = member.mvcc.compacted_revision();
    gauge(text, "etcd_debugging_mvcc_compact_revision", "The last compaction's revision.", compacted);
    // Kubernetes writes by transactions alone.
    let activity = member.mvcc.activity();
    counter(text, "etcd_mvcc_put_total", "Puts applied, those of transactions too.", activity.puts);
    counter(text, "etcd_mvcc_delete_total", "Keys deleted, by transactions and leases too.", activity.deletes);
    for (name, method) in [("etcd_mvcc_txn_total", Method::Txn), ("etcd_mvcc_range_total", Method::Range)] {
        counter(text, name, "Calls seen by this member.", member.metrics.started_total(method));
    }
    let slow = activity.slow_watchers as u64;
    gauge(
        text,
        "etcd_debugging_mvcc_slow_watcher_total",
        "Watchers so far behind that they read from the store.",
        slow,
    );
}

fn watches(text: &mut String, member: &Member) {
    let own = &member.metrics;
    gauge(text, "etcd_debugging_mvcc_watcher_total", "Watchers.", own.watchers.load(Relaxed));
    gauge(text, "etcd_debugging_mvcc_watch_stream_total", "Watch streams.", own.watch_streams.load(Relaxed));
    let events = own.watch_events_sent.load(Relaxed);
    counter(text, "etcd_debugging_mvcc_events_total", "Events sent to watchers.", events);
}

fn backup(text: &mut String, member: &Member) {
    let Some(backup) = member.backup_progress() else { return };
    let behind = member.mvcc.revision().saturating_sub(backup.revision).max(0);
    gauge(text, "keelstone_backup_revision", "Up to which revision the backup is complete.", backup.revision);
    gauge(text, "keelstone_backup_behind_revisions", "Revisions that the backup does not hold yet.", behind);
    let unix_s = backup.unix_ms / 1000;
    gauge(text, "keelstone_backup_complete_unix_seconds", "When the backup was complete last.", unix_s);
    gauge(text, "keelstone_backup_failing", "Whether the backup cannot go on.", backup.error.is_some());
}

fn identity(text: &mut String, member: &Member) {
    let id = format!("{:x}", member.member_id);
    for (name, label, value) in [
        ("etcd_server_version", "server_version", ETCD_VERSION),
        ("etcd_cluster_version", "cluster_version", CLUSTER_VERSION),
        ("etcd_server_id", "server_id", id.as_str()),
    ] {
        family(text, name, "gauge", "What is running, in the label.");
        sample(text, name, &format!("{label}=\"{value}\""), 1);
    }
}

fn calls(text: &mut String, member: &Member) {
    let own = &member.metrics;
    counter(text, "etcd_server_health_success", "Health checks that succeeded.", own.health_successes.load(Relaxed));
    counter(text, "etcd_server_health_failures", "Health checks that failed.", own.health_failures.load(Relaxed));
    for (name, method) in [("granted", Method::LeaseGrant), ("revoked", Method::LeaseRevoke)] {
        let name = format!("etcd_debugging_lease_{name}_total");
        counter(text, &name, "Calls to this member that succeeded.", own.succeeded_total(method));
    }
    let renewed = own.leases_renewed.load(Relaxed);
    counter(text, "etcd_debugging_lease_renewed_total", "Keep-alives that this member acknowledged.", renewed);
}

fn traffic(text: &mut String, member: &Member) {
    let meters = &member.metrics.meters;
    for (side, traffic) in [("client_grpc", &meters.clients), ("peer", &meters.peers)] {
        let received = format!("etcd_network_{side}_received_bytes_total");
        counter(text, &received, "Bytes received, HTTP and TLS included.", traffic.received_bytes.load(Relaxed));
        let sent = format!("etcd_network_{side}_sent_bytes_total");
        counter(text, &sent, "Bytes sent, HTTP and TLS included.", traffic.sent_bytes.load(Relaxed));
    }
}

fn durations(text: &mut String, member: &Member) {
    let meters = &member.metrics.meters;
    let written = meters.log_written_bytes.load(Relaxed);
    family(text, "etcd_disk_wal_write_bytes_total", "gauge", "Bytes written to the log.");
    sample(text, "etcd_disk_wal_write_bytes_total", "", written);
    for (name, help, histogram) in [
        ("etcd_disk_wal_fsync_duration_seconds", "Syncs of the log.", &meters.log_sync),
        ("etcd_disk_backend_commit_duration_seconds", "Batches applied to the engine.", &meters.engine_write),
        ("keelstone_engine_flush_duration_seconds", "Flushes of the engine, beside traffic.", &meters.engine_flush),
    ] {
        family(text, name, "histogram", help);
        histogram.write(text, name, "");
    }
}

/// Health checks, alarms, defragmentation, and what of etcd's features is there.
fn conditions(text: &mut String, member: &Member) {
    member.metrics.checks.write(text);
    family(text, "etcd_debugging_server_alarms", "gauge", "Alarms that are on.");
    for alarm in member.mvcc.alarms() {
        let labels = format!("alarm_type=\"{}\",server_id=\"{:x}\"", alarm.alarm().as_str_name(), alarm.member_id);
        sample(text, "etcd_debugging_server_alarms", &labels, 1);
    }
    let reclaims = member.reclaiming.try_lock().is_err();
    gauge(text, "etcd_disk_defrag_inflight", "Whether space is being given back.", reclaims);
    family(text, "etcd_server_feature_enabled", "gauge", "Whether this store does what a feature gate of etcd is for.");
    for (name, stage, is_on) in FEATURES {
        let labels = format!("name=\"{name}\",stage=\"{stage}\"");
        sample(text, "etcd_server_feature_enabled", &labels, u8::from(is_on));
    }
}

/// The process metrics of the usual collectors; none where the kernel does not report them.
fn process(text: &mut String) {
    let Some(stats) = keelstone_env::process_stats() else { return };
    family(text, "process_cpu_seconds_total", "counter", "CPU time spent.");
    sample(text, "process_cpu_seconds_total", "", stats.cpu_s);
    family(text, "process_start_time_seconds", "gauge", "Start time since 1970.");
    sample(text, "process_start_time_seconds", "", stats.start_time_s);
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident memory.", stats.resident_bytes),
        ("process_virtual_memory_bytes", "Virtual memory.", stats.virtual_bytes),
        ("process_open_fds", "Open file descriptors.", stats.open_files),
        ("process_max_fds", "Bound of file descriptors.", stats.open_files_max),
        ("os_fd_used", "Open file descriptors.", stats.open_files),
        ("os_fd_limit", "Bound of file descriptors.", stats.open_files_max),
    ] {
        family(text, name, "gauge", help);
        sample(text, name, "", value);
    }
}
