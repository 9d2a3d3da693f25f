//! The record of a cluster: its machines, keys and join tokens, and the rules by which they change. No clock and no files.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use serde::{Deserialize, Serialize};

use super::{
    hash,
    identity::Identity,
    keys::{Issued, Keys},
    kubeadm::kubelets::Kubelets,
    refuse, Error,
};
use crate::{
    host::Role,
    machines::{
        plan::{self, Plan, PlanRequest, API_PORT},
        Machine,
    },
    pki::{subjects, Subject},
};

/// The format of the record (docs/formats.md).
const VERSION: u32 = 1;
/// Beyond this size the record takes no further machine and no token. The store takes twice as much, for rotations and revocations.
pub const RECORD_BYTES_MAX: usize = 750 << 10;
/// The valid certificates of one worker. It gets no more until some have ended, or the authority has.
pub const CERTIFICATES_MAX: usize = 48;

/// What the units of a machine are made from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub plan: Plan,
    pub virtual_ip: Option<IpAddr>,
    pub certificate_lifetime_s: i64,
}

impl Settings {
    /// The names of the API beside those of its masters.
    pub fn hosts(&self) -> Vec<String> {
        self.plan.endpoint_host().into_iter().chain(self.virtual_ip.map(|address| address.to_string())).collect()
    }

    /// The `host:port` that leads to any master.
    pub fn shared_endpoint(&self) -> Option<String> {
        self.plan.endpoint.clone().or(self.virtual_ip.map(|address| SocketAddr::new(address, API_PORT).to_string()))
    }

    /// The certificates that a machine keeps.
    pub fn subjects(&self, machine: &Machine, role: Role) -> Vec<Subject> {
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
}

/// What the cluster knows of one of its machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Enrolment {
    secret_hash: String,
    /// The last step of the keys that the machine has taken.
    step: u64,
    certificates: BTreeSet<Issued>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Token {
    role: Role,
    expires_unix_s: i64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    version: u32,
    /// Counts the writes. Of two copies the one with the higher number holds, also after a restore of the store.
    pub serial: u64,
    pub settings: Settings,
    pub keys: Keys,
    /// The masters' EncryptionConfiguration.
    pub encryption: String,
    machines: BTreeMap<String, Enrolment>,
    /// By their hashes.
    tokens: BTreeMap<String, Token>,
    /// The nodes that kubeadm has added. `None`: the cluster takes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelets: Option<Kubelets>,
}

impl Record {
    /// A cluster whose only machine is `first`.
    pub fn new(mut settings: Settings, first: &Identity, encryption: String, now: i64) -> Result<Self, Error> {
        // Only `init` itself writes a unit that founds a cluster.
        settings.plan.masters_changed = true;
        let (keys, machines, tokens) = (Keys::new(now)?, BTreeMap::new(), BTreeMap::new());
        let mut record =
            Self { version: VERSION, serial: 0, settings, keys, encryption, machines, tokens, kubelets: None };
        record.check_names(&first.machine, Role::Master, None)?;
        record.enrol(first);
        Ok(record)
    }

    pub fn parse(json: &[u8]) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let unreadable = |error| Error::Refused(format!("the cluster's record cannot be read: {error}"));
        match serde_json::from_slice::<Versioned>(json).map_err(unreadable)?.version {
            VERSION => serde_json::from_slice(json).map_err(unreadable),
            other => refuse(format!("the cluster's record is of version {other}: upgrade this program")),
        }
    }

    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn check_room(&self) -> Result<(), Error> {
        match self.to_json().len() < RECORD_BYTES_MAX {
            true => Ok(()),
            false => {
                refuse("the cluster's record is full: remove machines; `keelstone certs rotate` drops revocations")
            }
        }
    }

    pub fn add_token(&mut self, token: &str, role: Role, expires_unix_s: i64) -> Result<(), Error> {
        self.check_room()?;
        self.tokens.insert(hash(token), Token { role, expires_unix_s });
        Ok(())
    }

    pub fn drop_tokens(&mut self) {
        self.tokens.clear();
    }

