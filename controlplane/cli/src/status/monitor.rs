//! A master's watch over all masters: it answers `/statusz/cluster`, and turns changes into log lines, events and metrics.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::Full;
use keelstone_access::User;
use keelstone_apiserver::ControlPlane;
use keelstone_client::{Client, EventRecorder, EventType, InProcess, ObjectRef};
use keelstone_env::Env;
use keelstone_local::fault::FollowedFaults;
use keelstone_master::Master;
use keelstone_metrics::Scrape;
use keelstone_offsite::Offsite;
use keelstone_raft::RaftNode;
use keelstone_status::{Change, Changes, ClusterStatus, Installation, Observation, Role};
use keelstone_store_server::StoreGauges;
use serde_json::{json, Value};
use tokio::{
    task::JoinHandle,
    time::{sleep, Instant},
};

use super::report::Reporter;

/// A master that takes longer to answer counts as down.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(800);
/// A status is given to all who ask within this time, so that clients cannot multiply the calls between masters.
const STATUS_REUSE_TIME: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const FILES_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub struct Settings {
    pub name: String,
    /// Of the API server, as `host:port`.
    pub address: String,
    pub installation: Installation,
    pub data_dir: PathBuf,
    pub pki_dir: PathBuf,
}

struct Monitor {
    settings: Settings,
    raft: RaftNode,
    store: StoreGauges,
    faults: FollowedFaults,
    /// Held while the members are asked.
    asking: tokio::sync::Mutex<()>,
    latest: Mutex<Option<(Instant, Arc<ClusterStatus>)>>,
}

/// Returns the task that tells of changes. A master that stops aborts it first, and so reports nothing of its own end.
pub async fn start(
    settings: Settings,
    master: &Master,
    offsite: Option<Arc<Offsite>>,
    faults: FollowedFaults,
) -> JoinHandle<()> {
    let (env, raft) = (Env::os(), master.store().raft().clone());
    let reporter = Arc::new(Reporter::new(settings.clone(), master, offsite));
    reporter.read_files().await;
    let asked = reporter.clone();
    raft.report_with(move || serde_json::to_vec(&asked.report()).unwrap_or_default());
    env.spawn(async move {
        loop {
            sleep(FILES_INTERVAL).await;
            reporter.read_files().await;
        }
    });
    let api = InProcess::<_, Full<Bytes>>::new(master.api().local_service(User::api_server()));
    let events = EventRecorder::new(&Client::new(env.clone(), api), "keelstone", &settings.name);
    let store = master.store().gauges();
    let monitor =
        Arc::new(Monitor { settings, raft, store, faults, asking: Default::default(), latest: Mutex::default() });
    master.api().show_control_plane(monitor.clone());
    let scraped = monitor.clone();
    master.api().report(move || scraped.latest().map(|(_, status)| metrics(&status)).unwrap_or_default());
    env.spawn(async move { monitor.tell_changes(&events).await })
}

impl Monitor {
    fn latest(&self) -> Option<(Instant, Arc<ClusterStatus>)> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn current(&self) -> Arc<ClusterStatus> {
        let _one = self.asking.lock().await;
        if let Some((_, status)) = self.latest().filter(|(made, _)| made.elapsed() < STATUS_REUSE_TIME) {
            return status;
        }
        let mut status = ClusterStatus::of(self.observe().await);
        status.add_faults(&self.faults.borrow(), &self.settings.installation);
        let status = Arc::new(status);
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), status.clone()));
        status
    }

    async fn observe(&self) -> Observation {
        let answers = self.raft.reports(ANSWER_TIME_MAX).await;
        let (raft, alarms) = (self.raft.status(), self.store.alarms());
        let masters = raft.members.iter().map(|(id, info)| {
            let mut master = keelstone_status::Master::default();
            // A member says its name at its first start.
            master.name.clone_from(if info.name.is_empty() { &info.peer_address } else { &info.name });
            master.votes = raft.voters.contains(id);
            master.alarms = alarms.iter().filter(|(of, _)| of == id).map(|(_, alarm)| (*alarm).to_owned()).collect();
            if let Some(answer) = answers.get(id) {
                master.role = if master.votes { Role::Follower } else { Role::Learner };
                (master.term, master.applied) = (answer.term, answer.applied);
                master.report = serde_json::from_slice(&answer.body).ok();
            }
            master
        });
        Observation {
            observer: self.settings.name.clone(),
            installation: self.settings.installation.clone(),
            leader: raft.leader.and_then(|id| raft.members.get(&id)).map(|info| info.name.clone()),
            masters: masters.collect(),
        }
    }

    /// Every master logs what it sees. Only the store's leader writes the events, so that each is there once.
    async fn tell_changes(&self, events: &EventRecorder) {
        let (mut logged, mut recorded) = (Changes::default(), Changes::default());
        loop {
            let status = self.current().await;
            for Change { reason, master, message, is_warning } in logged.next(&status) {
                match is_warning {
                    true => tracing::warn!(reason, master, "{message}"),
                    false => tracing::info!(reason, master, "{message}"),
                }
            }
            // Without a leader no event can be written: what lasts is told when there is one again.
            if let Some(leader) = &status.store_leader {
                let changes = recorded.next(&status);
                changes.into_iter().filter(|_| *leader == status.observer).for_each(|change| record(events, change));
            }
            sleep(POLL_INTERVAL).await;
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

fn metrics(status: &ClusterStatus) -> String {
    let mut scrape = Scrape::default();
    let help = "How many more voting masters may fail; negative without a quorum.";
    scrape.gauge("keelstone_cluster_spare_failures", help).value(status.spare_failures);
    for master in &status.masters {
        let labels = [("master", master.name.as_str())];
        scrape.gauge("keelstone_master_up", "Whether a master answers this one.").sample(&labels, master.answers());
        let leads = master.role == Role::Leader;
        scrape.gauge("keelstone_master_is_leader", "Whether a master leads the store.").sample(&labels, leads);
        scrape.gauge("keelstone_master_lag_entries", "How far another master is ahead.").sample(&labels, master.lag);
        if let Some(certificate) = master.report.as_ref().and_then(|report| report.certificate.as_ref()) {
            let help = "The time until the first of a master's certificates ends.";
            scrape.gauge("keelstone_master_certificate_ttl_seconds", help).sample(&labels, certificate.left_seconds);
        }
    }
    let problems = scrape.gauge("keelstone_cluster_problem", "1 for each problem that `keelstone status` shows.");
    for problem in &status.problems {
        problems.sample(&[("reason", &format!("{:?}", problem.reason)), ("master", &problem.master)], true);
    }
    scrape.finish()
}

#[async_trait]
impl ControlPlane for Monitor {
    async fn status(&self) -> Value {
        json!(*self.current().await)
    }

    async fn other_members(&self) -> Vec<Result<(), String>> {
        let status = self.current().await;
        let others = status.masters.iter().filter(|master| master.name != status.observer);
        others.map(|master| master.answers().then_some(()).ok_or(format!("{} does not answer", master.name))).collect()
    }

    fn store_metrics(&self) -> String {
        self.store.metrics()
    }
}
