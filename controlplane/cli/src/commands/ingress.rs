use std::{net::IpAddr, path::PathBuf};

use clap::Args;
use keelstone_env::Env;
use keelstone_ingress::IngressConfig;

use super::{asked_to_stop, credentials};
use crate::Failure;

#[derive(Args)]
pub struct IngressArguments {
    /// Names the masters and holds a certificate of the group `keelstone:ingress`, or of the user
    /// `system:keelstone-ingress`.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// The name of the node [default: the host's name].
    #[arg(long)]
    name: Option<String>,
    /// The node's address.
    #[arg(long)]
    address: IpAddr,
    /// Where this node serves HTTP. The Service kube-system/keelstone-ingress leads there from port 80.
    #[arg(long, default_value = "0.0.0.0:10080")]
    listen_http: String,
    /// The same for HTTPS, from port 443.
    #[arg(long, default_value = "0.0.0.0:10443")]
    listen_https: String,
    /// Where /healthz and /metrics are served; empty: nowhere.
    #[arg(long, default_value = "127.0.0.1:10254")]
    listen_status: String,
}

pub async fn run(arguments: IngressArguments) -> Result<(), Failure> {
    let node_name = match arguments.name {
        Some(name) => name,
        None => super::read("/proc/sys/kernel/hostname".as_ref())?.trim().to_owned(),
    };
    let client = credentials(&arguments.kubeconfig)?.client(&Env::os())?.named("keelstone-ingress");
    let config = IngressConfig {
        node_name,
        address: arguments.address,
        http: arguments.listen_http,
        https: arguments.listen_https,
        status: (!arguments.listen_status.is_empty()).then_some(arguments.listen_status),
    };
    let stop = async {
        if let Err(Failure::Usage(error) | Failure::Failed(error)) = asked_to_stop().await {
            tracing::warn!(%error, "signals are not heard");
            std::future::pending::<()>().await;
        }
    };
    Ok(keelstone_ingress::run(client, config, stop).await?)
}
