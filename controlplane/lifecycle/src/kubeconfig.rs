//! Kubeconfig files (API document "Organizing Cluster Access Using kubeconfig Files").

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_client::{ChangingTransport, Client, ClusterPin, TcpOptions};
use keelstone_env::{ClientTls, Env, TlsFiles, follow_files, text, unusable_file};
use keelstone_machinery::{
    codec,
    kubeconfig::{Config, Entry},
};
use serde_json::{Value, json};
use tokio::sync::watch;

/// With a time-out factor of 1 a client leaves a master without a quorum within 5 s; an agent does within two
/// periods of its lease.
const RENEW_S_PER_TIMEOUT_FACTOR: u64 = 3;
const AGENT_TIMEOUT_FACTOR_MAX: u64 = 3;

/// A user's credentials and the addresses that lead to one cluster, each under its own context name.
pub struct Kubeconfig<'a> {
    pub ca: &'a str,
    pub user: &'a str,
    pub certificate: &'a str,
    pub key: &'a str,
    /// Context name and `host:port`; the first is the current one.
    pub contexts: &'a [(String, String)],
}

impl Kubeconfig<'_> {
    pub fn to_yaml(&self) -> String {
        // fabric8, the client of many Java programs, takes every key of PKCS #8 for an RSA key.
        let key = keelstone_pki::to_sec1(self.key);
        let credentials = json!({
            "client-certificate-data": STANDARD.encode(self.certificate),
            "client-key-data": STANDARD.encode(key.as_deref().unwrap_or(self.key)),
        });
        let authority = ("certificate-authority-data", json!(STANDARD.encode(self.ca)));
        document(self.contexts, &authority, self.user, &credentials)
    }
}

/// A kubeconfig that names its files, so that its clients can follow them. `pem` has a certificate and its key.
pub fn with_files(contexts: &[(String, String)], ca: &Path, user: &str, pem: &Path) -> String {
    let credentials = json!({"client-certificate": pem, "client-key": pem});
    document(contexts, &("certificate-authority", json!(ca)), user, &credentials)
}

fn document(contexts: &[(String, String)], (field, ca): &(&str, Value), user: &str, credentials: &Value) -> String {
    let cluster = |(name, address): &(String, String)| {
        let server = format!("https://{address}");
        json!({"name": name, "cluster": {"server": server, *field: ca}})
    };
    let context = |(name, _): &(String, String)| json!({"name": name, "context": {"cluster": name, "user": user}});
    let document = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": contexts.iter().map(cluster).collect::<Vec<_>>(),
        "contexts": contexts.iter().map(context).collect::<Vec<_>>(),
        "current-context": contexts.first().map(|(name, _)| name),
        "users": [{"name": user, "user": credentials}],
    });
    codec::encode_yaml(&document).unwrap_or_default()
}

/// The parts of a kubeconfig that a component needs: addresses of all clusters in it, and the current user's
/// credentials.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Credentials {
    /// `host:port`, the current context's first.
    pub masters: Vec<String>,
    pub ca: String,
    pub certificate: String,
    pub key: String,
    /// The cluster that all clients with these credentials stay with.
    pub cluster: ClusterPin,
    /// Where `ca`, `certificate` and `key` come from, unless they are embedded. Clients follow these files.
    pub files: TlsFiles,
    /// The kubeconfig, whose servers clients follow.
    pub source: Option<Source>,
}

/// A kubeconfig's file, which one task reads for all clients.
#[derive(Clone, Debug)]
pub struct Source {
    path: PathBuf,
    masters: Arc<OnceLock<watch::Receiver<Vec<String>>>>,
}

impl Source {
    fn masters(&self, env: &Env) -> io::Result<watch::Receiver<Vec<String>>> {
        if let Some(masters) = self.masters.get() {
            return Ok(masters.clone());
        }
        let path = self.path.clone();
        let masters = follow_files(env, vec![path.clone()], move |contents| {
            let current =
                Current::parse(&text::of_file(&path, contents.bytes(&path)?)?, path.parent().unwrap_or(&path));
            Ok(current.map_err(|why| unusable_file(&path, why))?.masters())
        })?;
        Ok(self.masters.get_or_init(|| masters).clone())
    }
}

/// What a kubeconfig says for its current context.
struct Current {
    user: Entry,
    /// At least one, the current context's first.
    clusters: Vec<Entry>,
}

impl Current {
    fn parse(text: &str, dir: &Path) -> Result<Self, String> {
        let config = Config::parse(text, dir)?;
        let context = config.named("context", &config.current_context());
        let context = context.map_err(|_| "the kubeconfig has no current context")?;
        let user = config.named("user", &context.reference("user"))?;
        let mut clusters: Vec<Entry> = config.all("cluster").collect();
        if clusters.is_empty() {
            return Err("the kubeconfig names no cluster".into());
        }
        clusters.sort_by_key(|cluster| cluster.name != context.reference("cluster"));
        Ok(Self { user, clusters })
    }

    fn masters(&self) -> Vec<String> {
        self.clusters.iter().filter_map(|c| Some(c.text("server")?.strip_prefix("https://")?.to_owned())).collect()
    }
}

impl Credentials {
    /// A client that fails over among all masters of the kubeconfig.
    ///
    /// # Errors
    /// If the certificates cannot be used.
    pub fn client(&self, env: &Env) -> io::Result<Client> {
        self.client_with(env, 1)
    }

