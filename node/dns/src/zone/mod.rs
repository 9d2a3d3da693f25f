//! The pure core: `(zone, index, name, type) -> records`.

mod names;
mod reverse;
mod services;

use std::net::IpAddr;

use domain::base::{Name, Rtype, name::ToName};

pub use reverse::Range;

use crate::{
    constants::ALIASES_MAX,
    entries::Entries,
    index::Index,
    objects::{Endpoint, Service, Slice},
    question::ShortName,
};

/// The longest domain of a cluster: names below it need the rest of the 255 bytes of a name.
const ZONE_BYTES_MAX: usize = 120;

/// The zone that the cluster's names and addresses make.
#[derive(Clone, Debug)]
pub struct Zone {
    /// `cluster.local`, in lower case.
    name: Name<Vec<u8>>,
    /// The addresses of `ns.dns.ZONE`: the cluster's DNS service.
    servers: Vec<IpAddr>,
    /// The ranges of Services and pods. Names of other addresses are forwarded.
    ranges: Vec<Range>,
    entries: Entries,
}

/// The answer to a question about one name.
#[derive(Debug)]
pub struct Answer<'i> {
    /// The chain of CNAMEs, from the name in the question on.
    pub aliases: Vec<Name<Vec<u8>>>,
    /// The result for the last name of the chain, or for the name in the question.
    pub found: Resolution<'i>,
}

#[derive(Debug)]
pub enum Resolution<'i> {
    /// NXDOMAIN
    NoSuchName,
    /// The name exists. Without an answer in it, there is no record of the type.
    Records(Records<'i>),
    /// The name is outside the cluster.
    Outside,
    /// SERVFAIL: the cluster is not known yet, or its CNAMEs lead in a circle.
    Unavailable,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Records<'i> {
    pub answer: Vec<Data<'i>>,
    /// Addresses of names in the answer.
    pub additional: Vec<(Host<'i>, IpAddr)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Data<'i> {
    /// A or AAAA
    Address(IpAddr),
    Srv(u16, Host<'i>),
    Ptr(Host<'i>),
    /// TXT with the version of the DNS specification of Kubernetes.
    Version,
    Soa,
    Ns,
    /// The answer to the type ANY (RFC 8482).
    Hinfo,
}

/// The name of a Service, or of one of its endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host<'i> {
    endpoint: Option<EndpointName<'i>>,
    service: &'i str,
    namespace: &'i str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EndpointName<'i> {
    Hostname(&'i str),
    Address(IpAddr),
}

/// The result for one name, before CNAMEs are followed.
enum Lookup<'i> {
    End(Resolution<'i>),
    Alias(Name<Vec<u8>>),
}

impl<'i> From<Resolution<'i>> for Lookup<'i> {
    fn from(found: Resolution<'i>) -> Self {
        Self::End(found)
    }
}

impl<'i> Resolution<'i> {
    /// The name exists, without a record.
    fn empty() -> Self {
        Self::Records(Records::default())
    }

    fn one(data: Data<'i>) -> Self {
        Self::Records(Records { answer: vec![data], additional: Vec::new() })
    }

    fn addresses(addresses: impl IntoIterator<Item = IpAddr>, rtype: Rtype) -> Self {
        let answer = addresses.into_iter().filter(|address| is_of(*address, rtype)).map(Data::Address).collect();
        Self::Records(Records { answer, additional: Vec::new() })
    }
}

fn is_of(address: IpAddr, rtype: Rtype) -> bool {
    rtype == if address.is_ipv4() { Rtype::A } else { Rtype::AAAA }
}

impl Zone {
    /// `name` is as `cluster.local`, a range as `10.96.0.0/16`.
    ///
    /// # Errors
    /// If one of them is not.
    pub fn new(name: &str, servers: Vec<IpAddr>, ranges: &[String]) -> Result<Self, String> {
        let parsed = Name::vec_from_str(name).map_err(|error| format!("{name} is not a valid domain: {error}"))?;
        if parsed.len() > ZONE_BYTES_MAX {
            return Err(format!("{name} is too long for names below it"));
        }
        let ranges = ranges.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        Ok(Self { name: parsed.to_canonical_name(), servers, ranges, entries: Entries::default() })
    }

    pub(crate) fn with_entries(self, entries: Entries) -> Self {
        Self { entries, ..self }
    }

    pub fn name(&self) -> &Name<Vec<u8>> {
        &self.name
    }

    /// The zone that a name of the cluster lies in: the cluster's, or one of addresses.
    pub fn around(&self, name: &Name<impl AsRef<[u8]>>) -> ShortName {
        let labels = if name.ends_with(&self.name) { self.name.label_count() } else { self.reverse_labels(name) };
        let below = name.label_count() - labels;
        let cut: usize = name.iter().take(below).map(|label| usize::from(label.compose_len())).sum();
        // A part of a name is a name.
        name.slice_from(cut).try_to_name().expect("it is no longer than the whole")
    }

    /// Answers a question. `name` is in lower case; without an index, the cluster is not known yet.
    pub fn answer<'i>(&self, index: Option<&'i Index>, name: &ShortName, rtype: Rtype) -> Answer<'i> {
        let mut aliases: Vec<Name<Vec<u8>>> = Vec::new();
        let mut may_rewrite = true;
        let mut lookup = self.lookup(index, name, rtype, &mut may_rewrite);
        loop {
            match lookup {
                Lookup::End(found) => return Answer { aliases, found },
                Lookup::Alias(_) if aliases.len() == ALIASES_MAX => {
                    return Answer { aliases, found: Resolution::Unavailable };
                }
                Lookup::Alias(name) => {
                    lookup = match rtype {
                        Rtype::CNAME => Lookup::End(Resolution::empty()),
                        _ => self.lookup(index, &name, rtype, &mut may_rewrite),
                    };
                    aliases.push(name);
                }
            }
        }
    }

    /// An answer has at most one rewrite, because the new name may match the same pattern.
    fn lookup<'i>(
        &self,
        index: Option<&'i Index>,
        name: &Name<impl AsRef<[u8]>>,
        rtype: Rtype,
        may_rewrite: &mut bool,
    ) -> Lookup<'i> {
        let lookup = if let Some(addresses) = self.entries.host(name.as_slice()) {
            Resolution::addresses(addresses.iter().copied(), rtype).into()
        } else if let Some(other) = self.entries.rewritten(name.as_slice()).filter(|_| *may_rewrite) {
            *may_rewrite = false;
            Name::from_octets(other).map_or(Resolution::NoSuchName.into(), Lookup::Alias)
        } else if name.ends_with(&self.name) {
            match (index, self.labels_below(name)) {
                (None, _) => Resolution::Unavailable.into(),
                (Some(_), None) => Resolution::NoSuchName.into(),
                (Some(index), Some((labels, count))) => self.find(index, &labels[..count], rtype),
            }
        } else {
            self.find_address(index, name, rtype).into()
        };
        match lookup {
            Lookup::End(Resolution::Records(_)) | Lookup::Alias(_) if rtype == Rtype::ANY => {
                Resolution::one(Data::Hinfo).into()
            }
            lookup => lookup,
        }
    }

    /// The labels between the zone and the name's beginning, the zone's side first, and their number; `None` if there
    /// are more than any name of the cluster has, or one of them is no text.
    fn labels_below<'n>(&self, name: &'n Name<impl AsRef<[u8]>>) -> Option<([&'n str; names::LABELS_MAX], usize)> {
        let mut labels = [""; names::LABELS_MAX];
        let mut count = 0;
        for label in name.iter().rev().skip(self.name.label_count()) {
            *labels.get_mut(count)? = std::str::from_utf8(label.as_ref()).ok()?;
            count += 1;
        }
        Some((labels, count))
    }
}

