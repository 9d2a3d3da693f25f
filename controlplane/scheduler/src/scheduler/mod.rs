//! The scheduling loop: pops a pod from the queue, picks a node, and binds or preempts in the background.

mod changes;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::BoxFuture,
    stream::{FuturesUnordered, StreamExt},
};
use k8s_openapi::api::{
    core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, PodCondition},
    policy::v1::PodDisruptionBudget,
    storage::v1::StorageClass,
};
use keelstone_client::{Client, EventRecorder, EventType, Object, ObjectRef, Patch, PatchOptions, Subscription};
use keelstone_env::{
    contain,
    fault::{self, Point},
};
use keelstone_runtime::{
    LeaderContext, SharedInformers,
    claims::{SELECTED_NODE, is_bound, of_pod},
};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use crate::{
    bind::{Outcome, bind, nominate},
    cache::Cache,
    claim::bind_claims,
    constants::{BATCH_PODS_MAX, BINDINGS_MAX, DEFAULT_SCHEDULER, OTHERS_SYNC_S_MAX},
    devices::DeviceChanges,
    drivers::DriverChanges,
    evict::{Evictions, now},
    extended::write::discard,
    framework::Plugin,
    meter::Meter,
    owners::OwnerChanges,
    plugins::{choices, left_over, shares, useless},
    pod_info::{PodInfo, nominated_node_of, scheduler_of},
    preemption::Preemption,
    profile::Profile,
    queue::Queue,
    reserve::{Refused, Reservation, free},
    schedule::{Decision, Rankings},
};

/// The pods that this scheduler is responsible for, and its name in events.
#[derive(Clone, Debug)]
pub struct SchedulerConfig {
    /// Pods with this `spec.schedulerName`.
    pub name: String,
    /// The scheduling profiles. If there are any, their names take the place of `name`.
    pub profiles: Vec<Profile>,
}

impl Default for SchedulerConfig {
    fn default() -> Self {
        Self { name: DEFAULT_SCHEDULER.into(), profiles: Vec::new() }
    }
}

/// Assigns pods to nodes until leadership ends. It begins with lists of its own that a quorum confirms, so that
/// what an earlier leader assigned is counted.
pub async fn run(context: LeaderContext, config: SchedulerConfig) {
    let informers = SharedInformers::new(&context.client);
    run_with(context, informers, config).await;
}

/// [`run`] with informers that show all that was written before the term, such as a promoted standby's.
pub async fn run_with(context: LeaderContext, informers: SharedInformers, config: SchedulerConfig) {
    let scheduler = Scheduler::start(context.client, informers, Meter::new(context.metrics), config).await;
    tokio::select! {
        biased;
        () = context.stop.cancelled() => {}
        () = scheduler.run() => {}
    }
}

/// A finished piece of work outside the loop.
enum Done {
    Binding {
        pod: Arc<PodInfo>,
        node: String,
        outcome: Outcome,
        begun: Instant,
        /// The pod's status names the node.
        is_nominated: bool,
        /// The uids and resulting versions of the pod's claims of devices.
        decided: Vec<(String, u64)>,
    },
    /// A preemption has evicted its victims; false if that failed.
    Evictions(Arc<PodInfo>, bool),
    /// The claim or the nominated node of an earlier attempt was taken from the pod.
    Discarded(Arc<PodInfo>),
    Status,
}

/// A scheduling profile at work.
struct Placer {
    recorder: EventRecorder,
    plugins: Vec<Box<dyn Plugin>>,
    preempts: bool,
    rankings: Rankings,
}

struct Scheduler {
    client: Client,
    /// By scheduler name. The queue holds only pods with one of these names.
    placers: BTreeMap<String, Placer>,
    cache: Cache,
    queue: Queue,
    meter: Meter,
    pods: Subscription<Pod>,
    nodes: Subscription<Node>,
    namespaces: Subscription<Namespace>,
    claims: Subscription<PersistentVolumeClaim>,
    volumes: Subscription<PersistentVolume>,
    classes: Subscription<StorageClass>,
    budgets: Subscription<PodDisruptionBudget>,
    owners: OwnerChanges,
    drivers: DriverChanges,
    devices: DeviceChanges,
    work: FuturesUnordered<BoxFuture<'static, Done>>,
    /// The informers stop when this field is dropped.
    _informers: SharedInformers,
}

