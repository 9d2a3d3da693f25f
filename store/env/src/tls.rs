use std::{io, sync::Arc};

use async_trait::async_trait;

use crate::{BoxedIo, Revocations};

/// The identity in the other side's verified certificate. Kubernetes reads the common name as the user and the
/// organizations as groups (API document "Authenticating", X509 client certificates).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub common_name: String,
    pub organizations: Vec<String>,
}

/// A server's side of TLS. All fields are PEM text.
#[derive(Clone, Debug, Default)]
pub struct ServerTls {
    pub certificate: String,
    pub key: String,
    /// Certificate authorities that clients' certificates are checked against; `None`: clients are not asked.
    pub client_ca: Option<String>,
    /// Refuse clients without a certificate (peers); otherwise a certificate is optional.
    pub client_certificate_required: bool,
    /// Protocols offered through ALPN, most wanted first: `h2`, `http/1.1`.
    pub alpn: Vec<String>,
    /// Serve clients of this version alone; `None`: of both.
    pub only_version: Option<TlsVersion>,
}

/// The versions of TLS that there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    Tls12,
    Tls13,
}

/// A client's side of TLS. All fields are PEM text.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    /// Certificate authorities that the server's certificate is checked against.
    pub ca: String,
    /// Certificate and key, if the client has them.
    pub identity: Option<(String, String)>,
    pub alpn: Vec<String>,
}

/// An established session.
pub struct TlsStream {
    pub io: BoxedIo,
    /// The peer's verified identity, if it showed a certificate.
    pub peer: Option<Identity>,
    /// The protocol agreed through ALPN.
    pub alpn: Option<String>,
}

/// TLS: rustls in the real world; under simulation plaintext that carries the peer's identity.
pub trait Tls: Send + Sync + 'static {
    /// Prepares a server's side once; fails on PEM that cannot be used.
    fn server(&self, config: &ServerTls) -> io::Result<Arc<dyn TlsAcceptor>>;
    /// As [`Tls::server`], for a server that trusts no revoked certificate, and ends the connections of one that gets
    /// revoked. A world without serial numbers has none.
    fn server_with_revocations(
        &self,
        config: &ServerTls,
        _revocations: &Revocations,
    ) -> io::Result<Arc<dyn TlsAcceptor>> {
        self.server(config)
    }
    /// Prepares a client's side once; fails on PEM that cannot be used.
    fn client(&self, config: &ClientTls) -> io::Result<Arc<dyn TlsConnector>>;
    /// A client's side that accepts every server: only for questions whose answers are trusted with nothing, such as
    /// probes of containers, whose certificates no authority has signed.
    fn unverified(&self) -> io::Result<Arc<dyn TlsConnector>> {
        self.unverified_as(None)
    }
    /// The same for a client that presents an identity: certificate and key, as PEM.
    fn unverified_as(&self, _identity: Option<&(String, String)>) -> io::Result<Arc<dyn TlsConnector>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "no TLS without verification in this world"))
    }
}

#[async_trait]
pub trait TlsAcceptor: Send + Sync + 'static {
    async fn accept(&self, io: BoxedIo) -> io::Result<TlsStream>;
    /// As [`TlsAcceptor::accept`], but where certificates are optional, one that fails verification does not end the
    /// handshake: the session has no `peer`, and comes with the reason. For servers that know other credentials too.
    async fn accept_untrusted(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>)> {
        Ok((self.accept(io).await?, None))
    }
    /// As [`TlsAcceptor::accept_untrusted`], with the end of the client's trusted certificate in seconds since 1970.
    async fn accept_with_expiry(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>, Option<i64>)> {
        self.accept_untrusted(io).await.map(|(stream, untrusted)| (stream, untrusted, None))
    }
    /// As [`TlsAcceptor::accept_untrusted`], with all that this world knows about the client.
    async fn accept_client(&self, io: BoxedIo) -> io::Result<Accepted> {
        let (stream, untrusted, expiry_unix_s) = self.accept_with_expiry(io).await?;
        Ok(Accepted { stream, untrusted, expiry_unix_s, certificate_der: None })
    }
}

/// A client's session on a port where certificates are optional.
#[non_exhaustive]
pub struct Accepted {
    pub stream: TlsStream,
    pub untrusted: Option<Untrusted>,
    /// When the client's trusted certificate expires, in seconds since 1970.
    pub expiry_unix_s: Option<i64>,
    /// That certificate.
    pub certificate_der: Option<Vec<u8>>,
}

/// Why a client's certificate is not trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Untrusted(pub String);

#[async_trait]
pub trait TlsConnector: Send + Sync + 'static {
    /// `server_name` is a DNS name or an IP address that the server's certificate must name.
    async fn connect(&self, io: BoxedIo, server_name: &str) -> io::Result<TlsStream>;
}
