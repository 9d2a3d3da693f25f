//! IP addresses and ranges. Forms that programs read in different ways are refused: leading zeros, IPv4 mapped into IPv6, and
//! bits behind a range's prefix.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use keelstone_machinery::{field::Causes, validation};
use keelstone_registry::WriteContext;
use serde_json::Value;

use crate::check;
use crate::json::text;

/// Publishes the masters at whatever addresses they advertise.
const API_SERVER: &str = "system:apiserver";
/// Publishes pods, which have loopback addresses in a cluster on one machine.
const CONTROLLERS: &str = "system:kube-controller-manager";

/// An address, also with the leading zeros that some programs write.
pub fn parse(address: &str) -> Option<IpAddr> {
    let number = |part: &str| part.parse::<u8>().ok().filter(|_| !part.starts_with('+'));
    let octets = address.splitn(5, '.').map(number).collect::<Option<Vec<u8>>>();
    octets.and_then(|octets| <[u8; 4]>::try_from(octets).ok()).map(IpAddr::from).or_else(|| address.parse().ok())
}

/// A range of addresses as it was written: `10.1.0.0/24`.
#[derive(Clone, Copy)]
pub struct Cidr {
    pub address: IpAddr,
    pub prefix_length: u32,
}

impl Cidr {
    /// Takes leading zeros, and bits behind the prefix.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/').filter(|(_, length)| !length.starts_with('+'))?;
        let cidr = Self { address: parse(address)?, prefix_length: length.parse().ok()? };
        (cidr.prefix_length <= cidr.address_bits()).then_some(cidr)
    }

    pub fn address_bits(self) -> u32 {
        match self.address {
            IpAddr::V4(_) => Ipv4Addr::BITS,
            IpAddr::V6(_) => Ipv6Addr::BITS,
        }
    }

    /// The first address of the range.
    pub fn network(self) -> IpAddr {
        let free = self.address_bits() - self.prefix_length;
        match self.address {
            IpAddr::V4(v4) => Ipv4Addr::from_bits(v4.to_bits() & u32::MAX.checked_shl(free).unwrap_or(0)).into(),
            IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & u128::MAX.checked_shl(free).unwrap_or(0)).into(),
        }
    }

    /// True if `part` is a smaller range within this one.
    pub fn strictly_contains(self, part: Self) -> bool {
        part.address.is_ipv4() == self.address.is_ipv4()
            && part.prefix_length > self.prefix_length
            && Self { address: part.address, ..self }.network() == self.network()
    }
}

/// An IPv4 or IPv6 address. Returns the address if it has no fault.
pub fn check_ip(causes: &mut Causes, path: &str, value: &str) -> Option<IpAddr> {
    let faults = match parse(value) {
        None => validation::ip_address(value),
        Some(_) if value.parse::<IpAddr>().is_err() => vec!["must not have leading 0s".into()],
        Some(ip) if ip.to_canonical() != ip => vec!["must not be an IPv4-mapped IPv6 address".into()],
        valid => return valid,
    };
    causes.invalid_each(&path.into(), value, &faults);
    None
}

/// A range of addresses. Returns the range if it has no fault.
pub fn check_cidr(causes: &mut Causes, path: &str, value: &str) -> Option<Cidr> {
    let is_plain = |cidr: Cidr| {
        let address = value.strip_suffix(&format!("/{}", cidr.prefix_length));
        address.is_some_and(|address| address.parse::<IpAddr>().is_ok())
    };
    let detail = match Cidr::parse(value) {
        None => "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",
        Some(cidr) if !is_plain(cidr) => "must not have leading 0s in IP or prefix length",
        Some(cidr) if cidr.address.to_canonical() != cidr.address => "must not have an IPv4-mapped IPv6 address",
        Some(cidr) if cidr.network() != cidr.address => "must not have bits set beyond the prefix length",
        valid => return valid,
    };
    check::invalid(causes, path, &value.into(), detail);
    None
}

/// An address to which a Service leads or at which it answers is none that each machine or link has for itself.
pub fn check_routable(causes: &mut Causes, path: &str, ip: IpAddr) {
    let (is_link_local, is_link_multicast) = match ip {
        IpAddr::V4(v4) => (v4.is_link_local(), matches!(v4.octets(), [224, 0, 0, _])),
        IpAddr::V6(v6) => (v6.is_unicast_link_local(), v6.segments()[0] & 0xff0f == 0xff02),
    };
    let detail = if ip.is_unspecified() {
        &format!("may not be unspecified ({ip})")
    } else if ip.is_loopback() {
        "may not be in the loopback range (127.0.0.0/8, ::1/128)"
    } else if is_link_local {
        "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
    } else if is_link_multicast {
        "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"
    } else {
        return;
    };
    check::invalid(causes, path, &ip.to_string().into(), detail);
}

/// [`check_routable`] for an endpoint, with the exceptions for the control plane.
pub fn check_endpoint(context: &WriteContext, causes: &mut Causes, path: &str, value: &Value) {
    let Ok(ip) = value.as_str().unwrap_or_default().parse::<IpAddr>() else { return };
    match text(&context.user, "username") {
        API_SERVER => {}
        CONTROLLERS if ip.is_loopback() => {}
        _ => check_routable(causes, path, ip),
    }
}

#[cfg(test)]
mod tests {
    use crate::{EndpointSlices, EndpointsKind};
    use keelstone_machinery::field::Causes;
    use keelstone_registry::{Resource, WriteContext};
    use serde_json::{Value, json};

    #[test]
    fn only_the_control_plane_publishes_loopback_addresses() {
        let endpoints = json!({"subsets": [{"addresses": [{"ip": "127.0.0.1"}]}]});
        let slice = json!({"addressType": "IPv4", "endpoints": [{"addresses": ["127.0.10.11"]}]});
        for (kind, object) in [(&EndpointsKind as &dyn Resource, endpoints), (&EndpointSlices, slice)] {
            let faults = |name: &str, old: Option<&Value>| {
                let user = json!({"username": name, "groups": ["system:masters"]});
                let mut causes = Causes::new();
                kind.validate(&object, &mut causes);
                kind.validate_writer(&WriteContext { user, ..WriteContext::default() }, &object, old, &mut causes);
                causes.len()
            };
            assert_eq!((faults("system:apiserver", None), faults("system:kube-controller-manager", None)), (0, 0));
            assert_eq!((faults("admin", None), faults("admin", Some(&json!({})))), (1, 1));
            assert_eq!(faults("admin", Some(&object)), 0, "a label can be changed");
        }
    }

    #[test]
    fn a_master_is_published_at_any_address() {
        for (name, faults) in [(super::API_SERVER, 0), (super::CONTROLLERS, 1)] {
            let context = WriteContext { user: json!({"username": name}), ..WriteContext::default() };
            let mut causes = Causes::new();
            super::check_endpoint(&context, &mut causes, "ip", &"0.0.0.0".into());
            assert_eq!(causes.len(), faults, "{name}");
        }
    }
}
