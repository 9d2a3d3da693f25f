mod succession;

use std::sync::Arc;

use rustls::{SignatureScheme, crypto::ring::sign::any_supported_type, sign::SigningKey};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};
use time::OffsetDateTime;
use yasna::{
    DERWriter, DERWriterSeq, Tag,
    models::{GeneralizedTime, ObjectIdentifier, UTCTime},
};

use crate::{
    Certificate, P256Key, Request, USAGES,
    certificate::{labeled, to_pem},
    certificates,
    constants::Meaning,
};

/// Times from this year on are written in another form (RFC 5280, 4.1.2.5).
const LONG_TIMES_FROM_YEAR: i32 = 2050;
const KEY_USAGE: &[u64] = &[2, 5, 29, 15];
const ALT_NAMES: &[u64] = &[2, 5, 29, 17];
const BASIC_CONSTRAINTS: &[u64] = &[2, 5, 29, 19];
const AUTHORITY_KEY: &[u64] = &[2, 5, 29, 35];
const PURPOSES: &[u64] = &[2, 5, 29, 37];
/// The signatures that an authority can make, each with its name, and whether its parameters are an explicit NULL.
const SIGNATURES: [(SignatureScheme, &[u64], bool); 4] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, &[1, 2, 840, 10045, 4, 3, 2], false),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &[1, 2, 840, 10045, 4, 3, 3], false),
    (SignatureScheme::RSA_PKCS1_SHA256, &[1, 2, 840, 113_549, 1, 1, 11], true),
    (SignatureScheme::ED25519, &[1, 3, 101, 112], false),
];

/// Why an authority cannot be used, or does not sign.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    #[error("the CA certificate cannot be read")]
    Certificate,
    #[error("the CA key cannot be read, or its type is not supported for signing")]
    Key,
    #[error("the CA key does not match the CA certificate")]
    Mismatch,
    #[error("the usage {0:?} is not known")]
    Usage(String),
    #[error("the time is out of range for a certificate")]
    Time,
}

/// A certificate authority: a certificate and its key, which signs other certificates.
#[derive(Clone)]
pub struct Authority {
    certificate: Certificate,
    key: Arc<dyn SigningKey>,
    /// The same key, if it can sign without the operating system's entropy.
    deterministic: Option<P256Key>,
}

/// The terms that are granted to a request, beside the contents that it asks for.
#[derive(Clone, Debug)]
pub struct Terms<'a> {
    /// As the API writes them: `client auth`.
    pub usages: &'a [&'a str],
    /// Unique among the authority's certificates.
    pub serial: u128,
    /// Seconds since 1970.
    pub not_before_unix_s: i64,
    pub not_after_unix_s: i64,
}