    pub fn find(&self, name: &str) -> Option<(Machine, Role)> {
        let plan = &self.settings.plan;
        let masters = plan.masters.iter().map(|master| (master, Role::Master));
        let mut all = masters.chain(plan.nodes.iter().map(|worker| (&worker.machine, Role::Worker)));
        all.find(|(machine, _)| machine.name == name).map(|(machine, role)| (machine.clone(), role))
    }

    /// Whether the machine has joined, under this name and address and in this role.
    pub fn knows(&self, who: &Identity) -> bool {
        let has_secret = |known: &Enrolment| known.secret_hash == hash(&who.secret);
        self.machines.get(&who.machine.name).is_some_and(has_secret)
            && self.find(&who.machine.name) == Some((who.machine.clone(), who.role))
    }

    /// Lets a machine in, unless it is in already. Its call came from the address `source`.
    pub fn admit(&mut self, who: &Identity, token: Option<&str>, source: IpAddr, now: i64) -> Result<(), Error> {
        let name = &who.machine.name;
        if self.knows(who) {
            return Ok(());
        }
        let Some(token) = token else {
            return refuse(format!("{name} is no longer in the cluster: run `keelstone reset`, then join again"));
        };
        match self.tokens.get(&hash(token)).filter(|token| now < token.expires_unix_s).map(|token| token.role) {
            None => return refuse("the token is wrong or has expired: `keelstone token` on a master prints a new one"),
            Some(role) if role != who.role => {
                return refuse(format!("the token is for {role}s, not for a {}", who.role))
            }
            Some(_) => {}
        }
        if let Some((other, role)) = self.find(name) {
            return refuse(format!(
                "the cluster has a {role} {name} at {}: pass another --name, or run `keelstone remove {name}` on a master",
                other.address
            ));
        }
        self.check_room()?;
        self.check_names(&who.machine, who.role, Some(source))?;
        self.check_no_kubelet_is(&who.machine)?;
        let mut request = PlanRequest { taken_ranges: self.kubelet_ranges(), ..PlanRequest::default() };
        match who.role {
            Role::Master => request.masters.push(who.machine.clone()),
            Role::Worker => request.workers.push(who.machine.clone()),
        }
        self.change_plan(request)?;
        self.enrol(who);
        Ok(())
    }

    /// A machine's certificate has its name and address, so these must not be the API's.
    fn check_names(&self, machine: &Machine, role: Role, source: Option<IpAddr>) -> Result<(), Error> {
        let api = subjects::api_names(&self.settings.hosts());
        let address = machine.address.to_string();
        if self.settings.virtual_ip == Some(machine.address) {
            return refuse(format!("{address} is the cluster's virtual IP: pass the machine's own --address"));
        }
        if role == Role::Master {
            return Ok(());
        }
        if let Some(taken) = [&machine.name, &address].into_iter().find(|name| api.contains(name)) {
            return refuse(format!("{taken} is a name of the cluster's API: pass another --name or --address"));
        }
        let is_masters = self.settings.plan.masters.iter().any(|master| master.address == machine.address);
        let is_from_master =
            source.is_some_and(|source| source == machine.address || Some(source) == self.settings.virtual_ip);
        match is_masters && !is_from_master {
            true => refuse(format!("{address} is a master's: a worker joins with it only from that machine")),
            false => Ok(()),
        }
    }

    fn enrol(&mut self, who: &Identity) {
        let enrolment = Enrolment { secret_hash: hash(&who.secret), ..Enrolment::default() };
        self.machines.insert(who.machine.name.clone(), enrolment);
    }

    fn change_plan(&mut self, request: PlanRequest) -> Result<(), Error> {
        let mut plan = plan::join(Some(self.settings.plan.clone()), request).map_err(Error::Refused)?.plan;
        // Certificates are revoked here, and no master founds a cluster: these lists would only grow.
        (plan.removed_workers, plan.joining) = Default::default();
        self.settings.plan = plan;
        Ok(())
    }

