//! Follows the objects from which a machine learns of the others.

use std::{collections::BTreeSet, time::Duration};

use k8s_openapi::api::{coordination::v1::Lease, discovery::v1::EndpointSlice};
use keelstone_client::{Client, Informer, InformerOptions, Object, Subscription};

use super::{
    Role, RoutesConfig,
    keys::{Key, MASTERS_LEASE, MASTERS_NAMESPACE, master_annotation},
    machines::{Machines, Neighbour, Peer},
};
use crate::{
    constants::MASTERS_WAIT_MS_MAX,
    objects::{address, is_special},
};

/// What the API says.
#[derive(Clone, Debug, PartialEq)]
pub struct View {
    pub machines: Machines,
    /// The key that others have for this machine.
    pub published: Option<Key>,
}

pub struct Follower {
    nodes: Followed<Neighbour>,
    /// The endpoints of the Service `kubernetes`. Masters are not Nodes.
    masters: Option<Followed<EndpointSlice>>,
    keys: Option<Followed<Lease>>,
}

struct Followed<T: Object> {
    informer: Informer<T>,
    events: Subscription<T>,
}

impl<T: Object> Followed<T> {
    fn new(informer: Informer<T>) -> Self {
        Self { events: informer.store().subscribe(), informer }
    }

    async fn changed(followed: Option<&mut Self>) {
        let Some(followed) = followed else { return std::future::pending().await };
        followed.events.next().await;
        while followed.events.try_next().is_some() {}
    }

    async fn synced(followed: Option<&Self>) {
        if let Some(followed) = followed {
            followed.informer.wait_synced().await;
        }
    }
}

impl Follower {
    /// Returns when the lists are complete: half of one would cut off the other machines.
    pub async fn start(client: &Client, config: &RoutesConfig) -> Self {
        let masters = || {
            let options = InformerOptions::labels("kubernetes.io/service-name=kubernetes");
            Followed::new(Informer::spawn(client.namespaced("default"), options))
        };
        let keys = || {
            let options = InformerOptions::fields(format!("metadata.name={MASTERS_LEASE}"));
            Followed::new(Informer::spawn(client.namespaced(MASTERS_NAMESPACE), options))
        };
        let follower = Self {
            nodes: Followed::new(Informer::spawn(client.resource(), InformerOptions::default())),
            masters: (!matches!(config.role, Role::Master)).then(masters),
            keys: config.is_encrypted.then(keys),
        };
        follower.nodes.informer.wait_synced().await;
        let others = async {
            Followed::synced(follower.masters.as_ref()).await;
            Followed::synced(follower.keys.as_ref()).await;
        };
        if tokio::time::timeout(Duration::from_millis(MASTERS_WAIT_MS_MAX), others).await.is_err() {
            tracing::warn!("the masters' addresses or keys cannot be read yet, so masters may not reach pods");
        }
        follower
    }

    pub async fn changed(&mut self) {
        tokio::select! {
            () = Followed::changed(Some(&mut self.nodes)) => {}
            () = Followed::changed(self.masters.as_mut()) => {}
            () = Followed::changed(self.keys.as_mut()) => {}
        }
    }

    pub fn view(&self, config: &RoutesConfig) -> View {
        let lease = self.keys.as_ref().and_then(|keys| keys.informer.store().get_in(MASTERS_NAMESPACE, MASTERS_LEASE));
        let key_of = |master| Key::read(lease.as_ref()?.annotation(&master_annotation(master))?);
        let slices = self.masters.as_ref().map(|masters| masters.informer.store().list()).unwrap_or_default();
        let texts = slices.iter().flat_map(|slice| slice.endpoints.iter().flatten()).flat_map(|one| &one.addresses);
        // Only these count: the Lease still has the keys of masters that were removed.
        let addresses: BTreeSet<_> = texts.filter_map(|text| address(text)).filter(|one| !is_special(one)).collect();
        let masters: Vec<Peer> = addresses.into_iter().map(|master| Peer::master(master, key_of(master))).collect();
        let nodes = self.nodes.informer.store();
        let published = match &config.role {
            Role::Master => config.own.first().copied().and_then(key_of),
            Role::Node { name, .. } => nodes.get_in("", name).and_then(|node| node.key),
            Role::Unnamed => None,
        };
        View { machines: Machines::new(&nodes.list(), &masters, &config.own, &config.cluster), published }
    }
}
