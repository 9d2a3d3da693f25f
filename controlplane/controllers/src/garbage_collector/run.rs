use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use keelstone_client::{CancellationToken, Client, EventRecorder, Informer, InformerOptions, Object, StoreEvent};
use keelstone_env::{
    bug::{self, Bug},
    contained,
    fault::{self, Point},
};
use keelstone_machinery::gvk::{GroupKind, GroupVersionResource};
use keelstone_runtime::{Metrics, ReconcileError, SharedInformers, WorkQueue, Yielder};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::{
    collector::Collector,
    definitions::{Definition, DeletedKinds, group_kind, is_of_kind},
    graph::{Graph, Kind},
    plan,
};
use crate::{
    common::{
        discovery::{self, ServedResource},
        outline::Outline,
    },
    constants::{COLLECTOR_WORKERS, DISCOVERY_AFTER_DEFINITION_MS, DISCOVERY_S, SYNC_S_MAX},
};

/// Follows every kind that the API serves and collects the objects whose owners are gone.
pub struct GarbageCollector {
    informers: SharedInformers,
    definition_changed: Notify,
    collector: Collector,
}

impl GarbageCollector {
    pub fn new(client: &Client, informers: &SharedInformers) -> Self {
        let client = client.named("generic-garbage-collector");
        let queue = WorkQueue::new(client.env());
        let collector = Collector {
            events: EventRecorder::new(&client, "garbage-collector-controller", ""),
            graph: Graph::default(),
            deleted: DeletedKinds::default(),
            queue,
            absent: Mutex::default(),
            reported: Mutex::default(),
            client,
        };
        Self { informers: informers.clone(), definition_changed: Notify::new(), collector }
    }

    /// Shows its queue in the metrics.
    pub fn measured(self, metrics: &Metrics) -> Self {
        self.collector.queue.measure(metrics, "garbage_collector_attempt_to_delete");
        self
    }

