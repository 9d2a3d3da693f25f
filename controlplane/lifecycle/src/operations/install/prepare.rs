//! Decides what an installation will do, without changing the machine.

use super::{Installation, masters::Masters};
use crate::{
    Error, Host, Identity, Role,
    layout::ENCRYPTION,
    master::MasterKeys,
    offline::{KIT, Kit, Start},
    operations::installation::{check_cluster, has_data, keys_of},
    pki::Pki,
    record::{
        Record,
        store::{RECORD, Seal},
        tickets::Network,
    },
    refuse,
    worker::WorkerKeys,
};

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
            Some(_) => {
                "the cluster has settings from a later run of `keelstone machines` or from the key `cluster.ingress`, or \
                 its CAs have been rotated"
            }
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
            Some(MasterKeys::new(pki.clone(), who.machine.clone(), Seal::new(key)?, record))
        }
        (_, None, None) => {
            return refuse(format!(
                "{name} was a master and has lost its keys: run `keelstone machines --replace {name}` and copy its \
                 directory again, or run `keelstone remove {name}` on a master and let it join"
            ));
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

/// A master that ran without a record may have keys that were changed by hand.
fn check_nothing_is_lost(pki: &Pki, record: &Record) -> Result<(), Error> {
    match record.keys.lacked_file(pki) {
        None => Ok(()),
        Some(name) if name == "sa.pub" => refuse(format!(
            "{} would be overwritten: move it elsewhere, and pass it with --service-account-key-file",
            pki.path(&name).display()
        )),
        Some(name) => refuse(format!(
            "{} would be overwritten: copy it into pki/ of the cluster's directory, run `keelstone machines` and copy \
             this machine's directory again",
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
            "the directory's {ENCRYPTION} is outdated, or lacks a key that this master writes with: copy {} into pki/ \
             of the cluster's directory, run `keelstone machines` and copy this machine's directory again",
            pki.path(ENCRYPTION).display()
        )),
    }
}
