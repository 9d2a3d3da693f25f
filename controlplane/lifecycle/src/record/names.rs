//! Which names and addresses a certificate may have. Clients trust the CA that signs for workers as they trust it for the API, so
//! no worker may share a name with the API.

use std::net::IpAddr;

use keelstone_machinery::validation::dns1123_subdomain;

use super::Record;
use crate::{Error, Role, plan::Machine, refuse};

/// Each is in two certificates of every master.
pub(super) const ADDED_NAMES_MAX: usize = 64;

/// Whether a client that has dialled one of these would accept a certificate for the other.
fn is_same_host(one: &str, other: &str) -> bool {
    match (one.parse::<IpAddr>(), other.parse::<IpAddr>()) {
        (Ok(one), Ok(other)) => one.to_canonical() == other.to_canonical(),
        _ => one.trim_end_matches('.').eq_ignore_ascii_case(other.trim_end_matches('.')),
    }
}

/// A name or an address as certificates have it.
fn host(text: &str) -> Result<String, Error> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(address.to_canonical().to_string());
    }
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    match dns1123_subdomain(&name).is_empty() {
        true => Ok(name),
        false => {
            refuse(format!("{text:?} is neither a DNS name nor an IP address; ports and wildcards are not allowed"))
        }
    }
}

impl Record {
    pub(crate) fn is_api_name(&self, name: &str) -> bool {
        self.settings.api_names().iter().any(|taken| is_same_host(taken, name))
    }

    /// Refuses a machine whose certificate would pass for the API's. Its call came from `source`.
    pub(crate) fn check_names(&self, machine: &Machine, role: Role, source: Option<IpAddr>) -> Result<(), Error> {
        let address = machine.address;
        if address != address.to_canonical() {
            return refuse(format!("{address} is an IPv4 address: pass it as --address {}", address.to_canonical()));
        }
        if address.is_unspecified() || address.is_multicast() {
            return refuse(format!("{address} cannot be the address of a machine: pass another --address"));
        }
        if self.settings.virtual_ip == Some(address) {
            return refuse(format!("{address} is the cluster's virtual IP: pass the machine's own --address"));
        }
        if role == Role::Master {
            return Ok(());
        }
        if let Some(taken) = [machine.name.clone(), address.to_string()].iter().find(|name| self.is_api_name(name)) {
            return refuse(format!("{taken} is a name of the cluster's API: pass another --name or --address"));
        }
        let is_masters = self.settings.plan.masters.iter().any(|master| master.address.to_canonical() == address);
        let is_local = |source: IpAddr| {
            source == address
                || Some(source) == self.settings.virtual_ip
                || (source.is_loopback() && address.is_loopback())
        };
        match (is_masters || address.is_loopback()) && !source.is_some_and(is_local) {
            true => refuse(format!("{address} is a master's address: only a worker on that machine can join with it")),
            false => Ok(()),
        }
    }

    /// Changes the names in the API's certificate.
    pub(crate) fn change_names(&mut self, added: &[String], removed: &[String]) -> Result<(), Error> {
        for name in removed {
            if !self.settings.added_names.remove(&host(name)?) && self.is_api_name(name) {
                return refuse(format!("{name} was not added by this command, and cannot be removed"));
            }
        }
        for name in added {
            let name = host(name)?;
            if let Some(node) = self.node_called(&name) {
                return refuse(format!(
                    "{name} is in the certificate of the node {node}, which could then pose as the API"
                ));
            }
            if !self.is_api_name(&name) {
                self.settings.added_names.insert(name);
            }
        }
        match self.settings.added_names.len() <= ADDED_NAMES_MAX {
            true => Ok(()),
            false => {
                refuse(format!("the API can have at most {ADDED_NAMES_MAX} added names: remove some with --remove"))
            }
        }
    }

    /// The worker or kubelet that has this name or address.
    pub(super) fn node_called(&self, host: &str) -> Option<&String> {
        let workers =
            self.settings.plan.nodes.iter().map(|worker| (&worker.machine.name, vec![worker.machine.address]));
        let kubelets = self.all_kubelets().map(|(name, kubelet)| (name, kubelet.addresses.iter().copied().collect()));
        let has_it = |(name, addresses): &(&String, Vec<IpAddr>)| {
            is_same_host(name, host) || addresses.iter().any(|address| is_same_host(&address.to_string(), host))
        };
        workers.chain(kubelets).find(has_it).map(|(name, _)| name)
    }
}