    /// Runs until `stop`; dropping the future stops at once.
    pub async fn run(self, stop: &CancellationToken) {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = self.follow_definitions() => {}
            () = self.work() => {}
        }
    }

    /// The watch of a custom kind may end before it has told of the last deletions, and a kind may come and go between
    /// two discoveries. So the deletion of a definition stands for the deletions of all its objects.
    async fn follow_definitions(&self) {
        let informer = Informer::spawn(Definition::api(self.informers.client()), InformerOptions::default());
        let mut changes = informer.store().subscribe();
        loop {
            match changes.next().await {
                StoreEvent::Added(new) | StoreEvent::Updated { new, .. } => {
                    self.collector.deleted.remove(&new);
                    self.definition_changed.notify_one();
                }
                StoreEvent::Deleted(old) => {
                    self.collector.deleted.insert(&old);
                    self.enqueue_dependents(&old.group_kind()).await;
                }
                StoreEvent::Resync => {}
            }
        }
    }

    async fn work(&self) {
        let mut followed: BTreeMap<GroupVersionResource, CancellationToken> = BTreeMap::new();
        let mut pumps: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        // Never ends, so that there is always something to poll.
        pumps.push(std::future::pending().boxed());
        while let Err(error) = self.refresh(&mut followed, &mut pumps).await {
            tracing::info!(%error, "the resources to collect cannot be discovered yet");
            sleep(Duration::from_secs(1)).await;
        }
        let synced = join_all(self.collector.graph.kinds().into_iter().map(|kind| async move {
            kind.store.wait_synced().await;
        }));
        // Caches only say what to look at, so that a missing one delays collection and does no harm.
        let cold = bug::planted(Bug::CollectorColdCache);
        if !cold && timeout(Duration::from_secs(SYNC_S_MAX), synced).await.is_err() {
            tracing::info!("not all resources could be listed; collecting begins without them");
        }
        let workers = join_all((0..COLLECTOR_WORKERS).map(|_| self.worker()));
        let follow = async {
            loop {
                tokio::select! {
                    biased;
                    _ = pumps.next() => {}
                    () = self.discovery_is_due() => {
                        if let Err(error) = self.refresh(&mut followed, &mut pumps).await {
                            tracing::info!(%error, "the resources to collect cannot be discovered");
                        }
                    }
                }
            }
        };
        futures::join!(workers, follow);
    }

    async fn discovery_is_due(&self) {
        if timeout(Duration::from_secs(DISCOVERY_S), self.definition_changed.notified()).await.is_ok() {
            sleep(Duration::from_millis(DISCOVERY_AFTER_DEFINITION_MS)).await;
        }
    }

    /// Starts to follow new kinds, and stops following kinds that are gone.
    async fn refresh<'a>(
        &'a self,
        followed: &mut BTreeMap<GroupVersionResource, CancellationToken>,
        pumps: &mut FuturesUnordered<BoxFuture<'a, ()>>,
    ) -> Result<(), ReconcileError> {
        let served = discovery::served(&self.collector.client).await?;
        let wanted: Vec<ServedResource> = served.resources.into_iter().filter(is_collectable).collect();
        let deleted = &self.collector.deleted;
        if wanted.iter().any(|resource| deleted.was_namespaced(&resource.gvr.group, &resource.kind).is_some()) {
            deleted.forget_foreign(&self.collector.client).await?;
        }
        let names: BTreeSet<_> = wanted.iter().map(|resource| resource.gvr.clone()).collect();
        // Nothing is known of a group that did not answer, so its kinds stay.
        let stays = |resource: &GroupVersionResource| {
            names.contains(resource) || served.failed.iter().any(|(path, _)| is_of_group(path, resource))
        };
        let gone: BTreeMap<_, _>;
        (*followed, gone) = std::mem::take(followed).into_iter().partition(|(resource, _)| stays(resource));
        for (resource, stop) in gone {
            stop.cancel();
            self.unfollow(&resource).await;
        }
        for resource in wanted {
            if !followed.contains_key(&resource.gvr) {
                let stop = CancellationToken::new();
                followed.insert(resource.gvr.clone(), stop.clone());
                let store = self.informers.store_as(&resource.gvr);
                let kind = self.collector.graph.add(resource, store);
                pumps.push(self.pump(kind, stop).boxed());
            }
        }
        Ok(())
    }

    /// The informer has missed what happened since its version was last served, so any of its objects may be gone.
    async fn unfollow(&self, resource: &GroupVersionResource) {
        self.informers.stop::<Outline>(resource);
        let Some(kind) = self.collector.graph.remove(resource) else { return };
        self.enqueue_dependents(&group_kind(&resource.group, &kind.resource.kind)).await;
        kind.store.list().iter().for_each(|object| self.wake_owners(object));
    }

    /// Queues all objects that have an owner of this kind.
    async fn enqueue_dependents(&self, of: &GroupKind) {
        let mut yielder = Yielder::default();
        for kind in self.collector.graph.kinds() {
            for object in kind.store.list() {
                if object.owners().iter().any(|owner| is_of_kind(owner, of)) {
                    self.collector.enqueue(&kind, &object);
                }
                yielder.step().await;
            }
        }
    }

    async fn worker(&self) {
        let queue = &self.collector.queue;
        while let Some(key) = queue.get().await {
            fault::pause(Point::GarbageDelete).await;
            match contained(self.collector.collect(&key)).await {
                Ok(Ok(())) => queue.forget(&key),
                Ok(Err(error)) => {
                    tracing::debug!(key, %error, "an object could not be checked for garbage collection and will be retried");
                    queue.add_rate_limited(key.as_str());
                }
                Err(error) => {
                    tracing::error!(key, %error, "an object could not be checked for garbage collection and will be retried");
                    queue.add_rate_limited(key.as_str());
                }
            }
            queue.done(&key);
            if queue.take_overflow() {
                self.consider_all().await;
            }
        }
    }

    async fn pump(&self, kind: Kind, stop: CancellationToken) {
        kind.store.wait_synced().await;
        let mut changes = kind.store.subscribe();
        let mut first = true;
        loop {
            let change = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                change = changes.next() => change,
            };
            match change {
                StoreEvent::Added(object) => self.consider(&kind, &object),
                StoreEvent::Updated { old, new } => {
                    self.consider(&kind, &new);
                    if old.owners() != new.owners() {
                        self.wake_owners(&old);
                    }
                }
                StoreEvent::Deleted(object) => self.note_deleted(&object),
                // At first all kinds are looked at, each by its own pump.
                StoreEvent::Resync if first => self.consider_kind(&kind).await,
                StoreEvent::Resync => self.consider_all().await,
            }
            first = false;
        }
    }

    fn note_deleted(&self, object: &Outline) {
        let dependents = self.collector.graph.dependents(object);
        dependents.iter().for_each(|(kind, dependent)| self.collector.enqueue(kind, dependent));
        self.wake_owners(object);
    }

    async fn consider_all(&self) {
        for kind in self.collector.graph.kinds() {
            self.consider_kind(&kind).await;
        }
    }

    async fn consider_kind(&self, kind: &Kind) {
        let mut yielder = Yielder::default();
        for object in kind.store.list() {
            self.consider(kind, &object);
            yielder.step().await;
        }
    }

    /// Queues an object if there may be something to do about it.
    fn consider(&self, kind: &Kind, object: &Outline) {
        let finalizers = [plan::FOREGROUND, plan::ORPHAN];
        let due = if object.is_terminating() {
            finalizers.iter().any(|finalizer| object.is_held_by(finalizer))
        } else {
            let mut owners = object.owners().iter().map(|owner| self.collector.graph.owner(owner, object.namespace()));
            owners.any(|owner| owner.is_none_or(|owner| owner.is_held_by(plan::FOREGROUND)))
        };
        if due {
            self.collector.enqueue(kind, object);
        }
    }

    /// Queues those owners that wait for their dependents to go.
    fn wake_owners(&self, object: &Outline) {
        for uid in object.owner_uids() {
            if let Some((kind, owner)) = self.collector.graph.find(uid)
                && owner.is_held_by(plan::FOREGROUND)
            {
                self.collector.enqueue(&kind, &owner);
            }
        }
    }
}

