//! Looks up names below the cluster's domain.

use std::net::IpAddr;

use domain::base::Rtype;
use keelstone_client::Object;

use super::{Data, Lookup, Resolution, Zone, services};
use crate::index::Index;

/// The longest name, `_PORT._PROTO.SERVICE.NAMESPACE.svc`, has this many labels.
pub const LABELS_MAX: usize = 5;

impl Zone {
    /// Finds the records of a name. `labels` begin at the domain: `["svc", "default", "kubernetes"]`.
    pub(super) fn find<'i>(&self, index: &'i Index, labels: &[&str], rtype: Rtype) -> Lookup<'i> {
        let found = match labels {
            [] => match rtype {
                Rtype::SOA => Resolution::one(Data::Soa),
                Rtype::NS => Resolution::one(Data::Ns),
                _ => Resolution::empty(),
            },
            ["dns-version"] if rtype == Rtype::TXT => Resolution::one(Data::Version),
            ["dns-version" | "dns" | "svc" | "pod"] => Resolution::empty(),
            ["dns", "ns"] => Resolution::addresses(self.servers.iter().copied(), rtype),
            ["svc" | "pod", namespace, ..] if !index.has_namespace(namespace) => Resolution::NoSuchName,
            // Older DNS servers let `*` match every Service, so `*` in an existing namespace is no error.
            ["svc" | "pod", _] | ["svc" | "pod", _, "*"] => Resolution::empty(),
            ["pod", namespace, pod] => match undashed(pod) {
                Some(address) if has_endpoint(index, address, namespace) => Resolution::addresses([address], rtype),
                _ => Resolution::NoSuchName,
            },
            ["svc", namespace, service, rest @ ..] => match index.service(namespace, service) {
                Some((service, entry)) => return services::find(service, entry, rest, rtype),
                None => Resolution::NoSuchName,
            },
            _ => Resolution::NoSuchName,
        };
        found.into()
    }
}

/// True if a Service of the namespace has an endpoint with this address.
fn has_endpoint(index: &Index, address: IpAddr, namespace: &str) -> bool {
    index.endpoints_at(address).any(|(slice, _)| slice.namespace() == namespace)
}

/// Writes an address as a DNS label: `10-1-2-3`, `fd00--1`.
pub fn dashed(address: IpAddr) -> String {
    address.to_string().replace(['.', ':'], "-")
}

/// Reads the address from a label that [`dashed`] wrote.
pub fn undashed(label: &str) -> Option<IpAddr> {
    label.replace('-', ".").parse().or_else(|_| label.replace('-', ":").parse()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_labels_and_back() {
        for (address, label) in
            [("10.1.2.3", "10-1-2-3"), ("fd00::1", "fd00--1"), ("1:2:3:4:5:6:7:8", "1-2-3-4-5-6-7-8")]
        {
            let address: IpAddr = address.parse().unwrap();
            assert_eq!((dashed(address).as_str(), undashed(label)), (label, Some(address)));
        }
        for label in ["", "web-0", "10-1-2", "10-1-2-256", "10.1.2.3.4"] {
            assert_eq!(undashed(label), None, "{label}");
        }
    }
}
