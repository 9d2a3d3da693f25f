//! A restore prepares the new master in [`RESTORE_DIR`], and touches the machine's own only when all of that has succeeded.

use std::path::{Path, PathBuf};

use keelstone_backup::archive::Target;
use keelstone_offsite::Remote;
use keelstone_store_server::{InitialMember, Restore, StoreConfig};

use super::{
    installation::{
        Wanted, check_cluster, has_data, has_files, keys_of, known, remove_dir, rename, replaced_masters,
        set_master_aside,
    },
    wait::{self, peer_url},
};
use crate::{
    Error, Host, Identity, Role,
    layout::{BACKUP_DIR, BACKUP_KEYS, DATA_DIR, DOWNLOAD_DIR, ENCRYPTION, RESTORE_DIR},
    master::MasterKeys,
    new_secret,
    pki::{Authority, Pki},
    plan::STORE_PEER_PORT,
    protocol::{Call, call},
    record::{
        Record,
        store::{RECORD, Seal},
    },
    recovery, refuse,
};

/// Puts the restored record above any that a lost master may have written since the backup.
const SERIAL_STEP: u64 = 1_000_000;
/// In [`RESTORE_DIR`]. It gets this name last, so it tells that the restore is prepared.
const DATA: &str = "master";
const STOP_IT: &str = "stop it with `systemctl disable --now keelstone-server`";

#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "a command has one")]
pub enum Source {
    /// A master's backup directory, or a copy of one.
    Directory(PathBuf),
    Bucket(Remote),
}

#[non_exhaustive]
pub struct RestoreRequest {
    /// The source and the moment as they were typed. A repetition has the same text.
    pub label: String,
    pub source: Source,
    pub target: Target,
    pub seal: Seal,
    /// An EncryptionConfiguration with keys that the backup lacks.
    pub more_keys: Option<String>,
    /// Goes on although some objects cannot be decrypted.
    pub allow_unreadable: bool,
    /// Goes on although this machine's clock is behind the backup.
    pub ignore_clock: bool,
}

impl RestoreRequest {
    pub fn new(label: &str, source: Source, target: Target, seal: Seal) -> Self {
        Self {
            label: label.to_owned(),
            source,
            target,
            seal,
            more_keys: None,
            allow_unreadable: false,
            ignore_clock: false,
        }
    }

    fn command(&self) -> String {
        format!("restore {}", self.label)
    }
}

/// Makes this machine the only master of a cluster that is restored from its backup.
pub async fn restore(host: &dyn Host, wanted: &Wanted, request: &RestoreRequest) -> Result<MasterKeys, Error> {
    let (env, staged) = (host.env(), Pki::at(host.env(), &Path::new(RESTORE_DIR).join(Role::Master.pki_name())));
    let known = known(host, Role::Master)?;
    let machine = wanted.machine(host, known.as_ref())?;
    let is_repeated = |who: &Identity| who.command == request.command() && who.machine == machine;
    let prepared = Identity::read(&staged)?.filter(is_repeated);
    // The backup may have been moved away with this machine's master. Until then, a repetition checks everything again.
    let has_prepared_data = prepared.is_some() && staged.parent().has(DATA) && known.is_some() && !has_data(env)?;
    let is_restored = known.as_ref().is_some_and(is_repeated) && has_data(env)?;
    let is_in_place = is_restored && prepared == known;
    if is_in_place {
        host.say("an earlier run of this command already restored the store; writes since then are kept");
    } else if is_restored && host.process(Role::Master).is_some() {
        // Success would claim that the writes since then are undone.
        return refuse(format!(
            "nothing was changed: this restore has already finished, and its master is running. To restore again, \
             {STOP_IT}"
        ));
    } else {
        if !has_prepared_data {
            clean_up(host)?;
            let who = Identity::new(machine, Role::Master, &request.command(), env.random());
            let outcome = prepare(host, request, &who, &staged).await;
            remove_dir(env, DOWNLOAD_DIR)?;
            outcome.or_else(|error| clean_up(host).and(Err(error)))?;
        }
        put_in_place(host, &staged)?;
    }
    let started = start(host).await;
    // This machine's own backup has moved away with its earlier master, so it cannot be restored again under that name.
    let has_moved = matches!(&request.source, Source::Directory(dir) if dir.starts_with(BACKUP_DIR));
    if started.is_err() && (is_in_place || has_moved) {
        // The restore stays unfinished, and a repetition starts its master again.
        return started;
    }
    if started.is_err() {
        // So that a repetition restores again.
        host.stop(Role::Master)?;
    }
    clean_up(host).and(started)
}

