use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node};
use keelstone_client::{
    CancellationToken, Client, EventRecorder, EventType, Object, ObjectRef, Store, StoreEvent, Subscription,
};
use keelstone_runtime::SharedInformers;
use tokio::{
    sync::Semaphore,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    dial::{self, Attempts},
    plan::{self, UNREACHABLE},
    probes::{Dial, Observed, Outcome, Probes},
};
use crate::{
    common::clock,
    constants::{PROBE_INTERVAL_MS, PROBE_REPEATS_MAX, PROBE_STEP_MS, PROBE_WRITE_RETRY_MS, REQUESTS_PER_KEY_MAX},
    node_lifecycle::{LEASES, NodeLifecycleConfig, plan::condition},
};

/// Probes the nodes and keeps their condition [`UNREACHABLE`].
pub struct NodeReachability {
    client: Client,
    nodes: Store<Node>,
    leases: Store<Lease>,
    events: EventRecorder,
    interval: Duration,
}

impl NodeReachability {
    pub fn new(client: &Client, informers: &SharedInformers, config: &NodeLifecycleConfig) -> Self {
        let client = client.named("node-controller");
        Self {
            events: EventRecorder::new(&client, "node-controller", ""),
            nodes: informers.store(),
            leases: informers.store(),
            interval: config.monitor_period.min(Duration::from_millis(PROBE_INTERVAL_MS)),
            client,
        }
    }

    /// Runs until `stop`; dropping the future stops at once.
    pub async fn run(self, stop: &CancellationToken) {
        stop.run_until_cancelled(self.probe_forever()).await;
    }

    async fn probe_forever(&self) {
        futures::join!(self.nodes.wait_synced(), self.leases.wait_synced());
        let env = self.client.env();
        let (mut nodes, mut leases) = (self.nodes.subscribe(), self.leases.subscribe());
        let mut probes = Probes::new(self.interval);
        let (mut dials, mut writes) = (FuturesUnordered::new(), FuturesUnordered::new());
        // Bounded, because each of these follows a dial that has had its place for the whole time-out.
        let mut late = FuturesUnordered::new();
        let repeats = Arc::new(Semaphore::new(PROBE_REPEATS_MAX));
        let mut writing = BTreeSet::<String>::new();
        let mut steps = interval(Duration::from_millis(PROBE_STEP_MS));
        steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(ended) = dials.next() => {
                    // A dial's task fails only when the process ends.
                    let Ok((dial, (outcome, open))): Result<(Dial, (Outcome, Option<Attempts>)), _> = ended else { return };
                    probes.dialled(&dial, outcome, env.now());
                    if let Some(open) = open {
                        late.push(async move { (dial, open.late_outcome().await) });
                    }
                }
                Some((dial, outcome)) = late.next() => probes.answered_late(&dial, outcome),
                Some(node) = writes.next() => drop(writing.remove(&node)),
                _ = steps.tick() => {
                    self.follow(&mut nodes, |node| Some(node.name()), &mut probes);
                    self.follow(&mut leases, |lease| (lease.namespace() == LEASES).then(|| lease.name()), &mut probes);
                    for dial in probes.step(env.now(), |since| clock::counted_from(&self.client, since)) {
                        // In a task of its own, so that busy controllers do not use up its time.
                        let outcome = dial::dial(env.clone(), dial.address, dial.is_decisive.then(|| repeats.clone()));
                        dials.push(env.spawn(async move { (dial, outcome.await) }));
                    }
                    for (node, unreachable) in probes.outdated() {
                        if writing.len() < REQUESTS_PER_KEY_MAX && writing.insert(node.to_owned()) {
                            writes.push(self.write(node.to_owned(), unreachable));
                        }
                    }
                }
            }
        }
    }

    /// Tells `probes` of the nodes that the waiting changes concern.
    fn follow<T: Object>(&self, changes: &mut Subscription<T>, node_of: fn(&T) -> Option<&str>, probes: &mut Probes) {
        while let Some(change) = changes.try_next() {
            match change {
                StoreEvent::Added(object) | StoreEvent::Updated { new: object, .. } | StoreEvent::Deleted(object) => {
                    let Some(name) = node_of(&object) else { continue };
                    match self.nodes.get(name) {
                        Some(node) => self.observe(&node, probes),
                        None => probes.forget(name),
                    }
                }
                StoreEvent::Resync => {
                    probes.retain(|name| self.nodes.get(name).is_some());
                    self.nodes.list().iter().for_each(|node| self.observe(node, probes));
                }
            }
        }
    }

    fn observe(&self, node: &Node, probes: &mut Probes) {
        let lease = self.leases.get_in(LEASES, node.name());
        let renewed = lease.and_then(|lease| Some(lease.spec.as_ref()?.renew_time.as_ref()?.0));
        let observed = Observed {
            address: plan::address(node),
            heartbeat: [renewed, plan::reported(node).map(|time| time.0)],
            condition: condition(node, UNREACHABLE).map(|_| plan::is_unreachable(node)),
        };
        probes.observe(node.name(), observed, self.client.env().now());
    }

    /// Sets or removes the condition, and returns the node's name. A write that fails is planned again.
    async fn write(&self, name: String, unreachable: bool) -> String {
        let Some(node) = self.nodes.get(&name) else { return name };
        let status = Some(plan::status(&node, unreachable, clock::now(self.client.env())));
        if status == node.status {
            return name;
        }
        match self.client.resource::<Node>().update_status(&Node { status, ..Arc::unwrap_or_clone(node) }).await {
            Ok(node) => self.announce(&node, unreachable),
            Err(error) if error.is_conflict() || error.is_not_found() => {}
            Err(error) => {
                tracing::info!(node = name, %error, "the node's reachability could not be written and will be retried");
                sleep(Duration::from_millis(PROBE_WRITE_RETRY_MS)).await;
            }
        }
        name
    }

    fn announce(&self, node: &Node, unreachable: bool) {
        let (kind, reason, what) = match unreachable {
            true => (EventType::Warning, "NodeUnreachable", "does not answer: Services avoid its pods"),
            false => (EventType::Normal, "NodeReachable", "answers again"),
        };
        tracing::info!(node = node.name(), "the node {what}");
        // As in Kubernetes, events about nodes carry the name in place of the uid.
        let about = ObjectRef { uid: node.name().to_owned(), namespace: String::new(), ..ObjectRef::of(node) };
        self.events.event(&about, kind, reason, format!("Node {} {what}", node.name()));
    }
}
