use std::{io::ErrorKind, net::IpAddr, time::Duration};

use clap::Args;
use keelstone_env::Env;
use tokio::time::timeout;

use super::token::print_join_lines;
use crate::{
    cluster::{
        identity::{Identity, MachineFlags},
        install::{wait_for_master, Units},
        master::{MasterKeys, ADMIN_KUBECONFIG},
        new_secret,
        record::{Record, Settings},
        store::{Seal, RECORD, RECOVERY_KEY},
    },
    commands::duration,
    host::{self, main_pid, Role, CONFIG_DIR, SERVER_UNIT},
    machines::{self, plan, NetworkFlags},
    pki::DAY_S,
    Failure,
};

/// How long a machine of the same network may take to answer.
const NEIGHBOUR_TIME_MAX: Duration = Duration::from_millis(250);
const LIFETIME_S: std::ops::RangeInclusive<i64> = 15..=365 * DAY_S;

#[derive(Args)]
pub struct InitArguments {
    #[command(flatten)]
    machine: MachineFlags,
    /// A free address of the masters' network, which one of them holds for the API (docs/guides/api-address.md).
    #[arg(long, value_parser = crate::virtual_ip::parse)]
    virtual_ip: Option<IpAddr>,
    #[command(flatten)]
    network: NetworkFlags,
    /// How long certificates last, up to a year. Machines renew theirs after two thirds of that time.
    #[arg(long, default_value = "8760h", value_parser = lifetime_s)]
    certificate_lifetime: i64,
}

fn lifetime_s(text: &str) -> Result<i64, String> {
    let seconds = duration(text).map(|lifetime: Duration| i64::try_from(lifetime.as_secs()).unwrap_or(i64::MAX))?;
    LIFETIME_S.contains(&seconds).then_some(seconds).ok_or_else(|| "not between 15s and 8760h".to_owned())
}

pub async fn run(arguments: InitArguments) -> Result<(), Failure> {
    let _lock = host::lock()?;
    let who = arguments.machine.identity(Role::Master, "init".into(), None)?;
    let request = plan::PlanRequest { masters: vec![who.machine.clone()], ..arguments.network.request() };
    let plan = plan::join(None, request).map_err(Failure::Usage)?.plan;
    let (virtual_ip, certificate_lifetime_s) = (arguments.virtual_ip, arguments.certificate_lifetime);
    let founding = Settings { plan, virtual_ip, certificate_lifetime_s };
    let now = Env::os().unix_time_s();
    let new = Record::new(founding.clone(), &who, machines::new_encryption(), now)?;
    let known = Role::Master.pki_dir().join(RECORD).exists().then(MasterKeys::installed).transpose()?;
    match (&known, virtual_ip) {
        (Some(known), _) => check_unchanged(&known.record.settings, &new.settings, &who)?,
        (None, Some(address)) => check_is_free(address).await?,
        (None, None) => {}
    }
    // The serial tells whether the record has ever been in a store. From then on, an empty disk must not found a cluster.
    let founded = known.as_ref().map(|known| &known.record).filter(|record| record.serial > 0);
    let units = Units::new(founded.map_or(&founding, |record| &record.settings), &who)?;
    units.check(&arguments.machine.ignore, None).await?;
    let keys = match known {
        Some(known) if main_pid(SERVER_UNIT).is_some() => known,
        Some(known) => known.write_files(now).map(|_| known)?,
        None => MasterKeys::create(&who, Seal::new(new_secret() + "\n")?, new)?,
    };
    units.start()?;
    wait_for_master(&keys).await?;
    Units::new(&keys.record.settings, &who)?.write()?;
    println!("\n{} runs: kubectl --kubeconfig {CONFIG_DIR}/{ADMIN_KUBECONFIG} get nodes", who.machine.name);
    println!("Copy {} to a safe place: no backup can be restored without it.", keys.pki.path(RECOVERY_KEY).display());
    print_join_lines(&keys).await
}

/// A repetition that quietly kept the old settings would mislead.
fn check_unchanged(known: &Settings, new: &Settings, who: &Identity) -> Result<(), Failure> {
    let mut known = known.clone();
    (known.plan.masters, known.plan.nodes) = (vec![who.machine.clone()], Vec::new());
    match known == *new {
        true => Ok(()),
        false => Err(Failure::Usage(
            "`keelstone init` has run here with other flags: repeat it with those, or run `keelstone reset` first"
                .into(),
        )),
    }
}

/// The new cluster would take the address from whoever has it.
async fn check_is_free(address: IpAddr) -> Result<(), Failure> {
    let (env, host) = (Env::os(), address.to_string());
    match timeout(NEIGHBOUR_TIME_MAX, env.net().connect(&host, plan::API_PORT)).await {
        Ok(Err(error)) if error.kind() != ErrorKind::ConnectionRefused => Ok(()),
        Err(_) => Ok(()),
        Ok(_) => Err(Failure::Usage(format!(
            "--virtual-ip {address} is in use: choose a free address, or use `keelstone join` if it is your cluster's"
        ))),
    }
}
