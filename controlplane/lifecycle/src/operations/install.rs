//! Installs a machine from its [`Kit`]. If a master answers, the machine joins, with its ticket as the token. Otherwise it keeps
//! the keys that it has, or starts with those of the kit.

use std::{net::IpAddr, time::Duration};

use futures::{stream::FuturesUnordered, StreamExt};
use tokio::time::timeout;

use super::{
    installation::{check_cluster, has_data, keys_of, set_master_aside},
    join::add_member,
    wait::{self, retry},
};
use crate::{
    layout::{ENCRYPTION, RECOVERY_KEY},
    master::MasterKeys,
    offline::{Kit, Start, KIT},
    pki::{subjects, Pki},
    protocol::{call, Call, Welcome},
    record::{
        store::{Seal, RECORD},
        tickets::Network,
        Record, Settings,
    },
    refuse,
    worker::WorkerKeys,
    Error, Host, Identity, Role, JOIN_PORT,
};

/// How long the masters have to answer before a machine goes on without them.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The same for a master that may found the cluster. The others are then usually silent, or lack a quorum.
const FOUNDER_ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a master that has its data may take to be ready.
const READY_TIME_MAX: Duration = Duration::from_secs(60);

/// An installation that has passed all checks, and has not changed the machine yet.
pub struct Installation<'a> {
    host: &'a dyn Host,
    kit: Kit,
    who: Identity,
    /// The machine has had another identity, which the cluster no longer knows.
    replaces: bool,
    /// The machine's identity is installed already.
    is_own: bool,
    settings: Settings,
    /// The master that has admitted the machine.
    admitted_by: Option<IpAddr>,
    authorities: String,
    /// A master's keys, and its EncryptionConfiguration if it gets another one.
    master: Option<(MasterKeys, Option<String>)>,
    has_data: bool,
}

/// The kit of the last installation in this role.
pub fn installed_kit(host: &dyn Host, role: Role) -> Result<Option<Kit>, Error> {
    let pki = keys_of(host, role);
    pki.has(KIT).then(|| Kit::parse(&pki.read(KIT)?)).transpose()
}

