use std::{
    future::Future,
    net::ToSocketAddrs,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use keelstone_env::{ClientTls, Env};
use keelstone_store_server::has_log;
use tokio::time::{sleep, Instant};

use crate::{
    cluster::{
        identity::{Identity, MachineFlags},
        install::{wait_for_master, Units},
        keys::ca_hashes,
        master::MasterKeys,
        protocol::{call, Call, Welcome},
        record::{Record, Settings},
        store::Seal,
        worker::WorkerKeys,
        Error, JOIN_PORT, RETRY_PAUSE,
    },
    commands::store::log_dir,
    host::{self, Role, POD_NETWORK, SERVER_UNIT},
    machines::{
        files::{self, MASTER_DATA},
        plan::{API_PORT, STORE_PEER_PORT},
    },
    pki::Pki,
    preflight, skew, Failure,
};

/// How long a step is tried again, while masters elect a leader or admit another master.
const RETRY_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Args)]
pub struct JoinArguments {
    /// The address or name of a master, or the cluster's virtual IP.
    host: String,
    /// Joins as a master, not as a worker.
    #[arg(long)]
    master: bool,
    /// The token that `keelstone init` or `keelstone token` has printed.
    #[arg(long, env = "KEELSTONE_TOKEN", hide_env_values = true)]
    token: String,
    /// The hash of the cluster's authority, printed with the token. The token goes only to a master that has it.
    #[arg(long, value_name = "sha256:HEX")]
    ca_hash: String,
    #[command(flatten)]
    machine: MachineFlags,
    /// A directory of image archives (*.tar) to import into containerd, for a worker without a registry.
    #[arg(long, value_name = "DIR", conflicts_with = "master")]
    images: Option<PathBuf>,
}

pub async fn run(arguments: JoinArguments) -> Result<(), Failure> {
    let _lock = host::lock()?;
    let JoinArguments { host, machine, images, .. } = &arguments;
    if let Some(images) = images.as_ref().filter(|images| !images.is_dir()) {
        return Err(Failure::Usage(format!("--images: {} is not a directory", images.display())));
    }
    let role = if arguments.master { Role::Master } else { Role::Worker };
    let peer = (host.as_str(), JOIN_PORT).to_socket_addrs().map(|mut addresses| addresses.next());
    let peer = peer.map_err(|_| Failure::Usage(format!("{host} is no address and no known name; it takes no port")))?;
    let who = machine.identity(role, "join".into(), peer)?;
    let authority = authority(host, &arguments.ca_hash).await?;
    let worker = WorkerKeys::new(Pki::at(&role.pki_dir()), who.clone());
    let has_joined = if role == Role::Master { has_data()? } else { worker.has_joined() };
    // What a removed machine has kept must not come back, and not into another cluster.
    let token = (!has_joined).then(|| arguments.token.trim().to_owned());
    let check = Call::Check { who: who.clone(), token: token.clone() };
    let settings: Settings = retry(|| call(host, Some(&authority), &check)).await?;
    let units = Units::new(&settings, &who)?;
    if !units.ignore_version_skew()? {
        check_skew(&who, &settings, &authority, machine.ignore.contains(&preflight::Check::Versions)).await?;
    }
    let cni_dir = units.check(&machine.ignore, images.clone()).await?;
    // Before the masters hear of the machine, so that a repetition is known to be the same one.
    who.write()?;
    let join = Call::Join { who: who.clone(), token };
    let welcome: Welcome = retry(|| call(host, Some(&authority), &join)).await?;
    let units = Units::new(&welcome.settings, &who)?;
    if let Some((record, recovery_key)) = welcome.keys {
        let keys = if has_joined { MasterKeys::installed()? } else { add_member(&who, record, recovery_key).await? };
        units.start()?;
        wait_for_master(&keys).await?;
    } else {
        retry(|| worker.sync(host, &authority, 0, String::new())).await?;
        if let Some(dir) = cni_dir {
            let own = welcome.settings.plan.worker(&who.machine.name).map_err(Failure::Failed)?;
            preflight::put(&dir.join(POD_NETWORK), &files::pod_network(own.pod_cidr))?;
        }
        units.start()?;
        units.wait_for_agent().await?;
    }
    println!("{} has joined as a {role}", who.machine.name);
    let masters = welcome.settings.plan.masters.len();
    if role == Role::Master && masters.is_multiple_of(2) {
        println!("{masters} masters survive no more losses than {}: let one more join", masters - 1);
    }
    Ok(())
}

