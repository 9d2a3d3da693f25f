//! What a machine's script `install` runs, in the machine's directory.

use std::{collections::BTreeMap, fs, path::Path};

use clap::Args;
use keelstone_lifecycle::{
    Role,
    offline::{KIT, Kit},
    operations::{Installation, installed_kit, prepare_install},
};

use super::files::{self, SNAPSHOT};
use crate::{
    cluster::Systemd,
    commands::read,
    failure::Failure,
    host::{self, AGENT_UNIT, POD_NETWORK, unless_missing},
    preflight,
};

/// The program, if the directory has it.
const PROGRAM: &str = "keelstone";
const PROGRAM_DIR: &str = "/usr/local/bin/";

#[derive(Args)]
pub struct InstallArguments {
    /// Installs a master, not a worker.
    #[arg(long)]
    master: bool,
    /// The `keelstone preflight` checks whose errors are treated as warnings.
    #[arg(long, value_delimiter = ',', value_name = "CHECKS")]
    ignore: Vec<preflight::Check>,
}

pub async fn run(arguments: InstallArguments) -> Result<(), Failure> {
    host::require_root("it installs a service and its keys")?;
    let _lock = host::lock()?;
    let mut machine = Systemd::default();
    let is_new = Path::new(KIT).exists();
    let kit = match is_new {
        true => Some(Kit::parse(&read(Path::new(KIT))?)?),
        false => installed_kit(&machine, if arguments.master { Role::Master } else { Role::Worker })?,
    };
    let missing = "the keys are missing: run `keelstone machines`, and copy this machine's directory again";
    let kit = kit.ok_or_else(|| Failure::Failed(missing.into()))?;
    (machine.ignore, machine.images, machine.edited) = (arguments.ignore, Some("images".into()), edited(&kit)?);

    let installation = prepare_install(&machine, kit.clone(), is_new).await?;
    check_pod_cidr(&kit, &installation, &machine.edited)?;
    if Path::new(PROGRAM).is_file() {
        keelstone_programs::run("install", &["-m", "0755", PROGRAM, PROGRAM_DIR], "")?;
    }
    installation.write_keys().await?;
    remove_keys()?;
    if installation.founds() && kit.settings.plan.imported.is_some() {
        // Without the snapshot it would found an empty cluster.
        let words = files::restore_snapshot(&kit.settings.plan, kit.machine());
        print!("{}", keelstone_programs::run(PROGRAM, &Vec::from_iter(words.split(' ')), "")?);
    }
    unless_missing(fs::remove_file(SNAPSHOT))?;
    installation.start().await?;
    match installation.founds() {
        true => println!(
            "{} is started; it serves requests once a majority of the initial masters is running",
            kit.machine().name
        ),
        false => println!("{} runs", kit.machine().name),
    }
    Ok(())
}

/// The files of the directory that the administrator has changed. The others are written anew, from the cluster's settings.
fn edited(kit: &Kit) -> Result<BTreeMap<&'static str, String>, Failure> {
    let planned = files::of_machine(&kit.settings, kit.machine(), kit.role()).map_err(Failure::Usage)?;
    let differing = |(name, text)| Some((name, fs::read_to_string(name).ok().filter(|own| *own != text)?));
    Ok(planned.into_iter().filter_map(differing).collect())
}

/// A worker that has joined meanwhile may have the range that the directory has planned for this one.
fn check_pod_cidr(kit: &Kit, installation: &Installation<'_>, edited: &BTreeMap<&str, String>) -> Result<(), Failure> {
    let name = &kit.machine().name;
    let (Ok(planned), Ok(given)) = (kit.settings.plan.worker(name), installation.settings().plan.worker(name)) else {
        return Ok(());
    };
    let (planned, given) = (planned.pod_cidr.to_string(), given.pod_cidr.to_string());
    let has_planned = |file: &&str| edited.get(*file).is_some_and(|text| text.contains(&planned));
    match [AGENT_UNIT, POD_NETWORK].into_iter().find(has_planned).filter(|_| planned != given) {
        Some(file) => {
            Err(Failure::Failed(format!("{planned} belongs to another worker: replace it with {given} in {file}")))
        }
        None => Ok(()),
    }
}

/// The copied directory keeps no key.
fn remove_keys() -> Result<(), Failure> {
    unless_missing(fs::remove_dir_all("pki"))?;
    let files = files::KUBECONFIGS.into_iter().chain([KIT]);
    Ok(files.map(fs::remove_file).try_for_each(unless_missing)?)
}
