//! TLS for hosts with real certificates: plaintext after one message each way, whose chains are verified as rustls
//! verifies them, by the host's own clock. Only P-256 keys, which is what `keelstone init` makes.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    io::{self, ErrorKind},
    sync::Arc,
};

use async_trait::async_trait;
use keelstone_env::{
    BoxedIo, ClientTls, Identity, Revocations, ServerTls, Tls, TlsAcceptor, TlsConnector, TlsStream, Untrusted,
    WallClock,
};
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, ServerName, SignatureVerificationAlgorithm,
    UnixTime, pem::PemObject,
};
use serde::{Deserialize, Serialize};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert, ring::ECDSA_P256_SHA256};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::{
    SimClock,
    tls::{receive, send},
};

// A run has thousands of handshakes with a few dozen certificates.
thread_local! {
    static CHAINS: RefCell<BTreeMap<String, Arc<Chain>>> = const { RefCell::new(BTreeMap::new()) };
    static GOOD_SIGNATURES: RefCell<BTreeSet<[Vec<u8>; 3]>> = const { RefCell::new(BTreeSet::new()) };
}

/// The certificates of a PEM text, and what the first one says.
struct Chain {
    pem: String,
    certificates: Vec<CertificateDer<'static>>,
    identity: Option<Identity>,
    public_key: Vec<u8>,
    not_after_unix_s: i64,
}

impl Chain {
    fn of(pem: &str) -> io::Result<Arc<Self>> {
        if let Some(known) = CHAINS.with_borrow(|chains| chains.get(pem).cloned()) {
            return Ok(known);
        }
        let certificates: Vec<_> =
            CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().map_err(invalid)?;
        let first = certificates.first().ok_or_else(|| invalid("no certificate in the PEM text"))?.clone();
        let (_, leaf) = X509Certificate::from_der(&first).map_err(invalid)?;
        let subject = leaf.subject();
        let identity = subject.iter_common_name().next().and_then(|name| name.as_str().ok()).map(|name| Identity {
            common_name: name.to_owned(),
            organizations: subject.iter_organization().filter_map(|o| o.as_str().ok()).map(str::to_owned).collect(),
        });
        let public_key = leaf.public_key().subject_public_key.data.to_vec();
        let not_after_unix_s = leaf.validity().not_after.timestamp();
        let chain = Arc::new(Self { pem: pem.to_owned(), certificates, identity, public_key, not_after_unix_s });
        CHAINS.with_borrow_mut(|chains| chains.insert(pem.to_owned(), Arc::clone(&chain)));
        Ok(chain)
    }

    /// A host's own chain. PKCS #8 of a P-256 key contains the public key, which stands in for the handshake's proof.
    fn own(pem: &str, key: &str) -> io::Result<Arc<Self>> {
        let (chain, key) = (Self::of(pem)?, PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(invalid)?);
        match key.secret_der().windows(chain.public_key.len()).any(|part| part == chain.public_key) {
            true => Ok(chain),
            false => Err(invalid("keys may not be consistent: KeyMismatch")),
        }
    }

    /// Verifies the chain of a server with this name, or else that of a client.
    fn verify(&self, cas: &Self, server: Option<&ServerName<'_>>, clock: &SimClock) -> Result<(), String> {
        let verified = || {
            let anchors: Vec<_> = cas.certificates.iter().map(anchor_from_trusted_cert).collect::<Result<_, _>>()?;
            let (leaf, intermediates) = (EndEntityCert::try_from(&self.certificates[0])?, &self.certificates[1..]);
            let usage = if server.is_some() { KeyUsage::server_auth() } else { KeyUsage::client_auth() };
            let now = UnixTime::since_unix_epoch(clock.since_unix_epoch());
            leaf.verify_for_usage(&[&CachedP256], &anchors, intermediates, now, usage, None, None)?;
            server.map_or(Ok(()), |name| leaf.verify_is_valid_for_subject_name(name))
        };
        verified().map_err(|error: webpki::Error| format!("invalid peer certificate: {error:?}"))
    }
}

#[derive(Debug)]
struct CachedP256;

impl SignatureVerificationAlgorithm for CachedP256 {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let signed = [signature, key, message].map(<[u8]>::to_vec);
        if !GOOD_SIGNATURES.with_borrow(|good| good.contains(&signed)) {
            ECDSA_P256_SHA256.verify_signature(key, message, signature)?;
            GOOD_SIGNATURES.with_borrow_mut(|good| good.insert(signed));
        }
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        ECDSA_P256_SHA256.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        ECDSA_P256_SHA256.signature_alg_id()
    }
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, error.to_string())
}

