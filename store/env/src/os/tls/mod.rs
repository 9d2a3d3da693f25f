mod ending;
mod signatures;
mod verify;

use std::{io, sync::Arc};

use async_trait::async_trait;
use rustls::{
    ClientConfig, InconsistentKeys, ServerConfig, SupportedProtocolVersion,
    client::danger::ServerCertVerifier,
    crypto::CryptoProvider,
    server::NoServerSessionStorage,
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject};
use x509_parser::prelude::{FromDer, X509Certificate};

use self::{
    signatures::{provider, public_key},
    verify::{Anybody, Bundle, ClientAuthorities, ClientVerifier, Demand},
};
use crate::{
    Accepted, BoxedIo, ClientTls, Identity, Revocations, ServerTls, Tls, TlsAcceptor, TlsConnector, TlsPolicy,
    TlsStream, TlsVersion, Untrusted,
};

/// TLS 1.2 and 1.3 by rustls, with ring as the only provider.
pub struct RustlsTls(pub TlsPolicy);

impl Tls for RustlsTls {
    fn server(&self, config: &ServerTls) -> io::Result<Arc<dyn TlsAcceptor>> {
        server(&self.0, config, None)
    }

    fn server_with_revocations(
        &self,
        config: &ServerTls,
        revocations: &Revocations,
    ) -> io::Result<Arc<dyn TlsAcceptor>> {
        server(&self.0, config, Some(revocations))
    }

    fn client(&self, config: &ClientTls) -> io::Result<Arc<dyn TlsConnector>> {
        let mut client = client(Arc::new(Bundle::new(&config.ca)?), config.identity.as_ref())?;
        client.alpn_protocols = alpn(&config.alpn);
        Ok(Arc::new(RustlsConnector { connector: Arc::new(client).into(), verifies: true }))
    }

    fn unverified_as(&self, identity: Option<&(String, String)>) -> io::Result<Arc<dyn TlsConnector>> {
        let client = client(Arc::new(Anybody), identity)?;
        Ok(Arc::new(RustlsConnector { connector: Arc::new(client).into(), verifies: false }))
    }
}

fn server(
    policy: &TlsPolicy,
    config: &ServerTls,
    revocations: Option<&Revocations>,
) -> io::Result<Arc<dyn TlsAcceptor>> {
    let authorities = config.client_ca.as_deref().map(|pem| ClientAuthorities::new(pem, revocations.cloned()));
    let authorities = authorities.transpose()?.map(Arc::new);
    let own = own(&config.certificate, &config.key)?;
    let mut provider = CryptoProvider::clone(&provider());
    // rustls serves only the versions of which it has a suite.
    provider.cipher_suites.retain(|suite| suite.tls13().is_some() || policy.allows_tls12_suite(suite.suite().into()));
    let provider = Arc::new(provider);
    let acceptor = |demand| -> io::Result<tokio_rustls::TlsAcceptor> {
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(&versions(config.only_version)).map_err(invalid)?;
        let builder = match authorities.clone() {
            None => builder.with_no_client_auth(),
            Some(authorities) => builder.with_client_cert_verifier(Arc::new(ClientVerifier(authorities, demand))),
        };
        let mut server = builder.with_cert_resolver(own.clone());
        server.alpn_protocols = alpn(&config.alpn);
        // rustls verifies no certificate in a resumed session, which would outlast the certificate and its CA.
        if authorities.is_some() && demand != Demand::KeyOnly {
            (server.session_storage, server.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        }
        Ok(Arc::new(server).into())
    };
    let revocations = revocations.cloned();
    Ok(Arc::new(match (&authorities, config.client_certificate_required) {
        (Some(authorities), false) => RustlsAcceptor {
            strict: acceptor(Demand::TrustedCertificateOrNone)?,
            lenient: Some((acceptor(Demand::KeyOnly)?, Arc::clone(authorities))),
            revocations,
        },
        _ => RustlsAcceptor { strict: acceptor(Demand::TrustedCertificate)?, lenient: None, revocations },
    }))
}

fn client(verifier: Arc<dyn ServerCertVerifier>, identity: Option<&(String, String)>) -> io::Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(invalid)?.dangerous().with_custom_certificate_verifier(verifier);
    Ok(match identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => builder.with_client_cert_resolver(own(chain, key)?),
    })
}

