use pem::{EncodeConfig, LineEnding, Pem};
use x509_parser::{certificate::X509Certificate, extensions::ParsedExtension, prelude::FromDer};

use crate::{AltNames, PublicKey};

const LABEL: &str = "CERTIFICATE";

/// Why a block of a PEM text is no certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("bad block type: {0}")]
    Label(String),
    #[error("PEM block headers")]
    Headers,
    #[error("does not parse as X.509")]
    Form,
}

/// The contents of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub der: Vec<u8>,
    /// True if it may sign other certificates.
    pub is_authority: bool,
    pub key: PublicKey,
    pub alt_names: AltNames,
    /// Empty if the subject has none.
    pub common_name: String,
    /// Seconds since 1970.
    pub not_before_unix_s: i64,
    pub not_after_unix_s: i64,
    /// The whole subject in DER.
    pub(crate) subject: Vec<u8>,
    /// By which its signatures can name its key; empty if it does not say.
    pub(crate) key_id: Vec<u8>,
}

/// Each block of a PEM text, or none if one is malformed: in a damaged file, no certificate may take another's place.
pub fn certificates(text: &[u8]) -> Vec<Result<Certificate, CertificateError>> {
    pem::parse_many(text).unwrap_or_default().iter().map(read).collect()
}

/// Each block of a PEM text in an API object. As in Kubernetes, malformed blocks are skipped.
pub fn certificates_lossy(text: &[u8]) -> Vec<Result<Certificate, CertificateError>> {
    blocks(text).iter().map(read).collect()
}

fn read(block: &Pem) -> Result<Certificate, CertificateError> {
    match block.tag() {
        LABEL if block.headers().iter().next().is_some() => Err(CertificateError::Headers),
        LABEL => Certificate::from_der(block.contents()),
        other => Err(CertificateError::Label(other.to_owned())),
    }
}

/// The well-formed blocks of a PEM text.
pub(crate) fn blocks(text: &[u8]) -> Vec<Pem> {
    const BEGIN: &str = "-----BEGIN ";
    String::from_utf8_lossy(text)
        .split(BEGIN)
        .skip(1)
        .filter_map(|rest| pem::parse([BEGIN, rest].concat()).ok())
        .collect()
}

pub(crate) fn to_pem(der: &[u8]) -> String {
    labeled(LABEL, der)
}

pub(crate) fn labeled(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

impl Certificate {
    /// The certificate alone, without the text that stood around it.
    pub fn to_pem(&self) -> String {
        to_pem(&self.der)
    }

    /// # Errors
    /// [`CertificateError::Form`].
    pub fn from_der(der: &[u8]) -> Result<Self, CertificateError> {
        let (rest, certificate) = X509Certificate::from_der(der).map_err(|_| CertificateError::Form)?;
        if !rest.is_empty() {
            return Err(CertificateError::Form);
        }
        let (mut alt_names, mut key_id) = (AltNames::default(), Vec::new());
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                // Names of other kinds are nobody's concern here.
                ParsedExtension::SubjectAlternativeName(names) => {
                    alt_names = AltNames::parse(names).unwrap_or_default();
                }
                ParsedExtension::SubjectKeyIdentifier(id) => key_id = id.0.to_vec(),
                _ => {}
            }
        }
        let common_name = certificate.subject().iter_common_name().next();
        Ok(Self {
            is_authority: certificate.is_ca(),
            key: PublicKey::of(certificate.public_key()),
            alt_names,
            common_name: common_name.and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned(),
            not_before_unix_s: certificate.validity().not_before.timestamp(),
            not_after_unix_s: certificate.validity().not_after.timestamp(),
            subject: certificate.subject().as_raw().to_vec(),
            key_id,
            der: der.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    #[test]
    fn a_bundle_is_read_block_by_block() {
        let made = |is_ca: IsCa| {
            let mut params = CertificateParams::default();
            params.is_ca = is_ca;
            params.self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap().pem()
        };
        let (authority, leaf) = (made(IsCa::Ca(BasicConstraints::Unconstrained)), made(IsCa::NoCa));
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
        let malformed = "-----BEGIN CERTIFICATE-----\n?\n-----END CERTIFICATE-----\n-----BEGIN CERTIFICATE-----\n";
        let found = certificates_lossy(format!("text\n{authority}\n{malformed}{leaf}{key}").as_bytes());
        assert!(found[0].as_ref().unwrap().is_authority && !found[1].as_ref().unwrap().is_authority);
        assert_eq!(found[2], Err(CertificateError::Label("PRIVATE KEY".into())));
        assert_eq!(certificates(format!("text\n{authority}{leaf}{key}").as_bytes()), found);
        assert_eq!(certificates(format!("{malformed}{authority}").as_bytes()), []);
        assert_eq!(certificates(b"nothing"), []);
    }
}
