//! The controller on a fake API, mainly with the programs that `tests/upstream/autoscaler` has run on Kubernetes' controller.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use k8s_openapi::{
    api::autoscaling::v2::{HorizontalPodAutoscaler, HorizontalPodAutoscalerStatus},
    jiff::Timestamp,
};
use keelstone_client::{Body, Client, Store, Transport, TransportError};
use keelstone_env::{Env, WallClock};
use keelstone_parity::alike;
use keelstone_runtime::Reconciler;
use serde_json::{Value, from_value, json};

use super::HorizontalPodAutoscalers;
use crate::constants::SCALE_CONFLICTS_MAX;

/// As in `record_test.go`, which also describes the fields of a step.
const PERIOD: Duration = Duration::from_secs(17);
/// What Kubernetes shows as the average of no pods.
const OVERFLOW: &str = r#""-9223372036854775808m""#;

#[derive(Default)]
struct State {
    step: Value,
    replicas: i64,
    /// The number of updates of the scale that will conflict.
    conflicts: usize,
    now: Duration,
    /// The autoscaler as the controller last wrote it.
    written: Value,
}

/// The API and the clock, as the current step describes them.
#[derive(Clone, Default)]
struct Cluster(Arc<Mutex<State>>);

impl WallClock for Cluster {
    fn since_unix_epoch(&self) -> Duration {
        self.0.lock().unwrap().now
    }
}

impl State {
    fn answer(&mut self, method: &str, path: &str, body: Value) -> Result<Value, u16> {
        let items = |name: &str| self.step.get(name).map(|items| json!({"items": items})).ok_or(403);
        match (method, path.rsplit('/').next().unwrap()) {
            (_, "v1") => Ok(json!({"resources": [{"name": "deployments", "kind": "Deployment", "namespaced": true}]})),
            (_, "pods") => items("usage"),
            (_, name @ ("load" | "hits" | "queue")) => items(name),
            (_, "status") => {
                self.written = body;
                self.written["metadata"]["resourceVersion"] = "2".into();
                Ok(self.written.clone())
            }
            ("PUT", "scale") if self.conflicts > 0 => {
                self.conflicts -= 1;
                self.replicas = self.step["meanwhile"].as_i64().unwrap_or(self.replicas);
                Err(409)
            }
            (method, "scale") if self.step["failing"] == method => Err(403),
            ("PUT", "scale") => {
                self.replicas = body["spec"]["replicas"].as_i64().unwrap();
                // The leader may fail right after this write.
                let conditions = self.written["status"]["conditions"].take();
                let is_noted = conditions.to_string().contains(r#""reason":"ScaledToZero""#);
                assert!(self.replicas > 0 || is_noted, "nothing says that the workload is to be scaled up again");
                Ok(body)
            }
            (_, "scale") => {
                let running = (self.replicas + self.step["lag"].as_i64().unwrap()).max(0);
                let status = json!({"replicas": running, "selector": self.step["selector"]});
                Ok(json!({"metadata": {"name": "web"}, "spec": {"replicas": self.replicas}, "status": status}))
            }
            (_, group) => Ok(json!({"preferredVersion": {"groupVersion": format!("{group}/v1beta1")}})),
        }
    }
}

#[async_trait]
impl Transport for Cluster {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let body = serde_json::from_slice(request.body()).unwrap_or_default();
        let (code, body) = match self.0.lock().unwrap().answer(request.method().as_str(), request.uri().path(), body) {
            Ok(body) => (200, body),
            Err(code) => (
                code,
                json!({"kind": "Status", "status": "Failure", "code": code, "reason": (code == 409).then_some("Conflict")}),
            ),
        };
        let body = Full::from(body.to_string()).map_err(Into::into).boxed_unsync();
        Ok(Response::builder().status(code).header("content-type", "application/json").body(body).unwrap())
    }
}

/// The status without its messages, in which Kubernetes prints Go's values, and with its conditions by type.
fn comparable(status: &HorizontalPodAutoscalerStatus) -> Value {
    let conditions = status.conditions.iter().flatten();
    let conditions: BTreeMap<_, _> =
        conditions.map(|one| (&one.type_, (&one.status, &one.reason, &one.last_transition_time))).collect();
    let mut status = json!(status);
    status["conditions"] = json!(conditions);
    status
}

