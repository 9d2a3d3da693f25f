//! The certificates of hosts. A client names its host in the TLS handshake (SNI), by which one is chosen.
//!
//! It uses rustls itself, because the servers of `keelstone-env` have one certificate each.

use std::{collections::BTreeMap, io, sync::Arc};

use k8s_openapi::api::core::v1::Secret;
use rustls::{ServerConfig, crypto::ring};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

use crate::{routes::named, secrets::Secrets};

/// The host name in the certificate that clients see where no Ingress names one.
const NOBODY: &str = "ingress.invalid";

pub struct Certificates {
    by_host: BTreeMap<String, Arc<ServerConfig>>,
    /// By the keys of Secrets, each with the state that it was read from. A resourceVersion may repeat after a rollback.
    by_secret: BTreeMap<String, (Arc<Secret>, Option<Arc<ServerConfig>>)>,
    fallback: Arc<ServerConfig>,
}

impl Certificates {
    /// No certificates but a self-signed fallback.
    pub fn none() -> io::Result<Self> {
        // Any client can ask for a signature, and rcgen's default curve takes several times as long.
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
        let own = rcgen::CertificateParams::new([NOBODY.to_owned()]).and_then(|params| params.self_signed(&key));
        let fallback = config(own.map_err(io::Error::other)?.pem().as_bytes(), key.serialize_pem().as_bytes())?;
        Ok(Self { by_host: BTreeMap::new(), by_secret: BTreeMap::new(), fallback })
    }

    /// The certificates of the `wanted` hosts, from Secrets (`namespace/name`).
    pub fn update(&self, wanted: &BTreeMap<String, String>, secrets: &Secrets) -> Self {
        let mut new = Self { by_host: BTreeMap::new(), by_secret: BTreeMap::new(), fallback: self.fallback.clone() };
        for (host, key) in wanted {
            if !secrets.is_known(key) {
                // An Ingress names another Secret now: its host keeps the old certificate until the new one is read.
                new.by_host.extend(self.by_host.get(host).map(|config| (host.clone(), config.clone())));
                continue;
            }
            let Some(secret) = secrets.get(key) else {
                tracing::debug!(%host, secret = %key, "a host's certificate was not found");
                continue;
            };
            let known = new.by_secret.get(key).or_else(|| self.by_secret.get(key));
            let known = known.filter(|(read, _)| Arc::ptr_eq(read, &secret)).map(|(_, config)| config.clone());
            let config = known.unwrap_or_else(|| {
                let read = read(&secret);
                read.inspect_err(|error| tracing::warn!(secret = %key, %error, "a certificate cannot be used")).ok()
            });
            new.by_host.extend(config.clone().map(|config| (host.clone(), config)));
            new.by_secret.insert(key.clone(), (secret, config));
        }
        new
    }

    pub fn of(&self, host: &str) -> Arc<ServerConfig> {
        named(&self.by_host, host).unwrap_or(&self.fallback).clone()
    }

    /// `host` as an Ingress names it.
    pub fn has(&self, host: &str) -> bool {
        self.by_host.contains_key(host)
    }
}

fn read(secret: &Secret) -> io::Result<Arc<ServerConfig>> {
    let file = |name: &str| {
        let data = secret.data.as_ref().and_then(|data| data.get(name));
        data.ok_or_else(|| io::Error::other(format!("it has no {name}")))
    };
    config(&file("tls.crt")?.0, &file("tls.key")?.0)
}

fn config(certificate: &[u8], key: &[u8]) -> io::Result<Arc<ServerConfig>> {
    let chain: Vec<CertificateDer<'static>> =
        CertificateDer::pem_slice_iter(certificate).collect::<Result<_, _>>().map_err(io::Error::other)?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(io::Error::other)?;
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the only provider")]
    let builder = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let mut config = builder.with_no_client_auth().with_single_cert(chain, key).map_err(io::Error::other)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