/// The one of the host's authorities that has this hash.
async fn authority(host: &str, hash: &str) -> Result<String, Failure> {
    let bundle: String = retry(|| call(host, None, &Call::Authorities)).await?;
    let found = ca_hashes(&bundle).into_iter().find(|(own, _)| own.eq_ignore_ascii_case(hash.trim()));
    found.map(|(_, certificate)| certificate).ok_or_else(|| {
        Failure::Failed(format!(
            "{host} has another authority than --ca-hash says: it is another cluster, or its certificates were rotated; \
             `keelstone token` on a master prints a new line"
        ))
    })
}

/// The preflight checks cannot ask the masters yet, and the unit would refuse only after the machine is admitted.
async fn check_skew(who: &Identity, settings: &Settings, authority: &str, is_ignored: bool) -> Result<(), Failure> {
    let others = settings.plan.masters.iter().filter(|master| **master != who.machine);
    let masters: Vec<String> = others.map(|master| master.at(API_PORT)).collect();
    let tls = Some(ClientTls { ca: authority.to_owned(), ..ClientTls::default() });
    let machine = skew::Machine { role: who.role, folder: Path::new(who.role.data_dir()), masters: &masters, tls };
    match machine.ask(skew::ANSWER_TIME_MAX).await?.breach() {
        Some(breach) if breach.refuses_start => {
            let (text, file) = (breach.text, crate::config::DEFAULT_PATH);
            Err(Failure::Failed(format!("{text}, or set `ignore-version-skew: true` in {file}")))
        }
        Some(breach) if !is_ignored => Err(Failure::Failed(format!("{}, or pass --ignore versions", breach.text))),
        _ => Ok(()),
    }
}

pub(super) fn has_data() -> Result<bool, Failure> {
    let env = Env::os();
    Ok(has_log(&env, &log_dir(&env, Path::new(MASTER_DATA)))?)
}

/// Writes the keys of a master without data, and makes room for it in the store: as a learner, until it has the data.
async fn add_member(who: &Identity, record: Record, recovery_key: String) -> Result<MasterKeys, Failure> {
    if host::installed(SERVER_UNIT)?.is_some() {
        host::systemctl(&["stop", SERVER_UNIT])?;
        // After a reboot the unit starts by itself, and may have joined meanwhile.
        if has_data()? {
            return MasterKeys::installed();
        }
    }
    let keys = MasterKeys::create(who, Seal::new(recovery_key)?, record)?;
    let (name, url) = (&who.machine.name, format!("https://{}", who.machine.at(STORE_PEER_PORT)));
    let members = keys.members(name)?;
    let refused = |error| {
        Error::Unavailable(format!(
            "the store takes no member now ({error}): if a master is lost or its join was broken off, `keelstone remove` it"
        ))
    };
    retry(|| async { members.join(name, &url).await.map_err(refused) }).await?;
    Ok(keys)
}

async fn retry<T, F: Future<Output = Result<T, Error>>>(attempt: impl Fn() -> F) -> Result<T, Error> {
    let (start, mut last) = (Instant::now(), String::new());
    loop {
        match attempt().await {
            Err(Error::Unavailable(why)) if start.elapsed() < RETRY_TIME_MAX => {
                if why != last {
                    eprintln!("{why}; trying again");
                }
                last = why;
                sleep(RETRY_PAUSE).await;
            }
            done => return done,
        }
    }
}