impl<'i> Host<'i> {
    fn service(service: &'i Service) -> Self {
        use keelstone_client::Object;
        Self { endpoint: None, service: service.name(), namespace: service.namespace() }
    }

    fn endpoint(slice: &'i Slice, endpoint: &'i Endpoint) -> Self {
        use keelstone_client::Object;
        let called = match &*endpoint.hostname {
            "" => EndpointName::Address(endpoint.address),
            hostname => EndpointName::Hostname(hostname),
        };
        Self { endpoint: Some(called), service: &slice.service, namespace: slice.namespace() }
    }

    fn has_hostname(&self) -> bool {
        matches!(self.endpoint, Some(EndpointName::Hostname(_)))
    }

    /// `HOST.SERVICE.NAMESPACE.svc.ZONE`; `None` if that is too long for a name.
    pub fn name(&self, zone: &Zone) -> Option<ShortName> {
        let mut name = domain::base::name::NameBuilder::<domain::dep::octseq::Array<255>>::new();
        match self.endpoint {
            None => {}
            Some(EndpointName::Hostname(hostname)) => name.append_label(hostname.as_bytes()).ok()?,
            Some(EndpointName::Address(address)) => name.append_label(names::dashed(address).as_bytes()).ok()?,
        }
        for label in [self.service, self.namespace, "svc"] {
            name.append_label(label.as_bytes()).ok()?;
        }
        name.append_origin(&zone.name).ok()
    }
}
