//! Which certificates are trusted: those that rustls accepts, and two kinds that Go accepts too and that OpenSSL 3.0
//! makes by default: one that is itself in the bundle (`req -x509`), and a client's of version 1 (`x509 -req`).
//!
//! rustls takes any certificate as a trust anchor. Here, as in Go, only a CA that may sign is one, and only while it is valid.

use std::{io, ops::RangeInclusive, sync::Arc};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use x509_parser::{
    extensions::ExtendedKeyUsage,
    prelude::{FromDer, X509Certificate, X509Version},
};

use super::{
    certificates, invalid,
    signatures::{algorithms, is_signed, provider, verify_tls12, verify_tls13},
};
use crate::Revocations;

/// The certificates of a CA file. As a verifier it checks servers.
#[derive(Debug)]
pub struct Bundle {
    certificates: Vec<CertificateDer<'static>>,
    /// Those that may sign others.
    issuers: Vec<Issuer>,
    /// The subjects of all, by which clients choose their certificate.
    subjects: Vec<DistinguishedName>,
}

#[derive(Debug)]
struct Issuer {
    certificate: CertificateDer<'static>,
    anchor: TrustAnchor<'static>,
    valid_unix_s: RangeInclusive<i64>,
}

/// Version 1 has no extensions with which to say so.
fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let has_usage = certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    certificate.version() == X509Version::V1 || certificate.is_ca() && has_usage
}

fn unix_s(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

impl Bundle {
    pub fn new(pem: &str) -> io::Result<Self> {
        let (certificates, mut all) = (certificates(pem)?, RootCertStore::empty());
        for certificate in &certificates {
            all.add(certificate.clone()).map_err(invalid)?;
        }
        let subjects = all.subjects();
        let issuers = certificates.iter().zip(all.roots).filter_map(|(certificate, anchor)| {
            let parsed = parse(certificate).ok().filter(may_sign)?;
            let valid_unix_s = parsed.validity().not_before.timestamp()..=parsed.validity().not_after.timestamp();
            Some(Issuer { certificate: certificate.clone(), anchor, valid_unix_s })
        });
        let issuers = issuers.collect();
        Ok(Self { certificates, issuers, subjects })
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.iter().any(|own| own[..] == certificate[..])
    }

    fn issuers_at(&self, now: UnixTime) -> impl Iterator<Item = &Issuer> {
        self.issuers.iter().filter(move |issuer| issuer.valid_unix_s.contains(&unix_s(now)))
    }

    /// Runs `verify` with the CAs that are valid at `now`. If it needs one that is not, the error says so.
    fn with_roots(&self, now: UnixTime, verify: impl Fn(RootCertStore) -> Result<(), Error>) -> Result<(), Error> {
        let Err(refusal) = verify(self.issuers_at(now).map(|issuer| issuer.anchor.clone()).collect()) else {
            return Ok(());
        };
        let mut invalid = self.issuers.iter().filter(|issuer| !issuer.valid_unix_s.contains(&unix_s(now)));
        Err(match invalid.find(|issuer| verify(RootCertStore { roots: vec![issuer.anchor.clone()] }).is_ok()) {
            Some(issuer) if unix_s(now) < *issuer.valid_unix_s.start() => CertificateError::NotValidYet.into(),
            Some(_) => CertificateError::Expired.into(),
            None => refusal,
        })
    }

    /// Whether a valid CA of the bundle has signed `leaf` itself. CAs with name constraints do not count: only rustls can
    /// check these.
    fn has_signed(&self, leaf: &X509Certificate<'_>, now: UnixTime) -> bool {
        let parsed = self.issuers_at(now).filter_map(|own| parse(&own.certificate).ok());
        let mut issuers = parsed.filter(|own| own.subject().as_raw() == leaf.issuer().as_raw());
        issuers.any(|issuer| {
            let (text, signature) = (leaf.tbs_certificate.as_ref(), &leaf.signature_value.data);
            matches!(issuer.name_constraints(), Ok(None))
                && is_signed(&issuer.public_key().raw.into(), algorithms().all, text, signature)
        })
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    match X509Certificate::from_der(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

/// Checks what a certificate says about itself: its time, and its purposes if it names any.
fn check_terms(
    leaf: &X509Certificate<'_>,
    now: UnixTime,
    fits: fn(&ExtendedKeyUsage<'_>) -> bool,
) -> Result<(), Error> {
    let now = unix_s(now);
    let fault = match leaf.extended_key_usage() {
        _ if now < leaf.validity().not_before.timestamp() => CertificateError::NotValidYet,
        _ if now > leaf.validity().not_after.timestamp() => CertificateError::Expired,
        Ok(None) => return Ok(()),
        Ok(Some(purposes)) if purposes.value.any || fits(purposes.value) => return Ok(()),
        _ => CertificateError::InvalidPurpose,
    };
    Err(fault.into())
}

impl ServerCertVerifier for Bundle {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        match self.contains(leaf) {
            true => check_terms(&parse(leaf)?, now, |purposes| purposes.server_auth)?,
            false => self.with_roots(now, |roots| {
                verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms().all)
            })?,
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Proof {
        verify_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Proof {
        verify_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// Whether the other side has shown that it has its certificate's key.
type Proof = Result<HandshakeSignatureValid, Error>;

/// Accepts every server. The handshake's signature is not checked either: made by a key that nobody vouches for, it
/// proves nothing, and checking it would refuse keys that ring does not take.
#[derive(Debug)]
pub struct Anybody;

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Proof {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Proof {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// The authorities that clients' certificates are checked against.
#[derive(Debug)]
pub struct ClientAuthorities {
    bundle: Bundle,
    revocations: Option<Revocations>,
}

impl ClientAuthorities {
    pub fn new(pem: &str, revocations: Option<Revocations>) -> io::Result<Self> {
        Ok(Self { bundle: Bundle::new(pem)?, revocations })
    }

    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.revocations.as_ref().is_some_and(|revoked| revoked.covers(intermediates.iter().chain([leaf]))) {
            return Err(CertificateError::Revoked.into());
        }
        let chained = self.bundle.with_roots(now, |roots| {
            // Fails only without a root.
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build();
            verifier
                .map_err(|_| CertificateError::UnknownIssuer)?
                .verify_client_cert(leaf, intermediates, now)
                .map(drop)
        });
        let Err(refusal) = chained else { return Ok(()) };
        let parsed = parse(leaf)?;
        if parsed.version() == X509Version::V1 && parsed.extensions().is_empty() {
            if !self.bundle.has_signed(&parsed, now) {
                return Err(CertificateError::UnknownIssuer.into());
            }
        } else if !self.bundle.contains(leaf) || ParsedCertificate::try_from(leaf).is_err() {
            return Err(refusal);
        }
        check_terms(&parsed, now, |purposes| purposes.client_auth)
    }
}

/// What a handshake demands of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    TrustedCertificate,
    TrustedCertificateOrNone,
    /// Only the key of the certificate, if it shows one. The certificate is verified after the handshake.
    KeyOnly,
}

/// Checks clients in the handshake.
#[derive(Debug)]
pub struct ClientVerifier(pub Arc<ClientAuthorities>, pub Demand);

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.1 == Demand::TrustedCertificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.0.bundle.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.1 != Demand::KeyOnly {
            self.0.verify(leaf, intermediates, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Proof {
        verify_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Proof {
        verify_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
