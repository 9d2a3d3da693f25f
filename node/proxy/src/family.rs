use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

/// The two kinds of addresses. Each has a table of its own; nothing goes from one to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    pub const ALL: [Self; 2] = [Self::V4, Self::V6];

    /// As `nft` names it, both for tables and for headers of packets.
    pub fn name(self) -> &'static str {
        match self {
            Self::V4 => "ip",
            Self::V6 => "ip6",
        }
    }

    /// As Kubernetes names it.
    pub fn label(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }

    /// The type of its addresses in sets.
    pub fn address_type(self) -> &'static str {
        match self {
            Self::V4 => "ipv4_addr",
            Self::V6 => "ipv6_addr",
        }
    }

    /// Addresses that never leave a host.
    pub fn loopback(self) -> &'static str {
        match self {
            Self::V4 => "127.0.0.0/8",
            Self::V6 => "::1",
        }
    }

    pub(crate) fn of(address: &IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    pub fn has(self, address: &IpAddr) -> bool {
        address.is_ipv4() == (self == Self::V4)
    }

    /// These ranges as a set of `nft`, without ranges that lie within others; `None` if there are none of this family.
    pub fn ranges<'a>(self, ranges: impl IntoIterator<Item = &'a IpNet>) -> Option<String> {
        let own: Vec<IpNet> = ranges.into_iter().filter(|range| self.has(&range.addr())).copied().collect();
        let texts: Vec<String> = IpNet::aggregate(&own).iter().map(ToString::to_string).collect();
        (!texts.is_empty()).then(|| format!("{{ {} }}", texts.join(", ")))
    }
}

/// An endpoint as a map of `nft` leads to it.
pub fn target(endpoint: &SocketAddr) -> String {
    format!("{} . {}", endpoint.ip(), endpoint.port())
}
