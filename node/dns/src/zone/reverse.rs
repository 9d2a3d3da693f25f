//! Names of addresses: `3.2.1.10.in-addr.arpa`, and the like for IPv6.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use domain::base::{Name, Rtype};

use super::{Data, Host, Records, Resolution, Zone};
use crate::{index::Index, objects::Kind};

/// A range of addresses, as `10.96.0.0/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    first: IpAddr,
    bits: u8,
}

impl FromStr for Range {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (first, bits) = text.split_once('/')?;
            let range = Self { first: first.parse().ok()?, bits: bits.parse().ok()? };
            (range.bits <= if range.first.is_ipv4() { 32 } else { 128 }).then_some(range)
        };
        parse().ok_or_else(|| format!("{text} is not a valid CIDR"))
    }
}

impl Range {
    fn has(&self, address: IpAddr) -> bool {
        let same = |a: u128, b: u128, width: u32| (a ^ b).checked_shr(width - u32::from(self.bits)).unwrap_or(0) == 0;
        match (self.first, address) {
            (IpAddr::V4(first), IpAddr::V4(address)) => same(first.to_bits().into(), address.to_bits().into(), 32),
            (IpAddr::V6(first), IpAddr::V6(address)) => same(first.to_bits(), address.to_bits(), 128),
            _ => false,
        }
    }

    /// The number of labels of the smallest zone around the range, with the root.
    fn labels(&self) -> usize {
        let bits_a_label = if self.first.is_ipv4() { 8 } else { 4 };
        3 + usize::from(self.bits / bits_a_label)
    }
}

impl Zone {
    /// Answers a name outside the cluster's domain: only names of addresses can be known.
    pub(super) fn find_address<'i>(
        &self,
        index: Option<&'i Index>,
        name: &Name<impl AsRef<[u8]>>,
        rtype: Rtype,
    ) -> Resolution<'i> {
        let Some(address) = address(name) else { return Resolution::Outside };
        let is_own = self.ranges.iter().any(|range| range.has(address));
        let Some(index) = index else { return if is_own { Resolution::Unavailable } else { Resolution::Outside } };
        let hosts = hosts(index, address);
        match hosts.is_empty() {
            true if is_own => Resolution::NoSuchName,
            true => Resolution::Outside,
            false if rtype == Rtype::PTR => Resolution::Records(Records {
                answer: hosts.into_iter().map(Data::Ptr).collect(),
                additional: Vec::new(),
            }),
            false => Resolution::empty(),
        }
    }

    pub(super) fn reverse_labels(&self, name: &Name<impl AsRef<[u8]>>) -> usize {
        let range = address(name).and_then(|address| self.ranges.iter().find(|range| range.has(address)));
        range.map_or(name.label_count(), Range::labels)
    }
}

/// The Service with this cluster IP, or the endpoints of headless Services with this address.
fn hosts(index: &Index, address: IpAddr) -> Vec<Host<'_>> {
    if let Some(service) = index.service_at(address) {
        return vec![Host::service(service)];
    }
    let is_headless = |namespace: &str, service: &str| {
        index.service(namespace, service).is_some_and(|(service, _)| service.kind == Kind::Headless)
    };
    let mut hosts: Vec<Host<'_>> = index
        .endpoints_at(address)
        .filter(|(_, endpoint)| endpoint.ready)
        .map(|(slice, endpoint)| Host::endpoint(slice, endpoint))
        .filter(|host| is_headless(host.namespace, host.service))
        .collect();
    // A pod knows itself by its hostname. Other headless Services that select the pod only add names with its address.
    if hosts.iter().any(Host::has_hostname) {
        hosts.retain(Host::has_hostname);
    }
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

fn address(name: &Name<impl AsRef<[u8]>>) -> Option<IpAddr> {
    let mut labels = name.iter().rev().skip(1).map(|label| std::str::from_utf8(label.as_ref()).unwrap_or_default());
    if labels.next()? != "arpa" {
        return None;
    }
    let (radix, bits, count) = match labels.next()? {
        "in-addr" => (10, 8, 4),
        "ip6" => (16, 4, 32),
        _ => return None,
    };
    let mut address = 0_u128;
    let mut left = count;
    for label in labels {
        let part = u128::from_str_radix(label, radix).ok().filter(|part| part >> bits == 0)?;
        address = address << bits | part;
        left = i32::checked_sub(left, 1).filter(|left| *left >= 0)?;
    }
    match (left, radix) {
        (0, 10) => Some(Ipv4Addr::from_bits(u32::try_from(address).ok()?).into()),
        (0, _) => Some(Ipv6Addr::from_bits(address).into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_their_addresses() {
        let has = |range: &str, address: &str| range.parse::<Range>().unwrap().has(address.parse().unwrap());
        assert!(has("10.96.0.0/12", "10.111.255.255") && !has("10.96.0.0/12", "10.112.0.0"));
        assert!(has("10.1.2.3/32", "10.1.2.3") && !has("10.1.2.3/32", "10.1.2.2"));
        assert!(has("0.0.0.0/0", "1.2.3.4") && !has("0.0.0.0/0", "::1") && has("::/0", "ff::"));
        assert!(has("fd00::/64", "fd00::1:2:3:4") && !has("fd00::/64", "fd00:0:0:1::"));
        for wrong in ["10.96.0.0", "10.96.0.0/33", "x/8", "::/129"] {
            assert!(wrong.parse::<Range>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn names_of_addresses_are_read() {
        let read = |name: &str| address(&Name::vec_from_str(name).unwrap()).map(|address| address.to_string());
        assert_eq!(read("3.2.1.10.in-addr.arpa").as_deref(), Some("10.1.2.3"));
        let ipv6 = format!("1.{}0.0.d.f.ip6.arpa", "0.".repeat(27));
        assert_eq!(read(&ipv6).as_deref(), Some("fd00::1"));
        for none in [
            "1.10.in-addr.arpa",
            "5.3.2.1.10.in-addr.arpa",
            "256.2.1.10.in-addr.arpa",
            "x.2.1.10.in-addr.arpa",
            "arpa",
            "a.b",
        ] {
            assert_eq!(read(none), None, "{none}");
        }
    }
}
