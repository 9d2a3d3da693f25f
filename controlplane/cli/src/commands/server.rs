use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use keelstone_backup::{archive::RecorderOptions, constants::FULLS_KEPT};
use keelstone_client::{Client, TcpOptions};
use keelstone_controllers::{AccountKey, ControllersConfig, node_lifecycle::NodeLifecycleConfig};
use keelstone_engine_rocks::RocksOptions;
use keelstone_env::Env;
use keelstone_lifecycle::{
    Role,
    master::{ConfigOptions, MasterKeys},
    pki::Pki,
    recovery::Trial,
};
use keelstone_local as up;
use keelstone_master::{Election, Master, MasterConfig, MasterError, MasterOptions};
use keelstone_store_server::{StoreConfig, StoreServer, Timing, flags::election_timing};

use super::{
    access::AccessArguments,
    admission,
    apiserver::KubeletArguments,
    asked_to_stop,
    audit::AuditArguments,
    duration, encryption, heading,
    leading::scheduler_config,
    load_balancer::LoadBalancerArguments,
    node_ipam::NodeIpamArguments,
    node_services::{check_encryption, pod_routes},
    perturbation, stop_within,
    store::{initial_members, log_dir, open_state},
    store_ended,
    tokens::TokenArguments,
};
use crate::{
    config::{Flags, cluster::Reader},
    failure::Failure,
    skew,
    status::{monitor, settings},
};

/// A master's engine keeps less in memory than that of a store by itself: the watch caches have every object.
const ENGINE_CACHE_BYTES: usize = 16 << 20;
/// A store above its quota also refuses the write that would raise the quota, so a mistyped unit must not pass.
const QUOTA_BYTES_MIN: u64 = 64 << 20;

