use std::{io::ErrorKind, net::IpAddr, time::Duration};

use keelstone_env::Env;
use tokio::time::timeout;

use super::{
    installation::{Wanted, has_data, keys_of, known, move_master, occupied},
    wait,
};
use crate::{
    Error, Host, Identity, Role, encryption,
    master::MasterKeys,
    new_secret,
    plan::{self, PlanRequest},
    record::{
        Record, Settings,
        store::{RECORD, Seal},
    },
};

const COMMAND: &str = "init";
/// A move needs none of the cluster's flags, and works on any master. So must its repetition, which may find the move complete.
const MOVE_COMMAND: &str = "init --address";
/// How long a machine of the same network may take to answer.
const NEIGHBOUR_TIME_MAX: Duration = Duration::from_millis(250);

/// Makes this machine the first master of a new cluster with the settings of `network`. On a master that has been given
/// another address, it restarts the master there.
pub async fn init(
    host: &dyn Host,
    wanted: &Wanted,
    network: PlanRequest,
    virtual_ip: Option<IpAddr>,
    certificate_lifetime_s: i64,
) -> Result<MasterKeys, Error> {
    let (env, known) = (host.env(), known(host, Role::Master)?);
    let machine = wanted.machine(host, known.as_ref())?;
    let has_flags = network != PlanRequest::default() || virtual_ip.is_some();
    let plan = plan::join(None, PlanRequest { masters: vec![machine.clone()], ..network }).map_err(Error::Usage)?.plan;
    let founding = Settings::new(plan, virtual_ip, certificate_lifetime_s);
    let installed = keys_of(host, Role::Master).has(RECORD).then(|| MasterKeys::installed(env)).transpose()?;
    if let Some((known, installed)) = known.as_ref().zip(installed.as_ref()) {
        let has_moved = known.machine != machine || installed.has_moved();
        let moves = has_moved && known.machine.name == machine.name && has_data(env)?;
        let is_repeated = [COMMAND, MOVE_COMMAND].contains(&known.command.as_str()) && known.machine == machine;
        if !moves && !is_repeated {
            return Err(occupied(
                Role::Master,
                &format!("already, {} by `keelstone {}`", known.machine.name, known.command),
            ));
        }
        if has_flags || (!moves && known.command != MOVE_COMMAND) {
            check_unchanged(&installed.record.settings, &founding)?;
        }
        if moves {
            return move_master(host, &Identity { command: MOVE_COMMAND.into(), ..known.clone() }, machine).await;
        }
    } else if let Some(address) = virtual_ip {
        check_is_free(env, address).await?;
    }
    let who = known
        .filter(|_| installed.is_some())
        .unwrap_or_else(|| Identity::new(machine, Role::Master, COMMAND, env.random()));
    // The serial tells whether the record has ever been in a store. From then on, an empty disk must not found a cluster.
    let founded = installed.as_ref().map(|installed| &installed.record).filter(|record| record.serial > 0);
    let settings = founded.map_or(founding, |record| record.settings.clone());
    let keys = match installed {
        Some(keys) => {
            host.check(&settings, &who, None).await?;
            if host.process(Role::Master).is_none() {
                keys.write_files(env.unix_time_s())?;
            }
            keys
        }
        None => create_keys(host, &settings, &who).await?,
    };
    host.install(&settings, &who)?;
    host.start(Role::Master)?;
    wait::for_master(host, &keys).await?;
    host.install(&keys.record.settings, &who)?;
    Ok(keys)
}

/// Checks that the machine can found a cluster, and writes that cluster's keys.
async fn create_keys(host: &dyn Host, settings: &Settings, who: &Identity) -> Result<MasterKeys, Error> {
    let (env, random) = (host.env(), host.env().random());
    let record = Record::new(settings.clone(), who, encryption::generate(random), random, env.unix_time_s())?;
    if has_data(env)? {
        return Err(occupied(Role::Master, "already"));
    }
    host.check(settings, who, None).await?;
    MasterKeys::create(env, &Role::Master.pki_dir(), who, Seal::new(new_secret(random) + "\n")?, record)
}

/// A repetition that quietly kept the old settings would mislead.
fn check_unchanged(known: &Settings, new: &Settings) -> Result<(), Error> {
    let mut known = Settings { added_names: new.added_names.clone(), ..known.clone() };
    (known.plan.masters, known.plan.nodes, known.plan.masters_changed) = (new.plan.masters.clone(), Vec::new(), false);
    match known == *new {
        true => Ok(()),
        false => Err(Error::Usage(
            "`keelstone init` has already run here with different flags, which cannot be changed: repeat it with the \
             original flags. To add a name for the API, run `keelstone certs names --add NAME`"
                .into(),
        )),
    }
}

/// The new cluster would take the address from whoever has it.
async fn check_is_free(env: &Env, address: IpAddr) -> Result<(), Error> {
    match timeout(NEIGHBOUR_TIME_MAX, env.net().connect(&address.to_string(), plan::API_PORT)).await {
        Ok(Err(error)) if error.kind() != ErrorKind::ConnectionRefused => Ok(()),
        Err(_) => Ok(()),
        Ok(_) => Err(Error::Usage(format!(
            "--virtual-ip {address} is in use: choose a free address, or use `keelstone join` if it is your cluster's"
        ))),
    }
}
