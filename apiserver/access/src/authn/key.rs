//! Single keys that sign and verify JSON Web Tokens: their PEM, their algorithm and their JSON Web Key.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use keelstone_pki::KeyKind;
use p256::{
    SecretKey,
    ecdsa::signature::{Signer, Verifier},
    pkcs8::{DecodePrivateKey, EncodePublicKey, PrivateKeyInfoRef},
};
use ring::{
    rand::SystemRandom,
    signature::{self, EcdsaKeyPair, KeyPair, RsaKeyPair, RsaPublicKeyComponents, UnparsedPublicKey},
};
use rustls::sign::public_key_to_spki;
use rustls_pki_types::{PrivateKeyDer, alg_id, pem::PemObject};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use x509_parser::{certificate::X509Certificate, prelude::FromDer, public_key, x509::SubjectPublicKeyInfo};

/// The sizes of RSA keys whose signatures ring verifies.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// A key that signs tokens.
pub enum PrivateKey {
    /// With the deterministic nonces of RFC 6979.
    Es256(p256::ecdsa::SigningKey),
    /// With nonces from the kernel.
    Es256Random(Box<EcdsaKeyPair>),
    /// With nonces from the kernel.
    Es384(Box<EcdsaKeyPair>),
    /// With the nonces of RFC 6979.
    Es512(Box<p521::ecdsa::SigningKey>),
    Rs256(Box<RsaKeyPair>),
}

impl PrivateKey {
    /// The first private key of a PEM text: PKCS #8, PKCS #1 or SEC 1.
    pub fn from_pem(pem: &str) -> Result<Self, String> {
        let ec = |secret: SecretKey| Self::Es256(secret.into());
        let rsa = |pair| Self::Rs256(Box::new(pair));
        let read = match PrivateKeyDer::from_pem_slice(pem.as_bytes()) {
            Ok(PrivateKeyDer::Sec1(key)) => {
                let der = key.secret_sec1_der();
                Self::on_large_curve(der).or_else(|| SecretKey::from_sec1_der(der).ok().map(ec))
            }
            Ok(PrivateKeyDer::Pkcs1(key)) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok().map(rsa),
            Ok(PrivateKeyDer::Pkcs8(key)) => {
                let der = key.secret_pkcs8_der();
                let large = || Self::on_large_curve(PrivateKeyInfoRef::try_from(der).ok()?.private_key.as_bytes());
                let read = SecretKey::from_pkcs8_der(der).ok().map(ec).or_else(large);
                read.or_else(|| RsaKeyPair::from_pkcs8(der).ok().map(rsa))
            }
            _ => None,
        };
        read.ok_or_else(|| {
            "a private key in PEM is needed, EC on P-256, P-384 or P-521, or RSA of 2048 to 4096 bits".into()
        })
    }

    /// Reads an `ECPrivateKey` (RFC 5915) on P-384 or P-521. It ends with its public point, which also proves the curve.
    fn on_large_curve(der: &[u8]) -> Option<Self> {
        let (_, key) = x509_parser::der_parser::parse_der(der).ok()?;
        let secret = key.as_sequence().ok()?.get(1)?.as_slice().ok()?;
        let point = der.get(der.len().checked_sub(1 + 2 * secret.len())?..)?;
        let p384 = &signature::ECDSA_P384_SHA384_FIXED_SIGNING;
        if let Ok(pair) = EcdsaKeyPair::from_private_key_and_public_key(p384, secret, point, &SystemRandom::new()) {
            return Some(Self::Es384(Box::new(pair)));
        }
        let key = p521::ecdsa::SigningKey::from_slice(secret).ok()?;
        der.ends_with(p521_point(&key).as_bytes()).then(|| Self::Es512(Box::new(key)))
    }

    pub fn with_random_nonces(self) -> Self {
        let Self::Es256(key) = &self else { return self };
        let (algorithm, point) =
            (&signature::ECDSA_P256_SHA256_FIXED_SIGNING, key.verifying_key().to_sec1_point(false));
        EcdsaKeyPair::from_private_key_and_public_key(
            algorithm,
            &key.to_bytes(),
            point.as_bytes(),
            &SystemRandom::new(),
        )
        .map_or(self, |pair| Self::Es256Random(Box::new(pair)))
    }

