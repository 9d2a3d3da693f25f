//! The network of a node that has a kubelet: the CNI configuration, the routes to the pods of other nodes, Services, network
//! policies and cluster DNS. It uses the kubelet's own certificate.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use keelstone_access::user::NODE_USER_PREFIX;
use keelstone_client::Client;
use keelstone_dns::{DnsConfig, Resolvers};
use keelstone_env::Env;
use keelstone_lifecycle::{kubeadm::objects::Networking, kubeconfig::Credentials};
use keelstone_proxy::{ProxyConfig, policy};
use tokio::time::sleep;

use crate::{
    commands::asked_to_stop,
    failure::Failure,
    host::{self, POD_NETWORK},
    machines::files,
    preflight,
};

const POLL_PERIOD: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct NetworkArguments {
    /// The kubelet's kubeconfig. The command waits until `kubeadm join` writes it, and exits when it is removed.
    #[arg(long, default_value = "/etc/kubernetes/kubelet.conf")]
    kubeconfig: PathBuf,
    /// The directory in which the runtime looks for CNI configurations [default: containerd's, or /etc/cni/net.d].
    #[arg(long)]
    cni_conf_dir: Option<PathBuf>,
}

/// A node that has joined.
struct Joined {
    client: Client,
    name: String,
    addresses: Vec<IpAddr>,
    pod_cidr: IpNet,
    cluster: Networking,
}

pub async fn run(arguments: NetworkArguments) -> Result<(), Failure> {
    let env = Env::os();
    let serving = async {
        let node = wait_for_join(&env, &arguments.kubeconfig).await;
        let configured = || host::containerd().map(|config| config.cni_config_dir).filter(|dir| dir.is_absolute());
        let folder = arguments.cni_conf_dir.clone().or_else(configured).unwrap_or_else(|| host::CNI_CONFIG_DIR.into());
        preflight::put(&folder.join(POD_NETWORK), &files::pod_network(&[node.pod_cidr]))?;
        tokio::select! {
            failed = serve(&env, node) => failed,
            // After `kubeadm reset` the node may come back with another name and range: systemd starts the unit anew.
            () = async { while arguments.kubeconfig.exists() { sleep(POLL_PERIOD).await } } => Ok(()),
        }
    };
    tokio::select! {
        biased;
        asked = asked_to_stop() => asked,
        ended = serving => ended,
    }
}

async fn wait_for_join(env: &Env, kubeconfig: &Path) -> Joined {
    let mut told = String::new();
    loop {
        match joined(env, kubeconfig).await {
            Ok(node) => return node,
            Err(why) if why != told => {
                tracing::info!(why, "waiting until the kubelet has joined");
                told = why;
            }
            Err(_) => {}
        }
        sleep(POLL_PERIOD).await;
    }
}

async fn joined(env: &Env, kubeconfig: &Path) -> Result<Joined, String> {
    let credentials = Credentials::read(env, kubeconfig).map_err(|why| format!("{}: {why}", kubeconfig.display()))?;
    let user = keelstone_pki::certificates(credentials.certificate.as_bytes()).into_iter().find_map(Result::ok);
    let name = user.and_then(|user| Some(user.common_name.strip_prefix(NODE_USER_PREFIX)?.to_owned()));
    let name = name.ok_or_else(|| format!("{} contains no node certificate", kubeconfig.display()))?;
    let client = credentials.client(env).map_err(|error| error.to_string())?;
    let node = client.resource::<Node>().get(&name).await.map_err(|error| error.to_string())?;
    let pod_cidr = node.spec.and_then(|spec| spec.pod_cidr?.parse().ok()).ok_or("the Node has no pod CIDR")?;
    let addresses = node.status.and_then(|status| status.addresses).unwrap_or_default();
    let internal = addresses.iter().filter(|address| address.type_ == "InternalIP");
    let addresses: Vec<IpAddr> = internal.filter_map(|address| address.address.parse().ok()).collect();
    if addresses.is_empty() {
        return Err("the Node has no InternalIP".into());
    }
    Ok(Joined { cluster: Networking::read(&client).await?, client, name, addresses, pod_cidr })
}

async fn serve(env: &Env, node: Joined) -> Result<(), Failure> {
    let Joined { client, name, addresses, cluster, .. } = node;
    let mut proxy = ProxyConfig::new(&name, vec![cluster.pod_subnet], vec![cluster.service_subnet]);
    proxy.node_addresses.clone_from(&addresses);
    if let Some(gate) = proxy.policies.clone() {
        env.spawn(policy::report(client.named("keelstone-proxy"), name, gate));
    }
    let dns = DnsConfig {
        domain: cluster.dns_domain,
        addresses: keelstone_lifecycle::plan::dns_address_in(cluster.service_subnet).into_iter().collect(),
        listen: Vec::new(),
        ranges: vec![cluster.service_subnet.to_string(), cluster.pod_subnet.to_string()],
        resolvers: Resolvers::File("/etc/resolv.conf".into()),
        state: None,
        http: vec![([0, 0, 0, 0], 9153).into(), ([127, 0, 0, 1], 8181).into()],
    };
    tokio::select! {
        () = keelstone_proxy::routes::run(client.named("keelstone-routes"), addresses, vec![cluster.pod_subnet]) => Ok(()),
        failed = keelstone_proxy::run(client.named("keelstone-proxy"), proxy) => Ok(failed?),
        failed = keelstone_dns::run(env.clone(), client.named("keelstone-dns"), dns) => Ok(failed?),
    }
}
