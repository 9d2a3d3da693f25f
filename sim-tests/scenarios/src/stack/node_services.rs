//! The service proxy and the DNS of a workers' host, and a pod there that looks where they lead. The proxy writes into the model of
//! nftables that its own tests use; DNS is asked over TCP.

#[path = "../../../../node/proxy/tests/rules/model.rs"]
mod model;

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use domain::{
    base::{Message, MessageBuilder, Name, Rtype},
    rdata::A,
};
use keelstone_checkers::routes::Route;
use keelstone_client::{Client, TcpOptions};
use keelstone_dns::{DnsConfig, Resolvers};
use keelstone_env::Env;
use keelstone_proxy::{PacketFilter, ProxyConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    master::{api_addresses, client_tls},
    node_traffic,
    workloads::{sets, web},
};
use crate::{
    constants::TICK,
    simulation::{Shared, Stage},
};

/// Without faults, a Service or a name leads to an address for at most this long after its pod gave it up. It has room for
/// the election of the controllers and for the back-off of informers.
pub const STALE_MAX: Duration = Duration::from_secs(20);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const DNS_PORT: u16 = 53;

/// The state that outlives the processes of one host.
#[derive(Clone)]
pub struct NodeServices {
    host: String,
    kernel: Arc<Kernel>,
    /// Of all hosts, in the order of time.
    routes: Arc<Mutex<Vec<Route>>>,
}

/// The proxy's table of each family.
#[derive(Default)]
struct Kernel([model::Model; 2]);

impl Kernel {
    fn table(&self, text: &str) -> Option<&model::Model> {
        ["ip keelstone", "ip6 keelstone"].iter().position(|name| text.contains(name)).map(|family| &self.0[family])
    }

    /// The addresses to which new connections to the Service with this target port go.
    fn endpoints(&self, port: u16) -> Vec<String> {
        let table = self.0[0].table.lock().expect("no panic under this lock");
        let targets = table.iter().flat_map(|table| table.sets.values()).flat_map(|set| set.values());
        let port = format!(" . {port}");
        targets.filter_map(|target| target.strip_suffix(&port)).map(str::to_owned).collect()
    }
}

#[async_trait]
impl PacketFilter for Kernel {
    async fn run(&self, transaction: String) -> io::Result<()> {
        self.table(&transaction).ok_or(io::ErrorKind::NotFound)?.run(transaction).await
    }

    async fn list(&self, what: &str) -> io::Result<Option<String>> {
        let Some(table) = self.table(what) else { return Ok(None) };
        table.list(what).await
    }
}

impl NodeServices {
    pub fn new(host: &str, routes: &Arc<Mutex<Vec<Route>>>) -> Self {
        Self { host: host.to_owned(), kernel: Arc::default(), routes: routes.clone() }
    }

    /// Runs for as long as the host does.
    pub async fn serve(&self, env: Env, masters: &[String], shared: &Shared) -> turmoil::Result {
        let options = TcpOptions::new(api_addresses(masters, &masters[0])).tls(client_tls("system:kube-proxy", &[]));
        let client = Client::tcp(&env, options)?;
        let proxy = ProxyConfig::new(&self.host, vec!["10.88.0.0/16".parse()?], vec!["10.96.0.0/16".parse()?]);
        let proxy = ProxyConfig { health_address: None, metrics_address: None, ..proxy };
        let dns = DnsConfig {
            domain: "cluster.local".into(),
            addresses: Vec::new(),
            listen: vec![([0, 0, 0, 0], DNS_PORT).into()],
            ranges: Vec::new(),
            resolvers: Resolvers::These(Vec::new()),
            state: Some("dns/state".into()),
            http: Vec::new(),
        };
        tokio::select! {
            biased;
            ended = keelstone_proxy::run_on(client.clone(), proxy, self.kernel.clone()) => Ok(ended?),
            ended = keelstone_dns::run_without_udp(env.clone(), client, dns) => Ok(ended?),
            () = self.look(&env, shared) => Ok(()),
        }
    }

    async fn look(&self, env: &Env, shared: &Shared) {
        let mut calm = Duration::ZERO;
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            if shared.stage() == Stage::Healed {
                calm += LOOK_INTERVAL;
            }
            let note = |sight, pods: String, addresses: Vec<String>| {
                // The time of a revision is noted at the end of its step.
                let at = turmoil::sim_elapsed().unwrap_or_default() + 2 * TICK;
                for address in addresses {
                    shared.saw(sight);
                    let route = Route { at, host: self.host.clone(), pods: pods.clone(), address, calm };
                    self.routes.lock().expect("no panic under this lock").push(route);
                }
            };
            note("services_led", format!("default/{}-", web::NAME), self.kernel.endpoints(web::PORT));
            note("services_led", node_traffic::NAMESPACE.to_owned(), self.kernel.endpoints(node_traffic::PORT));
            for pod in (0..sets::REPLICAS_MAX).map(|number| format!("{}-{number}", sets::DATABASE)) {
                let name = format!("{pod}.{}.{}.svc.cluster.local", sets::DATABASE, sets::NAME);
                note(
                    "names_resolved",
                    format!("{}/{pod}", sets::NAME),
                    self.resolve(env, &name).await.unwrap_or_default(),
                );
            }
        }
    }

    async fn resolve(&self, env: &Env, name: &str) -> turmoil::Result<Vec<String>> {
        let mut question = MessageBuilder::new_stream_vec().question();
        question.push((Name::vec_from_str(name)?, Rtype::A))?;
        let mut connection = env.net().connect(&self.host, DNS_PORT).await?;
        connection.write_all(question.finish().as_stream_slice()).await?;
        let mut answer = vec![0; connection.read_u16().await?.into()];
        connection.read_exact(&mut answer).await?;
        let answer = Message::from_octets(answer)?;
        Ok(answer.answer()?.limit_to::<A>().flatten().map(|record| record.data().to_string()).collect())
    }
}
