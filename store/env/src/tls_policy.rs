//! The TLS versions and cipher suites that servers accept, under the names that Kubernetes has for them.

use std::str::FromStr;

use crate::TlsVersion;

/// The suites of TLS 1.2 that can be served, by name and number in IANA's registry. Go also has two shorter names.
const SERVED: [(&str, u16); 8] = [
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", 0xc02b),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", 0xc02c),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", 0xcca9),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", 0xc02f),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", 0xc030),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", 0xcca8),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", 0xcca9),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", 0xcca8),
];

/// Names that select nothing, but that lists written for Kubernetes contain: the suites of TLS 1.3, which are always on,
/// and those without forward secrecy or authenticated encryption, which are always off.
const WITHOUT_EFFECT: [&str; 19] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// A value of `--tls-cipher-suites`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CipherSuite(Option<u16>);

impl FromStr for CipherSuite {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match SERVED.iter().find(|(known, _)| *known == name) {
            Some((_, number)) => Ok(Self(Some(*number))),
            None if WITHOUT_EFFECT.contains(&name) => Ok(Self(None)),
            None => {
                let names: Vec<&str> = SERVED.iter().map(|(name, _)| *name).filter(|n| n.contains("_SHA")).collect();
                Err(format!("not a cipher suite: expected one of {}", names.join(", ")))
            }
        }
    }
}

/// What every server of an [`Env`](crate::Env) accepts. The default is all that the TLS library has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsPolicy {
    pub version_min: Option<TlsVersion>,
    /// For TLS 1.2; empty: all.
    pub cipher_suites: Vec<CipherSuite>,
}

impl TlsPolicy {
    /// Whether a handshake of TLS 1.2 may use the suite with this number.
    pub fn allows_tls12_suite(&self, number: u16) -> bool {
        self.version_min != Some(TlsVersion::Tls13)
            && (self.cipher_suites.is_empty() || self.cipher_suites.contains(&CipherSuite(Some(number))))
    }
}
