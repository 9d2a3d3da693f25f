//! How the directory of `keelstone machines` changes the record without reaching the cluster.
//!
//! The directory has the key of the API's CA. With it, it signs a ticket for each machine: a join token for one name, role and
//! address, which also carries the directory's settings. The record counts the tickets that were used, so each admits once, and
//! takes none any more once a rotation has begun.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::{Caller, Issued, Record, Settings, VERSION, keys::Keys};
use crate::{
    Error, Identity, Role, hash,
    pki::Authority,
    plan::{Machine, Plan, PlanRequest},
    refuse,
};

/// Tells a ticket from the tokens of `keelstone token`.
const PREFIX: &str = "ticket.";

/// What the record has taken from the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tickets {
    /// That of the newest settings.
    edition: i64,
    /// For each name, the highest [`Ticket::arrival`] that was used. It stays when the machine is removed.
    used: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Ticket {
    pub machine: Machine,
    pub role: Role,
    /// Counts how often the directory has added, moved or replaced a machine of this name.
    pub arrival: u32,
    /// Grows with each call on the directory.
    pub edition: i64,
    pub network: Network,
    /// The pod CIDR that the directory has planned for a worker.
    pub pod_cidr: Option<String>,
    /// Those that the directory has made for the machine.
    pub certificates: BTreeSet<Issued>,
}

/// The settings that a later call on the directory can change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Network {
    endpoint: Option<String>,
    load_balancer_range: Option<String>,
    ingress: bool,
    ingress_workers: Option<Vec<String>>,
}

impl Network {
    pub fn of(plan: &Plan) -> Self {
        let Plan { endpoint, load_balancer_range, ingress, ingress_workers, .. } = plan.clone();
        Self { endpoint, load_balancer_range, ingress, ingress_workers }
    }

    /// Whether a machine would get the same from both.
    pub fn is_same_for(name: &str, one: &Plan, other: &Plan) -> bool {
        let of = |plan| (Self { ingress_workers: None, ..Self::of(plan) }, Plan::serves_ingresses(plan, name));
        of(one) == of(other)
    }
}

fn key(keys: &Keys) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, keys.signer(Authority::Api).key.as_bytes())
}

/// The secret with which a machine of the directory begins. No JSON text, and so no ticket, begins as its message does.
fn secret(keys: &Keys, name: &str, arrival: u32) -> String {
    hash(hmac::sign(&key(keys), format!("secret {name} {arrival}").as_bytes()))
}

impl Ticket {
    pub fn is_in(token: &str) -> bool {
        token.starts_with(PREFIX)
    }

    pub fn to_token(&self, keys: &Keys) -> String {
        let json = serde_json::to_string(self).unwrap_or_default();
        format!("{PREFIX}{}.{json}", URL_SAFE_NO_PAD.encode(hmac::sign(&key(keys), json.as_bytes())))
    }

    fn of_token(token: &str, keys: &Keys) -> Option<Self> {
        let (signature, json) = token.strip_prefix(PREFIX)?.split_once('.')?;
        hmac::verify(&key(keys), json.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
        serde_json::from_str(json).ok()
    }

    pub fn identity(&self, keys: &Keys) -> Identity {
        Identity {
            machine: self.machine.clone(),
            role: self.role,
            secret: secret(keys, &self.machine.name, self.arrival),
            command: "machines".to_owned(),
            secret_signer: None,
            next_secret: None,
        }
    }
}

impl Record {
    /// The record with which a directory's masters begin. Its serial is 0, so every record in a store holds against it.
    /// `used` counts the arrivals of all names, also of those that have left.
    pub(crate) fn first(
        mut settings: Settings,
        keys: Keys,
        encryption: String,
        tickets: &[Ticket],
        used: BTreeMap<String, u32>,
    ) -> Self {
        settings.plan.masters_changed = true;
        (settings.plan.removed_workers, settings.plan.joining) = Default::default();
        let edition = tickets.first().map_or(0, |ticket| ticket.edition);
        let mut record = Self {
            version: VERSION,
            serial: 0,
            settings,
            keys,
            encryption,
            earlier_encryption: Vec::new(),
            machines: BTreeMap::new(),
            tokens: BTreeMap::new(),
            kubelets: None,
            tickets: Some(Tickets { edition, used }),
            configuration: Default::default(),
        };
        for ticket in tickets {
            record.enrol(&ticket.identity(&record.keys));
            record.report(&ticket.machine.name, 0, ticket.certificates.iter().cloned());
        }
        record
    }