    pub fn public(&self) -> Result<PublicKey, String> {
        match self {
            Self::Es256(key) => {
                let der = key.verifying_key().to_public_key_der().map_err(|error| error.to_string())?;
                PublicKey::from_der(der.as_bytes())
            }
            Self::Es256Random(pair) => PublicKey::from_der(&public_key_to_spki(&alg_id::ECDSA_P256, pair.public_key())),
            Self::Es384(pair) => PublicKey::from_der(&public_key_to_spki(&alg_id::ECDSA_P384, pair.public_key())),
            Self::Es512(key) => PublicKey::from_der(&public_key_to_spki(&alg_id::ECDSA_P521, p521_point(key))),
            Self::Rs256(pair) => PublicKey::from_pkcs1(pair.public().as_ref()),
        }
    }

    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Es256(key) => Signer::<p256::ecdsa::Signature>::sign(key, message).to_bytes().to_vec(),
            Self::Es512(key) => Signer::<p521::ecdsa::Signature>::sign(&**key, message).to_bytes().to_vec(),
            Self::Es256Random(pair) | Self::Es384(pair) => {
                pair.sign(&SystemRandom::new(), message).expect("the kernel gives random bytes").as_ref().to_vec()
            }
            Self::Rs256(pair) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                // ring asks for a source of randomness, from which this padding draws nothing.
                let signed = pair.sign(&signature::RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature);
                signed.expect("a key that ring has checked signs into a buffer of its size");
                signature
            }
        }
    }
}

fn p521_point(key: &p521::ecdsa::SigningKey) -> p521::Sec1Point {
    p521::ecdsa::VerifyingKey::from(key).to_sec1_point(false)
}

/// A key that verifies tokens, with the one algorithm that Kubernetes uses for its kind.
#[derive(PartialEq, Eq)]
pub struct PublicKey {
    /// The SHA-256 of the key in DER, as Kubernetes forms it.
    pub id: String,
    numbers: Numbers,
}

/// Points are uncompressed, as in SEC 1.
#[derive(PartialEq, Eq)]
pub enum Numbers {
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Rsa { n: Vec<u8>, e: Vec<u8> },
}

impl PublicKey {
    /// The keys of all public keys, private keys and certificates in a PEM text; at least one.
    pub fn all_in_pem(text: &str) -> Result<Vec<Self>, String> {
        let read = |block: &pem::Pem| match block.tag() {
            "PUBLIC KEY" => Some(Self::from_der(block.contents())),
            "RSA PUBLIC KEY" => Some(Self::from_pkcs1(block.contents())),
            "CERTIFICATE" => Some(match X509Certificate::from_der(block.contents()) {
                Ok((_, certificate)) => Self::from_der(certificate.public_key().raw),
                Err(error) => Err(format!("a certificate cannot be read: {error}")),
            }),
            tag if tag.ends_with("PRIVATE KEY") => Some(match PrivateKey::from_pem(&pem::encode(block)) {
                Ok(key) => key.public(),
                Err(_) => Err("a private key cannot be read: give its public key (openssl pkey -pubout)".into()),
            }),
            _ => None,
        };
        let blocks = pem::parse_many(text).map_err(|error| error.to_string())?;
        let keys: Vec<Self> = blocks.iter().filter_map(read).collect::<Result<_, _>>()?;
        Some(keys).filter(|keys| !keys.is_empty()).ok_or_else(|| "no PEM key or certificate found".into())
    }

    fn from_pkcs1(der: &[u8]) -> Result<Self, String> {
        Self::from_der(&public_key_to_spki(&alg_id::RSA_ENCRYPTION, der))
    }

    /// Reads a `SubjectPublicKeyInfo`.
    fn from_der(der: &[u8]) -> Result<Self, String> {
        let read = || {
            let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
            let point = Some(info.subject_public_key.data.to_vec()).filter(|point| point.first() == Some(&4));
            let unsigned = |number: &[u8]| number.iter().copied().skip_while(|byte| *byte == 0).collect::<Vec<_>>();
            match (keelstone_pki::PublicKey::from_der(der)?.kind, info.parsed().ok()?) {
                (KeyKind::P256, _) => point.map(Numbers::P256),
                (KeyKind::P384, _) => point.map(Numbers::P384),
                (KeyKind::P521, _) => point.map(Numbers::P521),
                (_, public_key::PublicKey::RSA(key)) => {
                    let (n, e) = (unsigned(key.modulus), unsigned(key.exponent));
                    RSA_BITS.contains(&(n.len() * 8)).then_some(Numbers::Rsa { n, e })
                }
                _ => None,
            }
        };
        let numbers = read().ok_or("a public key must be EC on P-256, P-384 or P-521, or RSA of 2048 to 8192 bits")?;
        Ok(Self { id: URL_SAFE_NO_PAD.encode(Sha256::digest(der)), numbers })
    }