/// How our controller differs at the first step at which it does.
async fn replay(program: &Value) -> Option<String> {
    let (cluster, pods) = (Cluster::default(), Store::new());
    let client = Client::new(Env::os().with_wall(Arc::new(cluster.clone())), cluster.clone());
    let controller = HorizontalPodAutoscalers::new(&client, Store::new(), pods.clone());
    let metadata = from_value(json!({"name": "web", "namespace": "n", "generation": 1})).unwrap();
    let mut autoscaler = HorizontalPodAutoscaler { metadata, ..Default::default() };
    let start: Timestamp = program["start"].as_str().unwrap().parse().unwrap();
    let state = || cluster.0.lock().unwrap();
    state().now = start.as_duration().unsigned_abs();
    for (index, step) in program["steps"].as_array().unwrap().iter().enumerate() {
        state().step = step.clone();
        state().conflicts = usize::from(step["conflicts"] == true);
        if let Some(replicas) = step["replicas"].as_i64() {
            state().replicas = replicas;
        }
        if let Ok(spec) = from_value(step["spec"].clone()) {
            autoscaler.spec = spec;
        }
        if let Ok(all) = from_value(step["pods"].clone()) {
            pods.replace(all, pods.version() + 1);
        }
        let mut events = BTreeSet::new();
        for _ in 0..step["polls"].as_u64().unwrap() {
            let decision = controller.decide("n/web", &mut autoscaler).await;
            events.extend(decision.events.iter().map(|(kind, reason, _)| format!("{kind:?} {reason}")));
            autoscaler.status = Some(decision.status);
            state().now += PERIOD;
        }
        let status = comparable(autoscaler.status.as_ref().unwrap());
        let ours = json!({"replicas": state().replicas, "status": status, "events": events});
        let mut theirs = step["then"].clone();
        theirs["status"] = comparable(&from_value(theirs["status"].take()).unwrap());
        if let Some(first) = alike::between(&ours, &theirs).iter().find(|one| !one.to_string().ends_with(OVERFLOW)) {
            return Some(format!("seed {}, step {index}: {first}", program["seed"]));
        }
    }
    None
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "the programs are in a file, and another one may be named")]
async fn decisions_are_those_of_kubernetes() {
    let path = std::env::var("AUTOSCALER_CASES").unwrap_or_else(|_| "tests/upstream/autoscaler/cases.jsonl".into());
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let mut found = Vec::new();
    for line in text.lines() {
        found.extend(replay(&serde_json::from_str(line).unwrap()).await);
    }
    assert!(!text.is_empty(), "{path} has no programs");
    assert!(found.is_empty(), "{} of {} programs differ:\n{}", found.len(), text.lines().count(), found.join("\n"));
}

fn at_most_three() -> HorizontalPodAutoscaler {
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let spec = json!({"maxReplicas": 3, "scaleTargetRef": target});
    from_value(json!({"metadata": {"name": "web", "namespace": "n"}, "spec": spec})).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_poll_waits_until_the_cache_has_the_last_status() {
    let (cluster, cache) = (Cluster::default(), Store::new());
    let controller =
        HorizontalPodAutoscalers::new(&Client::new(Env::os(), cluster.clone()), cache.clone(), Store::new());
    for (cached_version, expected) in [(1, 3), (1, 9), (2, 3)] {
        cache.replace(vec![at_most_three()], cached_version);
        *cluster.0.lock().unwrap() = State { step: json!({"lag": 0}), replicas: 9, ..State::default() };
        controller.reconcile("n/web").await.unwrap();
        assert_eq!(cluster.0.lock().unwrap().replicas, expected);
        tokio::time::sleep(PERIOD).await;
    }
}

#[tokio::test(start_paused = true)]
async fn conflicts_are_retried_up_to_a_limit_and_only_while_the_replicas_stay() {
    let cluster = Cluster::default();
    let controller =
        HorizontalPodAutoscalers::new(&Client::new(Env::os(), cluster.clone()), Store::new(), Store::new());
    for (conflicts, meanwhile, expected) in [(SCALE_CONFLICTS_MAX, 9, 3), (SCALE_CONFLICTS_MAX + 1, 9, 9), (1, 0, 0)] {
        let step = json!({"lag": 0, "meanwhile": meanwhile});
        *cluster.0.lock().unwrap() = State { step, replicas: 9, conflicts, ..State::default() };
        controller.decide("n/web", &mut at_most_three()).await;
        assert_eq!(cluster.0.lock().unwrap().replicas, expected);
    }
}
