//! The flags of kube-apiserver and the kubelet that restrict TLS.

use clap::Args;
use keelstone_env::{CipherSuite, Env, TlsPolicy, TlsVersion};

use super::heading;

const TLS_13: &str = "VersionTLS13";

#[derive(Args)]
pub struct TlsArguments {
    /// The oldest TLS version that this command's listeners accept. Versions before 1.2 are never accepted.
    #[arg(long, default_value = "VersionTLS12", value_parser = ["VersionTLS10", "VersionTLS11", "VersionTLS12", TLS_13])]
    #[arg(value_name = "VERSION", help_heading = heading::SECURITY)]
    tls_min_version: String,
    /// The cipher suites that this command's listeners accept for TLS 1.2, such as
    /// TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 [default: all with ECDHE and AES-GCM or ChaCha20].
    #[arg(long, value_delimiter = ',', value_name = "SUITES", help_heading = heading::SECURITY)]
    tls_cipher_suites: Vec<CipherSuite>,
}

impl TlsArguments {
    /// The real world, whose servers keep to these flags.
    pub fn env(&self) -> Env {
        let mut policy = TlsPolicy::default();
        policy.version_min = (self.tls_min_version == TLS_13).then_some(TlsVersion::Tls13);
        policy.cipher_suites.clone_from(&self.tls_cipher_suites);
        Env::os_with_tls(policy)
    }
}