impl Scheduler {
    async fn start(client: Client, informers: SharedInformers, meter: Meter, config: SchedulerConfig) -> Self {
        let (pods, nodes, namespaces) = (informers.store(), informers.store(), informers.store());
        let (claims, volumes, classes) = (informers.store(), informers.store(), informers.store());
        let (budgets, owners) = (informers.store(), OwnerChanges::of(&informers));
        let (drivers, devices) = (DriverChanges::of(&informers), DeviceChanges::of(&informers));
        tokio::join!(pods.wait_synced(), nodes.wait_synced(), namespaces.wait_synced());
        // An API server of an earlier release has no volumes: pods that need none do not wait for them.
        let others = async {
            tokio::join!(claims.wait_synced(), volumes.wait_synced(), classes.wait_synced(), budgets.wait_synced());
            tokio::join!(owners.wait_synced(), drivers.wait_synced(), devices.wait_synced());
        };
        let _ = tokio::time::timeout(Duration::from_secs(OTHERS_SYNC_S_MAX), others).await;
        let profiles = if config.profiles.is_empty() { vec![Profile::named(&config.name)] } else { config.profiles };
        let placer = |profile: Profile| {
            let (recorder, plugins) = (EventRecorder::new(&client, &profile.name, ""), profile.plugins());
            (profile.name, Placer { recorder, plugins, preempts: profile.preempts, rankings: Rankings::default() })
        };
        Self {
            placers: profiles.into_iter().map(placer).collect(),
            cache: Cache::default(),
            queue: Queue::default(),
            meter,
            pods: pods.subscribe(),
            nodes: nodes.subscribe(),
            namespaces: namespaces.subscribe(),
            claims: claims.subscribe(),
            volumes: volumes.subscribe(),
            classes: classes.subscribe(),
            budgets: budgets.subscribe(),
            owners,
            drivers,
            devices,
            work: FuturesUnordered::new(),
            _informers: informers,
            client,
        }
    }

    fn recorder(&self, pod: &PodInfo) -> &EventRecorder {
        &self.placers[scheduler_of(&pod.pod)].recorder
    }

    fn now(&self) -> Instant {
        self.client.env().now()
    }

    async fn run(mut self) {
        loop {
            fault::pause(Point::SchedulerPick).await;
            self.handle_events();
            for _ in 0..BATCH_PODS_MAX {
                if self.work.len() >= BINDINGS_MAX || !self.schedule_one() {
                    break;
                }
            }
            // While requests are in flight, a pod's binding could overtake the report of its last failure.
            if self.work.is_empty() {
                self.queue.end_a_backoff();
            }
            self.meter.queue(&self.queue);
            let now = self.now();
            if self.work.len() < BINDINGS_MAX && self.queue.has_ready(now) {
                // Lets other tasks run, and collects finished bindings without waiting.
                tokio::task::yield_now().await;
                while let Some(Some(done)) = self.work.next().now_or_never() {
                    self.finish(done);
                }
                continue;
            }
            let wake = self.queue.next_wake();
            tokio::select! {
                biased;
                Some(done) = self.work.next() => self.finish(done),
                change = self.pods.next() => self.pod_changed(change),
                change = self.nodes.next() => self.node_changed(change),
                change = self.namespaces.next() => self.namespace_changed(change),
                change = self.claims.next() => self.claim_changed(change),
                change = self.volumes.next() => self.volume_changed(change),
                change = self.classes.next() => self.class_changed(change),
                change = self.drivers.next() => self.driver_changed(change),
                change = self.devices.next() => self.device_changed(change),
                change = self.budgets.next() => self.budget_changed(change),
                () = sleep_until(wake.unwrap_or(now)), if wake.is_some() => {}
            }
        }
    }

    /// Runs one scheduling cycle; false if no pod is active.
    fn schedule_one(&mut self) -> bool {
        let now = self.now();
        let Some(pod) = self.queue.pop(now) else { return false };
        let Some(placer) = self.placers.get_mut(scheduler_of(&pod.pod)) else { return true };
        // A pod that makes a plugin panic must not keep the others from being placed.
        let (rankings, plugins, snapshot) = (&mut placer.rankings, &placer.plugins, &self.cache.snapshot);
        let decision = contain(|| rankings.schedule(plugins, snapshot, &pod)).unwrap_or_else(|error| {
            tracing::error!(pod = pod.key, %error, "the scheduler failed to decide on a pod");
            placer.rankings = Rankings::default();
            Decision::Nowhere(format!("the scheduler failed: {error}"), Preemption::Useless(String::new()))
        });
        self.meter.decision(self.client.env().now() - now);
        if matches!(decision, Decision::Nowhere(..)) {
            self.meter.attempt(&pod, "unschedulable", self.client.env().now() - now);
        }
        match decision {
            Decision::Node(node) => {
                self.cache.assume(&pod, &node);
                self.assign(pod, node, now);
            }
            Decision::Nowhere(why, _) if !placer.preempts => {
                self.make_room(pod, why, Preemption::Useless(String::new()))
            }
            Decision::Nowhere(why, preemption) => self.make_room(pod, why, preemption),
        }
        true
    }

