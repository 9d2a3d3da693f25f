//! The settings that [`Settings`](super::Settings) has no field for.

use std::{collections::BTreeMap, path::PathBuf};

use super::{error::FlagsError, read::UNIX_PREFIX, settings::Values};
use crate::{StoreOptions, constants::SELF_SIGNED_YEARS_MAX};

/// What the flags ask for in addition to [`Settings`](super::Settings).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MoreSettings {
    pub store: StoreOptions,
    /// The caller makes these files if they are missing; the settings of TLS name them.
    pub self_signed: Vec<SelfSigned>,
}

/// A certificate of `--auto-tls` or `--peer-auto-tls`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SelfSigned {
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The names and addresses of the listeners.
    pub hosts: Vec<String>,
    pub years: u32,
}

impl MoreSettings {
    pub(super) fn from_flags(given: &BTreeMap<&'static str, String>) -> Result<Self, FlagsError> {
        let values = Values(given);
        let (client, peer) = (self_signed(&values, "")?, self_signed(&values, "peer-")?);
        if peer.is_some() && (values.switch("peer-client-cert-auth") || values.path("peer-trusted-ca-file").is_some()) {
            let text = "--peer-auto-tls cannot authenticate members: give --peer-cert-file and --peer-key-file";
            return Err(FlagsError::Refused(text.into()));
        }
        let store = StoreOptions {
            strict_reconfig_check: values.switch("strict-reconfig-check"),
            unverified_peers: peer.is_some(),
            ..StoreOptions::default()
        };
        Ok(Self { store, self_signed: client.into_iter().chain(peer).collect() })
    }
}

/// The certificate to make for the side whose flags begin with `prefix`, if that has a listener with TLS and no certificate.
pub(super) fn self_signed(values: &Values<'_>, prefix: &str) -> Result<Option<SelfSigned>, FlagsError> {
    if !values.switch(&format!("{prefix}auto-tls")) || values.path(&format!("{prefix}cert-file")).is_some() {
        return Ok(None);
    }
    let (side, flags): (_, &[&str]) = match prefix {
        "" => ("client", &["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"]),
        _ => ("peer", &["listen-peer-urls"]),
    };
    let mut urls = Vec::new();
    for flag in flags {
        urls.extend(values.urls(flag)?.into_iter().filter(|url| url.tls));
    }
    if urls.is_empty() {
        return Ok(None);
    }
    let years = u32::try_from(values.number("self-signed-cert-validity")).unwrap_or(u32::MAX);
    if !(1..=SELF_SIGNED_YEARS_MAX).contains(&years) {
        return Err(FlagsError::Refused(format!(
            "--self-signed-cert-validity must be 1 to {SELF_SIGNED_YEARS_MAX} years"
        )));
    }
    let host = |address: &str| {
        let (host, _) = address.strip_prefix(UNIX_PREFIX).unwrap_or(address).rsplit_once(':')?;
        Some(host.trim_matches(['[', ']']).to_owned())
    };
    let hosts = urls.iter().filter_map(|url| host(&url.address)).collect();
    // Where etcd keeps them.
    let dir = values.data_dir().join("fixtures").join(side);
    Ok(Some(SelfSigned { certificate: dir.join("cert.pem"), key: dir.join("key.pem"), hosts, years }))
}