/// Checks the machine and has the cluster admit it. `is_new`: the kit has just been copied to the machine, so the administrator
/// expects what it says. Otherwise it is that of the last installation, and the cluster's record decides.
pub async fn prepare_install(host: &dyn Host, kit: Kit, is_new: bool) -> Result<Installation<'_>, Error> {
    let (env, role, name) = (host.env(), kit.role(), kit.machine().name.clone());
    check_cluster(host, role, &kit.authorities)?;
    let (pki, own) = (keys_of(host, role), Identity::read(&keys_of(host, role))?);
    let own_keys = own.as_ref().filter(|_| role == Role::Master).map(|_| MasterKeys::installed(env)).transpose()?;
    let own_settings = match (&own, &own_keys) {
        (_, Some(keys)) => Some(keys.record.settings.clone()),
        (Some(own), None) => WorkerKeys::new(pki.clone(), own.clone()).read_view().ok().map(|view| view.settings),
        (None, None) => None,
    };
    let has_data = role == Role::Master && has_data(env)?;
    let may_found = role == Role::Master && !has_data && kit.settings.plan.founds(kit.machine());
    let masters = Masters::new(host, &kit, own_settings.as_ref(), may_found);
    let (who, answer) = masters.identify(own.clone(), is_new).await?;
    let is_own = own.as_ref() == Some(&who);
    let replaces = own.is_some() && !is_own;

    // A first record that has never been in a store gives way to a later one.
    let own_keys = own_keys.filter(|keys| is_own && (keys.record.serial > 0 || kit.start.is_none()));
    let kept = own_settings.filter(|_| is_own && (role == Role::Worker || own_keys.is_some()));
    let (admitted_by, settings) = match (answer, kept) {
        (Some((master, settings)), _) => (Some(master), settings),
        (None, Some(settings)) => (None, settings),
        (None, None) if kit.start.is_some() => (None, kit.settings.clone()),
        (None, None) => masters.wait_for_one(&who).await.map(|(master, settings)| (Some(master), settings))?,
    };
    if is_new && !Network::is_same_for(&name, &kit.settings.plan, &settings.plan) {
        let why = match admitted_by {
            Some(_) => "the cluster has those of a later call, or its CAs have been rotated",
            None => "no master answers; install the masters first",
        };
        return refuse(format!(
            "this directory's endpoint, load balancer range or Ingress settings cannot be applied: {why}. To install {name} with \
             the cluster's settings, delete {KIT} here"
        ));
    }
    let first = kit.start.clone().and_then(|start| match start {
        Start::Master { record, recovery_key } => Some((*record, recovery_key)),
        Start::Worker { .. } => None,
    });
    let has_data = has_data && !replaces;
    let founds = role == Role::Master && !has_data && kit.settings.plan.founds(&who.machine);
    let mut settings = if founds { kit.settings.clone() } else { settings };
    // `check` asks the masters that an installed machine knows.
    let ca = (!founds && !host.is_installed(role)?).then_some(masters.authorities.as_str());
    host.check(&settings, &who, ca).await?;

    let mut given = first;
    if let Some(master) = admitted_by {
        let welcome = masters.join(master, &who).await?;
        settings = if founds { settings } else { welcome.settings };
        given = welcome.keys;
    }
    let master = match (role, given, own_keys) {
        (Role::Worker, ..) => None,
        (_, _, Some(keys)) => Some(keys),
        (_, Some((record, key)), None) => {
            Some(MasterKeys { pki: pki.clone(), machine: who.machine.clone(), seal: Seal::new(key)?, record })
        }
        (_, None, None) => {
            return refuse(format!(
                "{name} has been a master and has lost its keys: call `keelstone machines --replace {name}` and \
                 copy its directory again, or run `keelstone remove {name}` on a master and let it join"
            ))
        }
    };
    if let Some(keys) = master.as_ref().filter(|_| own.is_none() && !pki.has(RECORD)) {
        check_nothing_is_lost(&pki, &keys.record)?;
    }
    let file = |keys: &MasterKeys| encryption_file(host, &kit, &keys.record, replaces);
    let master = master.map(|keys| file(&keys).map(|file| (keys, file))).transpose()?;
    let authorities = masters.authorities;
    Ok(Installation { host, kit, who, replaces, is_own, settings, admitted_by, authorities, master, has_data })
}

/// The join services of the masters that a machine knows.
struct Masters<'a> {
    host: &'a dyn Host,
    addresses: Vec<IpAddr>,
    authorities: String,
    /// The identity that the kit's ticket admits.
    newcomer: Identity,
    ticket: String,
    time_max: Duration,
}

impl<'a> Masters<'a> {
    fn new(host: &'a dyn Host, kit: &Kit, own: Option<&Settings>, may_found: bool) -> Self {
        let masters = own.into_iter().chain([&kit.settings]).flat_map(|settings| &settings.plan.masters);
        let mut addresses: Vec<IpAddr> = masters.map(|master| master.address).collect();
        addresses.sort();
        addresses.dedup();
        // After a rotation the machine's own CAs are the newer ones.
        let authorities = keys_of(host, kit.role()).read("ca.crt").unwrap_or_else(|_| kit.authorities.clone());
        let time_max = if may_found { FOUNDER_ANSWER_TIME_MAX } else { ANSWER_TIME_MAX };
        Self { host, addresses, authorities, newcomer: kit.who.clone(), ticket: kit.ticket.clone(), time_max }
    }

    /// The first master that can tell whether the machine may join, and the settings that it would have.
    async fn check(&self, who: &Identity, token: Option<&String>) -> Result<Option<(IpAddr, Settings)>, Error> {
        let message = Call::Check { who: who.clone(), token: token.cloned() };
        let ask = |address: &IpAddr| {
            let (address, message) = (*address, &message);
            async move { (address, call(self.host.env(), &address.to_string(), Some(&self.authorities), message).await) }
        };
        let mut answers: FuturesUnordered<_> = self.addresses.iter().map(ask).collect();
        let first = async {
            while let Some((address, answer)) = answers.next().await {
                if !matches!(answer, Err(Error::Unavailable(_))) {
                    return answer.map(|settings| Some((address, settings)));
                }
            }
            Ok(None)
        };
        timeout(self.time_max, first).await.unwrap_or(Ok(None))
    }