impl Authority {
    /// # Errors
    /// A certificate or key (both PEM) that cannot be read, or that do not belong together.
    pub fn new(certificate: &str, key: &str) -> Result<Self, AuthorityError> {
        let first = certificates(certificate.as_bytes()).into_iter().next();
        let certificate = first.and_then(Result::ok).ok_or(AuthorityError::Certificate)?;
        let deterministic = P256Key::from_pem(key);
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| AuthorityError::Key)?;
        let key = any_supported_type(&key).map_err(|_| AuthorityError::Key)?;
        if key.public_key().is_some_and(|public| public.as_ref() != certificate.key.as_der()) {
            return Err(AuthorityError::Mismatch);
        }
        Ok(Self { certificate, key, deterministic })
    }

    /// The end of its own certificate, after which nothing that it signs is worth anything.
    pub fn not_after_unix_s(&self) -> i64 {
        self.certificate.not_after_unix_s
    }

    /// The certificate that is asked for, as PEM. It is never an authority itself.
    ///
    /// # Errors
    /// A usage or time that cannot be written; a key that does not sign.
    pub fn sign(&self, request: &Request, terms: &Terms<'_>) -> Result<String, AuthorityError> {
        Ok(to_pem(&self.signed(|writer, scheme| self.write_text(writer, request, terms, scheme))?))
    }

    /// The text that `write` gives, with its signature, in DER.
    fn signed(
        &self,
        write: impl FnOnce(DERWriter<'_>, SignatureScheme) -> Result<(), AuthorityError>,
    ) -> Result<Vec<u8>, AuthorityError> {
        let schemes = SIGNATURES.map(|(scheme, _, _)| scheme);
        let signer = self.key.choose_scheme(&schemes).ok_or(AuthorityError::Key)?;
        let text = yasna::try_construct_der(|writer| write(writer, signer.scheme()))?;
        let signature = match &self.deterministic {
            Some(key) => key.signature(&text),
            None => signer.sign(&text).map_err(|_| AuthorityError::Key)?,
        };
        let der = yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                writer.next().write_der(&text);
                write_algorithm(writer.next(), signer.scheme());
                writer.next().write_bitvec_bytes(&signature, signature.len() * 8);
            });
        });
        Ok(der)
    }

    /// Names the key that signs, if the CA's certificate gives it a name.
    fn write_key_id(&self, writer: &mut DERWriterSeq<'_>) {
        if !self.certificate.key_id.is_empty() {
            write_extension(writer, AUTHORITY_KEY, false, |writer| {
                writer.write_sequence(|writer| {
                    let id = |writer: DERWriter<'_>| writer.write_bytes(&self.certificate.key_id);
                    writer.next().write_tagged_implicit(Tag::context(0), id);
                });
            });
        }
    }

    /// Writes the part of a certificate that is signed (`TBSCertificate`).
    fn write_text(
        &self,
        writer: DERWriter<'_>,
        request: &Request,
        terms: &Terms<'_>,
        scheme: SignatureScheme,
    ) -> Result<(), AuthorityError> {
        let (mut bits, mut purposes) = (Vec::new(), Vec::new());
        for usage in terms.usages {
            let found = USAGES.iter().find(|(name, _)| name == usage);
            match found.ok_or_else(|| AuthorityError::Usage((*usage).to_owned()))?.1 {
                Meaning::Bit(bit) => bits.push(bit),
                Meaning::Purpose(purpose) if purposes.contains(&purpose) => {}
                Meaning::Purpose(purpose) => purposes.push(purpose),
            }
        }
        writer.write_sequence(|writer| {
            // Version 3.
            writer.next().write_tagged(Tag::context(0), |writer| writer.write_u8(2));
            writer.next().write_bigint_bytes(&terms.serial.to_be_bytes(), true);
            write_algorithm(writer.next(), scheme);
            writer.next().write_der(&self.certificate.subject);
            writer.next().write_sequence(|writer| {
                write_time(writer.next(), terms.not_before_unix_s)?;
                write_time(writer.next(), terms.not_after_unix_s)
            })?;
            writer.next().write_der(&request.subject);
            writer.next().write_der(request.key.as_der());
            writer.next().write_tagged(Tag::context(3), |writer| {
                writer.write_sequence(|writer| {
                    if !bits.is_empty() {
                        write_extension(writer, KEY_USAGE, true, |writer| write_bits(writer, &bits));
                    }
                    if !purposes.is_empty() {
                        write_extension(writer, PURPOSES, false, |writer| {
                            writer.write_sequence(|writer| {
                                purposes.iter().for_each(|purpose| writer.next().write_oid(&oid(purpose)));
                            });
                        });
                    }
                    write_extension(writer, BASIC_CONSTRAINTS, true, |writer| writer.write_sequence(|_| ()));
                    self.write_key_id(writer);
                    if !request.alt_names.is_empty() {
                        write_extension(writer, ALT_NAMES, false, |writer| request.alt_names.write(writer));
                    }
                });
            });
            Ok(())
        })
    }
}

/// The public key of a private key, both in PEM. `None` for a key with which no [`Authority`] could sign.
pub fn public_key_pem(private: &str) -> Option<String> {
    let key = any_supported_type(&PrivateKeyDer::from_pem_slice(private.as_bytes()).ok()?).ok()?;
    let public = labeled("PUBLIC KEY", &key.public_key()?);
    Some(public)
}

fn oid(numbers: &[u64]) -> ObjectIdentifier {
    ObjectIdentifier::from_slice(numbers)
}

fn write_algorithm(writer: DERWriter<'_>, scheme: SignatureScheme) {
    writer.write_sequence(|writer| {
        for (_, name, has_null) in SIGNATURES.iter().filter(|(of, _, _)| *of == scheme) {
            writer.next().write_oid(&oid(name));
            if *has_null {
                writer.next().write_null();
            }
        }
    });
}

fn write_time(writer: DERWriter<'_>, unix_s: i64) -> Result<(), AuthorityError> {
    let time = OffsetDateTime::from_unix_timestamp(unix_s).map_err(|_| AuthorityError::Time)?;
    if time.year() < LONG_TIMES_FROM_YEAR {
        writer.write_utctime(&UTCTime::from_datetime_opt(time).ok_or(AuthorityError::Time)?);
    } else {
        writer.write_generalized_time(&GeneralizedTime::from_datetime_opt(time).ok_or(AuthorityError::Time)?);
    }
    Ok(())
}

