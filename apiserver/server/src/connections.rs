//! Connection limits for clients.
//!
//! A connection is a newcomer until its first request has come, which must be soon; it needs a slot then.
//! When there are too many newcomers, the oldest are closed: silent clients do not keep out clients that send
//! requests.
//!
//! Nodes, ingress proxies, administrators and the control plane have reserved slots. They are known by their
//! certificates and not by their addresses: behind a load balancer, and on a machine with several nodes, many
//! share one. All others are counted by their source address, whose limit is enough for those behind a load
//! balancer but less than the total.
//!
//! Clients without credentials can take none of these slots: until a request on it has been authenticated, a
//! connection has a slot of a third kind, or stays a newcomer.

use std::{
    collections::BTreeMap,
    future::Future,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use keelstone_access::{
    User,
    user::{MASTERS, NODES_GROUP},
};
use keelstone_env::Identity;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, timeout_at},
};

use crate::constants::{
    ADDRESS_CONNECTIONS_MAX, CONNECTIONS_MAX, FIRST_REQUEST_TIMEOUT, MEMBER_CONNECTIONS_MAX, NEWCOMER_TIME_MIN,
    NEWCOMERS_MAX, OTHERS_CONNECTIONS_MAX, UNAUTHENTICATED_CONNECTIONS_MAX,
};

/// The users that the cluster needs beside nodes and administrators.
const CONTROL_PLANE: [&str; 2] = ["system:kube-controller-manager", "system:kube-scheduler"];
/// The groups that have reserved slots too. Unlike [`is_member`], this exempts them from nothing else.
const GROUPS_WITH_SLOTS: [&str; 2] = ["keelstone:ingress", "keelstone:cluster-admins"];
/// The user that all ingress proxies of older clusters share.
const SHARED_INGRESS_USER: &str = "system:keelstone-ingress";

/// The client that a connection counts for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    /// A part of the cluster, by its name.
    Member(String),
    /// Another client, by the address.
    Address(String),
    /// All clients that have shown no good credentials.
    Unauthenticated,
}

/// Numbers of connections; pure.
#[derive(Default)]
struct Counts {
    all: usize,
    others: usize,
    holders: BTreeMap<Holder, usize>,
}

impl Counts {
    /// Takes a slot for the first of `holders` that may have one more.
    fn take(&mut self, holders: impl IntoIterator<Item = Holder>) -> Option<Holder> {
        let holder = holders.into_iter().find(|holder| self.has_room(holder))?;
        self.all += 1;
        self.others += usize::from(matches!(holder, Holder::Address(_)));
        *self.holders.entry(holder.clone()).or_default() += 1;
        Some(holder)
    }

    fn has_room(&self, holder: &Holder) -> bool {
        let held = self.holders.get(holder).copied().unwrap_or(0);
        self.all < CONNECTIONS_MAX
            && match holder {
                Holder::Member(_) => held < MEMBER_CONNECTIONS_MAX,
                Holder::Address(_) => held < ADDRESS_CONNECTIONS_MAX && self.others < OTHERS_CONNECTIONS_MAX,
                Holder::Unauthenticated => held < UNAUTHENTICATED_CONNECTIONS_MAX,
            }
    }

    fn give_back(&mut self, holder: &Holder) {
        self.all -= 1;
        self.others -= usize::from(matches!(holder, Holder::Address(_)));
        if let Some(held) = self.holders.get_mut(holder) {
            *held -= 1;
            if *held == 0 {
                self.holders.remove(holder);
            }
        }
    }
}

/// Whether a user is a node, a master or another part of the control plane, whose slots others cannot fill.
pub fn is_member(user: &User) -> bool {
    user.in_group(MASTERS) || user.in_group(NODES_GROUP) || CONTROL_PLANE.contains(&user.name.as_str())
}

fn has_own_places(user: &User) -> bool {
    is_member(user) || user.name == SHARED_INGRESS_USER || GROUPS_WITH_SLOTS.iter().any(|group| user.in_group(group))
}

fn member_of(certificate: Option<&Identity>) -> Option<Holder> {
    certificate.map(User::from_certificate).filter(has_own_places).map(|user| Holder::Member(user.name))
}