    /// The machine keeps its identity, unless the cluster no longer knows it or a new kit moves it.
    async fn identify(
        &self,
        own: Option<Identity>,
        is_new: bool,
    ) -> Result<(Identity, Option<(IpAddr, Settings)>), Error> {
        let newcomer = &self.newcomer;
        match own {
            Some(own) if !is_new || own.machine == newcomer.machine => match self.check(&own, Some(&self.ticket)).await
            {
                Err(_) if own.secret != newcomer.secret => {}
                answer => return Ok((own, answer?)),
            },
            Some(own) if own.machine.name != newcomer.machine.name && self.check(&own, None).await.is_ok() => {
                let (role, name) = (own.role, own.machine.name);
                return Err(Error::Usage(format!(
                    "this machine is the {role} {name}: to rename it, first run `keelstone remove {name}` on a master"
                )));
            }
            _ => {}
        }
        Ok((newcomer.clone(), self.check(newcomer, Some(&self.ticket)).await?))
    }

    async fn wait_for_one(&self, who: &Identity) -> Result<(IpAddr, Settings), Error> {
        let silent = || {
            Error::Unavailable(format!(
                "no master of this directory answers at port {JOIN_PORT}, and {} needs one: install the masters first, or run \
                 the line that `keelstone token` prints on a master",
                who.machine.name
            ))
        };
        retry(self.host, || async { self.check(who, Some(&self.ticket)).await?.ok_or_else(silent) }).await
    }

    async fn join(&self, master: IpAddr, who: &Identity) -> Result<Welcome, Error> {
        join(self.host, master, &self.authorities, who, &self.ticket).await
    }
}

async fn join(host: &dyn Host, master: IpAddr, ca: &str, who: &Identity, ticket: &str) -> Result<Welcome, Error> {
    let (master, message) = (master.to_string(), Call::Join { who: who.clone(), token: Some(ticket.to_owned()) });
    retry(host, || call(host.env(), &master, Some(ca), &message)).await
}

/// A master that ran without a record may have keys that were changed by hand.
fn check_nothing_is_lost(pki: &Pki, record: &Record) -> Result<(), Error> {
    match record.keys.lacked_file(pki) {
        None => Ok(()),
        Some(name) if name == "sa.pub" => refuse(format!(
            "{} would be overwritten: move it elsewhere, and name it by --service-account-key-file",
            pki.path(&name).display()
        )),
        Some(name) => refuse(format!(
            "{} would be overwritten: copy it into pki/ of the cluster's directory, call `keelstone machines` and copy this \
             machine's directory again",
            pki.path(&name).display()
        )),
    }
}

/// The EncryptionConfiguration that a master gets, unless it keeps its own. The kit's counts only once after it has changed:
/// the administrator may also have rotated the key on the masters.
fn encryption_file(host: &dyn Host, kit: &Kit, record: &Record, replaces: bool) -> Result<Option<String>, Error> {
    let pki = keys_of(host, Role::Master);
    let Some(own) = pki.read(ENCRYPTION).ok().filter(|own| !replaces && !own.is_empty()) else {
        return Ok(Some(record.encryption.clone()));
    };
    let last = installed_kit(host, Role::Master)?;
    let is_known = last.is_some_and(|last| last.encryption == kit.encryption || last.edition > kit.edition);
    if is_known || kit.encryption.is_empty() || kit.encryption == own {
        return Ok(None);
    }
    let mut record = record.clone();
    record.encryption = own;
    match record.note_encryption(&kit.encryption) {
        true => Ok(Some(kit.encryption.clone())),
        false => refuse(format!(
            "the directory's {ENCRYPTION} is outdated, or lacks a key that this master writes with: copy {} into pki/ of the \
             cluster's directory, call `keelstone machines` and copy this machine's directory again",
            pki.path(ENCRYPTION).display()
        )),
    }
}