#[derive(Args)]
#[command(mut_args = super::hardened::with_default)]
pub struct ServerArguments {
    #[command(flatten)]
    config: crate::config::ConfigArgument,
    /// This master's name; one of --initial-cluster.
    #[arg(long)]
    name: String,
    /// The master's data directory.
    #[arg(long)]
    data_dir: PathBuf,
    /// The directory with ca.crt, ca.key (for masters that sign certificates), store-ca.crt, sa.key, NAME.crt/.key,
    /// NAME-store.crt/.key, kubelet-client.crt/.key, scheduler.crt/.key, controller-manager.crt/.key, and optionally
    /// front-proxy-ca.crt, front-proxy-client.crt/.key.
    #[arg(long)]
    pki_dir: PathBuf,
    /// The API server's listen address, as host:port.
    #[arg(long, default_value = "127.0.0.1:6443", help_heading = heading::API)]
    listen: String,
    /// The IP address to listen on, instead of the host of --listen, which is still advertised to clients. Use 0.0.0.0
    /// or :: for all of the machine's addresses, including one that kube-vip adds.
    #[arg(long, value_name = "ADDRESS", help_heading = heading::API)]
    bind_address: Option<std::net::IpAddr>,
    /// The address at which clients reach this API server [default: that of --listen].
    #[arg(long, help_heading = heading::API)]
    advertise_address: Option<String>,
    /// An unused IP address on the masters' network. One master at a time also serves the API on it
    /// (docs/guides/api-address.md); the same on all masters.
    #[arg(long, value_name = "ADDRESS", value_parser = keelstone_virtual_ip::parse, help_heading = heading::API)]
    virtual_ip: Option<std::net::IpAddr>,
    /// The listen address for etcd clients, as host:port.
    #[arg(long, default_value = "127.0.0.1:2379", help_heading = heading::STORE)]
    listen_store_client: String,
    /// The members of the store with their peer addresses: name=host:port,...
    #[arg(long, help_heading = heading::STORE)]
    initial_cluster: String,
    /// 'existing' for a master that joins a running cluster or replaces a dead one; read only at the first start.
    #[arg(long, default_value = "new", value_parser = ["new", "existing"], help_heading = heading::STORE)]
    initial_cluster_state: String,
    /// The minimum interval between heartbeats of the store's leader, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = millis(Timing::default().heartbeat))]
    #[arg(help_heading = heading::STORE)]
    heartbeat_interval: u64,
    /// The minimum time before an unresponsive store leader is replaced, in milliseconds. It grows automatically on
    /// slow disks and networks, and `keelstone status` reports those whose latency reaches a third of it.
    #[arg(long, value_name = "MS", default_value_t = millis(Timing::default().election_timeout()))]
    #[arg(help_heading = heading::STORE)]
    election_timeout: u64,
    /// Compaction keeps revisions that are younger than this, such as 1h30m; the same on all masters.
    #[arg(long, value_parser = duration, help_heading = heading::STORE)]
    history_retention: Option<Duration>,
    /// The size of the store beyond which writes are refused, as bytes or as a quantity such as 16Gi [default: 8Gi].
    #[arg(long, value_parser = quota, value_name = "BYTES", help_heading = heading::STORE)]
    quota_backend_bytes: Option<u64>,
    /// The directory for this master's continuous backup of the store.
    #[arg(long, help_heading = heading::BACKUP)]
    backup_dir: Option<PathBuf>,
    /// The number of full backups to keep in --backup-dir.
    #[arg(long, default_value_t = FULLS_KEPT, help_heading = heading::BACKUP)]
    backup_keep: usize,
    #[command(flatten, next_help_heading = heading::BACKUP)]
    offsite: super::backup::OffsiteArguments,
    /// All masters' API servers, host:port,...; the scheduler and the controllers fail over among them.
    #[arg(long, value_delimiter = ',', help_heading = heading::API)]
    masters: Vec<String>,
    /// The CIDR of Service cluster IPs. For a dual-stack cluster, give an IPv4 and an IPv6 CIDR, separated by a comma.
    #[arg(long, default_value = "10.96.0.0/16", help_heading = heading::NETWORK)]
    service_cluster_ip_range: String,
    /// The port range of NodePort Services, inclusive.
    #[arg(long, default_value = "30000-32767", value_parser = super::port_range, help_heading = heading::NETWORK)]
    service_node_port_range: (u16, u16),
    #[command(flatten, next_help_heading = heading::NETWORK)]
    load_balancer: LoadBalancerArguments,
    #[command(flatten, next_help_heading = heading::NETWORK)]
    node_ipam: NodeIpamArguments,
    #[command(flatten, next_help_heading = heading::CONTROLLERS)]
    selection: super::selection::SelectionArguments,
    #[command(flatten, next_help_heading = heading::CONTROLLERS)]
    manifests: super::manifests::ManifestsArguments,
    /// A KubeSchedulerConfiguration with the scheduler's profiles (docs/concepts/controllers.md); the same on all
    /// masters.
    #[arg(long, help_heading = heading::CONTROLLERS)]
    scheduler_config: Option<PathBuf>,
    /// How long a node may send no heartbeat before it is marked NotReady, in seconds.
    #[arg(long, default_value_t = 50, help_heading = heading::CONTROLLERS)]
    node_monitor_grace_period_s: u64,
    /// The interval between checks of the nodes' heartbeats, in seconds.
    #[arg(long, default_value_t = 5, help_heading = heading::CONTROLLERS)]
    node_monitor_period_s: u64,
    /// The default toleration of pods for a node that is not ready or unreachable, in seconds; then they are evicted.
    #[arg(long, default_value_t = 300, help_heading = heading::CONTROLLERS)]
    default_toleration_s: u64,
    /// The lease duration in the leader election of the scheduler and the controllers, in seconds.
    #[arg(long, default_value_t = 15, help_heading = heading::CONTROLLERS)]
    leader_elect_lease_s: u32,
    /// The timeout of one lease renewal, in seconds.
    #[arg(long, default_value_t = 10, help_heading = heading::CONTROLLERS)]
    leader_elect_renew_deadline_s: u64,
    /// The interval between attempts to acquire or renew the lease, in seconds; up to twice that after a renewal.
    #[arg(long, default_value_t = 2, help_heading = heading::CONTROLLERS)]
    leader_elect_retry_s: u64,
    /// An AdmissionConfiguration file, as for kube-apiserver (docs/guides/pod-security.md).
    #[arg(long, help_heading = heading::ADMISSION)]
    admission_control_config_file: Option<PathBuf>,
    #[command(flatten, next_help_heading = heading::AUTHENTICATION)]
    access: AccessArguments,
    #[command(flatten, next_help_heading = heading::TOKENS)]
    tokens: TokenArguments,
    #[command(flatten, next_help_heading = heading::NETWORK)]
    kubelets: KubeletArguments,
    /// An EncryptionConfiguration file for encryption at rest (docs/guides/encryption.md); the same on all masters.
    #[arg(long, help_heading = heading::STORE)]
    encryption_provider_config: Option<PathBuf>,
    /// Maintains routes to the pod CIDRs of all nodes, so that the master reaches webhooks and aggregated API servers
    /// in pods: direct on a shared link, otherwise through VXLAN (docs/guides/networks.md).
    #[arg(long, help_heading = heading::NETWORK)]
    pod_routes: bool,
    /// Sends all traffic of --pod-routes through WireGuard, and blocks it where that is not possible; the same on all
    /// machines.
    #[arg(long, help_heading = heading::NETWORK)]
    pod_network_encryption: bool,
    /// Sends all traffic of --pod-routes through VXLAN, also on a shared link; the same on all machines.
    #[arg(long, help_heading = heading::NETWORK)]
    pod_network_vxlan: bool,
    #[command(flatten, next_help_heading = heading::AUDIT_LOG)]
    audit: AuditArguments,
    #[command(flatten)]
    profile: super::hardened::HardenedArgument,
    #[command(flatten)]
    tls: super::tls::TlsArguments,
    /// A plan of faults to inject into the API requests of selected users (docs/guides/faults.md).
    #[arg(long, help_heading = heading::TESTING)]
    perturbation: Option<PathBuf>,
    /// The directory of `keelstone up`. This master applies the faults that are listed there.
    #[arg(long, hide = true)]
    faults_of: Option<PathBuf>,
    #[command(flatten, next_help_heading = None)]
    skew: skew::SkewArguments,
    /// How long after the last master's upgrade the cluster can go back to the previous release. Then the upgrade is
    /// finalized automatically (docs/guides/upgrade.md).
    #[arg(long, default_value = "168h", value_parser = duration)]
    rollback_window: Duration,
}

