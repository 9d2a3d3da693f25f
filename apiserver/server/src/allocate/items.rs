//! The addresses or ports of a pool, numbered from 0.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use crate::constants::RANGE_CHOSEN_BITS_MAX;

#[derive(Clone, Debug)]
pub enum Items {
    Addresses(Vec<IpNet>),
    Ports { first: u16, last: u16 },
}

/// How many addresses of a range are numbered: neither the network's own, nor IPv4's broadcast address.
fn numbered(range: &IpNet) -> u32 {
    let all = 1_u32 << (range.max_prefix_len() - range.prefix_len()).min(RANGE_CHOSEN_BITS_MAX);
    all.saturating_sub(if range.addr().is_ipv4() { 2 } else { 1 })
}

impl Items {
    pub fn size(&self) -> u32 {
        match self {
            Self::Addresses(ranges) => ranges.iter().map(numbered).fold(0, u32::saturating_add),
            Self::Ports { first, last } => u32::from(last.saturating_sub(*first)) + 1,
        }
    }

    /// `index` is less than the size.
    pub fn item(&self, mut index: u32) -> String {
        let ranges = match self {
            Self::Addresses(ranges) => ranges,
            Self::Ports { first, .. } => return (u32::from(*first) + index).to_string(),
        };
        for range in ranges {
            match range.network() {
                _ if index >= numbered(range) => index -= numbered(range),
                IpAddr::V4(base) => return Ipv4Addr::from(base.to_bits() + index + 1).to_string(),
                IpAddr::V6(base) => return Ipv6Addr::from(base.to_bits() + u128::from(index) + 1).to_string(),
            }
        }
        String::new()
    }

    pub fn contains(&self, item: &str) -> bool {
        match self {
            Self::Addresses(ranges) => item.parse().is_ok_and(|address: IpAddr| {
                let is_end =
                    |range: &IpNet| address == range.network() || (address.is_ipv4() && address == range.broadcast());
                ranges.iter().any(|range| range.contains(&address) && !is_end(range))
            }),
            Self::Ports { first, last } => item.parse::<u16>().is_ok_and(|port| (*first..=*last).contains(&port)),
        }
    }

    /// The first address is the `kubernetes` Service's: it is only given on demand.
    pub fn is_reserved(&self, index: u32) -> bool {
        matches!(self, Self::Addresses(_)) && index == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(ranges: &[&str]) -> Items {
        Items::Addresses(ranges.iter().map(|range| range.parse().unwrap()).collect())
    }

    #[test]
    fn ranges_are_numbered_one_after_the_other_without_their_ends() {
        let items = addresses(&["10.0.0.0/30", "10.1.0.0/32", "fd00::/126"]);
        let all: Vec<String> = (0..items.size()).map(|index| items.item(index)).collect();
        assert_eq!(all, ["10.0.0.1", "10.0.0.2", "fd00::1", "fd00::2", "fd00::3"]);
        assert!(all.iter().all(|item| items.contains(item)));
        assert!(!["10.0.0.0", "10.0.0.3", "fd00::", "fd00::4"].iter().any(|item| items.contains(item)));
    }

    #[test]
    fn of_a_huge_range_the_beginning_is_numbered_and_all_can_be_asked_for() {
        let items = addresses(&["fd00::/64"]);
        assert_eq!(items.item(items.size() - 1), "fd00::ff:ffff");
        assert!(items.contains("fd00::ffff:0:0:1"));
    }
}
