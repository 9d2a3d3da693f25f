use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use keelstone_apiserver::Encryption;
use keelstone_env::Env;
use serde::{Deserialize, Serialize};

use super::{Kit, Start, VERSION};
use crate::{
    Error, Role, encryption,
    layout::{ENCRYPTION, RECOVERY_KEY},
    new_secret,
    pki::{Authority, LIFETIME_S_MAX, Pki, Subject, subjects},
    plan::{Change, Machine, Plan},
    protocol::View,
    record::{
        Issued, Record, Settings,
        config::Configuration,
        keys::Keys,
        store::Seal,
        tickets::{Network, Ticket},
    },
};

/// The file of the [`Plan`].
const PLAN: &str = "machines.json";
/// The file of the [`Ledger`], among the keys. It is not part of the plan, which 0.2.0 would write back without it.
const LEDGER: &str = "tickets.json";
/// The certificates that one call has made for a worker begin within so many seconds.
const SAME_CALL_S: u64 = 60;

/// The directory of `keelstone machines`.
pub struct Directory {
    pki: Pki,
}

/// The tickets that the directory has given out.
#[derive(Default, Serialize, Deserialize)]
struct Ledger {
    edition: i64,
    /// By name. Those of machines that have left stay.
    arrivals: BTreeMap<String, Arrival>,
    /// That of the first record. It is empty for an adopted cluster, whose machines may still run 0.2.0.
    #[serde(default)]
    configuration: Configuration,
}

#[derive(Serialize, Deserialize)]
struct Arrival {
    machine: Machine,
    role: Role,
    number: u32,
    /// The machine is in every first record that the directory has made.
    is_first: bool,
}

impl Directory {
    pub fn at(env: &Env, dir: &Path) -> Self {
        Self { pki: Pki::at(env, &dir.join("pki")) }
    }

    pub fn pki(&self) -> &Pki {
        &self.pki
    }

    pub fn has_cluster(&self) -> bool {
        self.pki.parent().has(PLAN)
    }

    /// `None` if the directory has no cluster.
    pub fn plan(&self) -> Result<Option<Plan>, Error> {
        if !self.has_cluster() {
            return Ok(None);
        }
        let dir = self.pki.parent();
        let plan = Plan::parse(&dir.read(PLAN)?);
        let plan = plan.map_err(|why| Error::Usage(format!("{}: {why}", dir.path(PLAN).display())))?;
        // New keys would lock the machines out of their own cluster.
        let needed = ["ca.crt", "store-ca.crt", "sa.key"].into_iter().chain(plan.encrypted.then_some(ENCRYPTION));
        match needed.chain(self.pki.has(LEDGER).then_some(RECOVERY_KEY)).find(|name| !self.pki.has(name)) {
            Some(name) => Err(Error::Usage(format!(
                "{} is missing: take it from a backup, or from /etc/keelstone/pki on a master",
                self.pki.path(name).display()
            ))),
            None => Ok(Some(plan)),
        }
    }

    /// Ends a call, once the machines' files are written.
    pub fn save(&self, plan: &Plan) -> Result<(), Error> {
        Ok(self.pki.parent().write(PLAN, &plan.to_json())?)
    }