    /// A client for an agent that renews its lease with this period. Its node's grace period is several times
    /// as long, so it has no need to fail over within seconds; and at rest the pings and probes of all agents
    /// are most of a master's work.
    ///
    /// # Errors
    /// As [`Credentials::client`].
    pub fn agent_client(&self, env: &Env, lease_renew_period: Duration) -> io::Result<Client> {
        let timeout_factor =
            (lease_renew_period.as_secs() / RENEW_S_PER_TIMEOUT_FACTOR).min(AGENT_TIMEOUT_FACTOR_MAX) as u32;
        Ok(self.client_with(env, timeout_factor)?.named("kubelet"))
    }

    fn client_with(&self, env: &Env, timeout_factor: u32) -> io::Result<Client> {
        let masters = match &self.source {
            Some(source) => source.masters(env)?,
            None => watch::channel(self.masters.clone()).1,
        };
        let following = env.with_tls_files(self.tls_files());
        Ok(Client::new(env.clone(), ChangingTransport::new(&following, self.options(), timeout_factor, masters)?))
    }

    /// The files to follow; `None` if all is embedded.
    pub fn tls_files(&self) -> Option<&TlsFiles> {
        Some(&self.files).filter(|files| **files != TlsFiles::default())
    }

    pub fn tls(&self) -> ClientTls {
        ClientTls {
            ca: self.ca.clone(),
            identity: Some((self.certificate.clone(), self.key.clone())),
            alpn: vec!["h2".into(), "http/1.1".into()],
        }
    }

    fn options(&self) -> TcpOptions {
        TcpOptions { cluster: self.cluster.clone(), ..TcpOptions::new(self.masters.clone()).tls(self.tls()) }
    }

    /// Reads a kubeconfig and the files that it names. Its clients follow all of them.
    pub fn read(env: &Env, path: &Path) -> Result<Self, String> {
        let text = text::read(&**env.disk(), path).map_err(|error| error.to_string())?;
        let source = Some(Source { path: path.to_owned(), masters: Arc::default() });
        Ok(Self { source, ..Self::parse(env, &text, path.parent().unwrap_or(path))? })
    }

    /// Reads the text of a kubeconfig. Relative paths count from `dir`.
    pub fn parse(env: &Env, text: &str, dir: &Path) -> Result<Self, String> {
        let current = Current::parse(text, dir)?;
        let pem = |entry: &Entry, field: &str| {
            let text = entry.pem(env, field)?.ok_or_else(|| format!("the kubeconfig lacks {field}-data or {field}"));
            text.map(|text| (text, entry.file(field)))
        };
        let (ca, ca_file) = pem(&current.clusters[0], "certificate-authority")?;
        let (certificate, certificate_file) = pem(&current.user, "client-certificate")?;
        let (key, key_file) = pem(&current.user, "client-key")?;
        let files = TlsFiles { certificate: certificate_file, key: key_file, ca: ca_file };
        Ok(Self {
            masters: current.masters(),
            ca,
            certificate,
            key,
            cluster: ClusterPin::default(),
            files,
            source: None,
        })
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)] // tests may use the real disk
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back() {
        let contexts =
            [("keelstone".to_owned(), "127.0.0.1:1".to_owned()), ("m1".to_owned(), "127.0.0.1:2".to_owned())];
        let written =
            Kubeconfig { ca: "CA", user: "admin", certificate: "CRT", key: "KEY", contexts: &contexts }.to_yaml();
        let read = Credentials::parse(&Env::os(), &written, Path::new("")).unwrap();
        assert_eq!(read.masters, ["127.0.0.1:1", "127.0.0.1:2"]);
        assert_eq!((read.ca.as_str(), read.certificate.as_str(), read.key.as_str()), ("CA", "CRT", "KEY"));
    }

    #[test]
    fn an_elliptic_key_is_written_in_the_form_that_fabric8_reads() {
        let key = keelstone_pki::NewKey::generate(keelstone_pki::KeyKind::P256).unwrap().key_pem;
        let contexts = [("m1".to_owned(), "127.0.0.1:1".to_owned())];
        let written = Kubeconfig { ca: "CA", user: "admin", certificate: "CRT", key: &key, contexts: &contexts };
        let read = Credentials::parse(&Env::os(), &written.to_yaml(), Path::new("")).unwrap();
        assert!(read.key.starts_with("-----BEGIN EC PRIVATE KEY-----"));
    }

    #[test]
    fn named_files_count_from_the_kubeconfigs_folder() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let config = json!({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "m2", "user": "u"}}],
            "clusters": [
                {"name": "m1", "cluster": {"server": "https://a:1"}},
                {"name": "m2", "cluster": {"server": "https://b:1", "certificate-authority": path("ca.crt")}},
            ],
            "users": [{"name": "u", "user": {"client-certificate": "node.pem", "client-key": "node.pem"}}],
        });
        std::fs::write(path("kubeconfig"), config.to_string()).unwrap();
        std::fs::write(path("ca.crt"), "CA").unwrap();
        let said = Credentials::read(&Env::os(), &path("kubeconfig")).unwrap_err();
        assert!(said.contains("client-certificate") && said.contains("node.pem"), "{said}");
        std::fs::write(path("node.pem"), "BOTH").unwrap();
        let read = Credentials::read(&Env::os(), &path("kubeconfig")).unwrap();
        assert_eq!([&read.ca, &read.certificate, &read.key], ["CA", "BOTH", "BOTH"]);
        assert_eq!(read.masters, ["b:1", "a:1"]);
        assert_eq!((read.files.key, read.files.ca), (Some(path("node.pem")), Some(path("ca.crt"))));
    }

    #[test]
    fn a_wrong_file_is_one_clear_line() {
        for (text, said) in [("a: [", "not a kubeconfig"), ("{}", "no current context")] {
            assert!(Credentials::parse(&Env::os(), text, Path::new("")).unwrap_err().contains(said));
        }
    }
}