pub async fn run(mut arguments: ServerArguments, flags: &Flags) -> Result<(), Failure> {
    let joined = MasterKeys::open(&Env::os(), &arguments.pki_dir)?;
    if let Some(keys) = &joined {
        keys.write_files(Env::os().unix_time_s())?;
        // Masters have come and gone since the unit was written.
        arguments.masters = keys.masters();
    }
    let pki = super::pki(&arguments.pki_dir);
    if arguments.profile.hardened {
        arguments.audit.turn_on(super::hardened::AUDIT_POLICY, &arguments.data_dir.join("audit/audit.log"));
    }
    let (mut config, master_options) = config(&arguments, &pki)?;
    let mut files = pki.secure_master(&mut config)?;
    files.controller_keys.account_key = Some(arguments.tokens.signing_key_file(&pki));
    let offsite = arguments.offsite.prepare(config.store.backup.as_ref(), &arguments.pki_dir).await?;
    let offsite = match &joined {
        Some(keys) => {
            offsite.map(|offsite| offsite.with_trial_check(Arc::new(Trial::new(&Env::os(), vec![keys.seal.clone()]))))
        }
        None => offsite,
    };
    // The first is its own.
    let (others, tls) = (&config.masters[1..], config.scheduler_tls.clone());
    let machine = skew::Machine { role: Role::Master, folder: &arguments.data_dir, masters: others, tls };
    machine.check_start(&arguments.skew).await?;
    let (env, faults) = up::fault::follow(arguments.tls.env(), arguments.faults_of.as_deref(), &arguments.name)?;
    let token_keys = arguments.tokens.follow(&env, &pki)?;
    let bound = config.api.listen.clone().unwrap_or_default();
    let open = |address| keelstone_virtual_ip::VirtualIp::open(&env, address, &bound, &arguments.masters);
    let mut virtual_ip = arguments.virtual_ip.map(open).transpose().map_err(Failure::Usage)?;
    let api_env = virtual_ip.as_ref().map_or_else(|| env.clone(), |address| address.listening());
    let api_env = joined.as_ref().map(|keys| keys.with_tunnels(&api_env)).unwrap_or(api_env);
    let options = RocksOptions { cache_bytes: ENGINE_CACHE_BYTES, ..RocksOptions::default() };
    let (state, engine) = open_state(&env, &arguments.data_dir, &config.store, options).await?;
    let nodes = config.scheduler_tls.clone().filter(|_| arguments.pod_routes);
    let masters = config.masters.clone();
    let mut monitoring = monitor::options(&config, &arguments.data_dir, &arguments.pki_dir, faults);
    monitoring.settings.extend(shared_flags(&arguments, &config));
    monitoring.followed_settings = Arc::new(arguments.manifests.shared_with(arguments.access.shared_files()));
    monitoring.token_keys = Some(token_keys.clone());
    let store = store_threads()?.spawn(StoreServer::start(env.clone(), config.store.clone(), engine)).await?;
    let store = store.map_err(MasterError::Store)?;
    let master = Master::start_with(api_env, config, store, files.clone(), master_options).await?;
    arguments.kubelets.apply(master.api())?;
    master.api().follow_token_keys(token_keys);
    master.api().show_flags(flags.values("server"));
    if let Some(tls) = nodes {
        let options = TcpOptions::new(masters).tls(tls);
        let pinned = master.pin(options.cluster.clone());
        let client = Client::tcp(&env.with_tls_files(files.scheduler.as_ref()), options)?.named("keelstone-routes");
        let own = master.api().address().and_then(|address| address.parse::<SocketAddr>().ok());
        let advertised = arguments.advertise_address.as_ref().and_then(|address| address.parse().ok());
        let own = advertised.into_iter().chain(arguments.listen.parse().ok().or(own).map(|own| own.ip()));
        let own = own.filter(|own: &std::net::IpAddr| !own.is_unspecified()).collect();
        let routes = keelstone_proxy::routes::RoutesConfig::master(own, arguments.node_ipam.cluster_cidr());
        let routes = routes.encrypted(arguments.pod_network_encryption).always_vxlan(arguments.pod_network_vxlan);
        let routes_env = env.clone();
        env.spawn(async move {
            pinned.await;
            pod_routes(&routes_env, client, routes);
        });
    }
    let mut configurator = None;
    if let Some(keys) = joined {
        let encryption = arguments.encryption_provider_config.as_deref().map(super::read).transpose()?;
        let (reader, window) = (Reader::of(flags), arguments.rollback_window);
        let options = ConfigOptions::new(reader.file.clone(), Arc::new(reader), flags.cluster.clone(), window);
        let own = keys.start_configured(&env, &master, arguments.backup_dir.as_deref(), encryption, options).await?;
        monitor::add_record(&mut monitoring, &own);
        let mut records = own.records();
        let is_finalized = async move { records.wait_for(|record| record.config().is_finalized()).await.is_ok() };
        env.spawn(skew::note_start_when_finalized(arguments.data_dir.clone(), is_finalized));
        configurator = Some(own);
    } else {
        skew::note_start(&arguments.data_dir);
    }
    let uploading = offsite.map(|offsite| offsite.start(&arguments.name, &master)).transpose()?;
    if let Some(uploading) = &uploading {
        monitor::add_upload(&mut monitoring, uploading.offsite.clone());
    }
    let monitor = keelstone_monitor::start(&env, monitoring, &master).await;
    state.discard_damaged().await;
    tracing::info!(api = master.api().address(), store = %master.store().client_address(), "the master serves");
    let ended = tokio::select! {
        biased;
        stopped = asked_to_stop() => stopped,
        ended = store_ended(master.store()) => ended,
        Some(()) = async {
            configurator?.run().await;
            Some(())
        } => Ok(()),
        Some(()) = async { match virtual_ip.as_mut()?.keep(&master).await {} } => Ok(()),
    };
    drop(monitor);
    stop_within(master.shutdown()).await;
    if let Some(address) = virtual_ip {
        address.release().await;
    }
    if let Some(uploading) = uploading {
        uploading.finish().await;
    }
    ended
}

