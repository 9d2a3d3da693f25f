//! Services and endpoints, by name and by address. A change of an object costs work for its Service only.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use keelstone_client::{Object, parse_version};

use crate::objects::{Endpoint, Namespace, Service, Slice};

#[derive(Debug, Default)]
pub struct Index {
    namespaces: BTreeMap<Box<str>, NamespaceEntry>,
    /// Services by cluster IP.
    services: BTreeMap<IpAddr, Arc<Service>>,
    /// Slices by the addresses of their endpoints.
    slices: BTreeMap<IpAddr, Vec<Arc<Slice>>>,
    version: u64,
}

#[derive(Debug, Default)]
struct NamespaceEntry {
    /// The Namespace object exists. An informer may deliver the objects in it earlier.
    exists: bool,
    services: BTreeMap<Box<str>, ServiceEntry>,
}

/// A Service and its slices. Their informers may deliver them in any order.
#[derive(Debug, Default)]
pub struct ServiceEntry {
    service: Option<Arc<Service>>,
    slices: Vec<Arc<Slice>>,
}

impl ServiceEntry {
    pub fn slices(&self) -> &[Arc<Slice>] {
        &self.slices
    }

    fn is_empty(&self) -> bool {
        self.service.is_none() && self.slices.is_empty()
    }
}

/// A kind of object that the index is made of.
pub trait Indexed: Object {
    fn put(object: Arc<Self>, index: &mut Index);
    /// Removes the object of this name, whatever version of it is in the index.
    fn remove(object: &Self, index: &mut Index);
}

impl Index {
    /// The newest resourceVersion that the index has seen.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.contains_key(name)
    }

    pub fn service(&self, namespace: &str, name: &str) -> Option<(&Service, &ServiceEntry)> {
        let entry = self.namespaces.get(namespace)?.services.get(name)?;
        Some((entry.service.as_deref()?, entry))
    }

    pub fn service_at(&self, address: IpAddr) -> Option<&Service> {
        self.services.get(&address).map(Arc::as_ref)
    }

    /// The endpoints with this address, each with its slice.
    pub fn endpoints_at(&self, address: IpAddr) -> impl Iterator<Item = (&Slice, &Endpoint)> {
        let slices = self.slices.get(&address).into_iter().flatten();
        slices.flat_map(move |slice| {
            slice
                .endpoints
                .iter()
                .filter(move |endpoint| endpoint.address == address)
                .map(|endpoint| (&**slice, endpoint))
        })
    }

    fn note(&mut self, object: &impl Object) {
        self.version = self.version.max(parse_version(object.resource_version()));
    }

    fn entry(&mut self, namespace: &str, service: &str) -> &mut ServiceEntry {
        let services = &mut entry(&mut self.namespaces, namespace).services;
        entry(services, service)
    }

    /// Changes the entry of a Service, if there is one, and removes it when it is empty.
    fn change(&mut self, namespace: &str, service: &str, change: impl FnOnce(&mut ServiceEntry)) {
        let Some(namespace_entry) = self.namespaces.get_mut(namespace) else { return };
        let Some(entry) = namespace_entry.services.get_mut(service) else { return };
        change(entry);
        if entry.is_empty() {
            namespace_entry.services.remove(service);
        }
        self.remove_if_empty(namespace);
    }

    fn remove_if_empty(&mut self, namespace: &str) {
        if self.namespaces.get(namespace).is_some_and(|entry| !entry.exists && entry.services.is_empty()) {
            self.namespaces.remove(namespace);
        }
    }
}

/// As [`BTreeMap::entry`], but allocates a key only for a new entry.
fn entry<'m, T: Default>(map: &'m mut BTreeMap<Box<str>, T>, key: &str) -> &'m mut T {
    if !map.contains_key(key) {
        map.insert(key.into(), T::default());
    }
    map.get_mut(key).expect("it was inserted above")
}

impl Indexed for Namespace {
    fn put(object: Arc<Self>, index: &mut Index) {
        index.note(&*object);
        entry(&mut index.namespaces, object.name()).exists = true;
    }

    fn remove(object: &Self, index: &mut Index) {
        index.note(object);
        if let Some(entry) = index.namespaces.get_mut(object.name()) {
            entry.exists = false;
        }
        index.remove_if_empty(object.name());
    }
}

impl Indexed for Service {
    fn put(object: Arc<Self>, index: &mut Index) {
        Self::remove(&object, index);
        for address in object.addresses() {
            index.services.insert(*address, Arc::clone(&object));
        }
        index.entry(object.namespace(), object.name()).service = Some(Arc::clone(&object));
    }

    fn remove(object: &Self, index: &mut Index) {
        index.note(object);
        let mut old = None;
        index.change(object.namespace(), object.name(), |entry| old = entry.service.take());
        let Some(old) = old else { return };
        for address in old.addresses() {
            // The address may already belong to another Service.
            if index.services.get(address).is_some_and(|at| Arc::ptr_eq(at, &old)) {
                index.services.remove(address);
            }
        }
    }
}

impl Indexed for Slice {
    fn put(object: Arc<Self>, index: &mut Index) {
        Self::remove(&object, index);
        if object.service.is_empty() {
            return;
        }
        for endpoint in &object.endpoints {
            let slices = index.slices.entry(endpoint.address).or_insert_with(|| Vec::with_capacity(1));
            // Two endpoints of a slice may share an address.
            if !slices.iter().any(|slice| Arc::ptr_eq(slice, &object)) {
                slices.push(Arc::clone(&object));
            }
        }
        index.entry(object.namespace(), &object.service).slices.push(Arc::clone(&object));
    }

