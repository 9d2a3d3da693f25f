use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use crate::{
    Role,
    pki::{Subject, subjects},
    plan::{API_PORT, Machine, Plan},
};

const RENEWAL_PERIOD_S_MAX: u64 = 3_600;

/// What the services and the certificates of a machine are made from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Settings {
    pub plan: Plan,
    pub virtual_ip: Option<IpAddr>,
    pub certificate_lifetime_s: i64,
    /// The names and addresses that `keelstone certs names` has added to the API's certificate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub added_names: BTreeSet<String>,
}

impl Settings {
    pub fn new(plan: Plan, virtual_ip: Option<IpAddr>, certificate_lifetime_s: i64) -> Self {
        Self { plan, virtual_ip, certificate_lifetime_s, added_names: BTreeSet::new() }
    }

    /// The names that lead to any master, besides those that every cluster has.
    pub fn hosts(&self) -> Vec<String> {
        let virtual_ip = self.virtual_ip.map(|address| address.to_string());
        let more = self.plan.imported.iter().flat_map(|imported| &imported.hosts).chain(&self.added_names);
        let service = self.plan.chosen_api_service_address().map(|address| address.to_string());
        self.plan.endpoint_host().into_iter().chain(virtual_ip).chain(service).chain(more.cloned()).collect()
    }

    /// The names that the certificates of all masters have.
    pub fn api_names(&self) -> Vec<String> {
        subjects::api_names(&self.hosts())
    }

    /// The `host:port` that leads to any master.
    pub fn shared_endpoint(&self) -> Option<String> {
        self.plan.endpoint.clone().or(self.virtual_ip.map(|address| SocketAddr::new(address, API_PORT).to_string()))
    }

    /// The certificates that a machine keeps.
    pub(crate) fn subjects(&self, machine: &Machine, role: Role) -> Vec<Subject> {
        match role {
            Role::Master => {
                [subjects::master(&machine.name, machine.address, &self.hosts()), subjects::clients()].concat()
            }
            Role::Worker => {
                let mut all = subjects::worker(&machine.name, machine.address);
                let ingress = subjects::ingress_file(&machine.name);
                all.retain(|subject| subject.file != ingress || self.plan.serves_ingresses(&machine.name));
                all
            }
        }
    }

    /// How often a machine checks whether its certificates are due.
    pub(crate) fn renewal_period(&self) -> Duration {
        Duration::from_secs((self.certificate_lifetime_s.unsigned_abs() / 10).clamp(1, RENEWAL_PERIOD_S_MAX))
    }
}