    /// Starts the binding cycle: binds the pod's volumes, reserves its devices, then binds the pod to its node.
    fn assign(&mut self, pod: Arc<PodInfo>, node: String, begun: Instant) {
        let snapshot = &mut self.cache.snapshot;
        let (choices, shares) = (choices(&pod, snapshot, &node), shares(&pod, snapshot, &node));
        for share in shares.iter().flatten() {
            share.allocation.iter().for_each(|found| snapshot.devices.expect(&share.claim, found.clone()));
        }
        let (client, claims, devices) =
            (self.client.clone(), self.claims.store().clone(), self.devices.claims().clone());
        let assigned = async move {
            let (shares, fault) = shares.map_or_else(|why| (Vec::new(), Some(why)), |shares| (shares, None));
            // The pod may wait long, and an autoscaler must not remove the node meanwhile.
            let is_nominated = !choices.is_empty() || !shares.is_empty();
            if is_nominated && nominated_node_of(&pod.pod) != node {
                nominate(&client, &pod, Some(&node)).await;
            }
            let mut devices = Reservation::new(client.clone(), devices, pod.clone(), shares);
            let bound = match fault {
                Some(why) => Err(why),
                None => bind_claims(&client, &claims, &choices, &node).await,
            };
            let outcome = match bound {
                Ok(()) => match devices.carry_out().await {
                    Ok(()) => bind(client, pod.clone(), node.clone()).await,
                    Err(Refused::NotYet) => Outcome::Waits,
                    Err(Refused::Failed(why)) => Outcome::Failed(why),
                },
                Err(why) => Outcome::Failed(why),
            };
            if let Outcome::Failed(_) = &outcome {
                devices.give_back().await;
            }
            Done::Binding { pod, node, outcome, begun, is_nominated, decided: devices.decided() }
        };
        self.work.push(assigned.boxed());
    }

    /// Handles an unschedulable pod: reports it, and preempts other pods if that helps.
    fn make_room(&mut self, pod: Arc<PodInfo>, why: String, preemption: Preemption) {
        let message = match &preemption {
            Preemption::Useless(none) if none.is_empty() => why,
            preemption => format!("{why} preemption: {preemption}"),
        };
        let snapshot = &mut self.cache.snapshot;
        match preemption {
            Preemption::Wait(_) => {}
            Preemption::Useless(_) => snapshot.withdraw(&pod.key),
            Preemption::Evict { node, victims } => {
                self.meter.preemption(victims.len());
                let outranked = snapshot.nominations().after(&pod, &node);
                outranked.iter().for_each(|other| snapshot.withdraw(&other.key));
                snapshot.nominate(pod.clone(), &node);
                let evictions = Evictions {
                    client: self.client.clone(),
                    recorder: self.recorder(&pod).clone(),
                    scheduler: scheduler_of(&pod.pod).to_owned(),
                    pods: self.pods.store().clone(),
                    pod: pod.clone(),
                    node,
                    victims,
                    outranked,
                };
                self.refuse(&pod, message);
                self.work.push(async move { Done::Evictions(pod, evictions.carry_out().await) }.boxed());
                return;
            }
        }
        if let Some(claim) = useless(&pod, &self.cache.snapshot) {
            let (client, claims, pod) = (self.client.clone(), self.devices.claims().clone(), pod.clone());
            self.work.push(free(client, claims, pod, claim).map(|()| Done::Status).boxed());
        }
        self.refuse(&pod, message);
        let Some(claim) = left_over(&pod, &self.cache.snapshot) else { return self.queue.failed(&pod.key, self.now()) };
        // The pod stays taken meanwhile, so that no decision counts on a claim that is being removed.
        let client = self.client.clone();
        let discarded = async move {
            discard(&client, &pod.pod, claim.name()).await;
            Done::Discarded(pod)
        };
        self.work.push(discarded.boxed());
    }

