//! One file a subcommand: its flags, and how they become a running part.

mod access;
pub mod agent;
mod agent_metrics;
pub mod apiserver;
mod audit;
pub mod backup;
pub mod balancer;
pub mod dns;
pub mod hollow;
pub mod ingress;
mod kept_sockets;
pub mod leading;
mod leading_status;
mod load_balancer;
mod node_ipam;
mod node_services;
pub mod proxy;
pub mod server;
pub mod store;
pub mod store_tools;
pub mod test;
mod tokens;

use std::{future::Future, path::Path, time::Duration};

use keelstone_access::admission::AdmissionConfig;
use keelstone_apiserver::{perturb::Plan, ApiServerConfig, Encryption};
use keelstone_controllers::AuthorityFiles;
use keelstone_env::{ClientTls, ServerTls, TlsFiles};
use keelstone_store_server::{flags::parse_duration, RunningStore};

use crate::{kubeconfig::Credentials, Failure};

/// Reads a time as Go writes it.
pub fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text).ok_or_else(|| "not a duration like 1h30m".to_owned())
}

/// Reads a range of ports, `first-last`.
pub fn port_range(text: &str) -> Result<(u16, u16), String> {
    let ends = text.split_once('-').and_then(|(first, last)| Some((first.parse().ok()?, last.parse().ok()?)));
    ends.filter(|(first, last)| (1..=*last).contains(first)).ok_or_else(|| "not a range like 30000-32767".to_owned())
}

/// Reads a file that a flag names.
pub fn read(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
}

/// Reads a plan of perturbation that a flag names.
pub fn perturbation(path: Option<&Path>) -> Result<Option<Plan>, Failure> {
    let Some(path) = path else { return Ok(None) };
    Plan::parse(&read(path)?).map(Some).map_err(|wrong| Failure::Usage(format!("{}: {wrong}", path.display())))
}

/// Takes over the configuration of admission plug-ins that a flag names. Files that it names lie beside it.
pub fn admission(config: &mut AdmissionConfig, path: Option<&Path>) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    let beside = |name: &str| {
        let read = std::fs::read_to_string(path.with_file_name(name));
        read.map_err(|error| format!("{name}: {error}"))
    };
    let configured = config.configure(&read(path)?, beside);
    configured.map_err(|wrong| Failure::Usage(format!("{}: {wrong}", path.display())))
}

/// Reads which resources are encrypted in the store, as a flag names it.
pub fn encryption(path: Option<&Path>) -> Result<Encryption, Failure> {
    let Some(path) = path else { return Ok(Encryption::default()) };
    Encryption::parse(&read(path)?).map_err(|wrong| Failure::Usage(format!("{}: {wrong}", path.display())))
}

/// Reads a kubeconfig that a flag names.
pub fn credentials(path: &Path) -> Result<Credentials, Failure> {
    Credentials::read(path).map_err(|said| Failure::Usage(format!("{}: {said}", path.display())))
}

/// A folder of certificates as `keelstone up` lays it out.
pub struct PkiFolder<'a>(pub &'a Path);

impl PkiFolder<'_> {
    pub fn text(&self, name: &str) -> Result<String, Failure> {
        read(&self.0.join(name))
    }

    /// An authority, if its key is there.
    pub fn authority(&self, name: &str) -> Result<Option<AuthorityFiles>, Failure> {
        let key = format!("{name}.key");
        if !self.0.join(&key).exists() {
            return Ok(None);
        }
        Ok(Some(AuthorityFiles { certificate: self.text(&format!("{name}.crt"))?, key: self.text(&key)? }))
    }

    /// Gives an API server its certificates and their files. The one for aggregated API servers is optional.
    pub fn secure(&self, api: &mut ApiServerConfig) -> Result<(), Failure> {
        api.tls = Some(self.server(&api.name, "ca", false)?);
        api.tls_files = Some(self.files(&api.name, "ca"));
        api.node_client = Some(self.client("kubelet-client", "ca")?);
        api.node_client_files = Some(self.files("kubelet-client", "ca"));
        if self.0.join("front-proxy-client.crt").exists() {
            api.front_proxy = Some(self.client("front-proxy-client", "front-proxy-ca")?);
            api.front_proxy_files = Some(self.files("front-proxy-client", "front-proxy-ca"));
        }
        Ok(())
    }

    /// The files of a server's or a client's side.
    pub fn files(&self, name: &str, ca: &str) -> TlsFiles {
        let path = |name: &str, ending: &str| Some(self.0.join(format!("{name}.{ending}")));
        TlsFiles { certificate: path(name, "crt"), key: path(name, "key"), ca: path(ca, "crt") }
    }

    /// A server's side; clients may show a certificate of `ca`.
    pub fn server(&self, name: &str, ca: &str, client_certificate_required: bool) -> Result<ServerTls, Failure> {
        Ok(ServerTls {
            certificate: self.text(&format!("{name}.crt"))?,
            key: self.text(&format!("{name}.key"))?,
            client_ca: Some(self.text(&format!("{ca}.crt"))?),
            client_certificate_required,
            alpn: vec!["h2".into(), "http/1.1".into()],
            only_version: None,
        })
    }

    /// A client's side, towards servers with a certificate of `ca`.
    pub fn client(&self, name: &str, ca: &str) -> Result<ClientTls, Failure> {
        Ok(ClientTls {
            ca: self.text(&format!("{ca}.crt"))?,
            identity: Some((self.text(&format!("{name}.crt"))?, self.text(&format!("{name}.key"))?)),
            alpn: vec!["h2".into(), "http/1.1".into()],
        })
    }
}

/// How long a stop may take; then the process ends without it, as after a kill.
const STOP_TIME_MAX: Duration = Duration::from_secs(20);

pub async fn stop_within(stop: impl Future<Output = ()>) {
    if tokio::time::timeout(STOP_TIME_MAX, stop).await.is_err() {
        tracing::warn!("the process did not stop in time and ends now");
    }
}

/// Waits until the store's member ended by itself: a process without it is of no use, and its supervisor may start it
/// again. A removed member ends in order, as with etcd.
pub async fn store_ended(store: &RunningStore) -> Result<(), Failure> {
    let why = store.ended().await;
    match store.status().removed {
        true => {
            tracing::info!("{why}");
            Ok(())
        }
        false => Err(Failure::Failed(why)),
    }
}

/// Waits for SIGTERM or SIGINT.
pub async fn asked_to_stop() -> Result<(), Failure> {
    use tokio::signal::unix::{signal, SignalKind};
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        biased;
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_ports_has_two_ends_in_order() {
        assert_eq!(port_range("80-65535"), Ok((80, 65_535)));
        assert_eq!(port_range("80-80"), Ok((80, 80)));
        for wrong in ["", "80", "0-80", "81-80", "80-65536", "80-90-100"] {
            assert!(port_range(wrong).is_err(), "{wrong}");
        }
    }
}
