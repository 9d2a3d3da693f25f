//! The operator's own entries: fixed addresses, rewrites and stub domains.

use std::{
    collections::BTreeMap,
    iter::successors,
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use domain::base::Name;

use crate::PORT;

/// The name in wire format and lower case, as questions have it.
type Wire = Vec<u8>;

/// `NAME=ADDRESS`: a name with a fixed address.
#[derive(Clone, Debug)]
pub struct HostEntry(Wire, IpAddr);

/// `FROM=TO`: a name, or all names below a domain, that stand for another name.
#[derive(Clone, Debug)]
pub struct Rewrite(Pattern, Pattern);

/// `DOMAIN=ADDRESS[:PORT]`: a resolver for a domain and all names below it.
#[derive(Clone, Debug)]
pub struct StubDomain(Wire, SocketAddr);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern {
    Exact(Wire),
    /// `*.DOMAIN`
    Below(Wire),
}

impl FromStr for HostEntry {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, address) = text.split_once('=').ok_or("expected NAME=ADDRESS, as in db.corp=10.1.2.3")?;
        Ok(Self(wire(name)?, address.parse().map_err(|_| format!("expected an IP address, not '{address}'"))?))
    }
}

impl FromStr for Rewrite {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (from, to) = text.split_once('=').ok_or("expected FROM=TO, as in *.old.corp=*.new.corp")?;
        let pattern = |text: &str| match text.strip_prefix("*.") {
            Some(domain) => wire(domain).map(Pattern::Below),
            None => wire(text).map(Pattern::Exact),
        };
        match (pattern(from)?, pattern(to)?) {
            (Pattern::Exact(_), Pattern::Below(_)) => {
                Err(format!("expected '*.' before '{from}', because '{to}' has it"))
            }
            (from, to) => Ok(Self(from, to)),
        }
    }
}

impl FromStr for StubDomain {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (domain, address) = text.split_once('=').ok_or("expected DOMAIN=ADDRESS[:PORT], as in corp=10.1.0.53")?;
        let resolver = address.parse().or_else(|_| address.parse().map(|ip| SocketAddr::new(ip, PORT))).ok();
        let resolver = resolver.filter(|resolver: &SocketAddr| resolver.port() != 0 && !resolver.ip().is_unspecified());
        let wrong =
            || format!("expected a resolver such as 10.1.0.53, 10.1.0.53:5353 or [fd00::53]:5353, not '{address}'");
        Ok(Self(wire(domain)?, resolver.ok_or_else(wrong)?))
    }
}

fn wire(text: &str) -> Result<Wire, String> {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let bare = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    match Name::vec_from_str(&bare) {
        Ok(name) if bare.split('.').all(is_label) => Ok(name.into_octets()),
        _ => Err(format!(
            "expected a DNS name, not '{text}': at most 253 letters, digits, '-', '_' and dots, 1 to 63 between dots"
        )),
    }
}

/// A name and each domain above it, the longest first.
pub(crate) fn suffixes(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    successors(Some(name), |name| name.get(1 + usize::from(*name.first().filter(|length| **length > 0)?)..))
}

/// All entries. They take precedence over the names of the cluster, except for stub domains.
#[derive(Clone, Debug, Default)]
pub struct Entries {
    hosts: BTreeMap<Wire, Vec<IpAddr>>,
    exact: BTreeMap<Wire, Pattern>,
    below: BTreeMap<Wire, Pattern>,
    pub(crate) stubs: BTreeMap<Wire, Vec<SocketAddr>>,
}

impl Entries {
    /// A host or a stub domain may repeat with more addresses. Of two rewrites of one name, the later one holds.
    pub fn new(hosts: &[HostEntry], rewrites: &[Rewrite], stub_domains: &[StubDomain]) -> Self {
        let mut entries = Self::default();
        for HostEntry(name, address) in hosts {
            add(entries.hosts.entry(name.clone()).or_default(), *address);
        }
        for Rewrite(from, to) in rewrites {
            match from {
                Pattern::Exact(name) => entries.exact.insert(name.clone(), to.clone()),
                Pattern::Below(domain) => entries.below.insert(domain.clone(), to.clone()),
            };
        }
        for StubDomain(domain, resolver) in stub_domains {
            add(entries.stubs.entry(domain.clone()).or_default(), *resolver);
        }
        entries
    }

