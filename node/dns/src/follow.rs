//! Keeps the index and the saved state up to date with the API server.

use std::{
    io,
    path::Path,
    sync::{Arc, PoisonError},
    time::Duration,
};

use keelstone_client::{Client, Informer, InformerOptions, StoreEvent, Subscription};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until},
};

use crate::{
    constants::{CHANGES_BATCH_MAX, SAVE_INTERVAL_MS},
    index::{Index, Indexed},
    objects::{Namespace, Service, Slice},
    saved::State,
    serve::Server,
};

/// Fills the index from the saved state, until the first list replaces it.
pub async fn remember(server: &Server, path: &Path) {
    let (disk, from) = (server.env.disk().clone(), path.to_owned());
    match server.env.offload(move || State::load(&*disk, &from)).await {
        Ok(None) => {}
        Ok(Some(state)) => {
            tracing::info!(services = state.services.len(), "the saved state is served if the first list is late");
            replace(server, state.index());
        }
        Err(error) => tracing::warn!(path = %path.display(), %error, "the saved state is unreadable"),
    }
}

/// Follows the API server, and drops `listing` when the index is complete. Never ends.
pub async fn follow(server: &Server, client: &Client, path: Option<&Path>, listing: oneshot::Sender<()>) {
    let mut cluster =
        Cluster { namespaces: Followed::new(client), services: Followed::new(client), slices: Followed::new(client) };
    cluster.wait_synced().await;
    cluster.replace_all(server);
    drop(listing);
    tracing::info!("the index of the cluster is complete");
    let mut save_at = path.map(|_| server.env.now());
    loop {
        tokio::select! {
            event = cluster.namespaces.changes.next() => cluster.apply(server, event),
            event = cluster.services.changes.next() => cluster.apply(server, event),
            event = cluster.slices.changes.next() => cluster.apply(server, event),
            () = at(save_at) => {
                save_at = None;
                if let Some(path) = path {
                    save(server, cluster.state(), path).await;
                }
                continue;
            }
        }
        let next = || server.env.now() + Duration::from_millis(SAVE_INTERVAL_MS);
        save_at = path.map(|_| save_at.unwrap_or_else(next));
    }
}

async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

fn replace(server: &Server, index: Index) {
    let mut current = server.index.write().unwrap_or_else(PoisonError::into_inner);
    let old = current.replace(index);
    // Freeing a large index takes time, and questions wait for the lock.
    drop(current);
    drop(old);
}

async fn save(server: &Server, state: State, path: &Path) {
    let (disk, to) = (server.env.disk().clone(), path.to_owned());
    let saved: io::Result<()> = server.env.offload(move || state.save(&*disk, &to)).await;
    if let Err(error) = saved {
        tracing::warn!(path = %path.display(), %error, "the state could not be saved; a start without masters would not have it");
    }
}

struct Followed<T: Indexed> {
    informer: Informer<T>,
    changes: Subscription<T>,
}

impl<T: Indexed + k8s_openapi::Resource> Followed<T> {
    fn new(client: &Client) -> Self {
        // Without a quorum, the state of any API server is better than none.
        let options = InformerOptions { stale_start: true, ..InformerOptions::default() };
        let informer = Informer::spawn(client.resource::<T>(), options);
        let changes = informer.store().subscribe();
        Self { informer, changes }
    }

    fn list(&self) -> Vec<Arc<T>> {
        self.informer.store().list()
    }

    /// Drops the changes that the next list includes.
    fn skip_changes(&mut self) {
        while self.changes.try_next().is_some() {}
    }
}

struct Cluster {
    namespaces: Followed<Namespace>,
    services: Followed<Service>,
    slices: Followed<Slice>,
}

impl Cluster {
    async fn wait_synced(&self) {
        self.namespaces.informer.wait_synced().await;
        self.services.informer.wait_synced().await;
        self.slices.informer.wait_synced().await;
    }

    fn state(&self) -> State {
        State { namespaces: self.namespaces.list(), services: self.services.list(), slices: self.slices.list() }
    }

    /// Builds the index from complete lists.
    fn replace_all(&mut self, server: &Server) {
        // A change between this and the lists is applied twice, which has no effect.
        self.namespaces.skip_changes();
        self.services.skip_changes();
        self.slices.skip_changes();
        replace(server, self.state().index());
    }

    /// Applies a change, and all that wait, under one lock.
    fn apply<T: Indexed>(&mut self, server: &Server, first: StoreEvent<T>) {
        let mut current = server.index.write().unwrap_or_else(PoisonError::into_inner);
        let Some(index) = &mut *current else { return };
        let complete = apply(index, first)
            && drain(index, &mut self.namespaces.changes)
            && drain(index, &mut self.services.changes)
            && drain(index, &mut self.slices.changes);
        drop(current);
        if !complete {
            self.replace_all(server);
        }
    }
}

/// False if the subscription lost changes.
fn drain<T: Indexed>(index: &mut Index, changes: &mut Subscription<T>) -> bool {
    (0..CHANGES_BATCH_MAX).map_while(|_| changes.try_next()).all(|event| apply(index, event))
}

/// False if the subscription lost changes.
fn apply<T: Indexed>(index: &mut Index, event: StoreEvent<T>) -> bool {
    match event {
        StoreEvent::Added(new) => T::put(new, index),
        StoreEvent::Updated { old, new } => {
            T::remove(&old, index);
            T::put(new, index);
        }
        StoreEvent::Deleted(old) => T::remove(&old, index),
        StoreEvent::Resync => return false,
    }
    true
}
