//! The scheduler and the controllers as processes of their own; they act while they hold their lease.

use std::{
    future::Future,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_client::{CancellationToken, LeaderConfig};
use keelstone_controllers::{AccountKey, AuthorityFiles, ControllersConfig, KeyFiles};
use keelstone_env::Env;
use keelstone_runtime::{LeaderContext, Parts, SharedInformers, run_part};
use keelstone_scheduler::{Profile, SchedulerConfig};

use super::{
    asked_to_stop, credentials, leading_status, load_balancer::LoadBalancerArguments, node_ipam::NodeIpamArguments,
    selection::SelectionArguments,
};
use crate::failure::Failure;

#[derive(Args)]
pub struct LeadingArguments {
    /// The kubeconfig with the API servers and the component's client certificate.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// This candidate's identity in the leader election [default: the hostname].
    #[arg(long)]
    name: Option<String>,
    /// The listen address for /healthz, /livez, /readyz and /metrics, as host:port; plain HTTP without authentication
    /// [default: none].
    #[arg(long)]
    listen_status: Option<String>,
}

#[derive(Args)]
pub struct SchedulerArguments {
    #[command(flatten)]
    leading: LeadingArguments,
    /// A KubeSchedulerConfiguration with the scheduler's profiles (docs/concepts/controllers.md).
    #[arg(long)]
    config: Option<PathBuf>,
}

#[derive(Args)]
pub struct ControllersArguments {
    #[command(flatten)]
    leading: LeadingArguments,
    /// The CA certificate for signing the CertificateSigningRequests of nodes and users.
    #[arg(long, requires = "cluster_signing_key_file")]
    cluster_signing_cert_file: Option<PathBuf>,
    /// The private key of --cluster-signing-cert-file.
    #[arg(long, requires = "cluster_signing_cert_file")]
    cluster_signing_key_file: Option<PathBuf>,
    /// The API servers' sa.key, which signs the service account tokens in Secrets.
    #[arg(long)]
    service_account_private_key_file: Option<PathBuf>,
    #[command(flatten)]
    load_balancer: LoadBalancerArguments,
    #[command(flatten)]
    node_ipam: NodeIpamArguments,
    #[command(flatten)]
    selection: SelectionArguments,
}

pub fn scheduler_config(file: Option<&Path>) -> Result<SchedulerConfig, Failure> {
    let Some(file) = file else { return Ok(SchedulerConfig::default()) };
    let profiles = Profile::read(super::read(file)?.as_bytes());
    let profiles = profiles.map_err(|why| Failure::Usage(format!("{}: {why}", file.display())))?;
    Ok(SchedulerConfig { profiles, ..SchedulerConfig::default() })
}

pub async fn scheduler(arguments: SchedulerArguments) -> Result<(), Failure> {
    let chosen = scheduler_config(arguments.config.as_deref())?;
    stand(&arguments.leading, "kube-scheduler", |context| keelstone_scheduler::run(context, chosen.clone())).await
}

pub async fn controllers(arguments: ControllersArguments) -> Result<(), Failure> {
    let authority = match (&arguments.cluster_signing_cert_file, &arguments.cluster_signing_key_file) {
        (Some(certificate), Some(key)) => {
            Some(AuthorityFiles { certificate: super::read(certificate)?, key: super::read(key)? })
        }
        _ => None,
    };
    let (own, mut files) = (credentials(&arguments.leading.kubeconfig)?, KeyFiles::default());
    files.root_ca = own.files.ca;
    files.authority = arguments.cluster_signing_cert_file.zip(arguments.cluster_signing_key_file);
    files.account_key.clone_from(&arguments.service_account_private_key_file);
    let load_balancer = arguments.load_balancer.config();
    let account_key =
        arguments.service_account_private_key_file.as_deref().map(super::read).transpose()?.map(AccountKey);
    let pod_ranges = arguments.node_ipam.ranges()?;
    let chosen = ControllersConfig {
        root_ca: own.ca,
        authority,
        load_balancer,
        account_key,
        pod_ranges,
        ..ControllersConfig::default()
    };
    let (keys, selection) = (files.follow(&Env::os(), &chosen)?, arguments.selection.selection());
    let work = |context: LeaderContext| {
        let informers = SharedInformers::new(&context.client);
        keelstone_controllers::run_selected(context, informers, chosen.clone(), keys.clone(), selection.clone())
    };
    stand(&arguments.leading, "kube-controller-manager", work).await
}

/// Stands for election, and works while it leads. When a signal comes, it gives the lease back.
async fn stand<F: Future<Output = ()>>(
    arguments: &LeadingArguments,
    component: &str,
    work: impl FnMut(LeaderContext) -> F,
) -> Result<(), Failure> {
    let env = Env::os();
    let (parts, stop) = (Parts::new(&env), CancellationToken::new());
    let client = credentials(&arguments.kubeconfig)?.client(&env)?.named(component).metered(parts.requests());
    let host = super::read(Path::new("/proc/sys/kernel/hostname"))?.trim().to_owned();
    let identity = format!("{}_{}", arguments.name.clone().unwrap_or(host), env.random().uuid());
    let config = LeaderConfig::new("kube-system", component, &identity);
    let address = arguments.listen_status.as_deref().unwrap_or_default();
    let _status = leading_status::serve(&env, address, component, &parts).await?;
    let work = run_part(&client, config, &stop, &parts, work);
    let signal = async {
        let asked = asked_to_stop().await;
        stop.cancel();
        asked
    };
    let ((), asked) = tokio::join!(work, signal);
    asked
}
