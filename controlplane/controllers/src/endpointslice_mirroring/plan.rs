use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use k8s_openapi::{
    api::{
        core::v1::{EndpointAddress, EndpointSubset, Endpoints},
        discovery::v1::{Endpoint, EndpointConditions, EndpointSlice},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use keelstone_client::Object;

use crate::{
    common::{burst, endpoints::Port, ownership},
    constants::ENDPOINTS_ADDRESSES_MAX,
    endpointslice::plan::{Group, MANAGED_BY_LABEL, Plan, SERVICE_LABEL, group_of},
};

pub const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
const SKIP_LABEL: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Endpoints that were once used to elect a leader have it, and no addresses.
const ELECTION: &str = "control-plane.alpha.kubernetes.io/leader";
/// The annotations that describe the Endpoints object itself.
const OWN_ANNOTATIONS: [&str; 2] =
    ["endpoints.kubernetes.io/last-change-trigger-time", "kubectl.kubernetes.io/last-applied-configuration"];

pub fn is_mirrored(endpoints: &Endpoints) -> bool {
    endpoints.label(SKIP_LABEL) != Some("true") && endpoints.annotation(ELECTION).is_none()
}

/// One slice for each set of ports and family of addresses. Also returns how many addresses are left out: the invalid
/// addresses, and the addresses beyond the bound.
pub fn plan(endpoints: &Endpoints, existing: &[Arc<EndpointSlice>]) -> (Plan, usize, usize) {
    let (wanted, invalid) = wanted(endpoints);
    let mut by_group: BTreeMap<Group, Vec<&Arc<EndpointSlice>>> = BTreeMap::new();
    let mut plan = Plan::default();
    for slice in existing.iter().filter(|slice| !slice.is_terminating()) {
        match group_of(slice).filter(|group| wanted.contains_key(group)) {
            Some(group) => by_group.entry(group).or_default().push(slice),
            None => plan.delete.push(slice.clone()),
        }
    }
    let mut beyond = 0;
    // Each slice has a copy of the labels and annotations. The events of the written slices bring the next plan.
    let writes_max = burst::copies_max(&endpoints.metadata);
    for (group, found) in wanted {
        beyond += found.len().saturating_sub(ENDPOINTS_ADDRESSES_MAX);
        if plan.create.len() + plan.update.len() == writes_max {
            continue;
        }
        let slice = slice(endpoints, &group, found.into_values().take(ENDPOINTS_ADDRESSES_MAX).collect());
        let mut old = by_group.remove(&group).unwrap_or_default().into_iter();
        match old.next() {
            None => plan.create.push(slice),
            Some(old) if says_the_same(old, &slice) => {}
            Some(old) => {
                let mut changed = EndpointSlice { metadata: old.metadata.clone(), ..slice.clone() };
                changed.metadata.labels = slice.metadata.labels;
                changed.metadata.annotations = slice.metadata.annotations;
                changed.metadata.owner_references = slice.metadata.owner_references;
                plan.update.push(changed);
            }
        }
        plan.delete.extend(old.cloned());
    }
    plan.reuse_slices();
    (plan, invalid, beyond)
}

/// The endpoints of each group by their address, and how many addresses are invalid.
fn wanted(endpoints: &Endpoints) -> (BTreeMap<Group, BTreeMap<IpAddr, Endpoint>>, usize) {
    let (mut wanted, mut invalid): (BTreeMap<Group, BTreeMap<IpAddr, Endpoint>>, usize) = (BTreeMap::new(), 0);
    // Addresses that are not ready come last, so they replace ready ones, also those of another subset.
    let subsets = |ready: bool| endpoints.subsets.iter().flatten().map(move |subset| (ready, subset));
    for (ready, subset) in subsets(true).chain(subsets(false)) {
        let mut by_family: BTreeMap<&str, BTreeMap<IpAddr, Endpoint>> = BTreeMap::new();
        let addresses = if ready { &subset.addresses } else { &subset.not_ready_addresses };
        for address in addresses.iter().flatten() {
            let Ok(ip) = address.ip.parse::<IpAddr>() else {
                invalid += 1;
                continue;
            };
            let family = if ip.is_ipv6() { "IPv6" } else { "IPv4" };
            by_family.entry(family).or_default().insert(ip, endpoint(address, ip, ready));
        }
        for (address_type, found) in by_family {
            wanted.entry(Group { address_type, ports: ports(subset) }).or_default().extend(found);
        }
    }
    (wanted, invalid)
}

fn ports(subset: &EndpointSubset) -> Vec<Port> {
    let port = |port: &k8s_openapi::api::core::v1::EndpointPort| Port {
        name: port.name.clone().unwrap_or_default(),
        port: port.port,
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        app_protocol: port.app_protocol.clone(),
    };
    let mut ports: Vec<Port> = subset.ports.iter().flatten().map(port).collect();
    ports.sort();
    ports
}

fn endpoint(address: &EndpointAddress, ip: IpAddr, ready: bool) -> Endpoint {
    Endpoint {
        addresses: vec![ip.to_string()],
        conditions: Some(EndpointConditions { ready: Some(ready), ..EndpointConditions::default() }),
        hostname: address.hostname.clone().filter(|hostname| !hostname.is_empty()),
        node_name: address.node_name.clone(),
        target_ref: address.target_ref.clone(),
        ..Endpoint::default()
    }
}

fn slice(endpoints: &Endpoints, group: &Group, found: Vec<Endpoint>) -> EndpointSlice {
    let mut labels = endpoints.metadata.labels.clone().unwrap_or_default();
    labels.insert(SERVICE_LABEL.to_owned(), endpoints.name().to_owned());
    labels.insert(MANAGED_BY_LABEL.to_owned(), MANAGER.to_owned());
    let mut annotations = endpoints.metadata.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| !OWN_ANNOTATIONS.contains(&key.as_str()));
    EndpointSlice {
        metadata: ObjectMeta {
            generate_name: Some(format!("{}-", endpoints.name())),
            namespace: Some(endpoints.namespace().to_owned()),
            labels: Some(labels),
            annotations: Some(annotations).filter(|annotations| !annotations.is_empty()),
            owner_references: Some(vec![ownership::controller_reference(endpoints)]),
            ..ObjectMeta::default()
        },
        address_type: group.address_type.to_owned(),
        endpoints: Some(found),
        ports: Some(group.slice_ports()),
    }
}

fn says_the_same(old: &EndpointSlice, new: &EndpointSlice) -> bool {
    let owner = |slice: &EndpointSlice| slice.controller_uid().map(str::to_owned);
    let annotations = |slice: &EndpointSlice| slice.metadata.annotations.clone().unwrap_or_default();
    old.endpoints == new.endpoints
        && old.metadata.labels == new.metadata.labels
        && annotations(old) == annotations(new)
        && owner(old) == owner(new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn endpoints(subsets: Value) -> Endpoints {
        let annotations = json!({"a": "b", OWN_ANNOTATIONS[1]: "{}"});
        let metadata =
            json!({"name": "db", "namespace": "n", "uid": "u", "labels": {"l": "m"}, "annotations": annotations});
        serde_json::from_value(json!({"metadata": metadata, "subsets": subsets})).unwrap()
    }

    /// As the API would keep it.
    fn stored(slice: &EndpointSlice, name: &str) -> Arc<EndpointSlice> {
        let mut stored = slice.clone();
        stored.metadata.name = Some(name.into());
        Arc::new(stored)
    }

    #[test]
    fn each_set_of_ports_and_family_has_a_slice() {
        let port = |number: u16| json!([{"port": number}]);
        let both = endpoints(json!([
            {"addresses": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}, {"ip": "none"}], "notReadyAddresses": [{"ip": "10.0.0.2"}, {"ip": "10.0.0.1"}], "ports": port(80)},
            {"addresses": [{"ip": "10.0.0.3"}, {"ip": "10.0.0.2"}], "ports": port(80)},
            {"addresses": [{"ip": "10.0.0.1"}], "ports": port(81)},
        ]));
        let (made, invalid, beyond) = plan(&both, &[]);
        let shown = made.create.iter().map(|slice| {
            let endpoints = slice.endpoints.iter().flatten();
            let ready = |e: &Endpoint| e.conditions.as_ref().and_then(|c| c.ready) == Some(true);
            let endpoints = endpoints.map(|e| format!("{}{}", e.addresses[0], if ready(e) { "" } else { "!" }));
            (slice.ports.as_ref().unwrap()[0].port.unwrap(), endpoints.collect::<Vec<_>>().join(" "))
        });
        let expected = [(80, "10.0.0.1! 10.0.0.2! 10.0.0.3"), (81, "10.0.0.1"), (80, "fd00::1")];
        assert_eq!(shown.collect::<Vec<_>>(), expected.map(|(port, text)| (port, text.to_owned())));
        assert_eq!((invalid, beyond), (1, 0));
        assert_eq!(made.create[0].metadata.annotations.as_ref().unwrap().len(), 1);

        let existing: Vec<_> = made.create.iter().enumerate().map(|(i, s)| stored(s, &format!("s{i}"))).collect();
        assert!(plan(&both, &existing).0.is_empty());
        let fewer = endpoints(json!([{"addresses": [{"ip": "10.0.0.9"}], "ports": port(80)}]));
        let changed = plan(&fewer, &existing).0;
        assert_eq!((changed.create.len(), changed.delete.len()), (0, 2));
        assert_eq!(changed.update[0].metadata.name.as_deref(), Some("s0"));
        let other_port = endpoints(json!([{"addresses": [{"ip": "10.0.0.9"}], "ports": port(82)}]));
        let moved = plan(&other_port, &existing[..1]).0;
        assert_eq!((moved.create.len(), moved.update.len(), moved.delete.len()), (0, 1, 0));
    }

    #[test]
    fn large_metadata_is_copied_into_a_few_slices_at_a_time() {
        let subsets = (1..=7).map(|port| json!({"addresses": [{"ip": "10.0.0.1"}], "ports": [{"port": port}]}));
        let mut large = endpoints(subsets.collect());
        large.metadata.annotations = Some([("a".to_owned(), "x".repeat(250_000))].into());
        let first = plan(&large, &[]).0.create;
        let existing: Vec<_> = first.iter().enumerate().map(|(i, s)| stored(s, &format!("s{i}"))).collect();
        let second = plan(&large, &existing).0;
        assert_eq!((first.len(), second.create.len(), second.delete.len()), (4, 3, 0));
    }

    #[test]
    fn a_slice_has_only_so_many_addresses() {
        let address = |n: usize| json!({"ip": format!("10.0.{}.{}", n / 250, n % 250)});
        let all: Vec<Value> = (0..=ENDPOINTS_ADDRESSES_MAX).map(address).collect();
        let (made, _, beyond) = plan(&endpoints(json!([{"addresses": all, "ports": [{"port": 1}]}])), &[]);
        assert_eq!((made.create[0].endpoints.as_ref().unwrap().len(), beyond), (ENDPOINTS_ADDRESSES_MAX, 1));
    }
}
