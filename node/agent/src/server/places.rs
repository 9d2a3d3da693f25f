//! The places for the server's connections. Masters and other authorized clients each have their own, so that nobody
//! keeps `kubectl logs` and `exec` from working. Until a request is authorized its connection is a stranger's, and makes
//! room for a new one when these places are full.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::sync::{Notify, OnceCell, OwnedSemaphorePermit, Semaphore};

/// A client whose request was authorized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authorized {
    Master,
    Other,
}

pub struct Places {
    per_kind: usize,
    masters: Arc<Semaphore>,
    others: Arc<Semaphore>,
    /// The oldest first.
    strangers: Mutex<Vec<Arc<Stranger>>>,
}

struct Stranger {
    host: String,
    displaced: Notify,
}

/// One connection's place, until this is dropped.
pub struct Place {
    places: Arc<Places>,
    stranger: Arc<Stranger>,
    permit: OnceCell<Arc<OwnedSemaphorePermit>>,
}

impl Places {
    pub fn new(per_kind: usize) -> Arc<Self> {
        let semaphore = || Arc::new(Semaphore::new(per_kind));
        Arc::new(Self { per_kind, masters: semaphore(), others: semaphore(), strangers: Mutex::default() })
    }

    fn strangers(&self) -> MutexGuard<'_, Vec<Arc<Stranger>>> {
        self.strangers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A stranger's place for a new connection from `ip:port`. If none is free, the oldest connection of the host with the
    /// most is displaced: a flood from one host does not end the handshakes of others.
    pub fn enter(self: &Arc<Self>, address: &str) -> Place {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
        let stranger = Arc::new(Stranger { host, displaced: Notify::new() });
        let mut strangers = self.strangers();
        strangers.push(stranger.clone());
        if strangers.len() > self.per_kind {
            let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
            strangers.iter().for_each(|stranger| *counts.entry(&stranger.host).or_default() += 1);
            let most = counts.values().max();
            let oldest = strangers.iter().position(|stranger| counts.get(stranger.host.as_str()) == most);
            strangers.remove(oldest.unwrap_or(0)).displaced.notify_one();
        }
        Place { places: self.clone(), stranger, permit: OnceCell::new() }
    }
}

impl Place {
    /// Moves to a place of this kind of client, once one is free. A connection that has moved stays where it is.
    /// Returns the place's permit, for streams that outlive the HTTP connection.
    pub async fn promote(&self, client: Authorized) -> Arc<OwnedSemaphorePermit> {
        let semaphore = match client {
            Authorized::Master => &self.places.masters,
            Authorized::Other => &self.places.others,
        };
        let acquire = || async { Arc::new(semaphore.clone().acquire_owned().await.expect("it is never closed")) };
        let permit = self.permit.get_or_init(acquire).await.clone();
        self.leave_strangers();
        permit
    }

    /// Returns when the connection has to make room.
    pub async fn displaced(&self) {
        self.stranger.displaced.notified().await;
    }

    fn leave_strangers(&self) {
        self.places.strangers().retain(|other| !Arc::ptr_eq(other, &self.stranger));
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.leave_strangers();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_oldest_stranger_of_the_busiest_host_makes_room() {
        let places = Places::new(3);
        let all = ["10.0.0.1:1", "10.0.0.9:1", "10.0.0.9:2", "10.0.0.9:3"].map(|address| places.enter(address));
        let displaced = all.each_ref().map(|place| place.displaced().now_or_never().is_some());
        assert_eq!(displaced, [false, true, false, false]);
    }

    #[test]
    fn other_clients_take_no_place_of_a_master() {
        let places = Places::new(1);
        let promoted = |client| {
            let place = places.enter("10.0.0.1:1");
            let moved = place.promote(client).now_or_never();
            moved.map(|_| place)
        };
        let other = promoted(Authorized::Other).unwrap();
        assert!(promoted(Authorized::Other).is_none());
        let master = promoted(Authorized::Master).unwrap();
        assert!(promoted(Authorized::Master).is_none());
        assert!(other.displaced().now_or_never().is_none() && master.displaced().now_or_never().is_none());
        drop(master);
        assert!(promoted(Authorized::Master).is_some());
    }
}
