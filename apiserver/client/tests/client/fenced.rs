//! Fenced terms against an API in memory, on a virtual clock.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use k8s_openapi::api::{coordination::v1::Lease, core::v1::ConfigMap};
use keelstone_client::{
    Body, Client, FailureDetector, LeaderConfig, LeaderElector, Leadership, Object, Transport, TransportError,
    WriteGuard,
};
use keelstone_env::Env;
use keelstone_machinery::{
    ApiStatus,
    fence::{FENCE_ANNOTATION, FENCE_HEADER, FENCED_PATH_PREFIX, FENCED_REASON},
};
use serde_json::json;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use crate::fake::{FakeApi, Fault};

const AT_ONCE: Duration = Duration::from_millis(200);
const MINUTE: Duration = Duration::from_secs(60);
/// A write to the ConfigMap `slow` takes this long before its token is checked.
const SLOW: Duration = Duration::from_secs(5);

/// The fake with a check of fencing tokens.
struct Fencing(FakeApi);

#[async_trait]
impl Transport for Fencing {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if let Some(fence) = request.headers_mut().remove(FENCE_HEADER) {
            *request.uri_mut() = request.uri().to_string().strip_prefix(FENCED_PATH_PREFIX).unwrap().parse().unwrap();
            if String::from_utf8_lossy(request.body()).contains("slow") {
                sleep(SLOW).await;
            }
            if fence != format!("kube-system/test {}", token(&self.0).await) {
                let status = ApiStatus::new(409, FENCED_REASON, "").to_value().to_string();
                let body = Full::from(status).map_err(Into::into).boxed_unsync();
                return Ok(Response::builder().status(409).body(body).unwrap());
            }
        }
        self.0.send(request).await
    }
}

async fn token(api: &FakeApi) -> String {
    let lease = api.client().namespaced::<Lease>("kube-system").get("test").await.unwrap();
    lease.annotation(FENCE_ANNOTATION).unwrap().to_owned()
}

struct Detector {
    member: u64,
    gone: watch::Sender<u64>,
    slack: watch::Sender<Duration>,
}

#[async_trait]
impl FailureDetector for Detector {
    fn member(&self) -> u64 {
        self.member
    }

    async fn wait_gone(&self, member: u64) {
        self.gone.subscribe().wait_for(|gone| *gone == member).await.unwrap();
    }

    fn slack(&self) -> Duration {
        *self.slack.borrow()
    }
}

/// A store whose writes each take its slack.
struct Slow(Fencing, watch::Sender<Duration>);

#[async_trait]
impl Transport for Slow {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let slack = *self.1.borrow();
        if request.method() != Method::GET && !slack.is_zero() {
            sleep(slack).await;
        }
        self.0.send(request).await
    }
}

struct World {
    api: FakeApi,
    /// The member that all detectors find gone.
    gone: watch::Sender<u64>,
    slack: watch::Sender<Duration>,
}

impl World {
    fn new() -> Self {
        Self { api: FakeApi::new(), gone: watch::Sender::new(0), slack: watch::Sender::default() }
    }

    fn client(&self) -> Client {
        Client::new(Env::os(), Slow(Fencing(self.api.clone()), self.slack.clone()))
    }

    fn elector(&self, name: &str, member: u64) -> LeaderElector {
        let detector = Arc::new(Detector { member, gone: self.gone.clone(), slack: self.slack.clone() });
        LeaderElector::new(&self.client(), LeaderConfig::new("kube-system", "test", name)).fenced(detector)
    }

    /// The task ends with the candidate's first term, which is then renewed for good.
    fn stand(&self, name: &str, member: u64) -> JoinHandle<Leadership> {
        hold(self.elector(name, member))
    }

    async fn create(&self, term: &Leadership, name: &str) -> keelstone_client::ClientResult<ConfigMap> {
        let map = serde_json::from_value(json!({"metadata": {"name": name, "namespace": "n"}})).unwrap();
        self.client().guarded(Arc::new(term.clone())).resource().create(&map).await
    }
}

fn hold(mut elector: LeaderElector) -> JoinHandle<Leadership> {
    tokio::spawn(async move {
        let term = elector.acquire().await;
        let held = term.clone();
        tokio::spawn(async move { elector.hold(&held).await });
        term
    })
}

