//! `keelstone agent` as the unit of `join` starts it: a hollow node with its service proxy, its policies and its DNS server.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use keelstone_agent::{
    Agent, AgentClock, AgentConfig, Capacity, NodeOptions, Settings,
    constants::{OBSERVE_EVERY_MS, PODS_MAX},
    runtime::HollowRuntime,
};
use keelstone_client::{ClusterPin, Informer, InformerOptions};
use keelstone_env::ServerTls;
use keelstone_lifecycle::{
    Role,
    kubeconfig::Credentials,
    layout::CONFIG_DIR,
    worker::{self, Member},
};
use keelstone_proxy::{ProxyConfig, policy};

use super::{
    machine::{Machine, Unit},
    user,
};
use crate::node_network::dns_config;

pub const AGENT_PORT: u16 = 10_250;
const LEASE_RENEW_PERIOD: Duration = Duration::from_secs(3);

pub async fn serve(machine: &Machine, unit: &Unit) -> turmoil::Result {
    let (env, plan, name) = (machine.env(), &unit.settings.plan, &unit.who.machine.name);
    let (own, data_dir) = (Path::new(CONFIG_DIR).join("node.kubeconfig"), Path::new(Role::Worker.data_dir()));
    let flags = worker::config(&env, &own)?.flags_of(Role::Worker);
    machine.state_mut().flags.clone_from(&flags);
    let member = Member::start(&env, &own, Arc::default())?.ok_or("the worker has no identity")?;
    env.disk().create_dir_durably(data_dir)?;
    let mut credentials = Credentials::read(&env, &own)?;
    credentials.cluster = ClusterPin::in_file(&env, data_dir.join("cluster-uid"))?;
    let mut of_services = Credentials::read(&env, &own.with_file_name("services.kubeconfig"))?;
    of_services.cluster = credentials.cluster.clone();

    let pod_cidr = plan.worker(name)?.pod_cidr.to_string();
    let (containers, kernel) = (machine.state().containers.clone(), machine.state().kernel.clone());
    let runtime = HollowRuntime::new(env.clone(), containers, pod_cidr.rsplit_once('.').unwrap_or_default().0);
    let mut options = NodeOptions::default();
    options.tls_files = credentials.tls_files().cloned();
    let (config, client) =
        (config(machine, unit, &credentials, pod_cidr), credentials.agent_client(&env, LEASE_RENEW_PERIOD)?);
    let _agent = Agent::start_with(env.clone(), config, options, client, Arc::new(runtime)).await?;
    member.open_tunnels(AGENT_PORT);

    let client = of_services.client(&env)?;
    let informer = Informer::spawn(user::SERVICES.api(&client), InformerOptions::default());
    machine.state_mut().services = Some(informer.store().clone());
    let proxy = ProxyConfig::new(name, vec![plan.cluster_cidr], vec!["10.96.0.0/16".parse()?]);
    let proxy = ProxyConfig { health_address: None, metrics_address: None, ..proxy };
    tokio::select! {
        biased;
        _ = member.wait_for_config(|config| config.flags_of(Role::Worker) != flags) => Ok(()),
        ended = keelstone_proxy::run_on(client.clone(), proxy, kernel.clone()) => Ok(ended?),
        () = policy::run_on(client.clone(), name.clone(), policy::Gate::default(), kernel) => Ok(()),
        ended = keelstone_dns::run_without_udp(env, client, dns_config()) => Ok(ended?),
    }
}

fn config(machine: &Machine, unit: &Unit, credentials: &Credentials, pod_cidr: String) -> AgentConfig {
    let own = &unit.who.machine;
    AgentConfig {
        node_name: own.name.clone(),
        address: own.address.to_string(),
        port: AGENT_PORT,
        labels: BTreeMap::from([("kubernetes.io/hostname".to_owned(), own.name.clone())]),
        // Pods' volumes lie on the real file system, where no loss of power and no image reaches them.
        root_dir: format!("agent/{}-{}", machine.name(), machine.state().boots).into(),
        pod_cidr,
        cluster_dns: vec!["10.96.0.10".into()],
        cluster_domain: "cluster.local".into(),
        capacity: Capacity {
            cpu_millis: 1_000,
            memory_bytes: 8 << 30,
            ephemeral_storage_bytes: 64 << 30,
            pods: PODS_MAX,
        },
        status_period: Duration::from_secs(10),
        lease_renew_period: LEASE_RENEW_PERIOD,
        lease_duration_s: 15,
        server_tls: Some(ServerTls {
            certificate: credentials.certificate.clone(),
            key: credentials.key.clone(),
            client_ca: Some(credentials.ca.clone()),
            alpn: vec!["http/1.1".into()],
            ..ServerTls::default()
        }),
        clock: AgentClock { observe_every: Duration::from_millis(OBSERVE_EVERY_MS) },
        settings: Settings { plugin_dir: format!("plugins/{}", machine.name()).into(), ..Settings::default() },
    }
}