    /// Takes a machine out, if it is in, and revokes its certificates.
    pub fn remove(&mut self, name: &str, now: i64) -> Result<(), Error> {
        if let Some(kubelet) = self.kubelets.as_mut().and_then(|all| all.remove(name)) {
            return self.keys.revoke(&Vec::from_iter(kubelet.certificates), now);
        }
        let Some((_, role)) = self.find(name) else { return Ok(()) };
        if role == Role::Master && self.settings.plan.masters.len() == 1 {
            return refuse(format!("{name} is the last master: let another one join first"));
        }
        self.change_plan(PlanRequest { removed: vec![name.to_owned()], ..PlanRequest::default() })?;
        let certificates: Vec<Issued> = self.machines.remove(name).into_iter().flat_map(|m| m.certificates).collect();
        self.keys.revoke(&certificates, now)
    }

    /// Makes `master` the only one, for a restore. The other masters' certificates stay valid: they are lost, not removed.
    pub fn keep_only(&mut self, master: &Identity) -> Result<(), Error> {
        if self.find(&master.machine.name).is_some_and(|(_, role)| role == Role::Worker) {
            return refuse(format!("{} is the name of a worker: pass another --name", master.machine.name));
        }
        self.check_names(&master.machine, Role::Master, None)?;
        self.check_no_kubelet_is(&master.machine)?;
        let mut lost: Vec<String> = self.settings.plan.masters.iter().map(|lost| lost.name.clone()).collect();
        self.machines.retain(|name, _| !lost.contains(name));
        lost.retain(|name| *name != master.machine.name);
        self.change_plan(PlanRequest {
            masters: vec![master.machine.clone()],
            removed: lost,
            ..PlanRequest::default()
        })?;
        self.enrol(master);
        self.drop_tokens();
        Ok(())
    }

    /// Signs a worker's requests, which are named by their files.
    pub fn sign(
        &mut self,
        worker: &Machine,
        requests: &BTreeMap<String, String>,
        now: i64,
    ) -> Result<BTreeMap<String, String>, Error> {
        let mut signed = BTreeMap::new();
        for subject in self.settings.subjects(worker, Role::Worker) {
            let Some(request) = requests.get(&subject.file) else { continue };
            let chain = self.keys.sign(&subject, request, now, self.settings.certificate_lifetime_s)?;
            let issuer = &self.keys.signer(subject.authority).name;
            let held = self.machines.get(&worker.name).into_iter().flat_map(|known| &known.certificates);
            if held.filter(|issued| issued.issuer == *issuer && self.keys.accepts(issued, now)).count()
                >= CERTIFICATES_MAX
            {
                return refuse(format!(
                    "{} has {CERTIFICATES_MAX} certificates: remove it, and let it join again",
                    worker.name
                ));
            }
            self.report(&worker.name, 0, Issued::of(&chain));
            signed.insert(subject.file, chain);
        }
        Ok(signed)
    }

    /// Notes that a machine has taken a step of the keys, and has these certificates.
    pub fn report(&mut self, name: &str, step: u64, certificates: impl IntoIterator<Item = Issued>) {
        if let Some(known) = self.machines.get_mut(name) {
            known.step = known.step.max(step.min(self.keys.step));
            known.certificates.extend(certificates);
        }
    }

    /// The machines that have not taken the present step of the keys.
    pub fn lagging(&self) -> Vec<&str> {
        self.machines.iter().filter(|(_, known)| known.step < self.keys.step).map(|(name, _)| name.as_str()).collect()
    }

    /// Takes a rotation further if it can, and forgets what has ended.
    pub fn advance(&mut self, now: i64) -> Result<(), Error> {
        if self.lagging().is_empty() {
            self.keys.advance(now)?;
        }
        self.keys.drop_old_token_keys(now);
        self.tokens.retain(|_, token| now < token.expires_unix_s);
        let of_kubelets = self.kubelets.iter_mut().flatten().map(|(_, kubelet)| &mut kubelet.certificates);
        for certificates in self.machines.values_mut().map(|known| &mut known.certificates).chain(of_kubelets) {
            certificates.retain(|issued| self.keys.accepts(issued, now));
        }
        Ok(())
    }

    /// The settings as one machine needs them: without the other workers.
    pub fn settings_for(&self, name: &str) -> Settings {
        let mut settings = self.settings.clone();
        settings.plan.nodes.retain(|worker| worker.machine.name == name);
        settings
    }
}
