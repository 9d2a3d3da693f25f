use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream};
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{Node, Pod, Taint},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use keelstone_client::{
    CancellationToken, Client, ClientError, ClientResult, EventRecorder, EventType, Object, ObjectRef, Patch,
    PatchOptions, Store, StoreEvent,
};
use keelstone_env::{
    contained,
    fault::{self, Point},
};
use keelstone_runtime::SharedInformers;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    plan::{self, Eviction, Ready},
    zones::{self, Count, Limiter, Rates, State},
};
use crate::{
    common::{clock, evict, pods},
    constants::{NODE_NEW_S_MAX, REQUESTS_PER_KEY_MAX},
    node_reachability,
};

/// The label of a node that says nothing about the health of its zone, such as one on a master's machine.
const UNCOUNTED: &str = "node.kubernetes.io/exclude-disruption";

/// The namespace of the nodes' leases.
pub(crate) const LEASES: &str = "kube-node-lease";

#[derive(Clone, Debug, PartialEq)]
pub struct NodeLifecycleConfig {
    /// The interval at which all nodes are checked.
    pub monitor_period: Duration,
    /// A node without a sign of life for this long is unreachable.
    pub grace_period: Duration,
    /// The grace period of a node that has never reported.
    pub startup_grace_period: Duration,
    pub rates: Rates,
}

impl Default for NodeLifecycleConfig {
    fn default() -> Self {
        Self {
            monitor_period: Duration::from_secs(5),
            grace_period: Duration::from_secs(50),
            startup_grace_period: Duration::from_secs(60),
            rates: Rates::default(),
        }
    }
}

/// The newest signs of life of a node, and when THIS process saw them change. The times that nodes write are
/// never compared with any clock.
struct NodeHeartbeat {
    lease: Option<MicroTime>,
    heartbeat: Vec<(String, Option<Time>)>,
    at: Instant,
}

/// Watches over nodes: leases and status reports keep them ready.
pub struct NodeLifecycle {
    client: Client,
    nodes: Store<Node>,
    leases: Store<Lease>,
    pods: Store<Pod>,
    config: NodeLifecycleConfig,
    events: EventRecorder,
    heartbeats: BTreeMap<String, NodeHeartbeat>,
    limiters: BTreeMap<String, Limiter>,
    suspended: bool,
}

impl NodeLifecycle {
    pub fn new(client: &Client, informers: &SharedInformers, config: NodeLifecycleConfig) -> Self {
        let client = client.named("node-controller");
        let pods = informers.store::<Pod>();
        pods::add_indexes(&pods);
        Self {
            events: EventRecorder::new(&client, "node-controller", ""),
            nodes: informers.store(),
            leases: informers.store(),
            pods,
            config,
            heartbeats: BTreeMap::new(),
            limiters: BTreeMap::new(),
            suspended: false,
            client,
        }
    }

