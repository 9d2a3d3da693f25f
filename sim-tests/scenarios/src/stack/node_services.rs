//! The service proxy and the DNS of a workers' host, and a pod there that looks where they lead.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_checkers::routes::Route;
use keelstone_client::{Client, TcpOptions};
use keelstone_env::Env;
use keelstone_proxy::ProxyConfig;

use super::{
    master::{api_addresses, client_tls},
    node_traffic,
    workloads::{sets, web},
};
use crate::{
    constants::TICK,
    node_network::{Kernel, dns_config, resolve},
    simulation::{Shared, Stage},
};

/// Without faults, a Service or a name leads to an address for at most this long after its pod gave it up. It has room for
/// the election of the controllers and for the back-off of informers.
pub const STALE_MAX: Duration = Duration::from_secs(20);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The state that outlives the processes of one host.
#[derive(Clone)]
pub struct NodeServices {
    host: String,
    kernel: Arc<Kernel>,
    /// Of all hosts, in the order of time.
    routes: Arc<Mutex<Vec<Route>>>,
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
        tokio::select! {
            biased;
            ended = keelstone_proxy::run_on(client.clone(), proxy, self.kernel.clone()) => Ok(ended?),
            ended = keelstone_dns::run_without_udp(env.clone(), client, dns_config()) => Ok(ended?),
            () = self.look(&env, shared) => Ok(()),
        }
    }

    /// The addresses to which new connections to the Service with this target port go.
    fn endpoints(&self, port: u16) -> Vec<String> {
        self.kernel.endpoints().into_iter().filter(|(_, own)| *own == port).map(|(address, _)| address).collect()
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
            note("services_led", format!("default/{}-", web::NAME), self.endpoints(web::PORT));
            note("services_led", node_traffic::NAMESPACE.to_owned(), self.endpoints(node_traffic::PORT));
            for pod in (0..sets::REPLICAS_MAX).map(|number| format!("{}-{number}", sets::DATABASE)) {
                let name = format!("{pod}.{}.{}.svc.cluster.local", sets::DATABASE, sets::NAME);
                note(
                    "names_resolved",
                    format!("{}/{pod}", sets::NAME),
                    resolve(env, &self.host, &name).await.unwrap_or_default(),
                );
            }
        }
    }
}