#[tokio::test(start_paused = true)]
async fn evidence_moves_the_lease_at_once_and_wrong_evidence_stops_the_old_holders_writes() {
    let world = World::new();
    let first = world.stand("one", 1).await.unwrap();
    let second = world.stand("two", 2);
    world.gone.send_replace(3);
    sleep(MINUTE).await;
    assert!(!second.is_finished());
    world.create(&first, "a").await.unwrap();
    world.gone.send_replace(1);
    let second = timeout(AT_ONCE, second).await.unwrap().unwrap();
    assert!(world.create(&first, "b").await.unwrap_err().is_not_leader());
    world.create(&second, "b").await.unwrap();
    assert_eq!((second.epoch(), token(&world.api).await.as_str()), (1, "1 0 2 two"));
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_is_given_back_and_that_of_a_masters_last_process_are_taken_at_once() {
    let world = World::new();
    let mut one = world.elector("one", 1);
    let first = one.acquire().await;
    let second = world.stand("two", 2);
    sleep(Duration::from_secs(1)).await;
    one.release(&first).await;
    timeout(AT_ONCE, second).await.unwrap().unwrap();
    assert_eq!(timeout(AT_ONCE, world.stand("two again", 2)).await.unwrap().unwrap().epoch(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_holder_without_a_fence_is_waited_out_whatever_token_its_predecessor_left() {
    let world = World::new();
    world.elector("one", 1).acquire().await;
    LeaderElector::new(&world.client(), LeaderConfig::new("kube-system", "test", "old")).acquire().await;
    assert_eq!(token(&world.api).await, "0 0 1 one");
    world.gone.send_replace(1);
    let begun = Instant::now();
    world.stand("one again", 1).await.unwrap();
    assert!(begun.elapsed() >= Duration::from_secs(15), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_fenced_term_outlasts_an_outage_and_knows_of_the_gap() {
    let world = World::new();
    let term = world.stand("one", 1).await.unwrap();
    let begun = term.stable_since().unwrap();
    sleep(MINUTE).await;
    assert_eq!(term.stable_since(), Some(begun));
    world.api.fail_all(Some(Fault::Unavailable));
    sleep(MINUTE).await;
    let back = Instant::now();
    assert_eq!(term.stable_since(), Some(back));
    world.api.fail_all(None);
    sleep(MINUTE).await;
    assert!((back..back + Duration::from_secs(3)).contains(&term.stable_since().unwrap()));
    world.create(&term, "a").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_write_of_unknown_outcome_returns_after_a_barrier_and_the_write_beside_it_is_repeated() {
    let world = World::new();
    let term = world.stand("one", 1).await.unwrap();
    let lost = async {
        sleep(Duration::from_secs(1)).await;
        world.api.fail_next(Method::POST, Fault::LoseAnswer);
        assert!(timeout(AT_ONCE, world.create(&term, "a")).await.unwrap().unwrap_err().is_outcome_unknown());
        assert_eq!(token(&world.api).await, "0 1 1 one");
    };
    let begun = Instant::now();
    let (slow, ()) = tokio::join!(world.create(&term, "slow"), lost);
    slow.unwrap();
    assert_eq!((begun.elapsed().as_secs(), token(&world.api).await.as_str()), (2 * SLOW.as_secs(), "0 1 1 one"));
}

#[tokio::test(start_paused = true)]
async fn a_token_that_somebody_removes_is_written_again() {
    let world = World::new();
    let term = world.stand("one", 1).await.unwrap();
    let leases = world.api.client().namespaced::<Lease>("kube-system");
    let mut lease = leases.get("test").await.unwrap();
    lease.metadata.annotations = Some([(FENCE_ANNOTATION.to_owned(), String::new())].into());
    leases.update(&lease).await.unwrap();
    timeout(AT_ONCE, world.create(&term, "a")).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_store_moves_no_lease_and_leaves_room_between_renewals_until_it_is_fast_again() {
    let world = World::new();
    let term = world.stand("one", 1).await.unwrap();
    let second = world.stand("two", 2);
    let duration_s = || world.api.get("leases", "kube-system", "test").unwrap()["spec"]["leaseDurationSeconds"].take();
    world.slack.send_replace(Duration::from_secs(9));
    sleep(MINUTE).await;
    let (stable_since, before) = (term.stable_since(), world.api.revision());
    sleep(3 * MINUTE).await;
    assert_eq!((term.stable_since(), duration_s()), (stable_since, json!(63)));
    assert!(world.api.revision() - before <= 7, "a pause is as long as two writes");
    world.slack.send_replace(Duration::ZERO);
    sleep(MINUTE / 2).await;
    assert_eq!((second.is_finished(), duration_s()), (false, json!(15)));
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_stops_renewing_is_waited_out_for_as_long_as_the_store_needs() {
    for (slack_s, waited_s) in [(0, 15..25), (5, 40..50)] {
        let world = World::new();
        world.elector("one", 1).acquire().await;
        world.slack.send_replace(Duration::from_secs(slack_s));
        let begun = Instant::now();
        world.stand("two", 2).await.unwrap();
        assert!(waited_s.contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    }
}