fn refused(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

#[derive(Serialize, Deserialize)]
struct Hello {
    chain: Option<String>,
    alpn: Vec<String>,
}

/// The server's hello, or why it refuses the client.
type Answer = Result<Hello, String>;

/// The TLS of a host with this clock.
pub(crate) struct X509Tls(pub SimClock);

impl X509Tls {
    fn acceptor(&self, config: &ServerTls, revocations: Option<&Revocations>) -> io::Result<Arc<dyn TlsAcceptor>> {
        Ok(Arc::new(Acceptor {
            clock: self.0.clone(),
            own: Chain::own(&config.certificate, &config.key)?,
            cas: config.client_ca.as_deref().map(Chain::of).transpose()?,
            revocations: revocations.cloned(),
            is_certificate_required: config.client_certificate_required,
            alpn: config.alpn.clone(),
        }))
    }

    fn connector(
        &self,
        cas: Option<Arc<Chain>>,
        identity: Option<&(String, String)>,
        alpn: &[String],
    ) -> io::Result<Arc<dyn TlsConnector>> {
        let own = identity.map(|(chain, key)| Chain::own(chain, key)).transpose()?;
        Ok(Arc::new(Connector { clock: self.0.clone(), own, cas, alpn: alpn.to_vec() }))
    }
}

impl Tls for X509Tls {
    fn server(&self, config: &ServerTls) -> io::Result<Arc<dyn TlsAcceptor>> {
        self.acceptor(config, None)
    }

    fn server_with_revocations(&self, config: &ServerTls, lists: &Revocations) -> io::Result<Arc<dyn TlsAcceptor>> {
        self.acceptor(config, Some(lists))
    }

    fn client(&self, config: &ClientTls) -> io::Result<Arc<dyn TlsConnector>> {
        self.connector(Some(Chain::of(&config.ca)?), config.identity.as_ref(), &config.alpn)
    }

    fn unverified_as(&self, identity: Option<&(String, String)>) -> io::Result<Arc<dyn TlsConnector>> {
        self.connector(None, identity, &[])
    }
}

struct Acceptor {
    clock: SimClock,
    own: Arc<Chain>,
    cas: Option<Arc<Chain>>,
    revocations: Option<Revocations>,
    is_certificate_required: bool,
    alpn: Vec<String>,
}

impl Acceptor {
    /// The client's chain if it is trusted; `None` if the client has none, or is not asked.
    fn verify(&self, hello: &Hello) -> Result<Option<Arc<Chain>>, String> {
        let Some(cas) = &self.cas else { return Ok(None) };
        let Some(chain) = &hello.chain else {
            return if self.is_certificate_required { Err("peer sent no certificates".into()) } else { Ok(None) };
        };
        let chain = Chain::of(chain).map_err(|error| error.to_string())?;
        if self.revocations.as_ref().is_some_and(|lists| lists.covers(&chain.certificates)) {
            return Err("invalid peer certificate: Revoked".into());
        }
        chain.verify(cas, None, &self.clock).map(|()| Some(chain))
    }

    async fn handshake(
        &self,
        mut io: BoxedIo,
        is_lenient: bool,
    ) -> io::Result<(TlsStream, Option<Untrusted>, Option<i64>)> {
        let hello: Hello = receive(&mut io).await?;
        let (chain, untrusted) = match self.verify(&hello) {
            Ok(chain) => (chain, None),
            Err(why) if is_lenient => (None, Some(Untrusted(why))),
            Err(why) => {
                send(&mut io, &Answer::Err(why.clone())).await?;
                return Err(refused(why));
            }
        };
        let alpn = self.alpn.iter().find(|protocol| hello.alpn.contains(protocol)).cloned();
        send(&mut io, &Answer::Ok(Hello { chain: Some(self.own.pem.clone()), alpn: Vec::from_iter(alpn.clone()) }))
            .await?;
        if let (Some(lists), Some(chain)) = (&self.revocations, &chain) {
            io = lists.guard(io, &chain.certificates);
        }
        let peer = chain.as_ref().and_then(|chain| chain.identity.clone());
        Ok((TlsStream { io, peer, alpn }, untrusted, chain.map(|chain| chain.not_after_unix_s)))
    }
}

#[async_trait]
impl TlsAcceptor for Acceptor {
    async fn accept(&self, io: BoxedIo) -> io::Result<TlsStream> {
        self.handshake(io, false).await.map(|(stream, ..)| stream)
    }

    async fn accept_untrusted(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>)> {
        self.accept_with_expiry(io).await.map(|(stream, untrusted, _)| (stream, untrusted))
    }

    async fn accept_with_expiry(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>, Option<i64>)> {
        self.handshake(io, !self.is_certificate_required).await
    }
}

struct Connector {
    clock: SimClock,
    own: Option<Arc<Chain>>,
    /// `None`: every server is accepted.
    cas: Option<Arc<Chain>>,
    alpn: Vec<String>,
}

#[async_trait]
impl TlsConnector for Connector {
    async fn connect(&self, mut io: BoxedIo, server_name: &str) -> io::Result<TlsStream> {
        let name = ServerName::try_from(server_name).map_err(invalid)?;
        send(&mut io, &Hello { chain: self.own.as_ref().map(|own| own.pem.clone()), alpn: self.alpn.clone() }).await?;
        let answer: Answer = receive(&mut io).await?;
        let hello = answer.map_err(|why| refused(format!("received fatal alert: {why}")))?;
        let mut peer = None;
        if let Some(cas) = &self.cas {
            let chain = Chain::of(&hello.chain.unwrap_or_default())?;
            chain.verify(cas, Some(&name), &self.clock).map_err(refused)?;
            peer.clone_from(&chain.identity);
        }
        Ok(TlsStream { io, peer, alpn: hello.alpn.into_iter().next() })
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;

    const YEAR_US: i64 = 365 * 24 * 3_600 * 1_000_000;

    /// A new CA, and a certificate of it with its key, for `10.0.0.1` until 2027.
    fn pki() -> (String, (String, String)) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap();
        let (mut params, key) = (
            CertificateParams::new(["10.0.0.1".to_owned()]).unwrap(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        params.distinguished_name.push(DnType::CommonName, "one");
        params.not_after = rcgen::date_time_ymd(2027, 1, 1);
        (ca.pem(), (params.signed_by(&key, &ca).unwrap().pem(), key.serialize_pem()))
    }

    /// The client's name as the server sees it, or the client's error.
    async fn handshake(
        server: &ServerTls,
        client: &ClientTls,
        name: &str,
        ahead_us: [i64; 2],
    ) -> Result<String, String> {
        let [of_server, of_client] = ahead_us.map(|ahead_us| X509Tls(SimClock::new(ahead_us)));
        let (acceptor, connector) = (of_server.server(server).unwrap(), of_client.client(client).unwrap());
        let (near, far) = tokio::io::duplex(1 << 16);
        let (accepted, connected) =
            tokio::join!(acceptor.accept(Box::new(far)), connector.connect(Box::new(near), name));
        connected.map_err(|error| error.to_string())?;
        Ok(accepted.unwrap().peer.unwrap().common_name)
    }

    #[tokio::test]
    async fn each_side_verifies_by_its_own_cas_and_clock() {
        let ((ca, (certificate, key)), (other_ca, other)) = (pki(), pki());
        let client = ClientTls { ca: ca.clone(), identity: Some((certificate.clone(), key.clone())), alpn: Vec::new() };
        let server = ServerTls {
            certificate,
            key,
            client_ca: Some(ca),
            client_certificate_required: true,
            ..ServerTls::default()
        };
        assert_eq!(handshake(&server, &client, "10.0.0.1", [0, 0]).await.unwrap(), "one");
        let stranger = ClientTls { identity: Some(other.clone()), ..client.clone() };
        for (client, name, ahead_us, error) in [
            (&client, "10.0.0.2", [0, 0], "invalid peer certificate: CertNotValidForName"),
            (&client, "10.0.0.1", [0, 2 * YEAR_US], "invalid peer certificate: CertExpired"),
            (&client, "10.0.0.1", [2 * YEAR_US, 0], "received fatal alert"),
            (&ClientTls { ca: other_ca, ..client.clone() }, "10.0.0.1", [0, 0], "invalid peer certificate"),
            (&ClientTls { identity: None, ..client.clone() }, "10.0.0.1", [0, 0], "received fatal alert"),
            (&stranger, "10.0.0.1", [0, 0], "received fatal alert"),
        ] {
            let found = handshake(&server, client, name, ahead_us).await.unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
        assert!(X509Tls(SimClock::default()).server(&ServerTls { key: other.1, ..server }).is_err());
    }
}