    fn finish(&mut self, done: Done) {
        let (pod, node, outcome, is_nominated) = match done {
            Done::Binding { pod, node, outcome, begun, is_nominated, decided } => {
                let result = match outcome {
                    Outcome::Bound => "scheduled",
                    Outcome::Waits => "unschedulable",
                    Outcome::Settled | Outcome::Failed(_) => "error",
                };
                self.meter.attempt(&pod, result, self.now() - begun);
                if matches!(outcome, Outcome::Bound) {
                    // The informer may have shown the binding first, and taken the pod out of the queue.
                    let (attempts, first) = self.queue.attempts(&pod.key).unwrap_or((1, begun));
                    self.meter.bound(attempts, self.now() - first);
                }
                decided.iter().for_each(|(uid, version)| self.cache.snapshot.devices.decided(uid, *version));
                (pod, node, outcome, is_nominated)
            }
            Done::Evictions(pod, true) => return self.queue.failed(&pod.key, self.now()),
            Done::Evictions(pod, false) | Done::Discarded(pod) => return self.queue.retry(&pod.key, self.now()),
            Done::Status => return,
        };
        match outcome {
            Outcome::Bound => {
                let message =
                    format!("Successfully assigned {}/{} to {node}", pod.namespace(), Object::name(&*pod.pod));
                self.recorder(&pod).event(&ObjectRef::of(&*pod.pod), EventType::Normal, "Scheduled", message);
                self.queue.remove(&pod.key);
            }
            Outcome::Settled | Outcome::Waits => {
                self.unassume(&pod);
                self.queue.retry(&pod.key, self.now());
            }
            Outcome::Failed(error) => {
                tracing::info!(pod = %pod.key, node, error, "a binding failed");
                let message = format!("assigning the pod to {node} failed: {error}");
                self.recorder(&pod).event(&ObjectRef::of(&*pod.pod), EventType::Warning, "FailedScheduling", message);
                self.unassume(&pod);
                if self.waits_for_volume(&pod, &node) {
                    // The volume ties the pod to this node, so no other pod may take its room meanwhile.
                    self.cache.snapshot.nominate(pod.clone(), &node);
                } else if is_nominated {
                    // The next attempt would prefer the node that has just failed.
                    let client = self.client.clone();
                    let cleared = async move {
                        nominate(&client, &pod, None).await;
                        Done::Discarded(pod)
                    };
                    return self.work.push(cleared.boxed());
                }
                self.queue.retry(&pod.key, self.now());
            }
        }
    }

    /// Whether a volume is still being provisioned for the pod on this node.
    fn waits_for_volume(&self, pod: &PodInfo, node: &str) -> bool {
        let waits = self.pods.store().get(&pod.key).is_some_and(|now| now.uid() == pod.uid() && self.is_ours(&now));
        let names = of_pod(&pod.pod);
        let mut claims = names.iter().filter_map(|name| self.cache.snapshot.storage.claim(pod.namespace(), name));
        waits && claims.any(|claim| !is_bound(claim) && claim.annotation(SELECTED_NODE) == Some(node))
    }

    /// Forgets an assumed pod, and takes its state from the informer again.
    fn unassume(&mut self, pod: &PodInfo) {
        self.cache.forget(pod);
        if let Some(now) = self.pods.store().get(&pod.key) {
            self.set_pod(&now);
        } else {
            self.queue.remove(&pod.key);
        }
        self.queue.cluster_changed(self.now());
    }

    /// Reports an unschedulable pod: a `FailedScheduling` event, the condition `PodScheduled`, and its nominated node.
    fn refuse(&mut self, pod: &PodInfo, message: String) {
        let reference = ObjectRef::of(&*pod.pod);
        self.recorder(pod).event(&reference, EventType::Warning, "FailedScheduling", message.clone());
        let old = pod.pod.status.iter().flat_map(|s| s.conditions.iter().flatten()).find(|c| c.type_ == "PodScheduled");
        let nominated = self.cache.snapshot.nominations().node_of(&pod.key);
        let is_same = nominated.map_or("", String::as_str) == nominated_node_of(&pod.pod);
        if is_same && old.is_some_and(|c| c.status == "False" && c.message.as_deref() == Some(&message)) {
            return;
        }
        let unchanged = old.filter(|c| c.status == "False").and_then(|c| c.last_transition_time.clone());
        let condition = PodCondition {
            type_: "PodScheduled".into(),
            status: "False".into(),
            reason: Some("Unschedulable".into()),
            message: Some(message),
            last_transition_time: Some(unchanged.unwrap_or_else(|| now(self.client.env()))),
            observed_generation: pod.pod.metadata.generation,
            ..PodCondition::default()
        };
        let patch = Patch::Strategic(json!({
            "metadata": {"uid": pod.uid()},
            "status": {"conditions": [condition], "nominatedNodeName": nominated},
        }));
        let api = self.client.namespaced::<Pod>(pod.namespace());
        let name = Object::name(&*pod.pod).to_owned();
        self.work.push(
            async move {
                match api.patch_status(&name, &patch, &PatchOptions::default()).await {
                    Ok(_) => {}
                    Err(error) if error.is_not_found() || error.is_conflict() => {}
                    Err(error) => tracing::debug!(pod = name, %error, "a pod's condition could not be written"),
                }
                Done::Status
            }
            .boxed(),
        );
    }
}
