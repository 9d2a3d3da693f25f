//! `keelstone server` as the unit of `init`, `join` and `restore` starts it, with a bucket and shorter periods.

use std::{net::IpAddr, path::Path, sync::Arc, time::Duration};

use futures::FutureExt;
use keelstone_access::authn::TokenKeys;
use keelstone_apiserver::{ApiServerConfig, Encryption};
use keelstone_backup::archive::RecorderOptions;
use keelstone_checkers::Violation;
use keelstone_controllers::{
    AccountKey, ControllersConfig, node_ipam::PodRange, node_lifecycle::NodeLifecycleConfig, pod_gc::PodGcConfig,
};
use keelstone_engine::{MemEngine, MemOptions};
use keelstone_env::{Env, follow_files, unusable_file};
use keelstone_lifecycle::{
    Role,
    config::{ClusterConfig, KEYS, Section},
    layout::{BACKUP_DIR, ENCRYPTION},
    master::{ConfigOptions, MasterKeys},
    pki::Pki,
    plan::{API_PORT, STORE_CLIENT_PORT, STORE_PEER_PORT},
    record::Record,
    recovery::Trial,
};
use keelstone_master::{Election, Master, MasterConfig};
use keelstone_offsite::{Offsite, OffsiteOptions, Remote, Scratch, constants::TRIAL_INTERVAL};
use keelstone_scheduler::SchedulerConfig;
use keelstone_status::{Backup, Installation};
use keelstone_store_server::{InitialMember, StateFolder, StoreConfig, StoreServer, log_dir};
use tokio::sync::watch;

use super::{
    ROLLBACK,
    bucket::PREFIX,
    machine::{Machine, Unit},
    steps::settings::{JsonReader, config_file, own_section},
};

/// The directory of the engine, in a master's data directory.
pub const ENGINE: &str = "engine";
pub const UPLOAD_INTERVAL: Duration = Duration::from_secs(1);
const ELECTION: Election =
    Election { lease_s: 6, renew_deadline: Duration::from_secs(4), retry_period: Duration::from_secs(2) };
const NODE_GRACE: Duration = Duration::from_secs(15);
const POD_TOLERATION_S: i64 = 3;
/// Longer than any life cycle, with its jumps of the clocks.
const ROLLBACK_WINDOW: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
/// How often a master looks whether it should hold the virtual IP.
const CLAIM_INTERVAL: Duration = Duration::from_millis(500);

