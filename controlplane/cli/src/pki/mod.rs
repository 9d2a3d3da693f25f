//! The certificates of a cluster: an authority for the API (a server certificate for each master and agent, a client
//! certificate for each component and for the administrator), another for the store (so that no certificate of the API, a
//! node's say, opens the store and goes past RBAC), a third for the front proxy (so that no client can speak for others at
//! an aggregated API server), and the key that signs service account tokens.

pub mod subjects;

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use keelstone_env::Env;
use keelstone_pki::{AuthorityError, Request, RequestError, Terms};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, KeyUsagePurpose};
use time::OffsetDateTime;

use crate::{host::unless_missing, private};

pub const DAY_S: i64 = 24 * 3_600;
/// How long authorities last, and the certificates that nothing renews.
pub const VALID_S: i64 = 3_650 * DAY_S;
/// Certificates begin a little in the past, for clocks that are behind.
pub const BACKDATED_S: i64 = 3_600;

#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    #[error("cannot make a certificate")]
    Rcgen(#[from] rcgen::Error),
    #[error("cannot ask for a certificate")]
    Request(#[from] RequestError),
    #[error("cannot sign a certificate")]
    Authority(#[from] AuthorityError),
    #[error("cannot keep {path}")]
    Io { path: PathBuf, source: io::Error },
}

/// The authority that signs a certificate.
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
    pub fn new_request(&self) -> Result<(String, String), PkiError> {
        let mut params = CertificateParams::new(self.alt_names.clone())?;
        params.distinguished_name = name(&self.common_name, self.organization.as_deref());
        let key = KeyPair::generate()?;
        Ok((key.serialize_pem(), params.serialize_request(&key)?.pem()?))
    }

    /// Whether a request asks for this subject, and for nothing more.
    pub fn matches(&self, request: &Request) -> bool {
        let names = &request.alt_names;
        let asked = names.addresses.iter().map(ToString::to_string).chain(names.domains.iter().cloned());
        request.common_name == self.common_name
            && request.organizations == self.organization.as_slice()
            && (names.emails.is_empty() && names.uris.is_empty())
            && asked.collect::<BTreeSet<_>>() == self.alt_names.iter().cloned().collect()
    }
}

/// The certificate of a client, and of a server too if the request has names for one.
pub fn sign(authority: &keelstone_pki::Authority, request: &Request, now: i64, end: i64) -> Result<String, PkiError> {
    let mut usages = vec!["digital signature", "key encipherment", "client auth"];
    usages.extend((!request.alt_names.is_empty()).then_some("server auth"));
    let mut serial = [0; 16];
    Env::os().random().fill(&mut serial);
    let serial = u128::from_be_bytes(serial);
    let terms = Terms { usages: &usages, serial, not_before_unix_s: now - BACKDATED_S, not_after_unix_s: end };
    Ok(authority.sign(request, &terms)?)
}

/// Whether a key is that of a text's first certificate.
pub fn is_pair(certificate: &str, key: &str) -> bool {
    keelstone_pki::Authority::new(certificate, key).is_ok()
}

/// A folder of keys and certificates.
#[derive(Clone)]
pub struct Pki {
    dir: PathBuf,
}

impl Pki {
    pub fn at(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Makes the folder if it is not there.
    pub fn create(dir: &Path) -> Result<Self, PkiError> {
        private::folder(dir).map_err(|source| PkiError::Io { path: dir.into(), source })?;
        Ok(Self::at(dir))
    }

    /// Opens the folder; makes the authorities and the token key if they are not there.
    pub fn open(dir: &Path) -> Result<Self, PkiError> {
        let pki = Self::create(dir)?;
        for authority in Authority::ALL {
            if !pki.path(&format!("{}.crt", authority.file())).exists() {
                pki.make_authority(authority)?;
            }
        }
        if !pki.path("sa.key").exists() {
            let key = KeyPair::generate()?;
            pki.write("sa.pub", &key.public_key_pem())?;
            pki.write("sa.key", &key.serialize_pem())?;
        }
        Ok(pki)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The folder that holds this one.
    pub fn parent(&self) -> Self {
        Self::at(self.dir.parent().unwrap_or(&self.dir))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn read(&self, name: &str) -> Result<String, PkiError> {
        let path = self.path(name);
        fs::read_to_string(&path).map_err(|source| PkiError::Io { path, source })
    }

    /// Makes `<file>.crt` and `<file>.key` unless they are there.
    pub fn ensure(&self, subject: &Subject) -> Result<(), PkiError> {
        let (crt, key_file) = (format!("{}.crt", subject.file), format!("{}.key", subject.file));
        if self.path(&crt).exists() && self.path(&key_file).exists() {
            return Ok(());
        }
        let file = subject.authority.file();
        let authority =
            keelstone_pki::Authority::new(&self.read(&format!("{file}.crt"))?, &self.read(&format!("{file}.key"))?)?;
        let ((key, request), now) = (subject.new_request()?, Env::os().unix_time_s());
        let end = (now + VALID_S).min(authority.not_after_unix_s());
        let certificate = sign(&authority, &Request::from_pem(request.as_bytes())?, now, end)?;
        self.write(&key_file, &key)?;
        self.write(&crt, &certificate)
    }

    /// Lets the next [`Self::ensure`] make the certificates of a machine anew.
    pub fn forget(&self, machine: &str) -> Result<(), PkiError> {
        self.remove(&format!("{machine}.crt"))?;
        self.remove(&format!("{machine}-store.crt"))
    }

    fn make_authority(&self, authority: Authority) -> Result<(), PkiError> {
        let (key, file, now) = (KeyPair::generate()?, authority.file(), Env::os().unix_time_s());
        let params = authority_params(&format!("keelstone-{file}"), now - BACKDATED_S, now + VALID_S);
        self.write(&format!("{file}.key"), &key.serialize_pem())?;
        self.write(&format!("{file}.crt"), &params.self_signed(&key)?.pem())
    }

    /// Replaces a file in one step, unless it has this content.
    pub fn write(&self, name: &str, content: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), PkiError> {
        let (path, content) = (self.path(name), content.as_ref());
        if fs::read(&path).is_ok_and(|known| known == content) {
            return Ok(());
        }
        Env::os().disk().write_atomically(&path, content).map_err(|source| PkiError::Io { path, source })
    }

    /// As [`Self::write`], but an empty text removes the file.
    pub fn write_or_remove(&self, name: &str, text: &str) -> Result<(), PkiError> {
        match text.is_empty() {
            true => self.remove(name),
            false => self.write(name, text),
        }
    }

    pub fn remove(&self, name: &str) -> Result<(), PkiError> {
        let path = self.path(name);
        unless_missing(fs::remove_file(&path)).map_err(|source| PkiError::Io { path, source })
    }
}

pub fn authority_params(common_name: &str, not_before_unix_s: i64, not_after_unix_s: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(common_name, None);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    (params.not_before, params.not_after) = (time_of(not_before_unix_s), time_of(not_after_unix_s));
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

#[cfg(test)]
mod tests {
    use keelstone_env::{ClientTls, ServerTls};

    use super::*;

    fn subject(authority: Authority, file: &str) -> Subject {
        let (organization, alt_names) = (Some("people".to_owned()), vec!["127.0.0.1".to_owned()]);
        Subject { authority, file: file.to_owned(), common_name: file.to_owned(), organization, alt_names }
    }

    /// Whether a client with this certificate gets through to a server of the store.
    async fn opens_the_store(pki: &Pki, client: &str) -> bool {
        let env = Env::os();
        let server = ServerTls {
            certificate: pki.read("member.crt").unwrap(),
            key: pki.read("member.key").unwrap(),
            client_ca: Some(pki.read("store-ca.crt").unwrap()),
            client_certificate_required: true,
            alpn: Vec::new(),
            only_version: None,
        };
        let identity = (pki.read(&format!("{client}.crt")).unwrap(), pki.read(&format!("{client}.key")).unwrap());
        let client = ClientTls { ca: pki.read("store-ca.crt").unwrap(), identity: Some(identity), alpn: Vec::new() };
        let (server, client) = (env.tls().server(&server).unwrap(), env.tls().client(&client).unwrap());
        let listener = env.net().bind("127.0.0.1:0").await.unwrap();
        let port = listener.port();
        let accept = async { server.accept(listener.accept().await.unwrap().0).await };
        let connect = async { client.connect(env.net().connect("127.0.0.1", port).await.unwrap(), "127.0.0.1").await };
        let (accepted, _connected) = tokio::join!(accept, connect);
        accepted.is_ok_and(|session| session.peer.is_some())
    }

    #[tokio::test]
    async fn a_certificate_of_the_api_does_not_open_the_store() {
        let dir = std::env::temp_dir().join(format!("keelstone-pki-{}", std::process::id()));
        let pki = Pki::open(&dir).unwrap();
        pki.ensure(&subject(Authority::Store, "member")).unwrap();
        pki.ensure(&subject(Authority::Store, "store-client")).unwrap();
        pki.ensure(&subject(Authority::Api, "node")).unwrap();
        assert!(opens_the_store(&pki, "store-client").await);
        assert!(!opens_the_store(&pki, "node").await);
        let before = pki.read("ca.crt").unwrap();
        assert_eq!(Pki::open(&dir).unwrap().read("ca.crt").unwrap(), before, "made once");
        fs::remove_dir_all(dir).unwrap();
    }
}
