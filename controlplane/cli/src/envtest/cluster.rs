//! What envtest lacks: the controllers, the scheduler and hollow nodes, in the API server's process.

use bytes::Bytes;
use http_body_util::Full;
use keelstone_access::User;
use keelstone_agent::Agent;
use keelstone_apiserver::RunningApiServer;
use keelstone_client::{CancellationToken, Client, InProcess, LeaderConfig};
use keelstone_controllers::{AccountKey, ControllersConfig};
use keelstone_env::Env;
use keelstone_runtime::{Parts, run_part};
use keelstone_scheduler::SchedulerConfig;

use crate::{commands::hollow::HollowNodes, failure::Failure};

/// The parts run until the process ends; the nodes for as long as their agents are kept.
pub async fn start(
    server: &RunningApiServer,
    (nodes, each): (u32, HollowNodes),
    certificate: String,
    account_key: String,
) -> Result<Vec<Agent>, Failure> {
    let env = Env::os();
    server.cluster_uid().await;
    let client = |name: &str| {
        let user = User { name: format!("system:{name}"), ..User::api_server() };
        Client::new(env.clone(), InProcess::<_, Full<Bytes>>::new(server.local_service(user))).named(name)
    };
    let (scheduler, controllers) = (client("kube-scheduler"), client("kube-controller-manager"));
    // envtest keeps its authority in memory. Clients accept the serving certificate in its place.
    let config =
        ControllersConfig { root_ca: certificate, account_key: Some(AccountKey(account_key)), ..Default::default() };
    let (parts, stop) = (Parts::new(&env), CancellationToken::new());
    env.spawn(async move {
        let lease = |client: &Client| LeaderConfig::new("kube-system", client.name(), "envtest");
        let schedule = |context| keelstone_scheduler::run(context, SchedulerConfig::default());
        let control = |context| keelstone_controllers::run(context, config.clone());
        tokio::join!(
            run_part(&scheduler, lease(&scheduler), &stop, &parts, schedule),
            run_part(&controllers, lease(&controllers), &stop, &parts, control),
        );
    });
    let (kubelet, mut agents) = (client("kubelet"), Vec::new());
    for number in 0..nodes {
        agents.push(each.start(&env, number, kubelet.clone()).await?);
    }
    Ok(agents)
}