/// Reads the flags and the files that they name as a start would, and starts nothing.
pub fn check(arguments: &ServerArguments) -> Result<(), Failure> {
    config(arguments, &super::pki(&arguments.pki_dir)).map(drop)
}

/// The flags that must be the same on all masters and that the monitor does not take from a [`MasterConfig`].
fn shared_flags(arguments: &ServerArguments, config: &MasterConfig) -> BTreeMap<String, String> {
    let pods: Vec<String> = arguments.node_ipam.cluster_cidr().iter().map(ToString::to_string).collect();
    let virtual_ip = arguments.virtual_ip.map(|address| address.to_string()).unwrap_or_default();
    let own = [
        ("cluster-cidr", pods.join(",")),
        ("virtual-ip", virtual_ip),
        (
            "controllers",
            arguments.selection.selection().disabled().iter().fold("*".into(), |all, name| all + ",-" + name),
        ),
        ("scheduler-config", settings::of_yaml(arguments.scheduler_config.as_deref())),
        ("admission-control-config-file", settings::of_admission(arguments.admission_control_config_file.as_deref())),
    ];
    own.into_iter().chain(arguments.access.shared(&config.api)).map(|(flag, value)| (flag.to_owned(), value)).collect()
}

/// The member's tasks get threads of their own, for as long as the process lives. Behind the thousands of tasks of an
/// overloaded API server, Raft would miss its heartbeats, and the overload would become a loss of the quorum.
fn store_threads() -> std::io::Result<&'static tokio::runtime::Runtime> {
    let runtime = crate::runtime::builder().thread_name("store").build()?;
    Ok(Box::leak(Box::new(runtime)))
}