/// Whether a path of discovery is that of a version of the resource's group.
fn is_of_group(path: &str, resource: &GroupVersionResource) -> bool {
    let group = path.strip_prefix("/apis/").and_then(|rest| rest.split('/').next());
    group.unwrap_or_default() == resource.group
}

/// Events own nothing, are many, and go by themselves.
fn is_collectable(resource: &ServedResource) -> bool {
    let is_event = resource.gvr.resource == "events" && ["", "events.k8s.io"].contains(&resource.gvr.group.as_str());
    resource.allows(&["get", "list", "watch", "delete"]) && !is_event
}

#[cfg(test)]
mod tests {
    use keelstone_client::{Body, Store, Transport, TransportError};
    use serde_json::{Value, json};

    use super::*;

    struct Silent;

    #[async_trait::async_trait]
    impl Transport for Silent {
        async fn send(&self, _: http::Request<bytes::Bytes>) -> Result<http::Response<Body>, TransportError> {
            std::future::pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_owner_that_is_replaced_under_its_name_counts_as_deleted() {
        let client = Client::new(keelstone_env::Env::os(), Silent);
        let (collector, store) = (GarbageCollector::new(&client, &SharedInformers::new(&client)), Store::new());
        let gvr = GroupVersionResource::new("", "v1", "secrets");
        let resource = ServedResource { gvr, kind: "Secret".into(), namespaced: true, verbs: Default::default() };
        let kind = collector.collector.graph.add(resource, store.clone());
        let put = |name: &str, uid: &str, version: u64, owners: Value| {
            let version = version.to_string();
            let metadata = json!({"name": name, "namespace": "n", "uid": uid, "resourceVersion": version,
                "ownerReferences": owners});
            store.apply(serde_json::from_value(json!({"metadata": metadata})).unwrap());
        };
        store.replace(Vec::new(), 0);
        put("owner", "old", 1, json!([]));
        put("owned", "any", 2, json!([{"apiVersion": "v1", "kind": "Secret", "name": "owner", "uid": "old"}]));
        let mut pump = Box::pin(collector.pump(kind, CancellationToken::new()));
        let queue = &collector.collector.queue;
        timeout(Duration::from_secs(1), &mut pump).await.unwrap_err();
        assert!(queue.is_empty());
        put("owner", "new", 3, json!([]));
        timeout(Duration::from_secs(1), &mut pump).await.unwrap_err();
        assert_eq!(queue.get().now_or_never().flatten().as_deref(), Some("/v1/secrets|n/owned"));
    }

    #[test]
    fn only_built_in_events_are_left_out() {
        let events = |group: &str| ServedResource {
            gvr: GroupVersionResource::new(group, "v1", "events"),
            kind: "Event".into(),
            namespaced: true,
            verbs: ["get", "list", "watch", "delete"].map(str::to_owned).into(),
        };
        assert_eq!(
            ["", "events.k8s.io", "example.com"].map(|group| is_collectable(&events(group))),
            [false, false, true]
        );
    }
}
