use std::{net::IpAddr, path::PathBuf};

use clap::Args;
use keelstone_env::Env;
use keelstone_ingress::IngressConfig;

use super::{asked_to_stop, credentials};
use crate::failure::Failure;

#[derive(Args)]
pub struct IngressArguments {
    #[command(flatten)]
    config: crate::config::ConfigArgument,
    /// The kubeconfig, with a client certificate of the group `keelstone:ingress` or the user
    /// `system:keelstone-ingress`.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// The name of the node [default: the hostname].
    #[arg(long)]
    name: Option<String>,
    /// The node's IP address.
    #[arg(long)]
    address: IpAddr,
    /// The listen address for HTTP. The Service kube-system/keelstone-ingress forwards port 80 to it.
    #[arg(long, default_value = "0.0.0.0:10080")]
    listen_http: String,
    /// The listen address for HTTPS. The same Service forwards port 443 to it.
    #[arg(long, default_value = "0.0.0.0:10443")]
    listen_https: String,
    /// The listen address for /healthz and /metrics; empty disables them.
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
            tracing::warn!(%error, "cannot install the signal handlers");
            std::future::pending::<()>().await;
        }
    };
    Ok(keelstone_ingress::run(client, config, stop).await?)
}