/// Without the certificates.
fn config(arguments: &ServerArguments, pki: &Pki) -> Result<(MasterConfig, MasterOptions), Failure> {
    check_encryption(arguments.pod_network_encryption, arguments.pod_routes)?;
    let mut api = arguments.tokens.config(&arguments.name, pki)?;
    let (host, port) = keelstone_probe::split(&arguments.listen).map_err(|e| Failure::Usage(e.to_string()))?;
    api.advertise_host = arguments.advertise_address.clone().unwrap_or_else(|| host.to_owned());
    api.build = crate::version::build();
    let bound = arguments.bind_address.map(|address| SocketAddr::new(address, port).to_string());
    api.listen = Some(bound.unwrap_or_else(|| arguments.listen.clone()));
    api.set_service_ranges(&arguments.service_cluster_ip_range).map_err(Failure::Usage)?;
    api.node_port_range = arguments.service_node_port_range;
    let toleration_s = i64::try_from(arguments.default_toleration_s).unwrap_or(i64::MAX);
    api.admission.not_ready_toleration_s = toleration_s;
    api.admission.unreachable_toleration_s = toleration_s;
    if arguments.profile.hardened {
        super::hardened::pod_security(&mut api.admission);
    }
    let mut options = MasterOptions::default();
    (options.admission_plugins, options.controllers) = (arguments.access.plugins(), arguments.selection.selection());
    options.manifests_dir.clone_from(&arguments.manifests.manifests_dir);
    admission(&mut api.admission, &mut options.admission_plugins, arguments.admission_control_config_file.as_deref())?;
    arguments.access.apply(&mut api)?;
    api.encryption = encryption(arguments.encryption_provider_config.as_deref())?;
    api.audit = arguments.audit.config()?;
    api.audit_webhook = arguments.audit.webhook()?;
    api.perturbation = perturbation(arguments.perturbation.as_deref())?;
    let mut masters = vec![arguments.listen.clone()];
    masters.extend(arguments.masters.iter().filter(|m| **m != arguments.listen).cloned());
    let account_key = Some(AccountKey(api.service_account_key.clone()));
    let config = MasterConfig {
        store: store_config(arguments)?,
        api,
        masters,
        scheduler_tls: None,
        controllers_tls: None,
        election: Election {
            lease_s: arguments.leader_elect_lease_s,
            renew_deadline: Duration::from_secs(arguments.leader_elect_renew_deadline_s),
            retry_period: Duration::from_secs(arguments.leader_elect_retry_s),
        },
        scheduler: scheduler_config(arguments.scheduler_config.as_deref())?,
        controllers: ControllersConfig {
            node_lifecycle: NodeLifecycleConfig {
                monitor_period: Duration::from_secs(arguments.node_monitor_period_s.max(1)),
                grace_period: Duration::from_secs(arguments.node_monitor_grace_period_s),
                ..NodeLifecycleConfig::default()
            },
            load_balancer: arguments.load_balancer.config(),
            account_key,
            pod_ranges: arguments.node_ipam.ranges()?,
            ..ControllersConfig::default()
        },
    };
    Ok((config, options))
}

