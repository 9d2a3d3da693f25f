//! What is installed on a machine, and how a master gets another address or makes room for its successor.

use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
};

use keelstone_env::Env;
use keelstone_store_server::{has_log, log_dir};

use super::wait::{self, retry};
use crate::{
    Error, Host, Identity, Role,
    layout::{BACKUP_DIR, REPLACED_DIR},
    master::MasterKeys,
    pki::{Pki, cluster::is_same_cluster, subjects},
    plan::Machine,
    record::store::RECORD,
};

/// The name and the address that a command was given. By default a machine keeps those that it has.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    name: Option<String>,
    address: Option<IpAddr>,
}

impl Wanted {
    pub fn new(name: Option<String>, address: Option<IpAddr>) -> Self {
        Self { name, address }
    }

    /// `known` is what the machine has been so far.
    pub(super) fn machine(&self, host: &dyn Host, known: Option<&Identity>) -> Result<Machine, Error> {
        let name =
            self.name.clone().or_else(|| Some(known?.machine.name.clone())).map_or_else(|| host.default_name(), Ok)?;
        let address = match (self.address, known) {
            (Some(address), _) => address,
            (None, Some(known)) if host.has_address(known.machine.address) => known.machine.address,
            // Not the default address: a copy of a machine's disk would take its original's place.
            (None, Some(Identity { machine, role, .. })) => {
                return Err(Error::Usage(format!(
                    "this machine is the {role} {} at {}, but no longer has that address: pass its new one as --address",
                    machine.name, machine.address
                )));
            }
            // On the master that holds the virtual IP, packets to that address have it as their source too.
            (None, None) => match Identity::read(&keys_of(host, Role::Master))? {
                Some(master) => master.machine.address,
                None => host.default_address()?,
            },
        };
        Ok(Machine::new(&name, address))
    }
}

pub(super) fn keys_of(host: &dyn Host, role: Role) -> Pki {
    Pki::at(host.env(), &role.pki_dir())
}

/// The identity that an earlier command has left. Refuses a machine that has this role without a record.
pub(super) fn known(host: &dyn Host, role: Role) -> Result<Option<Identity>, Error> {
    let pki = keys_of(host, role);
    let known = Identity::read(&pki)?;
    if known.is_none() && (has_files(host.env(), role.data_dir()) || pki.has("ca.crt") || host.is_installed(role)?) {
        return Err(occupied(role, "already"));
    }
    Ok(known)
}

/// Refuses a machine that belongs to another cluster than that of these CAs.
pub(super) fn check_cluster(host: &dyn Host, role: Role, authorities: &str) -> Result<(), Error> {
    match keys_of(host, role).read("ca.crt") {
        Ok(own) if !is_same_cluster(&own, authorities) => Err(occupied(role, "of another cluster")),
        _ => Ok(()),
    }
}

pub(super) fn occupied(role: Role, which: &str) -> Error {
    let lost = match role {
        Role::Master => {
            format!("its data, its backup in {BACKUP_DIR} and its recovery key in {}", role.pki_dir().display())
        }
        Role::Worker => format!("its local volumes in {}/claims", role.data_dir()),
    };
    Error::Usage(format!(
        "this machine has a {role} {which}. `keelstone reset` removes it, and destroys {lost}: first copy what you still need"
    ))
}

pub(super) fn has_files(env: &Env, dir: impl AsRef<Path>) -> bool {
    env.disk().list(dir.as_ref()).is_ok_and(|files| !files.is_empty())
}

/// Whether this machine's master has ever been a member of a store.
pub(super) fn has_data(env: &Env) -> Result<bool, Error> {
    has_log(env, &log_dir(env, Path::new(Role::Master.data_dir()))).map_err(Error::of)
}

pub(super) fn failed_at(path: &Path) -> impl Fn(io::Error) -> Error + '_ {
    move |error| Error::Refused(format!("{}: {error}", path.display()))
}

/// Renames a directory so that a power cut does not undo it.
pub(super) fn rename(env: &Env, from: &Path, to: &Path) -> Result<(), Error> {
    env.disk().rename(from, to).map_err(|error| {
        Error::Refused(format!(
            "{} cannot be moved to {} ({error}): move it, then repeat this command",
            from.display(),
            to.display()
        ))
    })?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(|dir| env.disk().sync_dir(dir).map_err(failed_at(dir)))
}