struct Newcomer {
    arrived: Instant,
    /// Signalled when the connection gets a slot. If it is dropped without that, the connection is closed.
    stays: oneshot::Sender<()>,
    _room: OwnedSemaphorePermit,
}

#[derive(Default)]
struct Inner {
    counts: Counts,
    /// In the order in which they came.
    newcomers: BTreeMap<u64, Newcomer>,
    arrived: u64,
}

/// All connections of a server.
#[derive(Clone)]
pub struct Connections {
    inner: Arc<Mutex<Inner>>,
    newcomers: Arc<Semaphore>,
}

/// One connection. Its slot is free again when this is dropped.
pub struct Connection {
    connections: Connections,
    id: u64,
    address: String,
    holder: Mutex<Option<Holder>>,
}

impl Connections {
    pub fn new() -> Self {
        Self { inner: Arc::default(), newcomers: Arc::new(Semaphore::new(NEWCOMERS_MAX)) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for room for one more newcomer. Newcomers that had time enough to send a request make room for it.
    pub async fn room(&self) -> OwnedSemaphorePermit {
        loop {
            let oldest = self.lock().newcomers.values().next().map(|newcomer| newcomer.arrived);
            let room = self.newcomers.clone().acquire_owned();
            let room = match oldest {
                Some(arrived) => timeout_at(arrived + NEWCOMER_TIME_MIN, room).await,
                None => Ok(room.await),
            };
            match room {
                Ok(Ok(room)) => return room,
                // The semaphore is never closed.
                Ok(Err(_)) => std::future::pending().await,
                Err(_) => drop(self.lock().newcomers.pop_first()),
            }
        }
    }

    /// Receives a connection from `peer` (`ip:port`). What is returned beside it resolves when it must be closed.
    pub fn arrive(
        &self,
        room: OwnedSemaphorePermit,
        peer: &str,
        now: Instant,
    ) -> (Connection, impl Future<Output = ()> + use<>) {
        let (sender, stays) = oneshot::channel();
        let mut inner = self.lock();
        inner.arrived += 1;
        let id = inner.arrived;
        inner.newcomers.insert(id, Newcomer { arrived: now, stays: sender, _room: room });
        let address = peer.rsplit_once(':').map_or(peer, |(ip, _)| ip).to_owned();
        let connection = Connection { connections: self.clone(), id, address, holder: Mutex::default() };
        let closed = async move {
            if let Ok(Ok(())) = timeout_at(now + FIRST_REQUEST_TIMEOUT, stays).await {
                std::future::pending::<()>().await;
            }
        };
        (connection, closed)
    }
}

impl Connection {
    /// The client's IP address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// A request has come, of which only the certificate is known yet: the connection gets a slot if there is one.
    pub fn begin(&self, certificate: Option<&Identity>) {
        let mut holder = self.holder();
        if holder.is_none() {
            self.take_slot(&mut holder, member_of(certificate).into_iter().chain([Holder::Unauthenticated]));
        }
    }

    /// A request has been authenticated: the connection needs a slot among those of users. False if all are taken.
    pub fn settle(&self, certificate: Option<&Identity>) -> bool {
        let mut holder = self.holder();
        matches!(*holder, Some(Holder::Member(_) | Holder::Address(_)))
            || self.take_slot(
                &mut holder,
                member_of(certificate).into_iter().chain([Holder::Address(self.address.clone())]),
            )
    }

    fn holder(&self) -> MutexGuard<'_, Option<Holder>> {
        self.holder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves to a slot of the first of `holders` that has room. False if none has.
    fn take_slot(&self, holder: &mut Option<Holder>, holders: impl IntoIterator<Item = Holder>) -> bool {
        let mut inner = self.connections.lock();
        let Some(new) = inner.counts.take(holders) else { return false };
        if let Some(old) = holder.replace(new) {
            inner.counts.give_back(&old);
        }
        if let Some(newcomer) = inner.newcomers.remove(&self.id) {
            // A connection that is closing already does not listen.
            let _ = newcomer.stays.send(());
        }
        true
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let holder = self.holder().take();
        let mut inner = self.connections.lock();
        inner.newcomers.remove(&self.id);
        if let Some(holder) = holder {
            inner.counts.give_back(&holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    fn member(name: &str) -> Holder {
        Holder::Member(name.into())
    }

    fn address(ip: usize) -> Holder {
        Holder::Address(ip.to_string())
    }

    #[test]
    fn an_address_and_a_member_have_their_places_and_not_one_more() {
        let mut counts = Counts::default();
        assert!((0..ADDRESS_CONNECTIONS_MAX).all(|_| counts.take([address(1)]).is_some()));
        assert_eq!(counts.take([address(1)]), None);
        assert!((0..MEMBER_CONNECTIONS_MAX).all(|_| counts.take([member("n"), address(2)]) == Some(member("n"))));
        assert_eq!(counts.take([member("n"), address(2)]), Some(address(2)));
        counts.give_back(&address(1));
        assert_eq!(counts.take([address(1)]), Some(address(1)));
    }

    #[test]
    fn others_leave_places_for_members() {
        let mut counts = Counts::default();
        assert!((0..OTHERS_CONNECTIONS_MAX).all(|ip| counts.take([address(ip)]).is_some()));
        assert_eq!(counts.take([address(0)]), None);
        let kept = CONNECTIONS_MAX - OTHERS_CONNECTIONS_MAX;
        assert!((0..kept).all(|node| counts.take([member(&node.to_string())]).is_some()));
        assert_eq!(counts.take([member("late")]), None);
        (0..kept).for_each(|node| counts.give_back(&member(&node.to_string())));
        (0..OTHERS_CONNECTIONS_MAX).for_each(|ip| counts.give_back(&address(ip)));
        assert_eq!((counts.all, counts.others, counts.holders.len()), (0, 0, 0));
    }

    #[test]
    fn one_master_takes_the_agents_proxies_and_name_servers_of_5000_nodes() {
        let mut counts = Counts::default();
        assert!((0..OTHERS_CONNECTIONS_MAX).all(|ip| counts.take([address(ip)]).is_some()));
        assert!((0..3 * 5000).all(|nth| counts.take([member(&(nth / 3).to_string())]).is_some()));
    }

    #[test]
    fn members_are_those_whom_the_cluster_needs() {
        for (name, groups, member) in [
            ("system:node:n1", &[NODES_GROUP][..], true),
            ("root", &[MASTERS], true),
            ("system:kube-scheduler", &[], true),
            ("system:node:n1", &[], false),
            ("ann", &["dev"], false),
        ] {
            assert_eq!(is_member(&User::new(name, groups)), member, "{name} {groups:?}");
        }
    }

    #[test]
    fn ingress_proxies_and_administrators_have_places_and_no_other_exemption() {
        for user in [
            User::new("system:keelstone-ingress:w1", &["keelstone:ingress"]),
            User::new("system:keelstone-ingress", &[]),
            User::new("kubernetes-admin", &["keelstone:cluster-admins"]),
        ] {
            assert!(has_own_places(&user) && !is_member(&user), "{}", user.name);
        }
        assert!(!has_own_places(&User::new("ann", &["dev"])));
    }

    async fn arrive(connections: &Connections) -> (Connection, impl Future<Output = ()> + use<>) {
        connections.arrive(connections.room().await, "10.0.0.1:5", Instant::now())
    }

    #[tokio::test(start_paused = true)]
    async fn the_silent_make_room_after_a_moment() {
        let connections = Connections::new();
        let began = Instant::now();
        let mut newcomers = Vec::new();
        for _ in 0..NEWCOMERS_MAX {
            newcomers.push(arrive(&connections).await);
        }
        assert!(newcomers[0].0.settle(None));
        newcomers.push(arrive(&connections).await);
        assert_eq!(began.elapsed(), Duration::ZERO);
        let _late = arrive(&connections).await;
        assert_eq!(began.elapsed(), NEWCOMER_TIME_MIN);
        // The one with a place stays, the next one has gone.
        let mut closed = newcomers.into_iter().map(|(_, closed)| closed);
        let day = Duration::from_secs(86_400);
        assert!(timeout(day, closed.next().unwrap()).await.is_err());
        let began = Instant::now();
        closed.next().unwrap().await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_closed() {
        let connections = Connections::new();
        let began = Instant::now();
        let (connection, closed) = arrive(&connections).await;
        closed.await;
        assert_eq!(began.elapsed(), FIRST_REQUEST_TIMEOUT);
        drop(connection);
        assert!(connections.lock().newcomers.is_empty());
    }
}
