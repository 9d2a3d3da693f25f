use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_backup::archive::Target;

use super::{join::has_data, token::print_join_lines};
use crate::{
    cluster::{
        identity::{Identity, MachineFlags},
        install::{wait_for_master, Units},
        master::{MasterKeys, ADMIN_KUBECONFIG, BACKUP_KEYS},
        new_secret,
        protocol::{call, Call},
        record::Record,
        store::{Seal, RECORD},
    },
    commands::{
        backup::{self, S3Arguments},
        read,
        store_tools::restore::{for_server, Moment},
    },
    host::{self, Role, CONFIG_DIR, DOWNLOAD_DIR},
    machines::{files::MASTER_DATA, plan::STORE_PEER_PORT},
    pki::Authority,
    Failure,
};

/// Puts the restored record above any that the backup's data may hold: the keys' copy can be a moment older than the data.
const SERIAL_STEP: u64 = 1_000_000;

#[derive(Args)]
pub struct RestoreArguments {
    /// A copy of a master's backup directory, or s3://bucket/prefix.
    from: String,
    /// The cluster's recovery key.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    #[command(flatten)]
    moment: Moment,
    #[command(flatten)]
    s3: S3Arguments,
    #[command(flatten)]
    machine: MachineFlags,
}

pub async fn run(arguments: RestoreArguments) -> Result<(), Failure> {
    let _lock = host::lock()?;
    let target = arguments.moment.target()?;
    let command = format!("restore {} {}", arguments.from, arguments.moment).trim_end().to_owned();
    let who = arguments.machine.identity(Role::Master, command, None)?;
    let keys = match has_data()? {
        true => MasterKeys::installed()?,
        false => {
            host::unless_missing(fs::remove_dir_all(DOWNLOAD_DIR))?;
            let restored = restore(&arguments, &who, target).await;
            host::unless_missing(fs::remove_dir_all(DOWNLOAD_DIR))?;
            restored?
        }
    };
    Units::new(&keys.record.settings, &who)?.start()?;
    wait_for_master(&keys).await?;
    println!("\n{} runs: kubectl --kubeconfig {CONFIG_DIR}/{ADMIN_KUBECONFIG} get nodes", who.machine.name);
    println!("It is the only master. Old masters must not start again: `keelstone reset` them before they join.");
    print_join_lines(&keys).await
}

/// Writes the master's keys, and last its data.
async fn restore(arguments: &RestoreArguments, who: &Identity, target: Target) -> Result<MasterKeys, Failure> {
    let (from, seal) = (&arguments.from, Seal::new(read(&arguments.key_file)?)?);
    let folder = Path::new(if backup::is_url(from) { DOWNLOAD_DIR } else { from });
    if backup::is_url(from) {
        crate::private::folder(Path::new(host::DATA_DIR))?;
        backup::download(from, &arguments.s3.or_configured()?, seal.key(), target, folder).await?;
    }
    if !folder.join(BACKUP_KEYS).join(RECORD).exists() {
        return Err(Failure::Usage(format!(
            "{from} is not the backup of a cluster that `keelstone init` has made; `keelstone store restore` takes all others"
        )));
    }
    // The newest keys, also for an earlier moment: they are the ones that the workers have.
    let mut record = seal.read(&folder.join(BACKUP_KEYS))?;
    check_masters_are_gone(&record).await?;
    record.keep_only(who)?;
    record.serial += SERIAL_STEP;
    Units::new(&record.settings, who)?.check(&arguments.machine.ignore, None).await?;
    let keys = MasterKeys::create(who, seal, record)?;
    let (name, peer) = (&who.machine.name, who.machine.at(STORE_PEER_PORT));
    eprintln!("restoring the store");
    let revision =
        for_server(folder, target, Path::new(MASTER_DATA), name, &format!("{name}={peer}"), &new_secret()).await?;
    eprintln!("restored at revision {revision}");
    Ok(keys)
}

/// Two clusters with the same keys would both command the workers.
async fn check_masters_are_gone(record: &Record) -> Result<(), Failure> {
    let (settings, authorities) = (&record.settings, record.keys.bundle(Authority::Api));
    let addresses = settings.plan.masters.iter().map(|master| master.address).chain(settings.virtual_ip);
    eprintln!("checking that no old master runs");
    let answers = addresses.map(|address| {
        let authorities = &authorities;
        async move { call::<String>(&address.to_string(), Some(authorities), &Call::Authorities).await.map(|_| address) }
    });
    match futures::future::join_all(answers).await.into_iter().find_map(Result::ok) {
        None => Ok(()),
        Some(address) => Err(Failure::Failed(format!(
            "a master of this cluster still runs at {address}: stop it with `systemctl disable --now keelstone-server`"
        ))),
    }
}
