//! Observes from a surviving master how a lost holder's Lease is taken over, and when the successor first acts.

use std::time::{Duration, Instant};

use http::Method;
use keelstone_chaos_cluster::revision;
use serde_json::{Value, json};

use super::{
    hedge::ApiClient,
    lease::{self, SCHEDULER, host_of},
    watch::Watch,
    workload::{PROBE, collection, is_bound, name_of, pod, replicas_of},
};
use crate::{
    failure::{Failure, Outcome},
    http_client::Endpoint,
};

/// Connections and watches for one Lease, opened before the fault.
pub struct Observer {
    lease: &'static str,
    victim: String,
    client: ApiClient,
    leases: Watch,
    pods: Watch,
}

pub struct Takeover {
    /// The new holder's host.
    pub successor: String,
    /// From the old holder's last renewal to the acquisition.
    pub waited: Duration,
    /// When the write that gave the successor work was acknowledged: a new pod, or the deletion of a replica.
    pub asked: Instant,
    pub lease_taken: Instant,
    /// When that pod was bound, or that replica replaced.
    pub acted: Instant,
}

impl Observer {
    /// Fails unless `victim` holds the Lease.
    pub async fn open(survivors: Vec<Endpoint>, lease: &'static str, victim: &str) -> Outcome<Self> {
        let leases = Watch::open(&survivors[0], lease::path(lease)).await?;
        if leases.listed.first().map(host_of) != Some(victim) {
            return Err(Failure::broken(format!("{victim} lost the Lease {lease} before the fault")));
        }
        let selector = if lease == SCHEDULER { "single" } else { PROBE };
        let pods = Watch::open(&survivors[0], replicas_of(selector)).await?;
        Ok(Self { lease, victim: victim.to_owned(), client: ApiClient::connect(survivors).await?, leases, pods })
    }

    /// Call this right after the fault. Fails if the work was not done by a successor: the fault has missed then.
    pub async fn observe(mut self) -> Outcome<Takeover> {
        let known: Vec<String> = self.pods.listed.iter().map(|pod| name_of(pod).to_owned()).collect();
        let (is_scheduler, pods) = (self.lease == SCHEDULER, collection("pods"));
        let ask = async {
            if is_scheduler {
                let mut single = pod(&format!("single-{}", known.len()));
                single["metadata"]["labels"] = json!({"app": "single"});
                return self.client.write(Method::POST, &pods, &single, Some(409)).await;
            }
            let replica = known.first().ok_or_else(|| Failure::broken("there is no replica to delete"))?;
            self.client.write(Method::DELETE, &format!("{pods}/{replica}"), &json!({}), Some(404)).await
        };
        let mut last_renewal = self.leases.listed[0].clone();
        let take = self.leases.until("another holder takes the Lease", |lease| {
            if host_of(lease) == self.victim {
                last_renewal = lease.clone();
            }
            !["", &self.victim].contains(&host_of(lease))
        });
        let is_done = |pod: &Value| !known.iter().any(|name| name == name_of(pod)) && (!is_scheduler || is_bound(pod));
        let act = self.pods.until(if is_scheduler { "the pod is bound" } else { "the replica is replaced" }, is_done);
        let (asked, (lease, lease_taken), (pod, acted)) = tokio::try_join!(ask, take, act)?;
        if revision(&pod) < revision(&lease) {
            return Err(Failure::broken(format!(
                "{} was written before the Lease {} was taken",
                name_of(&pod),
                self.lease
            )));
        }
        let waited =
            lease::waited(&last_renewal, &lease).ok_or_else(|| Failure::broken(format!("no times in {lease}")))?;
        Ok(Takeover { successor: host_of(&lease).to_owned(), waited, asked, lease_taken, acted })
    }
}