struct RustlsAcceptor {
    strict: tokio_rustls::TlsAcceptor,
    /// Where certificates are optional: the handshake that leaves their verification to these authorities.
    lenient: Option<(tokio_rustls::TlsAcceptor, Arc<ClientAuthorities>)>,
    revocations: Option<Revocations>,
}

impl RustlsAcceptor {
    /// The connection of a trusted client. It is of use until its certificate is revoked.
    fn guarded(&self, stream: tokio_rustls::server::TlsStream<BoxedIo>) -> BoxedIo {
        match (&self.revocations, stream.get_ref().1.peer_certificates().map(<[_]>::to_vec)) {
            (Some(revocations), Some(chain)) => revocations.guard(Box::new(stream), &chain),
            _ => Box::new(stream),
        }
    }
}

#[async_trait]
impl TlsAcceptor for RustlsAcceptor {
    async fn accept(&self, io: BoxedIo) -> io::Result<TlsStream> {
        let stream = self.strict.accept(io).await?;
        let session = stream.get_ref().1;
        let peer = session.peer_certificates().and_then(|chain| identity(chain.first()?));
        let alpn = agreed(session.alpn_protocol());
        Ok(TlsStream { io: self.guarded(stream), peer, alpn })
    }

    async fn accept_untrusted(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>)> {
        self.accept_with_expiry(io).await.map(|(stream, untrusted, _)| (stream, untrusted))
    }

    async fn accept_with_expiry(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>, Option<i64>)> {
        self.accept_client(io).await.map(|client| (client.stream, client.untrusted, client.expiry_unix_s))
    }

    async fn accept_client(&self, io: BoxedIo) -> io::Result<Accepted> {
        let Some((lenient, authorities)) = &self.lenient else {
            let stream = self.accept(io).await?;
            return Ok(Accepted { stream, untrusted: None, expiry_unix_s: None, certificate_der: None });
        };
        let stream = lenient.accept(io).await?;
        let session = stream.get_ref().1;
        let (peer, untrusted) = match session.peer_certificates().and_then(<[_]>::split_first) {
            None => (None, None),
            Some((leaf, intermediates)) => match authorities.verify(leaf, intermediates, UnixTime::now()) {
                Ok(()) => (identity(leaf), None),
                Err(why) => (None, Some(Untrusted(why.to_string()))),
            },
        };
        let alpn = agreed(session.alpn_protocol());
        let leaf = session.peer_certificates().and_then(<[_]>::first).filter(|_| peer.is_some());
        let certificate_der = leaf.map(|leaf| leaf.to_vec());
        let expiry_unix_s =
            leaf.and_then(|leaf| Some(X509Certificate::from_der(leaf).ok()?.1.validity().not_after.timestamp()));
        let io = if untrusted.is_none() { self.guarded(stream) } else { Box::new(stream) };
        Ok(Accepted { stream: TlsStream { io, peer, alpn }, untrusted, expiry_unix_s, certificate_der })
    }
}

struct RustlsConnector {
    connector: tokio_rustls::TlsConnector,
    verifies: bool,
}

#[async_trait]
impl TlsConnector for RustlsConnector {
    async fn connect(&self, io: BoxedIo, server_name: &str) -> io::Result<TlsStream> {
        let name = ServerName::try_from(server_name.to_owned()).map_err(invalid)?;
        let stream = self.connector.connect(name, ending::transport(io)).await?;
        let session = stream.get_ref().1;
        let peer = session.peer_certificates().filter(|_| self.verifies).and_then(|chain| identity(chain.first()?));
        let alpn = agreed(session.alpn_protocol());
        Ok(TlsStream { io: ending::session(stream), peer, alpn })
    }
}

fn versions(only: Option<TlsVersion>) -> Vec<&'static SupportedProtocolVersion> {
    match only {
        None => rustls::DEFAULT_VERSIONS.to_vec(),
        Some(TlsVersion::Tls12) => vec![&rustls::version::TLS12],
        Some(TlsVersion::Tls13) => vec![&rustls::version::TLS13],
    }
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, error.to_string())
}

fn certificates(pem: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().map_err(invalid)?;
    if chain.is_empty() {
        return Err(invalid("no certificate in the PEM text"));
    }
    Ok(chain)
}

