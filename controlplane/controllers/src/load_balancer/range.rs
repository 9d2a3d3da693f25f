use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use ipnet::IpNet;

/// Addresses of one family, from the first to the last, both included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    first: IpAddr,
    last: IpAddr,
    /// As it was given.
    text: String,
}

impl Range {
    pub fn contains(&self, address: &IpAddr) -> bool {
        // All addresses of one family come before those of the other.
        (&self.first..=&self.last).contains(&address)
    }

    pub fn is_ipv4(&self) -> bool {
        self.first.is_ipv4()
    }

    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> + use<> {
        let is_ipv4 = self.is_ipv4();
        let address = move |number: u128| match u32::try_from(number) {
            Ok(number) if is_ipv4 => Ipv4Addr::from(number).into(),
            _ => Ipv6Addr::from(number).into(),
        };
        (number(self.first)..=number(self.last)).map(address)
    }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

impl FromStr for Range {
    type Err = String;

    /// `192.0.2.0/28`, `192.0.2.10-192.0.2.20` or `192.0.2.7`.
    fn from_str(text: &str) -> Result<Self, String> {
        let ends = || -> Option<(IpAddr, IpAddr)> {
            if let Some((first, last)) = text.split_once('-') {
                return Some((first.trim().parse().ok()?, last.trim().parse().ok()?));
            }
            let range = match text.trim().parse::<IpAddr>() {
                Ok(one) => IpNet::from(one),
                Err(_) => text.trim().parse().ok()?,
            };
            Some((range.network(), range.broadcast()))
        };
        match ends() {
            Some((first, last)) if first.is_ipv4() == last.is_ipv4() && first <= last => {
                Ok(Self { first, last, text: text.trim().to_owned() })
            }
            _ => Err(format!("{text} is not an address range such as 192.0.2.0/28 or 192.0.2.10-192.0.2.20")),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_in_three_forms() {
        let ends = |text: &str| {
            let addresses: Vec<String> = text.parse::<Range>().unwrap().addresses().map(|a| a.to_string()).collect();
            (addresses.len(), addresses[0].clone(), addresses.last().unwrap().clone())
        };
        let of = |count, first: &str, last: &str| (count, first.to_owned(), last.to_owned());
        assert_eq!(ends("192.0.2.16/30"), of(4, "192.0.2.16", "192.0.2.19"));
        assert_eq!(ends("192.0.2.254 - 192.0.3.1"), of(4, "192.0.2.254", "192.0.3.1"));
        assert_eq!(ends("192.0.2.7"), of(1, "192.0.2.7", "192.0.2.7"));
        assert_eq!(ends("fd00::ff00/126"), of(4, "fd00::ff00", "fd00::ff03"));
        assert_eq!("::/0".parse::<Range>().unwrap().addresses().next().unwrap().to_string(), "::");
        for wrong in ["", "a", "192.0.2.9-192.0.2.8", "192.0.2.1-fd00::1", "192.0.2.0/33"] {
            assert!(wrong.parse::<Range>().unwrap_err().contains("is not an address range"), "{wrong}");
        }
    }

    #[test]
    fn a_range_has_addresses_of_its_family_alone() {
        let range: Range = "0.0.0.0/0".parse().unwrap();
        assert!(range.contains(&"255.255.255.255".parse().unwrap()) && !range.contains(&"::1".parse().unwrap()));
    }
}