fn quota(text: &str) -> Result<u64, String> {
    let bytes = keelstone_machinery::quantity::Quantity::parse(text).ok().and_then(|size| size.units().try_into().ok());
    bytes.filter(|bytes| *bytes >= QUOTA_BYTES_MIN).ok_or_else(|| "expected at least 64Mi, such as 16Gi".to_owned())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn store_config(arguments: &ServerArguments) -> Result<StoreConfig, Failure> {
    let members = initial_members(&arguments.initial_cluster)?;
    if !members.iter().any(|m| m.name == arguments.name) {
        return Err(Failure::Usage(format!("--initial-cluster does not include {}", arguments.name)));
    }
    let mut store = StoreConfig::new(&arguments.name, members, log_dir(&Env::os(), &arguments.data_dir));
    store.witnesses = witnesses(&arguments.masters, &store.listen_peer);
    store.bootstrap = arguments.initial_cluster_state == "new";
    store.listen_client.clone_from(&arguments.listen_store_client);
    store.timing = election_timing(arguments.heartbeat_interval, arguments.election_timeout).map_err(Failure::Usage)?;
    store.history_retention = arguments.history_retention;
    store.quota_bytes = arguments.quota_backend_bytes.unwrap_or(store.quota_bytes);
    let keep = arguments.backup_keep.max(1);
    store.backup = arguments.backup_dir.as_ref().map(|dir| RecorderOptions { keep, ..RecorderOptions::new(dir) });
    Ok(store)
}

/// The peer addresses of the other `masters`, on the port of this one's. `--masters` names all masters, also where
/// `--initial-cluster` names only the founders that are left.
fn witnesses(masters: &[String], own_peer: &str) -> Vec<String> {
    let Some((_, port)) = own_peer.rsplit_once(':') else { return Vec::new() };
    let peers = masters.iter().filter_map(|master| Some(format!("{}:{port}", master.rsplit_once(':')?.0)));
    peers.filter(|peer| peer != own_peer).collect()
}