    fn remove(object: &Self, index: &mut Index) {
        index.note(object);
        let mut old = None;
        index.change(object.namespace(), &object.service, |entry| {
            let position = entry.slices.iter().position(|slice| slice.name() == object.name());
            old = position.map(|position| entry.slices.swap_remove(position));
        });
        let Some(old) = old else { return };
        for endpoint in &old.endpoints {
            let Some(slices) = index.slices.get_mut(&endpoint.address) else { continue };
            slices.retain(|slice| !Arc::ptr_eq(slice, &old));
            if slices.is_empty() {
                index.slices.remove(&endpoint.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[derive(Clone, Debug)]
    enum Change {
        Namespace(u8, bool),
        /// Name, last byte of its address (0: headless).
        Service(u8, Option<u8>),
        /// Name, Service, addresses.
        Slice(u8, Option<(u8, Vec<u8>)>),
    }

    fn change() -> impl Strategy<Value = Change> {
        let slice = (0..4_u8, prop::collection::vec(0..6_u8, 0..4));
        prop_oneof![
            (0..2_u8, any::<bool>()).prop_map(|(name, there)| Change::Namespace(name, there)),
            (0..4_u8, prop::option::of(0..4_u8)).prop_map(|(name, address)| Change::Service(name, address)),
            (0..4_u8, prop::option::of(slice)).prop_map(|(name, slice)| Change::Slice(name, slice)),
        ]
    }

    fn object<T: serde::de::DeserializeOwned>(value: serde_json::Value) -> T {
        serde_json::from_value(value).unwrap()
    }

    fn service(name: u8, address: u8) -> Service {
        let ip = if address == 0 { "None".into() } else { format!("10.96.0.{address}") };
        object(json!({"metadata": {"namespace": format!("n{}", name % 2), "name": format!("s{name}")},
            "spec": {"clusterIP": ip}}))
    }

    fn slice(name: u8, service: u8, addresses: &[u8]) -> Slice {
        let endpoints: Vec<_> = addresses.iter().map(|a| json!({"addresses": [format!("10.88.0.{a}")]})).collect();
        object(json!({"metadata": {"namespace": format!("n{}", service % 2), "name": format!("e{name}"),
            "labels": {"kubernetes.io/service-name": format!("s{service}")}}, "endpoints": endpoints}))
    }

    /// The index as text that does not depend on the order of changes.
    fn shown(index: &Index) -> String {
        let slices = index.slices.iter().map(|(address, slices)| {
            let mut names: Vec<_> = slices.iter().map(|slice| slice.meta.clone()).map(|m| format!("{m:?}")).collect();
            names.sort();
            (address, names)
        });
        let namespaces = index.namespaces.iter().map(|(name, entry)| {
            let services = entry.services.iter().map(|(name, entry)| {
                let mut slices: Vec<_> = entry.slices.iter().map(|slice| format!("{slice:?}")).collect();
                slices.sort();
                (name, &entry.service, slices)
            });
            (name, entry.exists, services.collect::<Vec<_>>())
        });
        format!("{:?} {:?} {:?}", namespaces.collect::<Vec<_>>(), index.services, slices.collect::<Vec<_>>())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(300))]

        /// The index depends on the objects that exist, not on the changes before.
        #[test]
        fn the_index_follows_from_the_objects(changes in prop::collection::vec(change(), 0..40)) {
            let mut index = Index::default();
            let (mut namespaces, mut services, mut slices) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
            for change in changes {
                match change {
                    Change::Namespace(name, there) => {
                        let it: Namespace = object(json!({"metadata": {"name": format!("n{name}")}}));
                        if there {
                            Indexed::put(Arc::new(it.clone()), &mut index);
                            namespaces.insert(name, it);
                        } else {
                            Indexed::remove(&it, &mut index);
                            namespaces.remove(&name);
                        }
                    }
                    Change::Service(name, address) => {
                        // An address is one Service's at a time, as the API sees to it.
                        let address = address.map(|a| if a == 0 { 0 } else { name * 4 + a });
                        if let Some(old) = services.remove(&name) {
                            Indexed::remove(&old, &mut index);
                        }
                        if let Some(address) = address {
                            let it = service(name, address);
                            Indexed::put(Arc::new(it.clone()), &mut index);
                            services.insert(name, it);
                        }
                    }
                    Change::Slice(name, new) => {
                        if let Some(old) = slices.remove(&name) {
                            Indexed::remove(&old, &mut index);
                        }
                        if let Some((service, addresses)) = new {
                            let it = slice(name, service, &addresses);
                            Indexed::put(Arc::new(it.clone()), &mut index);
                            slices.insert(name, it);
                        }
                    }
                }
            }
            let mut anew = Index::default();
            namespaces.into_values().for_each(|it| Indexed::put(Arc::new(it), &mut anew));
            services.into_values().for_each(|it| Indexed::put(Arc::new(it), &mut anew));
            slices.into_values().for_each(|it| Indexed::put(Arc::new(it), &mut anew));
            prop_assert_eq!(shown(&index), shown(&anew));
        }
    }
}