fn clean_up(host: &dyn Host) -> Result<(), Error> {
    let env = host.env();
    // First, so that no remains pass for a prepared restore.
    Pki::at(env, &Path::new(RESTORE_DIR).join(Role::Master.pki_name())).remove(crate::identity::FILE)?;
    [RESTORE_DIR, DOWNLOAD_DIR].into_iter().try_for_each(|dir| remove_dir(env, dir))?;
    match env.disk().list(Path::new(DATA_DIR)).is_ok_and(|files| files.is_empty()) {
        // A mount point stays.
        true => remove_dir(env, DATA_DIR).or(Ok(())),
        false => Ok(()),
    }
}

/// Checks all that can be checked, and writes the new master's keys and data into [`RESTORE_DIR`].
async fn prepare(host: &dyn Host, request: &RestoreRequest, who: &Identity, staged: &Pki) -> Result<(), Error> {
    let (env, seal, work) = (host.env(), &request.seal, staged.parent());
    Pki::create(env, work.dir())?;
    let backup = match &request.source {
        Source::Directory(dir) => dir.as_path(),
        Source::Bucket(remote) => {
            remote
                .download(request.target, Path::new(DOWNLOAD_DIR), &|line| host.say(line))
                .await
                .map_err(Error::of)?;
            Path::new(DOWNLOAD_DIR)
        }
    };
    let copy = newest_record(host, backup, seal)?;
    check_cluster(host, Role::Master, &copy.keys.bundle(Authority::Api))?;
    let restore =
        Restore::plan(env, backup, request.target).await.map_err(|error| with_earlier_backups(host, &error))?;
    if !request.ignore_clock {
        restore.check_clock().map_err(|error| Error::Refused(format!("{error}, or pass --ignore clock")))?;
    }
    check_masters_are_gone(host, &copy).await?;

    host.say("checking that all objects can be decrypted");
    let contents = restore.contents(env, host.open_engine(&work.path("check"))?).await.map_err(Error::of)?;
    let more_keys = request.more_keys.clone().or_else(|| keys_of(host, Role::Master).read(ENCRYPTION).ok());
    let mut record = recovery::record_for(&contents, seal, copy, more_keys.as_deref()).await?;
    match recovery::check_readable(env, &contents, &record.encryption).await {
        Err(error) if request.allow_unreadable => host.say(&error.to_string()),
        Err(error) => {
            return refuse(format!(
                "{error}: pass a file that has their key as --encryption-provider-config, start any KMS plugin that it \
                 names, or pass --allow-unreadable to restore the rest"
            ));
        }
        Ok(()) => {}
    }
    drop(contents);
    remove_dir(env, work.path("check"))?;

    let old = record.clone();
    record.keep_only(who, env.unix_time_s())?;
    record.serial += SERIAL_STEP;
    host.check(&record.settings, who, None).await?;
    MasterKeys::create(env, staged.dir(), who, seal.clone(), record)?;

    host.say("restoring the store");
    let part = work.path("part");
    let member = InitialMember { name: who.machine.name.clone(), peer_url: peer_url(&who.machine) };
    let mut config = StoreConfig::new(&who.machine.name, vec![member], part.join("store"));
    config.cluster_token = new_secret(env.random());
    let mut restore = restore.old_peers(old.settings.plan.masters.iter().map(|master| master.at(STORE_PEER_PORT)));
    // This machine's master may be from an earlier restore, which the chosen backup knows nothing of.
    if let Ok(own) = Restore::plan(env, Path::new(BACKUP_DIR), Target::Latest).await {
        restore = restore.above(own.revision());
    }
    let restored = restore.run(env, &config, host.open_engine(&part)?).await.map_err(Error::of)?;
    host.say(&format!("restored at revision {}", restored.revision));
    // An old master may have rebooted meanwhile.
    check_masters_are_gone(host, &old).await?;
    rename(env, &part, &work.path(DATA))
}

