//! Traffic during the faults, and its checks: no acknowledged write is lost, and a Deployment whose pods are deleted all
//! the time never has more than its replicas, at any revision of the store.

use std::{collections::BTreeSet, time::Duration};

use http::Method;
use keelstone_etcd_api::pb;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint},
    machines::{
        Machines,
        workload::{PROBE, REPLICAS, collection, create, deployment, deployments, name_of, pod, replicas_of},
    },
    story::items,
    writer::Writer,
};

/// The Deployment whose pods are deleted.
const CHURN: &str = "churn";
const DELETE_INTERVAL: Duration = Duration::from_millis(200);
/// A request that takes longer has gone to a frozen master.
const DELETE_MAX: Duration = Duration::from_secs(2);
/// With fewer replacements the bound was not put to the test.
const REPLACEMENTS_MIN: usize = 20;

pub struct Traffic {
    writer: Writer,
    deleter: JoinSet<()>,
    /// The keys of the Deployment's pods at the start, and the revision at which they were read.
    pods: BTreeSet<Vec<u8>>,
    revision: i64,
}

/// The store's key of a pod, or the beginning of such keys.
fn key(name: &str) -> Vec<u8> {
    format!("/registry/core/pods/{PROBE}/{name}").into_bytes()
}

impl Traffic {
    pub async fn start(machines: &Machines) -> Outcome<Self> {
        let api = &machines.balancer;
        create(api, &deployments(), &deployment(CHURN, REPLICAS)).await?;
        // '.' follows '-'.
        let (key, range_end) = (key(&format!("{CHURN}-")), key(&format!("{CHURN}.")));
        let range = pb::RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
        let read = machines.store(&machines.masters[0])?.range(range).await.ok();
        let read = read.ok_or_else(|| Failure::broken("the store does not answer"))?;
        let mut deleter = JoinSet::new();
        deleter.spawn(delete_forever(api.clone()));
        let (pods, revision) =
            (read.kvs.iter().map(|kv| kv.key.to_vec()).collect(), read.header.map_or(0, |h| h.revision));
        Ok(Self { writer: Writer::start(api, PROBE), deleter, pods, revision })
    }

    /// Returns a sentence about what was checked.
    pub async fn stop_and_check(mut self, machines: &Machines) -> Outcome<String> {
        self.deleter.shutdown().await;
        let replaced = self.replay(machines).await?;
        if replaced < REPLACEMENTS_MIN {
            return Err(Failure::broken(format!("the controllers have replaced only {replaced} pods")));
        }
        let written =
            self.writer.stop_and_verify(&machines.balancer).await.map_err(Failure::Broken)?.acknowledged.len();
        Ok(format!(
            "all {written} acknowledged writes are there; {replaced} pods were replaced, and never more than {REPLICAS} existed"
        ))
    }

    /// Replays the store's history of pods up to a pod that marks its end; returns the number of replacements.
    async fn replay(&mut self, machines: &Machines) -> Outcome<usize> {
        let end = format!("end-{}", self.revision);
        create(&machines.balancer, &collection("pods"), &pod(&end)).await?;
        let (first, last, start_revision) = (key(""), key("~"), self.revision + 1);
        let watch =
            pb::WatchCreateRequest { key: first.into(), range_end: last.into(), start_revision, ..Default::default() };
        let mut history = machines.store(&machines.masters[0])?.watch(watch).await.map_err(Failure::Broken)?;
        let mut replaced = 0;
        while let Ok(Ok(Some(answer))) = timeout(REQUEST_MAX, history.message()).await {
            for kv in answer.events.into_iter().filter_map(|event| event.kv) {
                if kv.key == key(&end) {
                    return Ok(replaced);
                }
                // The event of a deletion has no version.
                if kv.version == 0 {
                    self.pods.remove(&kv.key[..]);
                } else if kv.key.starts_with(&key(&format!("{CHURN}-"))) && self.pods.insert(kv.key.to_vec()) {
                    replaced += 1;
                }
                if self.pods.len() > REPLICAS {
                    let (count, revision) = (self.pods.len(), kv.mod_revision);
                    return Err(Failure::broken(format!(
                        "{CHURN} has {count} pods of {REPLICAS} at revision {revision}"
                    )));
                }
            }
        }
        Err(Failure::impossible(format!("the store's history since revision {} cannot be read", self.revision)))
    }
}

async fn delete_forever(api: Endpoint) {
    let mut connection = Connection::new(&api);
    loop {
        sleep(DELETE_INTERVAL).await;
        // Requests fail during the faults.
        drop(delete_one_replica(&mut connection, CHURN).await);
    }
}

pub async fn delete_one_replica(connection: &mut Connection, deployment: &str) -> Result<(), String> {
    let list = connection.get(&replicas_of(deployment), DELETE_MAX).await.success()?;
    let name = items(&list).next().map(name_of).ok_or("there is no replica")?;
    connection
        .send(Method::DELETE, &format!("{}/{name}", collection("pods")), None, DELETE_MAX)
        .await
        .success()
        .map(drop)
}
