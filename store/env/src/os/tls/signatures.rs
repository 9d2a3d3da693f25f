//! The signature algorithms that are accepted, and the check of a handshake's signature.

use std::sync::{Arc, LazyLock};

use p521::ecdsa::{Signature, VerifyingKey, signature::hazmat::PrehashVerifier};
use ring::digest;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms},
    server::ParsedCertificate,
};
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{FromDer, X509Certificate};

type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// ring, which also verifies signatures of keys on P-521.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        static IN_CERTIFICATES: Algorithms = &[&P521_SHA256, &P521_SHA384, &P521_SHA512];
        static IN_HANDSHAKES: Algorithms = &[&P521_SHA512];
        #[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the only provider")]
        let mut provider = crypto::ring::default_provider();
        let WebPkiSupportedAlgorithms { all, mapping } = provider.signature_verification_algorithms;
        provider.signature_verification_algorithms = WebPkiSupportedAlgorithms {
            all: [all, IN_CERTIFICATES].concat().leak(),
            mapping: [mapping, &[(SignatureScheme::ECDSA_NISTP521_SHA512, IN_HANDSHAKES)]].concat().leak(),
        };
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}

pub fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// ECDSA on P-521 with one hash function.
#[derive(Debug)]
struct P521(&'static digest::Algorithm, AlgorithmIdentifier);

static P521_SHA256: P521 = P521(&digest::SHA256, alg_id::ECDSA_SHA256);
static P521_SHA384: P521 = P521(&digest::SHA384, alg_id::ECDSA_SHA384);
static P521_SHA512: P521 = P521(&digest::SHA512, alg_id::ECDSA_SHA512);

impl SignatureVerificationAlgorithm for P521 {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // p521 wants a digest of at least half the key's length; zeros in front do not change its number.
        let mut number = [0; digest::MAX_OUTPUT_LEN];
        number[digest::MAX_OUTPUT_LEN - self.0.output_len()..]
            .copy_from_slice(digest::digest(self.0, message).as_ref());
        let verify = || VerifyingKey::from_sec1_bytes(key)?.verify_prehash(&number, &Signature::from_der(signature)?);
        verify().map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}

/// The key of a certificate, also of one that rustls does not read, such as one of version 1.
pub fn public_key<'a>(certificate: &'a CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'a>, Error> {
    if let Ok(parsed) = ParsedCertificate::try_from(certificate) {
        return Ok(parsed.subject_public_key_info());
    }
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.tbs_certificate.subject_pki.raw.into())
}

/// Whether `key` made `signature` over `message` with one of the algorithms.
pub fn is_signed(key: &SubjectPublicKeyInfoDer<'_>, with: Algorithms, message: &[u8], signature: &[u8]) -> bool {
    let key = RawPublicKeyEntity::try_from(key);
    key.is_ok_and(|key| with.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok()))
}

/// Checks that the other side of a handshake of TLS 1.2 has the key of its certificate.
pub fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = public_key(certificate)?;
    let mut of_scheme = algorithms().mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    match of_scheme.any(|(_, with)| is_signed(&key, with, message, signed.signature())) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// The same for TLS 1.3.
pub fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    crypto::verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &algorithms())
}