pub async fn serve(machine: &Machine, unit: &Unit) -> turmoil::Result {
    let (env, site) = (machine.env(), &machine.site);
    let (mut keys, is_previous) = (MasterKeys::installed(&env)?, machine.state().has_previous_release);
    if is_previous && keys.record.serial == 0 {
        keys.record = without_configuration(&keys.record)?;
    }
    keys.write_files(env.unix_time_s())?;
    let flags = keys.flags_at_start(&own_section(machine), &JsonReader);
    machine.state_mut().flags.clone_from(&flags);
    let encryption = keys.pki.read(ENCRYPTION)?;
    let mut config = config(machine, unit, &keys)?;
    config.api.encryption = Encryption::parse(&encryption)?;
    let files = keys.pki.secure_master(&mut config)?;
    let token_keys = token_keys(&env, &keys.pki)?;
    let mut options = keelstone_monitor::Options::new(&config);

    let state = StateFolder::new(env.clone(), Path::new(Role::Master.data_dir()).join(ENGINE), &config.store);
    let engine = state.open(|dir| MemEngine::open(env.clone(), dir, MemOptions { self_flush_one_in: 0 })).await?;
    let store = StoreServer::start(env.clone(), config.store.clone(), Arc::new(engine)).await?;
    let master = Master::start_following(keys.with_tunnels(&env), config, store, files).await?;
    master.api().follow_token_keys(token_keys.clone());
    let offsite = Arc::new(offsite(machine, &keys, &master));
    (options.installation, options.pki_dir) = (Installation::Init, Some(keys.pki.dir().to_owned()));
    options.settings.extend(flags_by_key(&flags));
    let (backup, encryption) = (Some(Path::new(BACKUP_DIR)), Some(encryption));
    let (records, configured) = if is_previous {
        let records = keys.start(&env, &master, backup, encryption).await?;
        (records.clone(), expect_no_configuration(machine, records).left_future())
    } else {
        let window = machine.state().rollback_window.unwrap_or(ROLLBACK_WINDOW);
        let own = ConfigOptions::new(Some(config_file()), Arc::new(JsonReader), flags, window);
        let configurator = keys.start_configured(&env, &master, backup, encryption, own).await?;
        let notices = configurator.notices();
        (options.notices, options.cluster_flags) = (Arc::new(move || notices.borrow().clone()), configurator.running());
        (configurator.records(), configurator.run().right_future())
    };
    options.token_keys = Some(token_keys);
    options.machines = Arc::new(move || Some(records.borrow().machine_names()));
    let (uploads, clock) = (Arc::clone(&offsite), env.clone());
    options.upload = Arc::new(move || Some(upload(&clock, &uploads)));
    let _monitor = keelstone_monitor::start(&env, options, &master).await;
    state.discard_damaged().await;
    tokio::select! {
        biased;
        why = master.store().ended() => Err(why.into()),
        ended = site.members.follow(machine.name(), master.store(), &site.shared) => ended,
        () = offsite.run(std::future::pending()) => Ok(()),
        () = configured => Ok(()),
        () = hold(machine, &master, unit.settings.virtual_ip) => Ok(()),
    }
}

/// As the previous release would have founded the cluster.
fn without_configuration(record: &Record) -> serde_json::Result<Record> {
    let mut fields: serde_json::Map<_, _> = serde_json::from_slice(&record.to_json())?;
    fields.remove("configuration");
    serde_json::from_value(fields.into())
}

/// A master of the previous release would drop it with its next write.
async fn expect_no_configuration(machine: &Machine, mut records: watch::Receiver<Record>) {
    if let Ok(record) = records.wait_for(|record| record.config() != ClusterConfig::default()).await {
        let story = format!("{} runs the previous release, and the record has {:?}", machine.name(), record.config());
        machine.site.shared.violated(Violation::new(ROLLBACK, story));
    }
    std::future::pending().await
}

/// The cluster's flags change nothing in a simulated master but the values that masters compare.
fn flags_by_key(flags: &Section) -> impl Iterator<Item = (String, String)> + '_ {
    KEYS.iter().map(|(key, _)| ((*key).to_owned(), flags.get(*key).map(|words| words.join(" ")).unwrap_or_default()))
}

