use x509_parser::{certification_request::X509CertificationRequest, extensions::ParsedExtension, prelude::FromDer};

use crate::{AltNames, PublicKey};

const LABEL: &str = "CERTIFICATE REQUEST";

/// Why a request cannot be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("PEM block type must be {LABEL}")]
    NoRequest,
    #[error("the request is not valid PKCS #10, or contains names of an unknown type")]
    Form,
    #[error("the signature does not match the request's key, or its algorithm is unknown")]
    Signature,
}

/// A request for a certificate (PKCS #10), which its own key has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Empty if there is none, or several: which one counts would be the reader's choice.
    pub common_name: String,
    pub organizations: Vec<String>,
    pub alt_names: AltNames,
    pub key: PublicKey,
    /// The whole subject in DER.
    pub(crate) subject: Vec<u8>,
}

impl Request {
    /// The first block of a PEM text must be the request.
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn from_pem(text: &[u8]) -> Result<Self, RequestError> {
        let blocks = crate::certificate::blocks(text);
        let block = blocks.first().filter(|block| block.tag() == LABEL).ok_or(RequestError::NoRequest)?;
        Self::from_der(block.contents())
    }

    /// # Errors
    /// The reason why the request is invalid.
    pub fn from_der(der: &[u8]) -> Result<Self, RequestError> {
        let (rest, request) = X509CertificationRequest::from_der(der).map_err(|_| RequestError::Form)?;
        if !rest.is_empty() {
            return Err(RequestError::Form);
        }
        let info = &request.certification_request_info;
        let key = PublicKey::of(&info.subject_pki);
        if !key.has_signed(&request.signature_algorithm.algorithm, info.raw, &request.signature_value.data) {
            return Err(RequestError::Signature);
        }
        let mut alt_names = AltNames::default();
        for extension in request.requested_extensions().into_iter().flatten() {
            if let ParsedExtension::SubjectAlternativeName(names) = extension {
                alt_names = AltNames::parse(names).ok_or(RequestError::Form)?;
            }
        }
        let text = |value: &x509_parser::x509::AttributeTypeAndValue<'_>| {
            value.as_str().map(str::to_owned).map_err(|_| RequestError::Form)
        };
        let mut names = info.subject.iter_common_name().map(text).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            common_name: if names.len() == 1 { names.remove(0) } else { String::new() },
            organizations: info.subject.iter_organization().map(text).collect::<Result<_, _>>()?,
            alt_names,
            key,
            subject: info.subject.as_raw().to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyKind;
    use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};

    #[test]
    fn what_a_request_asks_for() {
        let mut params = CertificateParams::new(vec!["a.b".to_owned(), "10.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
        params.distinguished_name.push(DnType::CommonName, "system:node:w1");
        let request =
            params.serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap();
        let read = Request::from_pem(request.pem().unwrap().as_bytes()).unwrap();
        assert_eq!((read.common_name.as_str(), read.key.kind), ("system:node:w1", KeyKind::P256));
        assert_eq!(read.organizations, ["system:nodes"]);
        assert_eq!(read.alt_names.domains, ["a.b"]);
        assert_eq!(read.alt_names.addresses, ["10.0.0.1".parse::<std::net::IpAddr>().unwrap()]);
    }

    /// Made by `openssl req`.
    #[test]
    fn a_request_may_have_a_p521_key() {
        for text in
            [include_str!("../tests/requests/p521-sha256.csr"), include_str!("../tests/requests/p521-sha512.csr")]
        {
            let mut der = pem::parse(text).unwrap().into_contents();
            assert_eq!(Request::from_der(&der).unwrap().key.kind, KeyKind::P521);
            *der.last_mut().unwrap() ^= 1;
            assert_eq!(Request::from_der(&der), Err(RequestError::Signature));
        }
    }

    #[test]
    fn a_request_is_signed_with_its_own_key() {
        for algorithm in [&PKCS_ED25519, &PKCS_ECDSA_P384_SHA384] {
            let key = KeyPair::generate_for(algorithm).unwrap();
            let request = CertificateParams::default().serialize_request(&key).unwrap();
            let mut der = request.der().to_vec();
            assert!(Request::from_der(&der).is_ok(), "{algorithm:?}");
            let last = der.len() - 1;
            der[last] ^= 1;
            assert_eq!(Request::from_der(&der), Err(RequestError::Signature), "{algorithm:?}");
        }
        assert_eq!(Request::from_der(b"x"), Err(RequestError::Form));
        assert_eq!(Request::from_pem(b"x"), Err(RequestError::NoRequest));
    }
}
