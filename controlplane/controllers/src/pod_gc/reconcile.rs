use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::{Node, Pod};
use keelstone_client::{CancellationToken, Client, ClientResult, DeleteOptions, Object, Store};
use keelstone_env::{
    bug::{self, Bug},
    contained,
};
use keelstone_runtime::SharedInformers;
use tokio::time::Instant;

use super::plan;
use crate::{
    common::{clock, evict, pods},
    node_lifecycle::plan::{Ready, ready},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodGcConfig {
    pub period: Duration,
    /// A node must have been missing for this long before its pods are removed.
    pub quarantine: Duration,
    /// Finished pods above this number are removed; 0 keeps all.
    pub finished_max: usize,
}

impl Default for PodGcConfig {
    fn default() -> Self {
        Self { period: Duration::from_secs(20), quarantine: Duration::from_secs(40), finished_max: 12_500 }
    }
}

/// Removes pods that no other part removes.
pub struct PodGc {
    client: Client,
    pods: Store<Pod>,
    nodes: Store<Node>,
    config: PodGcConfig,
    missing: BTreeMap<String, Instant>,
}

impl PodGc {
    pub fn new(client: &Client, informers: &SharedInformers, config: PodGcConfig) -> Self {
        let client = client.named("pod-garbage-collector");
        Self { client, pods: informers.store(), nodes: informers.store(), config, missing: BTreeMap::new() }
    }

    /// Runs until `stop`; dropping the future stops at once.
    pub async fn run(mut self, stop: &CancellationToken) {
        futures::join!(self.pods.wait_synced(), self.nodes.wait_synced());
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = tokio::time::sleep(self.config.period) => {}
            }
            if let Err(error) = contained(self.collect()).await {
                tracing::error!(%error, "the pods could not be checked");
            }
        }
    }

    async fn collect(&mut self) {
        let all = self.pods.list();
        let mut gone = self.gone(&all).await;
        if bug::planted(Bug::SilentForGone) {
            gone.extend(self.nodes.list().iter().filter(|node| ready(node) != Ready::True).map(|node| node.key()));
        }
        let finished_max = if self.config.finished_max == 0 { usize::MAX } else { self.config.finished_max };
        let unserved = plan::unserved_nodes(&self.nodes.list());
        let plan = plan::plan(&all, &gone, &unserved, finished_max);
        for pod in plan.finished.iter().chain(&plan.orphaned).chain(&plan.unscheduled).chain(&plan.unserved) {
            if let Err(error) = self.remove(pod, gone.contains(pods::node_name(pod))).await {
                tracing::info!(pod = pod.key(), %error, "a pod could not be removed");
            }
        }
    }

    /// The nodes that have been missing for the quarantine, and are missing when read past the cache.
    async fn gone(&mut self, all: &[Arc<Pod>]) -> BTreeSet<String> {
        let present: BTreeSet<String> = self.nodes.list().iter().map(|node| node.name().to_owned()).collect();
        let missing = plan::missing_nodes(all, &present);
        let now = self.client.env().now();
        self.missing.retain(|name, _| missing.contains(name));
        let mut gone = BTreeSet::new();
        for name in missing {
            let since = *self.missing.entry(name.clone()).or_insert(now);
            if now < clock::counted_from(&self.client, since) + self.config.quarantine {
                continue;
            }
            match self.client.resource::<Node>().get_opt(&name).await {
                Ok(None) => drop(gone.insert(name)),
                Ok(Some(_)) => {}
                Err(error) => tracing::info!(node = name, %error, "the node of a pod could not be read"),
            }
        }
        gone
    }

    async fn remove(&self, pod: &Arc<Pod>, is_orphaned: bool) -> ClientResult<()> {
        let api = self.client.namespaced::<Pod>(pod.namespace());
        // Also a pod without a node: its Job may wait to see it end.
        if let Some(failed) = plan::failed(pod, is_orphaned, clock::now(self.client.env())) {
            match evict::patch_conditions(&self.client, &failed).await {
                Err(error) if error.is_not_found() => return Ok(()),
                marked => marked?,
            }
        }
        match api.delete(pod.name(), &DeleteOptions::uid(pod.uid()).grace_period_s(0)).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }
}
