//! One file a subcommand: its flags, and how they become a running part.

mod access;
pub mod agent;
mod agent_member;
mod agent_metrics;
pub mod apiserver;
mod audit;
pub mod backup;
pub mod balancer;
pub mod dns;
pub mod experiment;
#[cfg(test)]
mod file_variants;
mod hardened;
mod heading;
pub mod hollow;
pub mod ingress;
mod kept_sockets;
pub mod leading;
mod leading_status;
mod load_balancer;
mod manifests;
mod node_ipam;
mod node_services;
mod pods;
pub mod proxy;
mod selection;
pub mod server;
pub mod store;
pub mod store_tools;
pub mod test;
mod tls;
mod tokens;

use std::{future::Future, path::Path, time::Duration};

use keelstone_access::admission::{AdmissionConfig, OptionalPlugins};
use keelstone_apiserver::{Encryption, perturb::Plan};
use keelstone_env::Env;
use keelstone_lifecycle::{kubeconfig::Credentials, pki::Pki};
use keelstone_store_server::RunningStore;

use crate::failure::Failure;

/// Reads a time as Go writes it.
pub fn duration(text: &str) -> Result<Duration, String> {
    keelstone_env::duration::parse(text).ok_or_else(|| "not a duration like 1h30m".to_owned())
}

/// Reads a range of ports, `first-last`.
pub fn port_range(text: &str) -> Result<(u16, u16), String> {
    let ends = text.split_once('-').and_then(|(first, last)| Some((first.parse().ok()?, last.parse().ok()?)));
    ends.filter(|(first, last)| (1..=*last).contains(first)).ok_or_else(|| "not a range like 30000-32767".to_owned())
}

/// Reads a file that a flag names.
pub fn read(path: &Path) -> Result<String, Failure> {
    read_text(path).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
}

/// As [`read`], for a caller that names the file itself.
pub fn read_text(path: impl AsRef<Path>) -> std::io::Result<String> {
    keelstone_env::text::of_file(path.as_ref(), &std::fs::read(&path)?)
}

/// Reads a plan of perturbation that a flag names.
pub fn perturbation(path: Option<&Path>) -> Result<Option<Plan>, Failure> {
    let Some(path) = path else { return Ok(None) };
    Plan::parse(&read(path)?).map(Some).map_err(|wrong| Failure::Usage(format!("{}: {wrong}", path.display())))
}

/// Takes over the configuration of admission plug-ins that a flag names. Files that it names lie beside it.
pub fn admission(
    config: &mut AdmissionConfig,
    plugins: &mut OptionalPlugins,
    path: Option<&Path>,
) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    let beside = |name: &str| {
        let read = std::fs::read_to_string(path.with_file_name(name));
        read.map_err(|error| format!("{name}: {error}"))
    };
    let configured = config.configure_with(plugins, &read(path)?, beside);
    configured.map_err(|wrong| Failure::Usage(format!("{}: {wrong}", path.display())))
}

/// Reads which resources are encrypted in the store, as a flag names it.
pub fn encryption(path: Option<&Path>) -> Result<Encryption, Failure> {
    let Some(path) = path else { return Ok(Encryption::default()) };
    Encryption::parse(&read(path)?).map_err(|wrong| Failure::Usage(format!("{}: {wrong}", path.display())))
}

/// Reads a kubeconfig that a flag names.
pub fn credentials(path: &Path) -> Result<Credentials, Failure> {
    let read = match path.is_file() {
        true => Credentials::read(&Env::os(), path),
        // A pipe, as in `--kubeconfig <(...)`, can be read only once.
        false => Credentials::parse(&Env::os(), &read(path)?, path.parent().unwrap_or(path)),
    };
    read.map_err(|said| Failure::Usage(format!("{}: {said}", path.display())))
}

/// A directory of keys on this machine.
pub fn pki(dir: &Path) -> Pki {
    Pki::at(&Env::os(), dir)
}

/// How long a stop may take; then the process ends without it, as after a kill.
const STOP_TIME_MAX: Duration = Duration::from_secs(20);

pub async fn stop_within(stop: impl Future<Output = ()>) {
    if tokio::time::timeout(STOP_TIME_MAX, stop).await.is_err() {
        tracing::warn!("graceful shutdown timed out; exiting now");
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
    use tokio::signal::unix::{SignalKind, signal};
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