    pub(crate) fn host(&self, name: &[u8]) -> Option<&[IpAddr]> {
        self.hosts.get(name).map(Vec::as_slice)
    }

    /// The other name for which a name stands, by the most specific rewrite. It may be too long for DNS.
    pub(crate) fn rewritten(&self, name: &[u8]) -> Option<Wire> {
        let below = || suffixes(name).skip(1).find_map(|domain| Some((domain.len(), self.below.get(domain)?)));
        let other = match self.exact.get(name).map(|to| (name.len(), to)).or_else(below)? {
            (_, Pattern::Exact(other)) => other.clone(),
            (matched, Pattern::Below(domain)) => [&name[..name.len() - matched], &domain[..]].concat(),
        };
        (other != name).then_some(other)
    }
}

fn add<T: PartialEq>(all: &mut Vec<T>, one: T) {
    if !all.contains(&one) {
        all.push(one);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_wrong_entry_is_told_what_is_expected() {
        let (label, name) =
            ("a".repeat(64), ["a".repeat(63), "a".repeat(63), "a".repeat(63), "a".repeat(61)].join("."));
        for text in ["", ".", "a..b", "a b", "*.a", "a\\.b", "ä", &label, &format!("{name}a")] {
            assert!(format!("{text}=10.0.0.1").parse::<HostEntry>().unwrap_err().contains("a DNS name"), "{text}");
        }
        assert!(format!("{name}.=::1").parse::<HostEntry>().is_ok());
        assert!("a".parse::<HostEntry>().unwrap_err().contains("NAME=ADDRESS"));
        assert!("a=b".parse::<HostEntry>().unwrap_err().contains("an IP address"));
        assert!("a=*.b".parse::<Rewrite>().unwrap_err().contains("'*.' before 'a'"));
        assert!("a.*.b=c".parse::<Rewrite>().unwrap_err().contains("a DNS name"));
        for address in ["ns.corp", "10.0.0.1:0", "0.0.0.0", "10.0.0.1:65536"] {
            assert!(format!("a={address}").parse::<StubDomain>().unwrap_err().contains("a resolver"), "{address}");
        }
        assert_eq!("a=fd00::53".parse::<StubDomain>().unwrap().1.to_string(), "[fd00::53]:53");
    }

    const NAME: &str = "[ab]{1,2}(\\.[ab]{1,2}){0,2}";

    proptest! {
        #[test]
        fn the_most_specific_rewrite_holds(
            name in NAME,
            rules in prop::collection::btree_map((any::<bool>(), NAME), (any::<bool>(), NAME), 0..12),
        ) {
            let star = |is_there: bool| if is_there { "*." } else { "" };
            let rewrites: Vec<Rewrite> = rules
                .iter()
                .map(|((below, from), (keeps, to))| format!("{}{from}={}{to}", star(*below), star(*below && *keeps)))
                .map(|text| text.to_uppercase().parse().unwrap())
                .collect();
            let matching = rules.iter().filter_map(|((below, from), (keeps, to))| {
                let prefix = name.strip_suffix(from.as_str())?;
                let is_match = if *below { prefix.ends_with('.') } else { prefix.is_empty() };
                is_match.then(|| (prefix.len(), format!("{}{to}", if *keeps { prefix } else { "" })))
            });
            let expected = matching.min().map(|(_, to)| to).filter(|to| *to != name).map(|to| wire(&to).unwrap());
            prop_assert_eq!(Entries::new(&[], &rewrites, &[]).rewritten(&wire(&name).unwrap()), expected);
        }
    }
}
