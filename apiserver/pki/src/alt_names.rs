use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use x509_parser::extensions::{GeneralName, SubjectAlternativeName};
use yasna::{DERWriter, Tag};

/// The names beside the subject: a server's domains and addresses, say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AltNames {
    pub domains: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
}

impl AltNames {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// `None` if there is a name of a kind that this type has no place for: a caller that read the rest would miss it.
    pub(crate) fn parse(names: &SubjectAlternativeName<'_>) -> Option<Self> {
        let mut all = Self::default();
        for name in &names.general_names {
            match name {
                GeneralName::DNSName(domain) => all.domains.push((*domain).to_owned()),
                GeneralName::RFC822Name(email) => all.emails.push((*email).to_owned()),
                GeneralName::URI(uri) => all.uris.push((*uri).to_owned()),
                GeneralName::IPAddress(bytes) => all.addresses.push(address(bytes)?),
                _ => return None,
            }
        }
        Some(all)
    }

    pub(crate) fn write(&self, writer: DERWriter<'_>) {
        // The numbers are those of GeneralName (RFC 5280, 4.2.1.6).
        writer.write_sequence(|writer| {
            for (tag, names) in [(2, &self.domains), (1, &self.emails), (6, &self.uris)] {
                for name in names {
                    writer.next().write_tagged_implicit(Tag::context(tag), |writer| writer.write_ia5_string(name));
                }
            }
            for address in &self.addresses {
                let bytes = match address {
                    IpAddr::V4(address) => address.octets().to_vec(),
                    IpAddr::V6(address) => address.octets().to_vec(),
                };
                writer.next().write_tagged_implicit(Tag::context(7), |writer| writer.write_bytes(&bytes));
            }
        });
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(four).into());
    }
    <[u8; 16]>::try_from(bytes).ok().map(|sixteen| Ipv6Addr::from(sixteen).into())
}
