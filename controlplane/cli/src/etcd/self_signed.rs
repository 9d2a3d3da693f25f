//! The certificates of `--auto-tls` and `--peer-auto-tls`.

use std::{error::Error, path::Path};

use keelstone_env::Env;
use keelstone_store_server::flags::SelfSigned;
use rcgen::{CertificateParams, DnType, KeyPair};
use time::{Duration, OffsetDateTime};

use crate::failure::Failure;

/// Makes the certificate and its key, unless an earlier start has: a client may have been given that certificate to trust.
pub fn ensure(env: &Env, wanted: &SelfSigned) -> Result<(), Failure> {
    if wanted.certificate.exists() && wanted.key.exists() {
        return Ok(());
    }
    let path = wanted.certificate.display();
    make(env, wanted).map_err(|error| Failure::Failed(format!("cannot create {path}: {error}")))?;
    tracing::info!(%path, years = wanted.years, "created a self-signed certificate");
    Ok(())
}

fn make(env: &Env, wanted: &SelfSigned) -> Result<(), Box<dyn Error>> {
    let mut params = CertificateParams::new(wanted.hosts.clone())?;
    params.distinguished_name.push(DnType::CommonName, "etcd");
    params.not_before = OffsetDateTime::from_unix_timestamp(env.unix_time_s())?;
    params.not_after = params.not_before + Duration::days(365) * wanted.years;
    let (key, disk) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, env.disk());
    disk.create_dir_durably(wanted.key.parent().unwrap_or(Path::new(".")))?;
    // An old certificate must not be left next to a new key if this is interrupted.
    if wanted.certificate.exists() {
        disk.remove_file(&wanted.certificate)?;
    }
    disk.write_atomically(&wanted.key, key.serialize_pem().as_bytes())?;
    Ok(disk.write_atomically(&wanted.certificate, params.self_signed(&key)?.pem().as_bytes())?)
}
