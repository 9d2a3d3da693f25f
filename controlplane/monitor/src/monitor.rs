//! A master's watch over all masters, which answers `/statusz/cluster`.

use std::{
    ops::RangeInclusive,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join;
use http_body_util::Full;
use k8s_openapi::api::core::v1::Node;
use keelstone_access::User;
use keelstone_apiserver::ControlPlane;
use keelstone_client::{Client, EventRecorder, InProcess, Store};
use keelstone_env::Env;
use keelstone_master::Master;
use keelstone_raft::{Absence, MemberReport};
use keelstone_status::{ClusterStatus, Health, Observation, Reason, Role};
use serde_json::{Value, json};
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout_at},
};

use crate::{
    Options,
    constants::{
        ANSWER_ROUND_TRIPS, ANSWER_TIME_MAX, FILES_INTERVAL, POLL_INTERVAL, SLOW_ANSWER_TIME_MAX, STATUS_REUSE_TIME,
    },
    nodes,
    report::{Reporter, test_write},
    tell::{Teller, metrics},
};

/// Dropping it stops the checks, the log lines and the events. A master that stops drops it first, and so raises no alarm
/// about its own shutdown.
#[must_use]
pub struct Monitor(Vec<JoinHandle<()>>);

impl Drop for Monitor {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

/// Starts the monitor of `master`.
pub async fn start(env: &Env, options: Options, master: &Master) -> Monitor {
    let api = InProcess::<_, Full<Bytes>>::new(master.api().local_service(User::api_server()));
    let client = Client::new(env.clone(), api);
    let mut teller = Teller::new(EventRecorder::new(&client, "keelstone", &options.name));
    let reporter = Arc::new(Reporter::new(env, options, master));
    reporter.read_files().await;
    let mut tasks = start_checks(&reporter, master);
    let asked = reporter.clone();
    reporter.raft.report_with(move || serde_json::to_vec(&asked.report()).unwrap_or_default());
    let informer = nodes::follow(&client);
    let nodes = informer.store().clone();
    let observer = Arc::new(Observer { reporter, nodes, asking: Default::default(), latest: Mutex::default() });
    master.api().show_control_plane(observer.clone());
    let scraped = observer.clone();
    master.api().report(move || scraped.latest().map(|latest| metrics(&latest.status)).unwrap_or_default());
    tasks.push(env.spawn(async move {
        let (_informer, mut test_writes) = (informer, false);
        loop {
            let status = observer.current(test_writes).await;
            teller.tell(&status);
            // Whether the others can write decides between `Degraded` and `Unavailable`.
            test_writes = status.problems.iter().any(|problem| problem.reason == Reason::MasterCannotWrite);
            observer.reporter.env.next_tick(POLL_INTERVAL).await;
        }
    }));
    Monitor(tasks)
}

fn start_checks(reporter: &Arc<Reporter>, master: &Master) -> Vec<JoinHandle<()>> {
    let (kv, failed_checks) = (master.store().kv(), master.api().readiness());
    let (files, writes, readiness) = (reporter.clone(), reporter.clone(), reporter.clone());
    vec![
        reporter.env.spawn(async move {
            loop {
                files.env.next_tick(FILES_INTERVAL).await;
                files.read_files().await;
            }
        }),
        reporter.env.spawn(async move {
            let kv = &*kv;
            let round = move || async move { test_write(kv).await.map_err(|error| error.to_string()) };
            writes.writes.run(&writes.env, || writes.store.slack(), round).await;
        }),
        reporter.env.spawn(async move {
            let round = || {
                let failed = failed_checks();
                async move { Some(failed.await).filter(|all| !all.is_empty()).map_or(Ok(()), |all| Err(all.join("; "))) }
            };
            readiness.readiness.run(&readiness.env, Duration::default, round).await;
        }),
    ]
}

struct Observer {
    reporter: Arc<Reporter>,
    nodes: Store<Node>,
    /// Held while the members are asked.
    asking: tokio::sync::Mutex<()>,
    latest: Mutex<Option<Latest>>,
}

#[derive(Clone)]
struct Latest {
    status: Arc<ClusterStatus>,
    made: Instant,
    has_tested_writes: bool,
}

impl Observer {
    fn latest(&self) -> Option<Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// With `test_writes`, the status is `Healthy` only if a write has just succeeded.
    async fn current(&self, test_writes: bool) -> Arc<ClusterStatus> {
        let _one = self.asking.lock().await;
        let suffices = |latest: &Latest| {
            let lacks_test = test_writes && !latest.has_tested_writes && latest.status.health == Health::Healthy;
            latest.made.elapsed() < STATUS_REUSE_TIME && !lacks_test
        };
        if let Some(latest) = self.latest().filter(suffices) {
            return latest.status;
        }
        let mut status = ClusterStatus::of(self.observe(test_writes).await);
        let options = &self.reporter.options;
        let nodes: Vec<_> = self.nodes.list().iter().map(|node| nodes::facts(node)).collect();
        status.check_nodes(&nodes, (options.machines)().as_ref());
        status.add_faults(&(options.faults)(), &options.installation);
        let status = Arc::new(status);
        let latest = Latest { status: status.clone(), made: Instant::now(), has_tested_writes: test_writes };
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(latest);
        status
    }

