//! The certificates of a cluster. It has a CA for the API (a server certificate for each master and agent, a client
//! certificate for each component and for the administrator), another for the store (so that no certificate of the API, such as
//! a node's, opens the store and bypasses RBAC), a third for the front proxy (so that no client can speak for others at an
//! aggregated API server), and the key that signs service account tokens.

pub(crate) mod cluster;
mod directory;
pub mod subjects;
mod tls;

use std::{collections::BTreeSet, io, path::PathBuf};

use keelstone_env::Random;
use keelstone_pki::{AltNames, AuthorityError, Certificate, P256Key, Request, RequestError, Terms};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyUsagePurpose};
use time::OffsetDateTime;

use self::cluster::Cluster;
pub use self::directory::Pki;

pub const DAY_S: i64 = 24 * 3_600;
/// How long CAs last, and the certificates that nothing renews.
pub const VALID_S: i64 = 3_650 * DAY_S;
/// The longest that the certificates last which machines renew.
pub const LIFETIME_S_MAX: i64 = 365 * DAY_S;
/// Certificates begin a little in the past, for clocks that are behind.
pub const BACKDATED_S: i64 = 3_600;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PkiError {
    #[error("cannot create a certificate")]
    Rcgen(#[from] rcgen::Error),
    #[error("cannot create a certificate signing request")]
    Request(#[from] RequestError),
    #[error("cannot sign a certificate")]
    Authority(#[from] AuthorityError),
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
}

/// The CA that signs a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority {
    Api,
    Store,
    FrontProxy,
}

impl Authority {
    pub const ALL: [Self; 3] = [Self::Api, Self::Store, Self::FrontProxy];

    /// The name of its files: `<name>.crt`, `<name>.key`.
    pub fn file(self) -> &'static str {
        match self {
            Self::Api => "ca",
            Self::Store => "store-ca",
            Self::FrontProxy => "front-proxy-ca",
        }
    }
}

/// The subject of a certificate.
#[derive(Clone)]
pub struct Subject {
    pub authority: Authority,
    pub file: String,
    pub common_name: String,
    pub organization: Option<String>,
    /// Names and addresses under which a server is reached.
    pub alt_names: Vec<String>,
}

impl Subject {
    /// A new private key, and the request for its certificate; both in PEM.
    pub fn new_request(&self, random: &dyn Random) -> Result<(String, String), PkiError> {
        let mut params = CertificateParams::new(self.alt_names.clone())?;
        params.distinguished_name = name(&self.common_name, self.organization.as_deref());
        let key = new_key(random);
        Ok((key.to_pem(), params.serialize_request(&key)?.pem()?))
    }

    /// Whether a request asks for this subject, and for nothing more.
    pub fn matches(&self, request: &Request) -> bool {
        request.common_name == self.common_name
            && request.organizations == self.organization.as_slice()
            && self.has_exactly(&request.alt_names)
    }

    /// Whether the first certificate of a PEM text has the names and addresses of this subject.
    pub fn is_named_in(&self, pem: &str) -> bool {
        first_certificate(pem).is_some_and(|certificate| self.has_exactly(&certificate.alt_names))
    }

    fn has_exactly(&self, names: &AltNames) -> bool {
        (names.emails.is_empty() && names.uris.is_empty())
            && hosts_of(names).collect::<BTreeSet<_>>() == self.alt_names.iter().cloned().collect()
    }
}

/// The first certificate of a PEM text: the holder's in a chain, the signer's in a bundle.
pub(crate) fn first_certificate(pem: &str) -> Option<Certificate> {
    keelstone_pki::certificates(pem.as_bytes()).into_iter().find_map(Result::ok)
}

fn hosts_of(names: &AltNames) -> impl Iterator<Item = String> + '_ {
    names.domains.iter().cloned().chain(names.addresses.iter().map(ToString::to_string))
}

/// The certificate of a client, and of a server too if the request has names for one.
pub fn sign(
    authority: &keelstone_pki::Authority,
    request: &Request,
    random: &dyn Random,
    now: i64,
    end: i64,
) -> Result<String, PkiError> {
    let mut usages = vec!["digital signature", "key encipherment", "client auth"];
    usages.extend((!request.alt_names.is_empty()).then_some("server auth"));
    let mut serial = [0; 16];
    random.fill(&mut serial);
    let serial = u128::from_be_bytes(serial);
    let terms = Terms { usages: &usages, serial, not_before_unix_s: now - BACKDATED_S, not_after_unix_s: end };
    Ok(authority.sign(request, &terms)?)
}

pub(crate) fn new_key(random: &dyn Random) -> P256Key {
    P256Key::generate(|bytes| random.fill(bytes))
}

/// Whether a key is that of a text's first certificate.
pub(crate) fn is_pair(certificate: &str, key: &str) -> bool {
    keelstone_pki::Authority::new(certificate, key).is_ok()
}

pub(crate) fn authority_params(common_name: &str, cluster: &Cluster, not_after_unix_s: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(common_name, cluster.id.as_deref());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    (params.not_before, params.not_after) = (time_of(cluster.not_before_unix_s), time_of(not_after_unix_s));
    params
}

pub fn time_of(unix_s: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(unix_s).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn name(common_name: &str, organization: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    if let Some(organization) = organization {
        name.push(DnType::OrganizationName, organization);
    }
    name.push(DnType::CommonName, common_name);
    name
}
