use std::{net::IpAddr, time::Duration};

use keelstone_access::admission::AdmissionConfig;
use keelstone_apiserver::ApiServerConfig;
use keelstone_controllers::{
    AccountKey, AuthorityFiles, ControllersConfig, load_balancer::LoadBalancerConfig, node_ipam::PodRange,
    node_lifecycle::NodeLifecycleConfig, pod_gc::PodGcConfig,
};
use keelstone_env::{ClientTls, ServerTls};
use keelstone_master::{Election, Master, MasterConfig};
use keelstone_scheduler::SchedulerConfig;
use keelstone_world::{Host, simulated_certificate};

use super::{API_PORT, NODE_GRACE, POD_TOLERATION_S, workloads::addresses::BALANCER_RANGE};
use crate::{
    member::{self, Members},
    plan::Knobs,
    simulation::Shared,
};

/// Signs service account tokens in the simulation, and nothing else anywhere. ECDSA as in RFC 6979 draws no
/// randomness.
const SERVICE_ACCOUNT_KEY: &str = include_str!("service_account_key.pem");
/// A certificate and its key, for the simulation alone. Ed25519 draws no randomness either.
const AUTHORITY: &str = include_str!("authority.pem");
const ELECTION: Election =
    Election { lease_s: 4, renew_deadline: Duration::from_millis(2_500), retry_period: Duration::from_millis(500) };

/// A master's host and its place among the others.
#[derive(Clone)]
pub struct MasterSetup {
    pub host: Host,
    pub address: IpAddr,
    pub names: Vec<String>,
    pub knobs: Knobs,
}

/// The software of a master's host.
pub async fn serve(setup: MasterSetup, members: Members, shared: Shared) -> turmoil::Result {
    let (timing, tick) = (setup.host.clone(), setup.knobs.tick());
    tokio::spawn(async move { timing.keep_time(tick).await });
    let ended = live(&setup, &members, &shared).await;
    let error = ended.err().map_or_else(|| "it ended by itself".to_owned(), |error| error.to_string());
    shared.exited(&setup.host.name, &error);
    std::future::pending().await
}

async fn live(setup: &MasterSetup, members: &Members, shared: &Shared) -> turmoil::Result {
    let env = setup.host.env();
    let mut config = config(setup);
    members.configure(&mut config.store);
    let (state, engine) = member::open_state(&env, &config.store, &setup.knobs).await?;
    let master = Master::start(env, config, engine).await?;
    state.discard_damaged().await;
    members.follow(&setup.host.name, master.store(), shared).await
}

/// How one part shows itself to others over (simulated) TLS.
pub fn client_tls(common_name: &str, organizations: &[&str]) -> ClientTls {
    let certificate = simulated_certificate(common_name, organizations);
    ClientTls { identity: Some((certificate, String::new())), ..ClientTls::default() }
}

pub fn server_tls(common_name: &str, organizations: &[&str], alpn: &[&str]) -> ServerTls {
    ServerTls {
        certificate: simulated_certificate(common_name, organizations),
        client_ca: Some("the cluster's authority".into()),
        alpn: alpn.iter().map(|&protocol| protocol.to_owned()).collect(),
        ..ServerTls::default()
    }
}

fn config(setup: &MasterSetup) -> MasterConfig {
    let name = &setup.host.name;
    let mut store = member::config(name, &setup.names, &setup.knobs);
    store.client_tls = Some(ServerTls { client_certificate_required: true, ..server_tls(name, &[], &[]) });
    let mut api = ApiServerConfig::new(name, SERVICE_ACCOUNT_KEY);
    api.listen = Some(format!("{name}:{API_PORT}"));
    api.advertise_host = setup.address.to_string();
    api.tls = Some(server_tls("kube-apiserver", &[], &["h2", "http/1.1"]));
    api.node_client = Some(client_tls("kube-apiserver-kubelet-client", &["system:masters"]));
    api.admission = AdmissionConfig {
        not_ready_toleration_s: POD_TOLERATION_S,
        unreachable_toleration_s: POD_TOLERATION_S,
        ..AdmissionConfig::default()
    };
    MasterConfig {
        store,
        api,
        masters: api_addresses(&setup.names, if setup.knobs.far_api > 0 { after(&setup.names, name) } else { name }),
        scheduler_tls: Some(client_tls("system:kube-scheduler", &[])),
        controllers_tls: Some(client_tls("system:kube-controller-manager", &[])),
        election: election(&setup.knobs),
        scheduler: SchedulerConfig::default(),
        controllers: controllers(&setup.knobs),
    }
}

pub fn election(knobs: &Knobs) -> Election {
    if knobs.usual_periods > 0 { Election::default() } else { ELECTION }
}

pub fn controllers(knobs: &Knobs) -> ControllersConfig {
    let usual_periods = knobs.usual_periods > 0;
    ControllersConfig {
        node_lifecycle: if usual_periods { NodeLifecycleConfig::default() } else { node_lifecycle() },
        pod_gc: if usual_periods { PodGcConfig::default() } else { pod_gc() },
        authority: Some(AuthorityFiles { certificate: AUTHORITY.into(), key: AUTHORITY.into() }),
        root_ca: "the cluster's authority".into(),
        account_key: Some(AccountKey(SERVICE_ACCOUNT_KEY.into())),
        load_balancer: LoadBalancerConfig { ranges: vec![BALANCER_RANGE.parse().expect("a range")], class: None },
        pod_ranges: vec![PodRange::new("10.88.0.0/16".parse().expect("a range"), 24).expect("a longer prefix")],
    }
}

fn node_lifecycle() -> NodeLifecycleConfig {
    NodeLifecycleConfig {
        monitor_period: Duration::from_secs(1),
        grace_period: NODE_GRACE,
        startup_grace_period: 2 * NODE_GRACE,
        ..NodeLifecycleConfig::default()
    }
}

fn pod_gc() -> PodGcConfig {
    PodGcConfig { period: Duration::from_secs(2), quarantine: Duration::from_secs(3), ..PodGcConfig::default() }
}

/// The master after `name`, the first after the last.
fn after<'a>(names: &'a [String], name: &'a str) -> &'a str {
    let next = names.iter().position(|other| other == name).map_or(0, |at| at + 1);
    names.get(next).or(names.first()).map_or(name, String::as_str)
}

/// The API addresses of all masters, `first`'s at the beginning.
pub fn api_addresses(names: &[String], first: &str) -> Vec<String> {
    let others = names.iter().filter(|name| *name != first);
    std::iter::once(first).chain(others.map(String::as_str)).map(|name| format!("{name}:{API_PORT}")).collect()
}
