//! Installs a machine from its [`Kit`]. If a master answers, the machine joins, with its ticket as the token. Otherwise it keeps
//! the keys that it has, or starts with those of the kit.

mod masters;
mod prepare;

use std::{net::IpAddr, time::Duration};

use tokio::time::timeout;

use self::masters::join;
pub use self::prepare::{installed_kit, prepare_install};
use super::{
    installation::set_master_aside,
    join::add_member,
    wait::{self, retry},
};
use crate::{
    Error, Host, Identity, Role,
    layout::{ENCRYPTION, RECOVERY_KEY},
    master::MasterKeys,
    offline::{KIT, Kit, Start},
    pki::{Pki, subjects},
    record::Settings,
    refuse,
    worker::WorkerKeys,
};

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
            (None, Some(Start::Worker { view, certificates, config })) => {
                worker.write_all(view, certificates).and_then(|()| config.write(pki))
            }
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
            return refuse(format!(
                "{name} is not serving yet: is a majority of the masters running? See journalctl -u {unit}"
            ));
        }
        if self.admitted_by.is_none() {
            // The store may have had a record that lacks this master, or the kit's settings.
            join(host, who.machine.address, &self.authorities, who, &self.kit.ticket).await?;
        }
        Ok(())
    }
}