    async fn observe(&self, test_writes: bool) -> Observation {
        let own = &*self.reporter;
        let (deadline, asked_ms) = (Instant::now() + ANSWER_TIME_MAX, own.unix_ms());
        own.readiness.request();
        if test_writes {
            own.writes.request();
        }
        let slowest = own.store.slowness().round_trips.into_values().max().unwrap_or_default();
        let mut answers =
            own.raft.survey((ANSWER_ROUND_TRIPS * slowest).clamp(ANSWER_TIME_MAX, SLOW_ANSWER_TIME_MAX)).await;
        let survey_ms = asked_ms..=own.unix_ms();
        // Without a leader the checks would only delay the news of that.
        if own.raft.status().leader.and_then(|id| answers.get(&id)).is_some_and(Result::is_ok) {
            let _ = timeout_at(deadline, join(own.readiness.finished(), own.writes.finished())).await;
        }
        let (raft, alarms) = (own.raft.status(), own.store.alarms());
        let masters = raft.members.iter().map(|(id, info)| {
            let mut master = master_of(answers.remove(id), raft.voters.contains(id), &survey_ms);
            // A member says its name at its first start.
            master.name.clone_from(if info.name.is_empty() { &info.peer_address } else { &info.name });
            master.alarms = alarms.iter().filter(|(of, _)| of == id).map(|(_, alarm)| (*alarm).to_owned()).collect();
            if *id == raft.id {
                master.report = Some(own.report());
            }
            master
        });
        Observation {
            observer: own.options.name.clone(),
            installation: own.options.installation.clone(),
            leader: raft.leader.and_then(|id| raft.members.get(&id)).map(|info| info.name.clone()),
            masters: masters.collect(),
        }
    }
}

/// `survey_ms` is the time, by the observer's wall clock, in which the member answered.
fn master_of(
    answer: Option<Result<MemberReport, Absence>>,
    votes: bool,
    survey_ms: &RangeInclusive<i64>,
) -> keelstone_status::Master {
    let mut master = keelstone_status::Master::default();
    master.votes = votes;
    match answer {
        Some(Ok(answer)) => {
            master.role = if votes { Role::Follower } else { Role::Learner };
            (master.term, master.applied) = (answer.term, answer.applied);
            master.report = serde_json::from_slice(&answer.body).ok();
            let offset_ms = |at_ms: i64| at_ms.saturating_sub(at_ms.max(*survey_ms.start()).min(*survey_ms.end()));
            master.clock_offset_ms = master.report.as_ref().and_then(|report| report.unix_ms).map(offset_ms);
        }
        Some(Err(Absence::OtherCluster(id))) => master.other_cluster = Some(format!("{id:x}")),
        Some(Err(Absence::Failed(error))) => master.error = Some(error),
        _ => {}
    }
    master
}

#[async_trait]
impl ControlPlane for Observer {
    async fn status(&self) -> Value {
        json!(*self.current(true).await)
    }

    async fn other_members(&self) -> Vec<Result<(), String>> {
        let status = self.current(false).await;
        let others = status.masters.iter().filter(|master| master.name != status.observer);
        others.map(|master| master.answers().then_some(()).ok_or(format!("{} does not answer", master.name))).collect()
    }

    fn store_metrics(&self) -> String {
        self.reporter.store.metrics()
    }
}