fn config(machine: &Machine, unit: &Unit, keys: &MasterKeys) -> turmoil::Result<MasterConfig> {
    let (own, plan) = (&unit.who.machine, &unit.settings.plan);
    let founders = plan.masters.iter().filter(|master| !plan.founds(own) || plan.founds(master));
    let member = |master: &keelstone_lifecycle::plan::Machine| InitialMember {
        name: master.name.clone(),
        peer_url: format!("https://{}", master.at(STORE_PEER_PORT)),
    };
    let data_dir = log_dir(&machine.env(), Path::new(Role::Master.data_dir()));
    let mut store = StoreConfig::new(&own.name, founders.map(member).collect(), data_dir);
    let others = || keys.record.settings.plan.masters.iter().filter(|master| master.address != own.address);
    store.witnesses = others().map(|master| master.at(STORE_PEER_PORT)).collect();
    (store.bootstrap, store.listen_client) = (plan.founds(own), own.at(STORE_CLIENT_PORT));
    (store.backup, store.limits) = (Some(RecorderOptions::new(BACKUP_DIR)), machine.site.plan.knobs.limits());

    let mut api = ApiServerConfig::new(&own.name, &keys.pki.read("sa.key")?);
    api.service_account_old_keys.push(keys.pki.read("sa.pub")?);
    (api.listen, api.advertise_host) = (Some(own.at(API_PORT)), own.address.to_string());
    api.admission.not_ready_toleration_s = POD_TOLERATION_S;
    api.admission.unreachable_toleration_s = POD_TOLERATION_S;
    if machine.state().has_wrong_setting {
        api.service_account_issuer = "https://elsewhere.example".into();
    }
    let controllers = ControllersConfig {
        node_lifecycle: NodeLifecycleConfig { grace_period: NODE_GRACE, ..NodeLifecycleConfig::default() },
        pod_gc: PodGcConfig {
            period: Duration::from_secs(3),
            quarantine: Duration::from_secs(3),
            ..PodGcConfig::default()
        },
        account_key: Some(AccountKey(api.service_account_key.clone())),
        pod_ranges: vec![PodRange::new(plan.cluster_cidr, 24)?],
        ..ControllersConfig::default()
    };
    Ok(MasterConfig {
        store,
        api,
        masters: std::iter::once(own).chain(others()).map(|master| master.at(API_PORT)).collect(),
        scheduler_tls: None,
        controllers_tls: None,
        election: ELECTION,
        scheduler: SchedulerConfig::default(),
        controllers,
    })
}

fn token_keys(env: &Env, pki: &Pki) -> std::io::Result<watch::Receiver<Arc<TokenKeys>>> {
    let (signing, public) = (pki.path("sa.key"), pki.path("sa.pub"));
    follow_files(env, vec![signing.clone(), public.clone()], move |contents| {
        let mut keys = TokenKeys::from_pem(contents.text(&signing)?).map_err(|why| unusable_file(&signing, why))?;
        keys.accept_also(contents.text(&public)?).map_err(|why| unusable_file(&public, why))?;
        Ok(Arc::new(keys))
    })
}

fn offsite(machine: &Machine, keys: &MasterKeys, master: &Master) -> Offsite {
    let env = machine.env();
    let remote = Remote::new(&env, machine.site.bucket.clone(), PREFIX, keys.seal.key().clone());
    let options = OffsiteOptions {
        name: keys.machine.name.clone(),
        cluster_id: master.store().cluster_id(),
        backup: RecorderOptions::new(BACKUP_DIR),
        upload_interval: UPLOAD_INTERVAL,
        trial_interval: TRIAL_INTERVAL,
        scratch: Scratch {
            dir: Path::new(BACKUP_DIR).join("trial"),
            engine: |_| Ok(Arc::new(MemEngine::volatile())),
            free_bytes: |_| None,
        },
    };
    let remote = remote.with_trial_check(Arc::new(Trial::new(&env, vec![keys.seal.clone()])));
    let raft = master.store().raft().clone();
    let masters = move || raft.status().members.values().map(|member| member.name.clone()).collect();
    Offsite::new(remote, Arc::clone(master.store().mvcc()), options).with_masters(masters)
}

fn upload(env: &Env, offsite: &Offsite) -> Backup {
    let (status, now_s) = (offsite.status(), env.unix_time_s().unsigned_abs());
    Backup {
        age_seconds: (status.complete_unix_ms > 0).then(|| now_s.saturating_sub(status.complete_unix_ms / 1_000)),
        error: status.error.or(status.trial_error),
    }
}

/// The model of the virtual IP: the store's leader takes it, and any master while nobody holds it.
async fn hold(machine: &Machine, master: &Master, virtual_ip: Option<IpAddr>) {
    let Some(address) = virtual_ip else { return std::future::pending().await };
    loop {
        if master.store().raft().status().is_leader() || machine.site.lan.host_at(address).is_none() {
            machine.site.lan.float(address, machine.name());
        }
        tokio::time::sleep(CLAIM_INTERVAL).await;
    }
}
