//! Hedged requests: a new attempt starts at a fixed interval while the earlier ones may still hang, so the time until the
//! first success is the cluster's and contains no time-out or back-off of the client.

use std::{
    collections::VecDeque,
    future::Future,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use http::Method;
use keelstone_etcd_api::pb;
use serde_json::Value;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Machines, RECOVERY_MAX, StoreLeader};
use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint, Sent},
};

/// An attempt is abandoned after this time, which also bounds the number of attempts in flight.
const ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// The intervals between attempts, and so the resolution of the figures.
const STORE_INTERVAL: Duration = Duration::from_millis(10);
const API_INTERVAL: Duration = Duration::from_millis(20);
/// Connections that are opened before the fault; later attempts pay for their handshake.
const API_CONNECTIONS: usize = 12;

/// Starts `attempt(n)` every `every`; returns the moment of the first success.
pub async fn first_success<F>(what: &str, every: Duration, attempt: impl Fn(usize) -> F) -> Outcome<Instant>
where
    F: Future<Output = Result<(), String>>,
{
    let (begun, mut ticks, mut running) = (Instant::now(), interval(every), FuturesUnordered::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut started, mut last_error) = (0, "no answer".to_owned());
    while begun.elapsed() < RECOVERY_MAX {
        tokio::select! {
            biased;
            Some(ended) = running.next() => match ended {
                Ok(Ok(())) => return Ok(Instant::now()),
                Ok(Err(error)) => last_error = error,
                Err(_) => {}
            },
            _ = ticks.tick() => {
                running.push(timeout(ATTEMPT_MAX, attempt(started)));
                started += 1;
            }
        }
    }
    Err(Failure::broken(format!("{what}: not within {RECOVERY_MAX:?}: {last_error}")))
}

/// A hedging client of the Kubernetes API.
pub struct ApiClient {
    endpoints: Vec<Endpoint>,
    idle: Mutex<VecDeque<Connection>>,
}

impl ApiClient {
    pub async fn connect(endpoints: Vec<Endpoint>) -> Outcome<Self> {
        let mut idle = VecDeque::new();
        for endpoint in endpoints.iter().cycle().take(API_CONNECTIONS) {
            let mut connection = Connection::new(endpoint);
            connection.get("/version", REQUEST_MAX).await.success().map_err(Failure::Broken)?;
            idle.push_back(connection);
        }
        Ok(Self { endpoints, idle: Mutex::new(idle) })
    }

    /// Sends a write until it is acknowledged, or answered with `done_before`: the code that says that an earlier attempt
    /// has taken effect.
    pub async fn write(&self, method: Method, path: &str, body: &Value, done_before: Option<u16>) -> Outcome<Instant> {
        let (method, idle) = (&method, || self.idle.lock().unwrap_or_else(PoisonError::into_inner));
        first_success(&format!("{method} {path}"), API_INTERVAL, |n| async move {
            let kept = idle().pop_front();
            let mut connection = kept.unwrap_or_else(|| Connection::new(&self.endpoints[n % self.endpoints.len()]));
            let sent = connection.send(method.clone(), path, Some(body), ATTEMPT_MAX).await;
            idle().push_back(connection);
            match sent {
                Sent::Answer { code, .. } if Some(code) == done_before => Ok(()),
                other => other.success().map(drop),
            }
        })
        .await
    }
}

/// A hedging client of the store's members that survive the loss of one.
pub struct StoreClient(Vec<keelstone_chaos_store::EtcdClient>);

impl StoreClient {
    pub async fn connect(machines: &Machines, victim: &str) -> Outcome<Self> {
        let mut members = Vec::new();
        for master in machines.others(victim) {
            let mut member = machines.store(&master)?;
            member
                .status()
                .await
                .ok()
                .ok_or_else(|| Failure::broken(format!("the member {master} does not answer")))?;
            members.push(member);
        }
        Ok(Self(members))
    }

    /// The moment of the first acknowledged put.
    pub async fn put(&self) -> Outcome<Instant> {
        first_success("a put", STORE_INTERVAL, |n| async move {
            let put = pb::PutRequest { key: "failover".into(), value: n.to_string().into(), ..Default::default() };
            let reply = self.0[n % self.0.len()].clone().put(put).await;
            reply.error().map_or(Ok(()), |error| Err(error.to_owned()))
        })
        .await
    }

    /// The moment at which a member first names another leader than `old`, in a later term.
    pub async fn elected_after(&self, old: &StoreLeader) -> Outcome<Instant> {
        first_success("a new leader of the store", STORE_INTERVAL, |n| async move {
            let status = self.0[n % self.0.len()].clone().status().await.ok().ok_or("no answer")?;
            let is_new = ![0, old.member_id].contains(&status.leader) && status.raft_term > old.term;
            is_new.then_some(()).ok_or(format!("the leader is {:x}, in term {}", status.leader, status.raft_term))
        })
        .await
    }
}