/// The newest keys, also for an earlier moment: they are the ones that the workers have. Other masters' copies in the bucket, and
/// this machine's own, may be newer than the backup's.
fn newest_record(host: &dyn Host, backup: &Path, seal: &Seal) -> Result<Record, Error> {
    let (env, keys) = (host.env(), Pki::at(host.env(), &backup.join(BACKUP_KEYS)));
    if !keys.has(RECORD) {
        return Err(Error::Usage(format!(
            "{} is not a backup of a cluster with a cluster record; restore it with `keelstone store restore`",
            backup.display()
        )));
    }
    let first = seal
        .read(&keys)
        .map_err(|error| Error::Refused(format!("{error}; is --key-file this cluster's recovery.key?")))?;
    let others =
        env.disk().list(&backup.join("other-keys")).unwrap_or_default().into_iter().chain([Role::Master.pki_dir()]);
    let others = others.filter_map(|dir| seal.read(&Pki::at(env, &dir)).ok());
    Ok(others.fold(first, |newest, other| if other.serial > newest.serial { other } else { newest }))
}

/// After a first restore, the moments before it are in the backup that was moved away.
fn with_earlier_backups(host: &dyn Host, error: &impl std::fmt::Display) -> Error {
    let dirs = replaced_masters(host.env()).into_iter().map(|(_, dir)| dir.join("backup"));
    let earlier: Vec<String> =
        dirs.filter(|dir| has_files(host.env(), dir)).map(|dir| dir.display().to_string()).collect();
    Error::Refused(match earlier.is_empty() {
        true => error.to_string(),
        false => format!("{error}. This machine's earlier masters have left backups in {}", earlier.join(", ")),
    })
}

/// Two clusters with the same keys would both command the workers.
async fn check_masters_are_gone(host: &dyn Host, record: &Record) -> Result<(), Error> {
    let (settings, authorities) = (&record.settings, record.keys.bundle(Authority::Api));
    let addresses = settings.plan.masters.iter().map(|master| master.address).chain(settings.virtual_ip);
    host.say("checking that no old master is running");
    let answers = addresses.map(|address| {
        let authorities = &authorities;
        async move {
            call::<String>(host.env(), &address.to_string(), Some(authorities), &Call::Authorities)
                .await
                .map(|_| address)
        }
    });
    match futures::future::join_all(answers).await.into_iter().find_map(Result::ok) {
        None => Ok(()),
        Some(address) => refuse(format!("a master of this cluster is still running at {address}: {STOP_IT}")),
    }
}

/// Replaces the machine's master, if it has one, by the prepared one.
fn put_in_place(host: &dyn Host, staged: &Pki) -> Result<(), Error> {
    let (env, data_dir) = (host.env(), Path::new(Role::Master.data_dir()));
    let (Some(who), Some(keys)) = (Identity::read(staged)?, MasterKeys::open(env, staged.dir())?) else {
        return refuse(format!(
            "{} is incomplete: delete it, and repeat this command",
            staged.parent().dir().display()
        ));
    };
    if Identity::read(&keys_of(host, Role::Master))?.as_ref() != Some(&who) {
        set_master_aside(host)?;
    }
    MasterKeys::create(env, &Role::Master.pki_dir(), &who, keys.seal, keys.record)?;
    remove_dir(env, data_dir)?;
    rename(env, &staged.parent().path(DATA), data_dir)
}

async fn start(host: &dyn Host) -> Result<MasterKeys, Error> {
    let keys = MasterKeys::installed(host.env())?;
    let who = Identity::read(&keys.pki)?.ok_or_else(|| Error::Refused("the master's identity is gone".into()))?;
    host.install(&keys.record.settings, &who)?;
    host.start(Role::Master)?;
    wait::for_master(host, &keys).await?;
    Ok(keys)
}
