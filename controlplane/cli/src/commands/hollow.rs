//! Many nodes in one process that only pretend to run containers, to see how a cluster, or an operator on it, grows.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use clap::{Args, Parser};
use keelstone_agent::{
    Agent, AgentClock, AgentConfig, Capacity, Settings,
    constants::OBSERVE_EVERY_MS,
    runtime::{HollowMachine, HollowRuntime},
};
use keelstone_client::Client;
use keelstone_env::{Env, TlsFiles};
use keelstone_lifecycle::{
    kubeconfig::Credentials,
    pki::{self, subjects},
};
use keelstone_pki::{Authority, Request};

use super::{asked_to_stop, credentials};
use crate::failure::Failure;

/// The second byte of the first nodes' pods; 250 nodes have it in common.
const FIRST_PODS: u32 = 100;
const NODES_A_BYTE: u32 = 250;
const NODES_MAX: i64 = 30_000;
/// All nodes show one certificate from one address, for which a master has about twice this number of connections.
const CLIENTS_MAX: u32 = 1_000;
/// A node whose runtime was not asked for three minutes is not ready.
const OBSERVE_MS_MAX: u64 = 60_000;
const LEASE_RENEW_PERIOD: Duration = Duration::from_secs(10);

#[derive(Args)]
pub struct HollowArguments {
    /// The number of nodes. Up to 1,000 have their own connections; more share them.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=NODES_MAX))]
    nodes: u32,
    /// An administrator's kubeconfig, which all nodes use.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// A directory with the cluster's ca.crt and ca.key. Each node then gets its own certificate and connections, and
    /// is authorized and throttled like a real node. The kubeconfig only provides the masters' addresses.
    #[arg(long)]
    pki_dir: Option<PathBuf>,
    #[command(flatten)]
    each: HollowNodes,
}

#[derive(Parser)]
pub struct HollowNodes {
    /// The prefix of the nodes' names.
    #[arg(long, default_value = "hollow-")]
    prefix: String,
    /// The maximum number of pods on each node.
    #[arg(long, default_value_t = keelstone_agent::constants::PODS_MAX)]
    max_pods: usize,
    /// Each node's CPU capacity in millicores.
    #[arg(long, default_value_t = 32_000)]
    cpu_millis: u64,
    /// Each node's memory capacity in bytes.
    #[arg(long, default_value_t = 128 << 30)]
    memory_bytes: u64,
    /// The interval at which each node polls its containers, in milliseconds. With many pods, polling takes most of the
    /// CPU time.
    #[arg(long, default_value_t = OBSERVE_EVERY_MS, value_parser = clap::value_parser!(u64).range(1..=OBSERVE_MS_MAX))]
    observe_every_ms: u64,
    #[arg(skip)]
    is_instant: bool,
}

pub async fn run(arguments: HollowArguments) -> Result<(), Failure> {
    let (env, credentials) = (Env::os(), credentials(&arguments.kubeconfig)?);
    let (mut agents, mut clients) = (Vec::new(), Vec::new());
    let authority = match arguments.pki_dir.as_deref().map(super::pki) {
        Some(pki) => Some(Authority::new(&pki.read("ca.crt")?, &pki.read("ca.key")?)?),
        None => None,
    };
    for number in 0..arguments.nodes {
        if let Some(authority) = &authority {
            let own = as_node(&credentials, authority, &arguments.each.name(number))?;
            clients.push(own.agent_client(&env, LEASE_RENEW_PERIOD)?);
        } else if number < CLIENTS_MAX {
            clients.push(credentials.agent_client(&env, LEASE_RENEW_PERIOD)?);
        }
        agents.push(arguments.each.start(&env, number, clients[number as usize % clients.len()].clone()).await?);
    }
    tracing::info!(nodes = arguments.nodes, "the hollow nodes are running");
    asked_to_stop().await
}

fn as_node(credentials: &Credentials, authority: &Authority, name: &str) -> Result<Credentials, Failure> {
    let env = Env::os();
    let ((key, request), now_s) = (subjects::node(name).new_request(env.random())?, env.unix_time_s());
    let certificate =
        pki::sign(authority, &Request::from_pem(request.as_bytes())?, env.random(), now_s, now_s + pki::VALID_S)?;
    let mut own = credentials.clone();
    (own.certificate, own.key, own.files) = (certificate, key, TlsFiles::default());
    Ok(own)
}

impl Default for HollowNodes {
    fn default() -> Self {
        Self::parse_from(["hollow"])
    }
}

impl HollowNodes {
    /// See [`HollowRuntime::instant`].
    pub fn instant() -> Self {
        Self { is_instant: true, ..Self::default() }
    }

    fn name(&self, number: u32) -> String {
        format!("{}{number}", self.prefix)
    }

    pub async fn start(&self, env: &Env, number: u32, client: Client) -> Result<Agent, Failure> {
        let pods = format!("10.{}.{}", FIRST_PODS + number / NODES_A_BYTE, number % NODES_A_BYTE);
        let runtime =
            Arc::new(HollowRuntime::new(env.clone(), HollowMachine::default(), &pods).instant(self.is_instant));
        Ok(Agent::start(env.clone(), config(self, number, &pods), client, runtime).await?)
    }
}

fn config(arguments: &HollowNodes, number: u32, pods: &str) -> AgentConfig {
    let name = arguments.name(number);
    let labels = [
        ("kubernetes.io/hostname", name.as_str()),
        ("kubernetes.io/os", "linux"),
        ("kubernetes.io/arch", keelstone_agent::architecture()),
    ];
    AgentConfig {
        labels: BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned()))),
        node_name: name,
        address: "127.0.0.1".into(),
        port: 0,
        // A hollow node has no files.
        root_dir: PathBuf::new(),
        pod_cidr: format!("{pods}.0/24"),
        cluster_dns: Vec::new(),
        cluster_domain: "cluster.local".into(),
        capacity: Capacity {
            cpu_millis: arguments.cpu_millis,
            memory_bytes: arguments.memory_bytes,
            ephemeral_storage_bytes: 1 << 40,
            pods: arguments.max_pods,
        },
        status_period: Duration::from_secs(10),
        lease_renew_period: LEASE_RENEW_PERIOD,
        lease_duration_s: 40,
        server_tls: None,
        clock: AgentClock { observe_every: Duration::from_millis(arguments.observe_every_ms) },
        settings: Settings::default(),
    }
}