fn write_extension(writer: &mut DERWriterSeq<'_>, name: &[u64], critical: bool, value: impl FnOnce(DERWriter<'_>)) {
    writer.next().write_sequence(|writer| {
        writer.next().write_oid(&oid(name));
        if critical {
            writer.next().write_bool(true);
        }
        writer.next().write_bytes(&yasna::construct_der(value));
    });
}

/// Bits are counted from the left, and those after the last one that is set are left out.
fn write_bits(writer: DERWriter<'_>, bits: &[u8]) {
    let mut bytes = [0_u8; 2];
    for bit in bits {
        bytes[usize::from(bit / 8)] |= 0x80 >> (bit % 8);
    }
    let length = usize::from(bits.iter().copied().max().unwrap_or(0)) + 1;
    writer.write_bitvec_bytes(&bytes[..length.div_ceil(8)], length);
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, SignatureAlgorithm};
    use rustls::{RootCertStore, client::WebPkiServerVerifier, client::danger::ServerCertVerifier};
    use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
    use std::time::Duration;

    const NOW: i64 = 1_700_000_000;

    fn authority(algorithm: &'static SignatureAlgorithm) -> (String, Authority) {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = OffsetDateTime::from_unix_timestamp(0).unwrap();
        params.not_after = OffsetDateTime::from_unix_timestamp(4 * NOW).unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        let made = Authority::new(&certificate, &key.serialize_pem()).unwrap();
        (certificate, made)
    }

    fn request() -> Request {
        let mut params = CertificateParams::new(vec!["w1.example.com".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "w1");
        Request::from_der(
            params.serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap().der(),
        )
        .unwrap()
    }

    fn terms<'a>(usages: &'a [&'a str]) -> Terms<'a> {
        Terms { usages, serial: u128::MAX, not_before_unix_s: NOW, not_after_unix_s: 3 * NOW }
    }

    /// Another library takes the certificate, for what it was granted for and only that.
    #[test]
    fn what_is_signed_convinces_a_client() {
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519] {
            let (root, authority) = authority(algorithm);
            let mut roots = RootCertStore::empty();
            roots.add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap()).unwrap();
            #[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the only provider")]
            let provider = Arc::new(rustls::crypto::ring::default_provider());
            let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
            let accepted = |usages: &[&str], name: &str, at: i64| {
                let signed = authority.sign(&request(), &terms(usages)).unwrap();
                let signed = CertificateDer::from_pem_slice(signed.as_bytes()).unwrap();
                let time = UnixTime::since_unix_epoch(Duration::from_secs(at.unsigned_abs()));
                verifier
                    .verify_server_cert(&signed, &[], &ServerName::try_from(name.to_owned()).unwrap(), &[], time)
                    .is_ok()
            };
            let server = &["digital signature", "server auth"];
            assert!(accepted(server, "w1.example.com", NOW), "{algorithm:?}");
            assert!(!accepted(server, "w2.example.com", NOW));
            assert!(!accepted(server, "w1.example.com", NOW - 1) && !accepted(server, "w1.example.com", 3 * NOW + 1));
            assert!(!accepted(&["client auth"], "w1.example.com", NOW));
        }
    }

    #[test]
    fn what_is_signed_says_what_was_asked_for() {
        let (_, authority) = authority(&rcgen::PKCS_ECDSA_P256_SHA256);
        let (request, usages) = (request(), USAGES.map(|(name, _)| name));
        let signed = authority.sign(&request, &terms(&usages)).unwrap();
        let signed = certificates(signed.as_bytes()).remove(0).unwrap();
        assert_eq!((&signed.key, &signed.alt_names), (&request.key, &request.alt_names));
        assert_eq!((signed.subject, signed.is_authority), (request.subject.clone(), false));
        assert_eq!((signed.not_before_unix_s, signed.not_after_unix_s), (NOW, 3 * NOW));
        assert_eq!(authority.sign(&request, &terms(&["x"])), Err(AuthorityError::Usage("x".into())));
    }

    #[test]
    fn a_key_belongs_to_its_certificate() {
        let (certificate, _) = authority(&rcgen::PKCS_ECDSA_P256_SHA256);
        let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
        assert_eq!(Authority::new(&certificate, &other).err(), Some(AuthorityError::Mismatch));
        assert_eq!(Authority::new(&certificate, "x").err(), Some(AuthorityError::Key));
        assert_eq!(Authority::new("x", &other).err(), Some(AuthorityError::Certificate));
    }
}