    /// The `alg` of its tokens.
    pub fn algorithm(&self) -> &'static str {
        match self.numbers {
            Numbers::P256(_) => "ES256",
            Numbers::P384(_) => "ES384",
            Numbers::P521(_) => "ES512",
            Numbers::Rsa { .. } => "RS256",
        }
    }

    pub fn has_signed(&self, message: &[u8], signed: &[u8]) -> bool {
        self.numbers.has_signed(self.algorithm(), message, signed)
    }

    /// The JSON Web Key (RFC 7517).
    pub fn jwk(&self) -> Value {
        let (alg, kid, text) = (self.algorithm(), &self.id, |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes));
        let (curve, point) = match &self.numbers {
            Numbers::P256(point) => ("P-256", point),
            Numbers::P384(point) => ("P-384", point),
            Numbers::P521(point) => ("P-521", point),
            Numbers::Rsa { n, e } => {
                return json!({"use": "sig", "kty": "RSA", "kid": kid, "alg": alg, "n": text(n), "e": text(e)});
            }
        };
        let (x, y) = point[1..].split_at(point.len() / 2);
        json!({"use": "sig", "kty": "EC", "kid": kid, "crv": curve, "alg": alg, "x": text(x), "y": text(y)})
    }
}

impl Numbers {
    /// Reads a JSON Web Key, unless it is of another kind.
    pub fn from_jwk(key: &Value) -> Option<Self> {
        let number = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?).ok();
        let point = || Some([vec![4], number("x")?, number("y")?].concat());
        match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("EC", Some("P-256")) => point().map(Self::P256),
            ("EC", Some("P-384")) => point().map(Self::P384),
            ("EC", Some("P-521")) => point().map(Self::P521),
            ("RSA", _) => Some(Self::Rsa { n: number("n")?, e: number("e")? }),
            _ => None,
        }
    }

    /// False also if `algorithm`, a token's `alg`, is for another kind of key.
    pub fn has_signed(&self, algorithm: &str, message: &[u8], signed: &[u8]) -> bool {
        let ec = |algorithm, point| UnparsedPublicKey::new(algorithm, point).verify(message, signed).is_ok();
        let rsa = |algorithm, n, e| RsaPublicKeyComponents { n, e }.verify(algorithm, message, signed).is_ok();
        match (self, algorithm) {
            // Every request of a pod comes here, and ring's arithmetic is several times as fast as that of the signing key.
            (Self::P256(point), "ES256") => ec(&signature::ECDSA_P256_SHA256_FIXED, point),
            (Self::P384(point), "ES384") => ec(&signature::ECDSA_P384_SHA384_FIXED, point),
            (Self::P521(point), "ES512") => verify_es512(point, message, signed),
            (Self::Rsa { n, e }, "RS256") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256, n, e),
            (Self::Rsa { n, e }, "RS384") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384, n, e),
            (Self::Rsa { n, e }, "RS512") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512, n, e),
            (Self::Rsa { n, e }, "PS256") => rsa(&signature::RSA_PSS_2048_8192_SHA256, n, e),
            (Self::Rsa { n, e }, "PS384") => rsa(&signature::RSA_PSS_2048_8192_SHA384, n, e),
            (Self::Rsa { n, e }, "PS512") => rsa(&signature::RSA_PSS_2048_8192_SHA512, n, e),
            _ => false,
        }
    }
}

/// ring does not support P-521.
fn verify_es512(point: &[u8], message: &[u8], signed: &[u8]) -> bool {
    use p521::ecdsa::{Signature, VerifyingKey};
    let verify = || VerifyingKey::from_sec1_bytes(point)?.verify(message, &Signature::from_slice(signed)?);
    verify().is_ok()
}
