//! Names of Services, of their endpoints and of their ports.

use std::net::IpAddr;

use domain::base::{name::ToName, Name, Rtype};

use super::{is_of, names::undashed, Data, Found, Host, Lookup, Records};
use crate::{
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
            _ => Found::empty(),
        },
        (_, Kind::ExternalName(_)) => Found::NoSuchName,
        ([], Kind::ClusterIp(addresses)) => of_cluster(service, addresses, Ports::All, rtype),
        ([], Kind::Headless) => of_endpoints(ready(service, entry, None), Ports::All, rtype),
        ([protocol], _) if protocol.starts_with('_') => {
            // An empty non-terminal: only the names below it have records.
            let mut ports = service.ports.iter().filter(|port| !port.name.is_empty());
            if ports.any(|port| port.protocol.label() == *protocol) {
                Found::empty()
            } else {
                Found::NoSuchName
            }
        }
        ([host], _) => of_endpoints(ready(service, entry, Some(host)), Ports::All, rtype),
        ([protocol, name], kind) => {
            let ports = Ports::Named(name, protocol);
            match kind {
                Kind::ClusterIp(addresses) if ports.among(&service.ports).next().is_some() => {
                    only_ports(of_cluster(service, addresses, ports, rtype), rtype)
                }
                Kind::Headless => {
                    let mut endpoints = ready(service, entry, None);
                    endpoints.retain(|(slice, _)| ports.among(&slice.ports).next().is_some());
                    only_ports(of_endpoints(endpoints, ports, rtype), rtype)
                }
                _ => Found::NoSuchName,
            }
        }
        _ => Found::NoSuchName,
    };
    found.into()
}

/// The name of a port has SRV records only.
fn only_ports(found: Found<'_>, rtype: Rtype) -> Found<'_> {
    match found {
        Found::Records(_) if rtype != Rtype::SRV => Found::empty(),
        found => found,
    }
}

fn of_cluster<'i>(service: &'i Service, addresses: &[IpAddr], ports: Ports<'_>, rtype: Rtype) -> Found<'i> {
    if rtype != Rtype::SRV {
        return Found::addresses(addresses.iter().copied(), rtype);
    }
    let host = Host::service(service);
    Found::Records(Records {
        answer: ports.among(&service.ports).map(|port| Data::Srv(port.port, host)).collect(),
        additional: addresses.iter().map(|address| (host, *address)).collect(),
    })
}

/// The endpoints that answers may name: all, or the endpoints with one host name.
fn ready<'i>(service: &Service, entry: &'i ServiceEntry, name: Option<&str>) -> Vec<(&'i Slice, &'i Endpoint)> {
    let mut endpoints = Vec::new();
    for slice in entry.slices() {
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

fn of_endpoints<'i>(endpoints: Vec<(&'i Slice, &'i Endpoint)>, ports: Ports<'_>, rtype: Rtype) -> Found<'i> {
    if endpoints.is_empty() {
        return Found::NoSuchName;
    }
    let mut records = Records::default();
    for (slice, endpoint) in endpoints {
        if is_of(endpoint.address, rtype) {
            records.answer.push(Data::Address(endpoint.address));
        }
        if rtype == Rtype::SRV {
            let host = Host::endpoint(slice, endpoint);
            records.answer.extend(ports.among(&slice.ports).map(|port| Data::Srv(port.port, host)));
            records.additional.push((host, endpoint.address));
        }
    }
    // An endpoint that moves between slices is in both for a moment.
    records.answer.sort_unstable();
    records.answer.dedup();
    records.additional.sort_unstable();
    records.additional.dedup();
    Found::Records(records)
}
