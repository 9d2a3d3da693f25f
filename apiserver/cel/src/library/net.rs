//! IP addresses and networks.

use std::{fmt, net::IpAddr};

use super::{Function, text};
use crate::value::{Error, Value};
use keelstone_machinery::field::quoted;

/// An address with the length of its network's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr {
    addr: IpAddr,
    pub(crate) bits: u8,
}

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "ip" => |args| match args {
            [Value::Cidr(cidr)] => Ok(Value::Ip(cidr.addr)),
            _ => ip(text(args)?).map(Value::Ip),
        },
        "isIP" => |args| text(args).map(|text| Value::Bool(ip(text).is_ok())),
        "ip.isCanonical" => |args| {
            let text = text(args)?;
            Ok(Value::Bool(ip(text)?.to_string() == text))
        },
        "family" => |args| address(args).map(|ip| Value::Int(if ip.is_ipv4() { 4 } else { 6 })),
        "isUnspecified" => |args| address(args).map(|ip| Value::Bool(ip.is_unspecified())),
        "isLoopback" => |args| address(args).map(|ip| Value::Bool(ip.is_loopback())),
        "isLinkLocalMulticast" => |args| {
            Ok(Value::Bool(match address(args)? {
                IpAddr::V4(ip) => ip.octets()[..3] == [224, 0, 0],
                IpAddr::V6(ip) => ip.segments()[0] & 0xff0f == 0xff02,
            }))
        },
        "isLinkLocalUnicast" => |args| address(args).map(|ip| Value::Bool(is_link_local(&ip))),
        "isGlobalUnicast" => |args| {
            let ip = address(args)?;
            let broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
            let special = ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || is_link_local(&ip);
            Ok(Value::Bool(!broadcast && !special))
        },
        "cidr" => |args| cidr(text(args)?).map(Value::Cidr),
        "isCIDR" => |args| text(args).map(|text| Value::Bool(cidr(text).is_ok())),
        "containsIP" => |args| match args {
            [Value::Cidr(cidr), Value::Ip(ip)] => Ok(Value::Bool(cidr.contains(ip))),
            [Value::Cidr(cidr), Value::Text(text)] => Ok(Value::Bool(cidr.contains(&ip(text)?))),
            _ => Err(Error::no_overload()),
        },
        "containsCIDR" => |args| {
            let (outer, inner) = match args {
                [Value::Cidr(outer), Value::Cidr(inner)] => (outer, *inner),
                [Value::Cidr(outer), Value::Text(text)] => (outer, cidr(text)?),
                _ => return Err(Error::no_overload()),
            };
            Ok(Value::Bool(outer.contains(&inner.addr) && outer.bits <= inner.bits))
        },
        "prefixLength" => |args| network(args).map(|cidr| Value::Int(i64::from(cidr.bits))),
        "masked" => |args| network(args).map(|cidr| Value::Cidr(Cidr { addr: cidr.masked(&cidr.addr), ..cidr })),
        _ => return None,
    })
}

fn address(args: &[Value]) -> Result<IpAddr, Error> {
    match args {
        [Value::Ip(ip)] => Ok(*ip),
        _ => Err(Error::no_overload()),
    }
}

fn network(args: &[Value]) -> Result<Cidr, Error> {
    match args {
        [Value::Cidr(cidr)] => Ok(*cidr),
        _ => Err(Error::no_overload()),
    }
}

fn is_link_local(ip: &IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.segments()[0] & 0xffc0 == 0xfe80,
    }
}

fn is_mapped(ip: &IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some())
}

fn mapped(text: &str) -> Error {
    Error::new(format!("IPv4-mapped IPv6 address {} is not allowed", quoted(text)))
}

fn ip(text: &str) -> Result<IpAddr, Error> {
    let shown = quoted(text);
    if let Some((address, _)) = text.split_once('%').filter(|(address, zone)| !zone.is_empty() && address.contains(':'))
        && address.parse::<IpAddr>().is_ok()
    {
        return Err(Error::new(format!("IP address {shown} with zone value is not allowed")));
    }
    let Ok(ip) = text.parse::<IpAddr>() else {
        let why = format!("ParseAddr({shown}): unable to parse IP");
        return Err(Error::new(format!("IP Address {shown} parse error during conversion from string: {why}")));
    };
    if is_mapped(&ip) {
        return Err(mapped(text));
    }
    Ok(ip)
}

fn cidr(text: &str) -> Result<Cidr, Error> {
    const FAILED: &str = "network address parse error during conversion from string";
    let digits = |bits: &&str| !bits.starts_with(['+', '0']) || *bits == "0";
    let parts = text.split_once('/').filter(|(_, bits)| digits(bits));
    let parsed = parts.and_then(|(addr, bits)| Some(Cidr { addr: addr.parse().ok()?, bits: bits.parse().ok()? }));
    match parsed.filter(|cidr| cidr.bits <= cidr.width()) {
        Some(cidr) if is_mapped(&cidr.addr) => Err(mapped(text)),
        Some(cidr) => Ok(cidr),
        None => {
            let why = match (text.contains('/'), parsed) {
                (false, _) => "no '/'",
                (true, Some(_)) => "prefix length out of range",
                (true, None) => "unable to parse IP",
            };
            Err(Error::new(format!("{FAILED}: {FAILED}: netip.ParsePrefix({}): {why}", quoted(text))))
        }
    }
}

impl Cidr {
    fn width(&self) -> u8 {
        if self.addr.is_ipv4() { 32 } else { 128 }
    }

    fn masked(&self, ip: &IpAddr) -> IpAddr {
        match ip {
            IpAddr::V4(ip) => {
                let mask = u32::MAX.checked_shl(32 - u32::from(self.bits)).unwrap_or(0);
                IpAddr::V4((ip.to_bits() & mask).into())
            }
            IpAddr::V6(ip) => {
                let mask = u128::MAX.checked_shl(128 - u32::from(self.bits)).unwrap_or(0);
                IpAddr::V6((ip.to_bits() & mask).into())
            }
        }
    }

    fn contains(&self, ip: &IpAddr) -> bool {
        ip.is_ipv4() == self.addr.is_ipv4() && self.masked(ip) == self.masked(&self.addr)
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.addr, self.bits)
    }
}
