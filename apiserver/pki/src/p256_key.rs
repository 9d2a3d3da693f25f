use p256::{
    ecdsa::{DerSignature, SigningKey, signature::Signer},
    pkcs8::{DecodePrivateKey, EncodePrivateKey, EncodePublicKey, LineEnding},
};

/// A private key on P-256 whose signatures are deterministic (RFC 6979), so that a simulation can repeat them.
#[derive(Clone)]
pub struct P256Key {
    key: SigningKey,
    /// The uncompressed point.
    public: Vec<u8>,
}

impl P256Key {
    /// A new key from the random bytes that `fill` writes.
    pub fn generate(fill: impl Fn(&mut [u8])) -> Self {
        let mut bytes = [0; 32];
        loop {
            fill(&mut bytes);
            // One number in 2^32 is larger than the curve's order.
            if let Ok(key) = SigningKey::from_slice(&bytes) {
                return Self::new(key);
            }
        }
    }

    /// `None` unless the text is such a key in PKCS #8.
    pub fn from_pem(pem: &str) -> Option<Self> {
        SigningKey::from_pkcs8_pem(pem).ok().map(Self::new)
    }

    fn new(key: SigningKey) -> Self {
        Self { public: key.verifying_key().to_sec1_point(false).as_bytes().to_vec(), key }
    }

    /// In PKCS #8.
    pub fn to_pem(&self) -> String {
        self.key.to_pkcs8_pem(LineEnding::LF).map(|pem| pem.to_string()).unwrap_or_default()
    }

    pub fn public_key_pem(&self) -> String {
        self.key.verifying_key().to_public_key_pem(LineEnding::LF).unwrap_or_default()
    }

    /// In DER.
    pub(crate) fn signature(&self, message: &[u8]) -> Vec<u8> {
        let signature: DerSignature = self.key.sign(message);
        signature.as_bytes().to_vec()
    }
}

impl rcgen::PublicKeyData for P256Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

impl rcgen::SigningKey for P256Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(self.signature(message))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;
    use crate::Request;

    #[test]
    fn another_library_reads_the_key_and_its_requests_repeat() {
        let key = P256Key::generate(|bytes| bytes.fill(7));
        assert_eq!(KeyPair::from_pem(&key.to_pem()).unwrap().public_key_pem(), key.public_key_pem());
        let theirs = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        assert_eq!(P256Key::from_pem(&theirs.serialize_pem()).unwrap().public_key_pem(), theirs.public_key_pem());
        let request = || CertificateParams::default().serialize_request(&key).unwrap().der().to_vec();
        assert_eq!(request(), request());
        Request::from_der(&request()).unwrap();
    }
}