    /// Runs until `stop`; dropping the future stops at once.
    pub async fn run(mut self, stop: &CancellationToken) {
        futures::join!(self.nodes.wait_synced(), self.leases.wait_synced(), self.pods.wait_synced());
        let mut changes = self.nodes.subscribe();
        let mut ticks = tokio::time::interval(self.config.monitor_period);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let change = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = ticks.tick() => None,
                change = changes.next() => Some(change),
            };
            // Work that fails now is retried at the next check of all nodes.
            if let Err(error) = contained(self.handle(change)).await {
                tracing::error!(%error, "the nodes could not be checked");
            }
        }
    }

    /// Handles a node's change, or checks all nodes.
    async fn handle(&mut self, change: Option<StoreEvent<Node>>) {
        match change {
            None => self.monitor().await,
            Some(StoreEvent::Added(node)) => self.node_changed(None, &node).await,
            Some(StoreEvent::Updated { old, new }) => self.node_changed(Some(&old), &new).await,
            Some(StoreEvent::Deleted(node)) => {
                self.report(&node, "RemovingNode", &format!("Removing Node {} from Controller", node.name()));
            }
            Some(StoreEvent::Resync) => {}
        }
    }

    fn report(&self, node: &Node, reason: &str, what: &str) {
        self.events.normal(node, reason, format!("Node {} event: {what}", node.name()));
    }

    /// Acts at once on a node's own report; everything else waits for the next check of all nodes.
    async fn node_changed(&mut self, old: Option<&Node>, node: &Node) {
        let newest = self.nodes.get(node.name());
        if newest.is_none_or(|newest| newest.resource_version() != node.resource_version()) {
            return;
        }
        if wants_eviction(node) {
            // Whether the node may be tainted for eviction depends on all other nodes.
            self.evict().await;
        } else {
            let eviction = if self.suspended { Eviction::Suspended } else { Eviction::Hold };
            if let Some(taints) = plan::taints(node, eviction, clock::now(self.client.env())) {
                self.write_taints(node, taints).await;
            }
        }
        let was_ready = old.is_some_and(|old| plan::ready(old) == Ready::True);
        if was_ready && plan::ready(node) == Ready::False {
            self.mark_pods(node).await;
        }
    }

    /// Checks the heartbeats of all nodes.
    async fn monitor(&mut self) {
        fault::pause(Point::NodeMonitor).await;
        let nodes = self.nodes.list();
        let present: BTreeSet<&str> = nodes.iter().map(|node| node.name()).collect();
        self.heartbeats.retain(|name, _| present.contains(name.as_str()));
        let now = clock::now(self.client.env());
        for node in nodes.iter().filter(|node| !self.heartbeats.contains_key(node.name())) {
            if clock::age(node.metadata.creation_timestamp.as_ref(), now).as_secs() <= NODE_NEW_S_MAX {
                self.report(node, "RegisteredNode", &format!("Registered Node {} in Controller", node.name()));
            }
        }
        let silent: Vec<Arc<Node>> = nodes.iter().filter(|node| self.is_silent(node)).cloned().collect();
        let mut checks: Vec<BoxFuture<'_, _>> = Vec::new();
        for node in &silent {
            checks.push(self.lost(node).map(move |lost| (lost, node)).boxed());
        }
        let checked: Vec<_> = stream::iter(checks).buffer_unordered(REQUESTS_PER_KEY_MAX).collect().await;
        for (lost, node) in checked {
            match lost {
                Ok(None) => {}
                Ok(Some(heartbeats)) => drop(self.heartbeats.insert(node.name().to_owned(), heartbeats)),
                Err(error) => self.log(node, "could not mark the node as unreachable", &error),
            }
        }
        self.evict().await;
    }

    /// Whether the node has given no new sign of life for its grace period.
    fn is_silent(&mut self, node: &Node) -> bool {
        let now = self.client.env().now();
        let lease = self.leases.get_in(LEASES, node.name());
        let newest = signs(node, lease.as_deref(), now);
        let heartbeats =
            self.heartbeats.entry(node.name().to_owned()).or_insert_with(|| signs(node, lease.as_deref(), now));
        if heartbeats.lease != newest.lease || heartbeats.heartbeat != newest.heartbeat {
            *heartbeats = newest;
        }
        let grace = match plan::ready(node) {
            Ready::Missing => self.config.startup_grace_period,
            _ => self.config.grace_period,
        };
        now > clock::counted_from(&self.client, heartbeats.at) + clock::wait_for_others(&self.client, grace)
    }

    /// Marks a silent node, unless its lease or status, read past the cache, shows that it lives; those newer
    /// signs are returned then.
    async fn lost(&self, node: &Node) -> ClientResult<Option<NodeHeartbeat>> {
        if plan::unknown_status(node, clock::now(self.client.env())).is_some() {
            let live = self.client.resource::<Node>().get_opt(node.name()).await?;
            let lease = self.client.namespaced::<Lease>(LEASES).get_opt(node.name()).await?;
            let Some(live) = live.filter(|live| live.uid() == node.uid()) else { return Ok(None) };
            let newest = signs(&live, lease.as_ref(), self.client.env().now());
            let known = self.heartbeats.get(node.name());
            if known
                .is_none_or(|heartbeats| heartbeats.lease != newest.lease || heartbeats.heartbeat != newest.heartbeat)
            {
                return Ok(Some(newest));
            }
            self.mark_unknown(&live).await?;
        }
        self.mark_pods(node).await;
        Ok(None)
    }

    async fn mark_unknown(&self, node: &Node) -> ClientResult<()> {
        let Some(status) = plan::unknown_status(node, clock::now(self.client.env())) else { return Ok(()) };
        let was_ready = plan::ready(node) == Ready::True;
        let changed = Node { status: Some(status), ..node.clone() };
        self.client.resource::<Node>().update_status(&changed).await?;
        if was_ready {
            tracing::info!(node = node.name(), "the node has stopped reporting");
            let text = format!("Node {} status is now: NodeNotReady", node.name());
            // As in Kubernetes, events about nodes carry the name in place of the uid.
            let about = ObjectRef { uid: node.name().to_owned(), namespace: String::new(), ..ObjectRef::of(node) };
            self.events.event(&about, EventType::Normal, "NodeNotReady", text);
        }
        Ok(())
    }

    /// The ready pods of a node that is not are not ready either, so that nothing is sent to them.
    async fn mark_pods(&self, node: &Node) {
        let now = clock::now(self.client.env());
        let pods = self.pods.by_index(pods::BY_NODE, node.name());
        let changed = pods.iter().filter_map(|pod| plan::not_ready(pod, now));
        let calls: Vec<_> = changed.map(|pod| self.mark_pod(pod).boxed()).collect();
        stream::iter(calls).buffer_unordered(REQUESTS_PER_KEY_MAX).collect::<()>().await;
    }

    async fn mark_pod(&self, pod: Pod) {
        match evict::patch_conditions(&self.client, &pod).await {
            Ok(()) => self.events.warning(&pod, "NodeNotReady", "Node is not ready"),
            Err(error) if error.is_not_found() => {}
            Err(error) => tracing::info!(pod = pod.key(), %error, "a pod could not be marked as not ready"),
        }
    }

    /// Taints nodes for eviction, no faster than the rates of their zones allow.
    async fn evict(&mut self) {
        let nodes = self.nodes.list();
        let mut counts: BTreeMap<String, Count> = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.label(UNCOUNTED).is_none()) {
            let count = counts.entry(zones::of(node)).or_default();
            match plan::ready(node) {
                Ready::True => count.ready += 1,
                _ => count.not_ready += 1,
            }
        }
        let rates = self.config.rates.clone();
        let suspended = !counts.is_empty() && counts.values().all(|count| count.state(&rates) == State::Full);
        if suspended != self.suspended {
            tracing::info!(suspended, "no node is ready: evictions are suspended while that is so");
            self.suspended = suspended;
            if !suspended {
                // A node that was cut off has had no chance to report.
                let now = self.client.env().now();
                self.heartbeats.values_mut().for_each(|heartbeats| heartbeats.at = now);
            }
        }
        let now = self.client.env().now();
        let mut decided = Vec::new();
        for node in &nodes {
            let zone = zones::of(node);
            let eviction = if suspended {
                Eviction::Suspended
            } else if wants_eviction(node) {
                let rate = counts.get(&zone).map_or(rates.normal, |count| count.rate(&rates));
                match self.limiters.entry(zone).or_default().allow(now, rate) {
                    true => Eviction::Allowed,
                    false => Eviction::Hold,
                }
            } else {
                Eviction::Hold
            };
            decided.extend(plan::taints(node, eviction, clock::now(self.client.env())).map(|taints| (node, taints)));
        }
        // Thousands of nodes may join at once, and take no pod until their taint is gone.
        let writes: Vec<_> =
            decided.into_iter().map(|(node, taints)| self.write_taints(node, taints).boxed()).collect();
        stream::iter(writes).buffer_unordered(REQUESTS_PER_KEY_MAX).collect::<()>().await;
    }

    async fn write_taints(&self, node: &Node, taints: Vec<Taint>) {
        let taints = if taints.is_empty() { Value::Null } else { json!(taints) };
        let patch = Patch::Merge(json!({
            "metadata": {"uid": node.uid(), "resourceVersion": node.resource_version()}, "spec": {"taints": taints},
        }));
        match self.client.resource::<Node>().patch(node.name(), &patch, &PatchOptions::default()).await {
            Ok(_) => {}
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(error) => self.log(node, "could not taint the node", &error),
        }
    }

    fn log(&self, node: &Node, what: &str, error: &ClientError) {
        tracing::info!(node = node.name(), %error, "{what}");
    }
}

/// A node that is to be tainted with NoExecute and is not yet.
fn wants_eviction(node: &Node) -> bool {
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_ref());
    let has = |key: &str| taints.into_iter().flatten().any(|t| t.key == key && t.effect == plan::NO_EXECUTE);
    plan::eviction_taint(node).is_some() && !has(plan::NOT_READY) && !has(plan::UNREACHABLE)
}

/// The signs of life that change whenever a node reports. Writes of others to its status do not change them: a
/// heartbeat has a time of its own.
fn signs(node: &Node, lease: Option<&Lease>, at: Instant) -> NodeHeartbeat {
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let conditions = conditions.filter(|condition| condition.type_ != node_reachability::plan::UNREACHABLE);
    let heartbeat =
        conditions.map(|condition| (condition.type_.clone(), condition.last_heartbeat_time.clone())).collect();
    let lease = lease.and_then(|lease| lease.spec.as_ref()?.renew_time.clone());
    NodeHeartbeat { lease, heartbeat, at }
}