/// The own certificate with its key. rustls' constructors would refuse one of version 1.
fn own(chain: &str, key: &str) -> io::Result<Arc<SingleCertAndKey>> {
    let chain = certificates(chain)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(invalid)?;
    let key = provider().key_provider.load_private_key(key).map_err(invalid)?;
    let certified = public_key(&chain[0]).map_err(invalid)?;
    if key.public_key().is_some_and(|public| public != certified) {
        return Err(invalid(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

fn alpn(protocols: &[String]) -> Vec<Vec<u8>> {
    protocols.iter().map(|p| p.clone().into_bytes()).collect()
}

fn agreed(protocol: Option<&[u8]>) -> Option<String> {
    protocol.map(|p| String::from_utf8_lossy(p).into_owned())
}

/// Common name and organizations of a certificate's subject.
fn identity(certificate: &CertificateDer<'_>) -> Option<Identity> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let subject = parsed.subject();
    let common_name = subject.iter_common_name().next()?.as_str().ok()?.to_owned();
    let organizations = subject.iter_organization().filter_map(|o| o.as_str().ok()).map(str::to_owned).collect();
    Some(Identity { common_name, organizations })
}

#[cfg(test)]
mod tests {
    use rustls::{
        SupportedCipherSuite,
        crypto::ring::cipher_suite::{
            TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 as AES_128,
            TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 as CHACHA20, TLS13_AES_128_GCM_SHA256 as OF_TLS13,
        },
    };

    use super::*;

    /// Whether a client that has only `suite` is served.
    async fn is_served(suite: SupportedCipherSuite, only_version: Option<TlsVersion>, policy: TlsPolicy) -> bool {
        let own = rcgen::generate_simple_self_signed(vec!["store".to_owned()]).unwrap();
        let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        let provider = CryptoProvider { cipher_suites: vec![suite], ..CryptoProvider::clone(&provider()) };
        let client = ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[suite.version()])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Bundle::new(&certificate).unwrap()))
            .with_no_client_auth();
        let config = ServerTls { certificate, key, only_version, ..ServerTls::default() };
        let server = RustlsTls(policy).server(&config).unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::try_from("store").unwrap();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(client));
        let (accepted, connected) = tokio::join!(server.accept(Box::new(far)), connector.connect(name, near));
        assert_eq!(accepted.is_ok(), connected.is_ok());
        connected.is_ok()
    }

    #[tokio::test]
    async fn a_server_of_one_version_refuses_clients_of_the_other() {
        use TlsVersion::{Tls12, Tls13};
        for (suite, version, other) in [(AES_128, Tls12, Tls13), (OF_TLS13, Tls13, Tls12)] {
            assert!(is_served(suite, None, TlsPolicy::default()).await);
            assert!(is_served(suite, Some(version), TlsPolicy::default()).await);
            assert!(!is_served(suite, Some(other), TlsPolicy::default()).await);
        }
    }

    #[tokio::test]
    async fn a_policy_restricts_tls_1_2_and_leaves_tls_1_3() {
        for (version_min, names, served) in [
            (Some(TlsVersion::Tls12), "", [true, true, true]),
            (Some(TlsVersion::Tls13), "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", [false, false, true]),
            (None, "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 TLS_RSA_WITH_RC4_128_SHA", [true, false, true]),
            (None, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", [false, true, true]),
            (None, "TLS_AES_256_GCM_SHA384", [false, false, true]),
        ] {
            let cipher_suites = names.split_whitespace().map(|name| name.parse().unwrap()).collect();
            let policy = TlsPolicy { version_min, cipher_suites };
            for (suite, expected) in [AES_128, CHACHA20, OF_TLS13].into_iter().zip(served) {
                assert_eq!(is_served(suite, None, policy.clone()).await, expected, "{suite:?} with {names}");
            }
        }
    }

    #[test]
    fn each_suite_of_the_library_is_selected_by_its_name() {
        let suites = provider().cipher_suites.clone().into_iter().filter(|suite| suite.tls13().is_none());
        for suite in suites.map(|suite| suite.suite()) {
            let policy = TlsPolicy { version_min: None, cipher_suites: vec![format!("{suite:?}").parse().unwrap()] };
            assert!(policy.allows_tls12_suite(suite.into()), "{suite:?}");
        }
        assert!("AES128".parse::<crate::CipherSuite>().unwrap_err().contains("expected one of TLS_ECDHE_"));
    }
}
