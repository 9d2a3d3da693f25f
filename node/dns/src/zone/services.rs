//! Names of Services, of their endpoints and of their ports.

use std::{net::IpAddr, sync::Arc};

use domain::base::{Name, Rtype, name::ToName};

use super::{Data, Host, Lookup, Records, Resolution, is_of, names::undashed};
use crate::{
    constants::SRV_RECORDS_MAX,
    index::ServiceEntry,
    objects::{Endpoint, Kind, Port, Service, Slice},
};

/// The ports that an SRV question selects.
#[derive(Clone, Copy)]
enum Ports<'q> {
    /// For the name of the Service itself. Members of databases find their peers with that question.
    All,
    /// `_NAME._PROTOCOL`
    Named(&'q str, &'q str),
}

impl<'q> Ports<'q> {
    fn among<'p>(self, ports: &'p [Port]) -> impl Iterator<Item = &'p Port> + use<'p, 'q> {
        ports.iter().filter(move |port| match self {
            Self::All => port.port != 0,
            Self::Named(name, protocol) => {
                let named = name.strip_prefix('_').is_some_and(|name| !name.is_empty() && name == &*port.name);
                named && port.port != 0 && port.protocol.label() == protocol
            }
        })
    }
}

/// `rest` are the labels below the name of the Service.
pub(super) fn find<'i>(service: &'i Service, entry: &'i ServiceEntry, rest: &[&str], rtype: Rtype) -> Lookup<'i> {
    let found = match (rest, &service.kind) {
        ([], Kind::ExternalName(name)) => match Name::vec_from_str(name) {
            // An address in place of a name cannot be a CNAME.
            Ok(name) if !name.is_root() && name.to_string().parse::<IpAddr>().is_err() => {
                return Lookup::Alias(name.to_canonical_name());
            }
            _ => Resolution::empty(),
        },
        (_, Kind::ExternalName(_)) => Resolution::NoSuchName,
        ([], Kind::ClusterIp(addresses)) => of_cluster(service, addresses, Ports::All, rtype),
        ([], Kind::Headless) => of_endpoints(ready(service, entry.slices(), None), Ports::All, rtype),
        ([protocol], _) if protocol.starts_with('_') => {
            // An empty non-terminal: only the names below it have records.
            let mut ports = service.ports.iter().filter(|port| !port.name.is_empty());
            if ports.any(|port| port.protocol.label() == *protocol) {
                Resolution::empty()
            } else {
                Resolution::NoSuchName
            }
        }
        ([host], _) => of_endpoints(ready(service, entry.slices(), Some(host)), Ports::All, rtype),
        ([protocol, name], kind) => {
            let ports = Ports::Named(name, protocol);
            match kind {
                Kind::ClusterIp(addresses) if ports.among(&service.ports).next().is_some() => {
                    only_ports(of_cluster(service, addresses, ports, rtype), rtype)
                }
                Kind::Headless => {
                    let slices = entry.slices().iter().filter(|slice| ports.among(&slice.ports).next().is_some());
                    only_ports(of_endpoints(ready(service, slices, None), ports, rtype), rtype)
                }
                _ => Resolution::NoSuchName,
            }
        }
        _ => Resolution::NoSuchName,
    };
    found.into()
}

/// The name of a port has SRV records only.
fn only_ports(found: Resolution<'_>, rtype: Rtype) -> Resolution<'_> {
    match found {
        Resolution::Records(_) if rtype != Rtype::SRV => Resolution::empty(),
        found => found,
    }
}

fn of_cluster<'i>(service: &'i Service, addresses: &[IpAddr], ports: Ports<'_>, rtype: Rtype) -> Resolution<'i> {
    if rtype != Rtype::SRV {
        return Resolution::addresses(addresses.iter().copied(), rtype);
    }
    let host = Host::service(service);
    Resolution::Records(Records {
        answer: ports.among(&service.ports).map(|port| Data::Srv(port.port, host)).collect(),
        additional: addresses.iter().map(|address| (host, *address)).collect(),
    })
}

/// The endpoints that answers may name: all, or the endpoints with one host name.
fn ready<'i>(
    service: &Service,
    slices: impl IntoIterator<Item = &'i Arc<Slice>>,
    name: Option<&str>,
) -> Vec<(&'i Slice, &'i Endpoint)> {
    let mut endpoints = Vec::new();
    for slice in slices {
        let candidates = match name {
            None => &slice.endpoints,
            Some(hostname) => match slice.with_hostname(hostname) {
                [] => undashed(hostname).map_or(&[][..], |address| slice.with_address(address)),
                named => named,
            },
        };
        let ready = candidates.iter().filter(|endpoint| endpoint.ready || service.publishes_not_ready);
        endpoints.extend(ready.map(|endpoint| (&**slice, endpoint)));
    }
    endpoints
}

fn of_endpoints<'i>(endpoints: Vec<(&'i Slice, &'i Endpoint)>, ports: Ports<'_>, rtype: Rtype) -> Resolution<'i> {
    if endpoints.is_empty() {
        return Resolution::NoSuchName;
    }
    let mut records = Records::default();
    for of_slice in endpoints.chunk_by(|(a, _), (b, _)| std::ptr::eq(*a, *b)) {
        let numbers: Vec<u16> = ports.among(&of_slice[0].0.ports).map(|port| port.port).collect();
        for (slice, endpoint) in of_slice {
            if is_of(endpoint.address, rtype) {
                records.answer.push(Data::Address(endpoint.address));
            }
            if rtype == Rtype::SRV {
                let (host, room) = (Host::endpoint(slice, endpoint), SRV_RECORDS_MAX - records.answer.len());
                records.answer.extend(numbers.iter().take(room).map(|number| Data::Srv(*number, host)));
                records.additional.push((host, endpoint.address));
            }
        }
    }
    // An endpoint that moves between slices is in both for a moment.
    records.answer.sort_unstable();
    records.answer.dedup();
    records.additional.sort_unstable();
    records.additional.dedup();
    Resolution::Records(records)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::saved::State;

    #[test]
    fn ports_times_endpoints_are_bounded() {
        let ports: Vec<Value> = (1..=100).map(|port| json!({"protocol": "TCP", "port": port})).collect();
        let endpoints: Vec<Value> = (1..=100).map(|host| json!({"addresses": [format!("10.88.0.{host}")]})).collect();
        let labels = json!({"kubernetes.io/service-name": "s"});
        let metadata = json!({"namespace": "n", "name": "s", "resourceVersion": "1", "labels": labels});
        let state = json!({"namespaces": [], "services": [{"metadata": metadata, "spec": {"clusterIP": "None"}}],
            "slices": [{"metadata": metadata, "endpoints": endpoints, "ports": ports}]});
        let index = serde_json::from_value::<State>(state).unwrap().index();
        let (service, entry) = index.service("n", "s").unwrap();
        let found = of_endpoints(ready(service, entry.slices(), None), Ports::All, Rtype::SRV);
        assert!(matches!(found, Resolution::Records(records) if records.answer.len() == SRV_RECORDS_MAX));
    }
}