    /// Makes the keys and certificates that the change needs, and returns the kits of all machines.
    pub fn issue(&self, change: &Change) -> Result<Vec<Kit>, Error> {
        let (env, plan) = (self.pki.env(), &change.plan);
        let (pki, now) = (Pki::open(env, self.pki.dir())?, env.unix_time_s());
        let (mut keys, encryption) = (Keys::of_directory(&pki, now)?, self.encryption(plan)?);
        let mut settings = Settings::new(plan.clone(), None, LIFETIME_S_MAX);
        let ledger = self.next_ledger(change, now)?;
        self.check_names(change, Record::first(settings.clone(), keys.clone(), String::new(), &[], BTreeMap::new()))?;
        self.make_certificates(change, &settings)?;
        settings.added_names = self.added_names(&settings);

        let names: BTreeSet<String> = plan.machines().into_iter().map(|machine| machine.name).collect();
        let gone = ledger.arrivals.keys().chain(&plan.removed_workers).chain(leaving(change));
        let gone = gone.filter(|name| !names.contains(*name)).flat_map(|name| self.certificates(name));
        keys.revoke(&Vec::from_iter(gone), now)?;
        let ticket = |Arrival { machine, role, number, .. }: &Arrival| Ticket {
            machine: machine.clone(),
            role: *role,
            arrival: *number,
            edition: ledger.edition,
            network: Network::of(plan),
            pod_cidr: plan.worker(&machine.name).ok().map(|worker| worker.pod_cidr.to_string()),
            certificates: self.certificates(&machine.name),
        };
        let tickets: Vec<Ticket> = names.iter().filter_map(|name| ledger.arrivals.get(name)).map(ticket).collect();
        let used = ledger.arrivals.iter().map(|(name, arrival)| (name.clone(), arrival.number)).collect();
        let mut record = Record::first(settings, keys, encryption, &tickets, used);
        record.configuration = ledger.configuration.clone();
        tickets.iter().for_each(|ticket| self.note_unlisted(&mut record, ticket));
        record.check_room()?;

        if !pki.has(RECOVERY_KEY) {
            pki.write(RECOVERY_KEY, &(new_secret(env.random()) + "\n"))?;
        }
        let seal = Seal::of(&pki)?;
        pki.write(LEDGER, &serde_json::to_string_pretty(&ledger).map_err(Error::of)?)?;
        let is_first = |ticket: &Ticket| ledger.arrivals[&ticket.machine.name].is_first;
        tickets.iter().map(|ticket| self.kit(plan, &record, &seal, ticket, is_first(ticket))).collect()
    }

    fn encryption(&self, plan: &Plan) -> Result<String, Error> {
        if !plan.encrypted {
            return Ok(String::new());
        }
        if !self.pki.has(ENCRYPTION) {
            self.pki.write(ENCRYPTION, &encryption::generate(self.pki.env().random()))?;
        }
        let text = self.pki.read(ENCRYPTION)?;
        let unusable = |why| Error::Usage(format!("{}: {why}", self.pki.path(ENCRYPTION).display()));
        Encryption::parse(&text).map_err(unusable).map(|_| text)
    }

    fn next_ledger(&self, change: &Change, now: i64) -> Result<Ledger, Error> {
        let (plan, is_first) = (&change.plan, !self.has_cluster() || !self.pki.has(LEDGER));
        let damaged = |why| Error::Usage(format!("{}: {why}", self.pki.path(LEDGER).display()));
        let mut ledger = match is_first {
            true if self.has_cluster() => Ledger::default(),
            true => Ledger { configuration: Configuration::new(), ..Ledger::default() },
            false => serde_json::from_str(&self.pki.read(LEDGER)?).map_err(damaged)?,
        };
        // By the clock, so that the directory's next call also counts as newer after it was taken from a backup.
        ledger.edition = now.max(ledger.edition + 1);
        for machine in plan.machines() {
            let role = if plan.masters.contains(&machine) { Role::Master } else { Role::Worker };
            let known = ledger.arrivals.get(&machine.name);
            if change.arriving.contains(&machine)
                || known.is_none_or(|was| (&was.machine, was.role) != (&machine, role))
            {
                let number = known.map_or(1, |known| known.number + 1);
                ledger.arrivals.insert(machine.name.clone(), Arrival { machine, role, number, is_first });
            }
        }
        Ok(ledger)
    }

    /// Only the machines that are new: a cluster that runs must stay changeable.
    fn check_names(&self, change: &Change, record: Record) -> Result<(), Error> {
        let new = if self.has_cluster() { change.arriving.clone() } else { change.plan.machines() };
        for (machine, role) in new.iter().filter_map(|machine| record.find(&machine.name)) {
            record.check_names(&machine, role, Some(machine.address)).map_err(|why| Error::Usage(why.to_string()))?;
        }
        Ok(())
    }

