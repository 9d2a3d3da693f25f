use p521::ecdsa::{Signature, VerifyingKey, signature::hazmat::PrehashVerifier};
use ring::{
    digest,
    signature::{self, UnparsedPublicKey, VerificationAlgorithm},
};
use x509_parser::{
    oid_registry::{
        OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521, OID_PKCS1_RSAENCRYPTION,
        OID_PKCS1_SHA256WITHRSA, OID_PKCS1_SHA384WITHRSA, OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA256,
        OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512, OID_SIG_ED25519, Oid,
    },
    prelude::FromDer,
    x509::SubjectPublicKeyInfo,
};

/// The kinds of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    Ed25519,
    P256,
    P384,
    P521,
    Rsa { bits: usize },
    Unknown,
}

/// A public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    pub kind: KeyKind,
    /// `SubjectPublicKeyInfo`.
    der: Vec<u8>,
    bits: Vec<u8>,
}

impl PublicKey {
    pub(crate) fn of(info: &SubjectPublicKeyInfo<'_>) -> Self {
        Self { kind: kind(info), der: info.raw.to_vec(), bits: info.subject_public_key.data.to_vec() }
    }

    /// `None` if it is not a `SubjectPublicKeyInfo` in DER.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        let (rest, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        rest.is_empty().then(|| Self::of(&info))
    }

    /// Whether `proof` is a signature of the key over `text`, in the form in which nodes once proved that they have it.
    pub fn is_proven_by(&self, text: &[u8], proof: &[u8]) -> bool {
        let algorithm: &'static dyn VerificationAlgorithm = match self.kind {
            KeyKind::Ed25519 => &signature::ED25519,
            KeyKind::P256 => &signature::ECDSA_P256_SHA256_ASN1,
            KeyKind::P384 => &signature::ECDSA_P384_SHA256_ASN1,
            KeyKind::Rsa { .. } => &signature::RSA_PSS_2048_8192_SHA256,
            KeyKind::P521 => return self.verify_p521(&digest::SHA256, text, proof),
            KeyKind::Unknown => return false,
        };
        UnparsedPublicKey::new(algorithm, &self.bits).verify(text, proof).is_ok()
    }

    /// The key as certificates hold it (`SubjectPublicKeyInfo` in DER).
    pub fn as_der(&self) -> &[u8] {
        &self.der
    }

    /// Whether `signature` of `algorithm` over `text` is made with this key.
    pub(crate) fn has_signed(&self, algorithm: &Oid<'_>, text: &[u8], signature: &[u8]) -> bool {
        let fits = |algorithm: &'static dyn VerificationAlgorithm| {
            UnparsedPublicKey::new(algorithm, &self.bits).verify(text, signature).is_ok()
        };
        match self.kind {
            KeyKind::Ed25519 if *algorithm == OID_SIG_ED25519 => fits(&signature::ED25519),
            KeyKind::P256 if *algorithm == OID_SIG_ECDSA_WITH_SHA256 => fits(&signature::ECDSA_P256_SHA256_ASN1),
            KeyKind::P256 if *algorithm == OID_SIG_ECDSA_WITH_SHA384 => fits(&signature::ECDSA_P256_SHA384_ASN1),
            KeyKind::P384 if *algorithm == OID_SIG_ECDSA_WITH_SHA256 => fits(&signature::ECDSA_P384_SHA256_ASN1),
            KeyKind::P384 if *algorithm == OID_SIG_ECDSA_WITH_SHA384 => fits(&signature::ECDSA_P384_SHA384_ASN1),
            KeyKind::P521 if *algorithm == OID_SIG_ECDSA_WITH_SHA256 => {
                self.verify_p521(&digest::SHA256, text, signature)
            }
            KeyKind::P521 if *algorithm == OID_SIG_ECDSA_WITH_SHA384 => {
                self.verify_p521(&digest::SHA384, text, signature)
            }
            KeyKind::P521 if *algorithm == OID_SIG_ECDSA_WITH_SHA512 => {
                self.verify_p521(&digest::SHA512, text, signature)
            }
            KeyKind::Rsa { .. } if *algorithm == OID_PKCS1_SHA256WITHRSA => {
                fits(&signature::RSA_PKCS1_2048_8192_SHA256)
            }
            KeyKind::Rsa { .. } if *algorithm == OID_PKCS1_SHA384WITHRSA => {
                fits(&signature::RSA_PKCS1_2048_8192_SHA384)
            }
            KeyKind::Rsa { .. } if *algorithm == OID_PKCS1_SHA512WITHRSA => {
                fits(&signature::RSA_PKCS1_2048_8192_SHA512)
            }
            _ => false,
        }
    }

    /// ring does not know this curve.
    fn verify_p521(&self, hash: &'static digest::Algorithm, text: &[u8], signature: &[u8]) -> bool {
        // The library takes no digest that is shorter than half of the key; leading zeros leave its number as it is.
        let mut number = [0; digest::MAX_OUTPUT_LEN];
        number[digest::MAX_OUTPUT_LEN - hash.output_len()..].copy_from_slice(digest::digest(hash, text).as_ref());
        let verify =
            || VerifyingKey::from_sec1_bytes(&self.bits)?.verify_prehash(&number, &Signature::from_der(signature)?);
        verify().is_ok()
    }
}

fn kind(info: &SubjectPublicKeyInfo<'_>) -> KeyKind {
    let algorithm = &info.algorithm.algorithm;
    if *algorithm == OID_SIG_ED25519 {
        return KeyKind::Ed25519;
    }
    if *algorithm == OID_PKCS1_RSAENCRYPTION {
        return info.parsed().map_or(KeyKind::Unknown, |key| KeyKind::Rsa { bits: key.key_size() });
    }
    let curve = info.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    match curve.filter(|_| *algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY) {
        Some(curve) if curve == OID_EC_P256 => KeyKind::P256,
        Some(curve) if curve == OID_NIST_EC_P384 => KeyKind::P384,
        Some(curve) if curve == OID_NIST_EC_P521 => KeyKind::P521,
        _ => KeyKind::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ring::{
        rand::SystemRandom,
        signature::{Ed25519KeyPair, KeyPair as _},
    };

    #[test]
    fn a_proof_is_for_one_text() {
        let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        let pair = Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).unwrap();
        // The fixed start of such a key (RFC 8410).
        let mut der = vec![0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
        der.extend(pair.public_key().as_ref());
        let key = PublicKey::from_der(&der).unwrap();
        let proof = pair.sign(b"uid");
        assert!(key.is_proven_by(b"uid", proof.as_ref()) && !key.is_proven_by(b"other", proof.as_ref()));
        assert_eq!(PublicKey::from_der(b"x"), None);
    }
}