impl Installation<'_> {
    /// The settings that the machine's services get.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether this is a first master that has no data yet.
    pub fn founds(&self) -> bool {
        self.master.is_some() && !self.has_data && self.settings.plan.founds(&self.who.machine)
    }

    /// Whether this is a master that needs a new place in the store.
    fn joins_store(&self) -> bool {
        let is_later = self.kit.settings.plan.joining.contains(&self.who.machine.name);
        self.master.is_some() && !self.has_data && is_later && self.settings.plan.masters.len() > 1
    }

    /// Gives the machine its keys. From then on [`installed_kit`] has what a repetition needs.
    pub async fn write_keys(&self) -> Result<(), Error> {
        let (host, role) = (self.host, self.who.role);
        match role {
            Role::Master if self.replaces => set_master_aside(host)?,
            _ if self.replaces || self.joins_store() => host.stop(role)?,
            _ => {}
        }
        let pki = Pki::create(host.env(), &role.pki_dir())?;
        match &self.master {
            Some((keys, encryption)) => self.write_master(keys, encryption.as_deref())?,
            None => self.write_worker(&pki).await?,
        }
        // Last, because a service that finds the identity needs all the rest. A running one may change its own.
        if !self.is_own {
            self.who.write(&pki)?;
        }
        Ok(pki.write(KIT, &Kit { start: None, ..self.kit.clone() }.to_json())?)
    }

    fn write_master(&self, keys: &MasterKeys, encryption: Option<&str>) -> Result<(), Error> {
        encryption.map_or(Ok(()), |text| keys.pki.write_or_remove(ENCRYPTION, text))?;
        if self.is_own && self.host.process(Role::Master).is_some() && keys.record.serial > 0 {
            return Ok(());
        }
        if !self.is_own {
            // Without a record all masters share these, so the removal of one would revoke them for all.
            subjects::clients().iter().try_for_each(|shared| keys.pki.remove(&format!("{}.crt", shared.file)))?;
        }
        keys.pki.write(RECOVERY_KEY, &keys.seal.text)?;
        keys.write_files(self.host.env().unix_time_s()).map(drop)
    }

    async fn write_worker(&self, pki: &Pki) -> Result<(), Error> {
        let worker = WorkerKeys::new(pki.clone(), self.who.clone());
        match (self.admitted_by, &self.kit.start) {
            _ if self.is_own && worker.read_view().is_ok() => Ok(()),
            (Some(master), _) => {
                let master = master.to_string();
                retry(self.host, || worker.sync(&master, &self.authorities, 0, String::new())).await.map(drop)
            }
            (None, Some(Start::Worker { view, certificates })) => worker.write_all(view, certificates),
            (None, _) => refuse(format!("{KIT} has no keys for this worker")),
        }
    }

    /// Restarts the machine's services, and waits until they serve. A founder does not wait: it needs the other ones.
    pub async fn start(&self) -> Result<(), Error> {
        let (host, who) = (self.host, &self.who);
        if let Some((keys, _)) = self.master.as_ref().filter(|_| self.joins_store()) {
            add_member(host, keys).await?;
        }
        host.install(&self.settings, who)?;
        host.restart(who.role)?;
        let Some((keys, _)) = &self.master else { return wait::for_agent(host).await };
        if self.founds() {
            return Ok(());
        }
        if self.joins_store() {
            wait::for_master(host, keys).await?;
        } else if timeout(READY_TIME_MAX, wait::for_api(host, keys)).await.ok().transpose()?.is_none() {
            let (name, unit) = (&who.machine.name, who.role.unit());
            return refuse(format!("{name} does not serve yet: are most masters running? See journalctl -u {unit}"));
        }
        if self.admitted_by.is_none() {
            // The store may have had a record that lacks this master, or the kit's settings.
            join(host, who.machine.address, &self.authorities, who, &self.kit.ticket).await?;
        }
        Ok(())
    }
}