    /// A machine runs with these until it has made its own, and always if it is started without its kit.
    fn make_certificates(&self, change: &Change, settings: &Settings) -> Result<(), Error> {
        for name in change.moved.iter().chain(change.arriving.iter().map(|machine| &machine.name)) {
            own_files(name).iter().try_for_each(|file| self.pki.remove(&format!("{file}.crt")))?;
        }
        let (plan, hosts) = (&settings.plan, settings.hosts());
        let masters = plan.masters.iter().flat_map(|master| subjects::master(&master.name, master.address, &hosts));
        let workers = plan.nodes.iter().flat_map(|node| subjects::worker(&node.machine.name, node.machine.address));
        Ok(masters.chain(workers).chain(subjects::clients()).try_for_each(|subject| self.pki.ensure(&subject))?)
    }

    /// The names that an administrator has given the masters' certificates by hand.
    fn added_names(&self, settings: &Settings) -> BTreeSet<String> {
        let of_master = |master: &Machine| {
            let text = self.pki.read(&format!("{}.crt", master.name)).unwrap_or_default();
            subjects::names_in(&text)
        };
        let masters = &settings.plan.masters;
        let own = masters.iter().flat_map(|master| [master.name.clone(), master.address.to_string()]);
        let usual: BTreeSet<String> = own.chain(settings.api_names()).collect();
        masters.iter().flat_map(of_master).filter(|name| !usual.contains(name)).collect()
    }

    fn issued(&self, file: &str) -> Option<Issued> {
        Issued::of(&self.pki.read(&format!("{file}.crt")).ok()?)
    }

    fn certificates(&self, name: &str) -> BTreeSet<Issued> {
        own_files(name).iter().filter_map(|file| self.issued(file)).collect()
    }

    /// All masters have had the same client certificates, which no removal can revoke. A worker whose certificates are of
    /// several calls has had earlier ones, which the directory has not kept.
    fn note_unlisted(&self, record: &mut Record, ticket: &Ticket) {
        let begins = ticket.certificates.iter().map(|issued| issued.not_before_unix_s);
        let is_of_one_call = begins.clone().min().zip(begins.max()).is_some_and(|(a, b)| a.abs_diff(b) <= SAME_CALL_S);
        let last = ticket.certificates.iter().map(|issued| issued.not_after_unix_s).max();
        if let Some(until) = last.filter(|_| ticket.role == Role::Master || !is_of_one_call) {
            record.note_unlisted(&ticket.machine.name, until);
        }
    }

    fn kit(&self, plan: &Plan, record: &Record, seal: &Seal, ticket: &Ticket, is_first: bool) -> Result<Kit, Error> {
        let (name, is_master) = (&ticket.machine.name, ticket.role == Role::Master);
        let mut settings = record.settings_for(name);
        (settings.plan.joining, settings.plan.masters_changed) = (plan.joining.clone(), plan.masters_changed);
        let pair = |Subject { file, .. }| -> Result<(String, String), Error> {
            let pem = self.pki.read(&format!("{file}.crt"))? + &self.pki.read(&format!("{file}.key"))?;
            Ok((file, pem))
        };
        let start = if is_master {
            Some(Start::Master { record: Box::new(record.clone()), recovery_key: seal.text.clone() })
        } else if is_first {
            let own = settings.subjects(&ticket.machine, ticket.role).into_iter().map(pair);
            let (view, config) = (Box::new(View::of(record, name)), record.config_for_workers());
            Some(Start::Worker { view, certificates: own.collect::<Result<_, _>>()?, config })
        } else {
            None
        };
        Ok(Kit {
            version: VERSION,
            who: ticket.identity(&record.keys),
            ticket: ticket.to_token(&record.keys),
            edition: ticket.edition,
            settings,
            authorities: record.keys.bundle(Authority::Api),
            encryption: if is_master { record.encryption.clone() } else { String::new() },
            start,
        })
    }
}

fn leaving(change: &Change) -> impl Iterator<Item = &String> {
    change.leaving.iter().map(|leaving| &leaving.machine().name)
}

/// The files of the certificates that a machine of this name has in either role.
fn own_files(name: &str) -> [String; 4] {
    [name.to_owned(), format!("{name}-store"), subjects::services_file(name), subjects::ingress_file(name)]
}
