//! Turns statuses into log lines, events and metrics.

use keelstone_client::{EventRecorder, EventType, ObjectRef};
use keelstone_metrics::Scrape;
use keelstone_status::{Change, Changes, ClusterStatus, Role};

pub struct Teller {
    events: EventRecorder,
    logged: Changes,
    recorded: Changes,
}

impl Teller {
    pub fn new(events: EventRecorder) -> Self {
        Self { events, logged: Changes::default(), recorded: Changes::default() }
    }

    /// Every master logs what it sees. Only the store's leader writes the events, so that each is there once.
    pub fn tell(&mut self, status: &ClusterStatus) {
        for Change { reason, master, message, is_warning } in self.logged.next(status) {
            match is_warning {
                true => tracing::warn!(reason, master, "{message}"),
                false => tracing::info!(reason, master, "{message}"),
            }
        }
        // Without a leader no event can be written: what lasts is told when there is one again.
        if let Some(leader) = &status.store_leader {
            let changes = self.recorded.next(status).into_iter().filter(|_| *leader == status.observer);
            changes.for_each(|change| record(&self.events, change));
        }
    }
}

/// A master has no Node; its object in the API is the Lease of its API server.
fn record(events: &EventRecorder, Change { reason, master, message, is_warning }: Change) {
    let lease = ObjectRef {
        api_version: "coordination.k8s.io/v1".into(),
        kind: "Lease".into(),
        namespace: "kube-system".into(),
        name: format!("apiserver-{master}"),
        ..ObjectRef::default()
    };
    events.event(&lease, if is_warning { EventType::Warning } else { EventType::Normal }, &reason, message);
}

pub fn metrics(status: &ClusterStatus) -> String {
    let mut scrape = Scrape::default();
    let help = "How many more voting masters may fail; negative without a quorum.";
    scrape.gauge("keelstone_cluster_spare_failures", help).value(status.spare_failures);
    for master in &status.masters {
        let labels = [("master", master.name.as_str())];
        scrape.gauge("keelstone_master_up", "Whether a master answers this one.").sample(&labels, master.answers());
        let leads = master.role == Role::Leader;
        scrape.gauge("keelstone_master_is_leader", "Whether a master leads the store.").sample(&labels, leads);
        scrape
            .gauge("keelstone_master_lag_entries", "Log entries by which a master lags behind.")
            .sample(&labels, master.lag);
        if let Some(certificate) = master.report.as_ref().and_then(|report| report.certificate.as_ref()) {
            let help = "Time until the first of a master's certificates expires.";
            scrape.gauge("keelstone_master_certificate_ttl_seconds", help).sample(&labels, certificate.left_seconds);
        }
    }
    let problems = scrape.gauge("keelstone_cluster_problem", "1 for each problem that `keelstone status` shows.");
    for problem in &status.problems {
        problems.sample(&[("reason", &format!("{:?}", problem.reason)), ("master", &problem.master)], true);
    }
    scrape.finish()
}