pub(super) fn remove_dir(env: &Env, dir: impl AsRef<Path>) -> Result<(), Error> {
    let dir = dir.as_ref();
    if env.disk().exists(dir) {
        env.disk().remove_dir_all(dir).map_err(failed_at(dir))?;
    }
    Ok(())
}

/// Stops this machine's master, and moves its data, backup and keys into [`REPLACED_DIR`]: they may be the only copy of the
/// writes that a restore has undone. Its identity stays until the caller replaces it, so that a repetition gets here again.
pub(super) fn set_master_aside(host: &dyn Host) -> Result<(), Error> {
    let (env, pki, part) = (host.env(), keys_of(host, Role::Master), Path::new(REPLACED_DIR).join("part"));
    host.stop(Role::Master)?;
    let files = env.disk().list(pki.dir()).unwrap_or_default();
    let names: Vec<String> = files.iter().filter_map(|file| Some(file.file_name()?.to_str()?.to_owned())).collect();
    let dirs = [("master", Role::Master.data_dir()), ("backup", BACKUP_DIR)];
    if env.disk().exists(&part) || dirs.iter().any(|(_, dir)| has_files(env, dir)) {
        // The keys may be on another file system.
        let copy = Pki::create(env, &part.join(Role::Master.pki_name()))?;
        for name in &names {
            pki.read_bytes(name).map_or(Ok(()), |content| copy.write(name, &content))?;
        }
        for (name, dir) in dirs.into_iter().filter(|(_, dir)| has_files(env, dir)) {
            rename(env, Path::new(dir), &part.join(name))?;
        }
        let place =
            Path::new(REPLACED_DIR).join((replaced_masters(env).last().map_or(0, |(last, _)| *last) + 1).to_string());
        rename(env, &part, &place)?;
        host.say(&format!(
            "this machine's earlier master is kept in {}: delete that when you no longer need its backup",
            place.display()
        ));
    }
    // The record and the certificates may be revoked or outdated. The administrator's own files stay.
    let own = Identity::read(&pki)?.map(|own| subjects::master(&own.machine.name, own.machine.address, &[]));
    let certificates =
        own.into_iter().flatten().chain(subjects::clients()).map(|subject| format!("{}.crt", subject.file));
    let members = names.iter().filter(|name| name.ends_with(".member")).cloned();
    Ok(certificates.chain(members).chain([RECORD.to_owned()]).try_for_each(|name| pki.remove(&name))?)
}

/// The directories that [`set_master_aside`] has made with their numbers, the oldest first.
pub(super) fn replaced_masters(env: &Env) -> Vec<(u32, PathBuf)> {
    let dirs = env.disk().list(Path::new(REPLACED_DIR)).unwrap_or_default().into_iter();
    let mut all: Vec<_> = dirs.filter_map(|dir| Some((dir.file_name()?.to_str()?.parse().ok()?, dir))).collect();
    all.sort();
    all
}

/// Restarts this machine's master at another address, with its data. The master itself then changes the record.
pub(super) async fn move_master(host: &dyn Host, known: &Identity, machine: Machine) -> Result<MasterKeys, Error> {
    let mut keys = MasterKeys::installed(host.env())?;
    let (who, mut moved) = (Identity { machine, ..known.clone() }, keys.record.clone());
    moved.move_master(&who.machine)?;
    host.check(&moved.settings, &who, None).await?;
    if moved.settings.plan.masters.len() > 1 {
        let others = keys.members(&who.machine.name)?;
        let no_quorum = |error| {
            Error::Unavailable(format!(
                "the other masters cannot record the new address ({error}). If a majority of the masters have lost \
                 their addresses, stop all masters and run `keelstone restore {BACKUP_DIR}` with --address on one"
            ))
        };
        retry(host, || async { wait::note_peer_address(&others, &who.machine).await.map_err(no_quorum) }).await?;
    }
    host.stop(Role::Master)?;
    who.write(&keys.pki)?;
    keys.machine = who.machine.clone();
    host.install(&moved.settings, &who)?;
    host.start(Role::Master)?;
    wait::for_master(host, &keys).await?;
    Ok(keys)
}