    /// The masters that may still run without the record, and then know of no revocation.
    pub(crate) fn masters_without_record(&self) -> Vec<&str> {
        let names = self.settings.plan.masters.iter().map(|master| master.name.as_str());
        names
            .filter(|name| self.tickets.is_some() && self.machines.get(*name).is_some_and(|own| own.step == 0))
            .collect()
    }

    /// Lets a machine in by its ticket, and takes over the ticket's settings unless the record has newer ones. A machine that
    /// is in already needs no valid ticket.
    pub(super) fn admit_by_ticket(&mut self, who: &Identity, token: &str, caller: &Caller<'_>) -> Result<(), Error> {
        let is_own = |ticket: &Ticket| ticket.machine == who.machine && ticket.role == who.role;
        let ticket = Ticket::of_token(token, &self.keys).filter(is_own);
        let (Some(ticket), Some(mut tickets)) = (ticket, self.tickets.clone()) else {
            return match self.knows(who) {
                true => Ok(()),
                false => refuse(
                    "the cluster's CAs are not those of this directory any more: run the command that `keelstone \
                     token` prints on a master",
                ),
            };
        };
        let used = tickets.used.entry(who.machine.name.clone()).or_default();
        if !self.knows(who) {
            self.let_in(who, &ticket, *used, caller)?;
        }
        // Also if it was not needed: the machine keeps its ticket, and must not come back by it after a removal.
        *used = ticket.arrival.max(*used);
        self.report(&who.machine.name, 0, ticket.certificates);
        if ticket.edition >= tickets.edition {
            tickets.edition = ticket.edition;
            self.take_network(ticket.network)?;
        }
        self.tickets = Some(tickets);
        Ok(())
    }

    fn let_in(&mut self, who: &Identity, ticket: &Ticket, used: u32, caller: &Caller<'_>) -> Result<(), Error> {
        let (Machine { name, address }, role) = (&who.machine, who.role);
        if ticket.arrival <= used || who.secret != secret(&self.keys, name, ticket.arrival) {
            return refuse(format!(
                "{name} has been removed, moved or replaced since this directory admitted it: run the command that \
                 `keelstone token` prints on a master; the machine keeps its data"
            ));
        }
        // The directory replaces only what it has put there itself.
        let has_secret = |arrival| self.machines[name].secret_hash == hash(secret(&self.keys, name, arrival));
        let is_predecessor = self.machines.contains_key(name) && (1..=used).any(has_secret);
        let plan = &self.settings.plan;
        let peers = if role == Role::Master { plan.masters.clone() } else { plan.workers() };
        let namesake = self.find(name).filter(|(_, other)| !is_predecessor || *other != role).map(|(other, _)| other);
        let neighbor = peers.into_iter().find(|other| other.address == *address && other.name != *name);
        if let Some(Machine { name, address }) = namesake.or(neighbor) {
            return refuse(format!(
                "the cluster has another machine {name} at {address}: run `keelstone remove {name}` on a master, or give \
                 `keelstone machines` another name or address"
            ));
        }
        self.check_room()?;
        self.check_names(&who.machine, role, Some(caller.source))?;
        self.check_no_kubelet_is(&who.machine)?;
        if role == Role::Master {
            self.change_plan(PlanRequest { masters: vec![who.machine.clone()], ..PlanRequest::default() })?;
        } else {
            let mut nodes = caller.nodes.clone();
            if let Some(planned) = ticket.pod_cidr.as_ref().and_then(|range| range.parse().ok()) {
                nodes.entry(name.clone()).or_insert(planned);
            }
            self.place_worker(&who.machine, &nodes)?;
        }
        self.revoke_listed(name, caller.now)?;
        let unlisted = self.machines.get(name).and_then(|known| known.unlisted_until_unix_s);
        self.enrol(who);
        unlisted.into_iter().for_each(|until| self.note_unlisted(name, until));
        Ok(())
    }

    fn take_network(&mut self, network: Network) -> Result<(), Error> {
        let Network { endpoint, load_balancer_range, ingress, mut ingress_workers } = network;
        // The others bring the same list when they are installed.
        ingress_workers.iter_mut().for_each(|chosen| chosen.retain(|name| self.settings.plan.worker(name).is_ok()));
        let before = self.settings.plan.endpoint_host();
        self.change_plan(PlanRequest {
            endpoint,
            load_balancer_range,
            ingress,
            ingress_workers,
            ..Default::default()
        })?;
        let host = self.settings.plan.endpoint_host().filter(|host| Some(host) != before.as_ref());
        match host.and_then(|host| self.node_called(&host)) {
            Some(node) => refuse(format!("--endpoint names the node {node}, which could then pose as the API")),
            None => Ok(()),
        }
    }
}
