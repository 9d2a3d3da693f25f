//! The scheduler and the controllers as processes of their own; they act while they hold their lease.

use std::path::{Path, PathBuf};

use clap::Args;
use keelstone_client::{CancellationToken, Client, LeaderConfig};
use keelstone_controllers::{AccountKey, AuthorityFiles, ControllersConfig};
use keelstone_env::Env;
use keelstone_runtime::run_when_leader;
use keelstone_scheduler::{Profile, SchedulerConfig};

use super::{asked_to_stop, credentials, load_balancer::LoadBalancerArguments, node_ipam::NodeIpamArguments};
use crate::Failure;

#[derive(Args)]
pub struct LeadingArguments {
    /// Names the masters and holds the component's certificate.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// Names this candidate in the lease [default: the host's name].
    #[arg(long)]
    name: Option<String>,
}

#[derive(Args)]
pub struct SchedulerArguments {
    #[command(flatten)]
    leading: LeadingArguments,
    /// A KubeSchedulerConfiguration with the scheduler's profiles (docs/controllers.md).
    #[arg(long)]
    config: Option<PathBuf>,
}

#[derive(Args)]
pub struct ControllersArguments {
    #[command(flatten)]
    leading: LeadingArguments,
    /// The certificate of the authority that signs certificates for nodes and users.
    #[arg(long, requires = "cluster_signing_key_file")]
    cluster_signing_cert_file: Option<PathBuf>,
    /// Its key.
    #[arg(long, requires = "cluster_signing_cert_file")]
    cluster_signing_key_file: Option<PathBuf>,
    /// The API servers' sa.key, with which the tokens in Secrets are signed.
    #[arg(long)]
    service_account_private_key_file: Option<PathBuf>,
    #[command(flatten)]
    load_balancer: LoadBalancerArguments,
    #[command(flatten)]
    node_ipam: NodeIpamArguments,
}

/// A client and the part of an election that all candidates share.
fn candidate(arguments: &LeadingArguments, component: &str) -> Result<(Client, LeaderConfig), Failure> {
    let env = Env::os();
    let client = credentials(&arguments.kubeconfig)?.client(&env)?.named(component);
    let host = super::read(Path::new("/proc/sys/kernel/hostname"))?.trim().to_owned();
    let name = arguments.name.clone().unwrap_or(host);
    let identity = format!("{name}_{}", env.random().uuid());
    Ok((client, LeaderConfig::new("kube-system", component, &identity)))
}

pub fn scheduler_config(file: Option<&Path>) -> Result<SchedulerConfig, Failure> {
    let Some(file) = file else { return Ok(SchedulerConfig::default()) };
    let profiles = Profile::read(super::read(file)?.as_bytes());
    let profiles = profiles.map_err(|why| Failure::Usage(format!("{}: {why}", file.display())))?;
    Ok(SchedulerConfig { profiles, ..SchedulerConfig::default() })
}

pub async fn scheduler(arguments: SchedulerArguments) -> Result<(), Failure> {
    let chosen = scheduler_config(arguments.config.as_deref())?;
    let (client, config) = candidate(&arguments.leading, "kube-scheduler")?;
    let stop = CancellationToken::new();
    let work = run_when_leader(&client, config, &stop, |context| keelstone_scheduler::run(context, chosen.clone()));
    until_stopped(&stop, work).await
}

pub async fn controllers(arguments: ControllersArguments) -> Result<(), Failure> {
    let (client, config) = candidate(&arguments.leading, "kube-controller-manager")?;
    let authority = match (&arguments.cluster_signing_cert_file, &arguments.cluster_signing_key_file) {
        (Some(certificate), Some(key)) => {
            Some(AuthorityFiles { certificate: super::read(certificate)?, key: super::read(key)? })
        }
        _ => None,
    };
    let root_ca = credentials(&arguments.leading.kubeconfig)?.ca;
    let load_balancer = arguments.load_balancer.config();
    let account_key =
        arguments.service_account_private_key_file.as_deref().map(super::read).transpose()?.map(AccountKey);
    let pod_ranges = arguments.node_ipam.ranges()?;
    let chosen = ControllersConfig {
        root_ca,
        authority,
        load_balancer,
        account_key,
        pod_ranges,
        ..ControllersConfig::default()
    };
    let stop = CancellationToken::new();
    let work = run_when_leader(&client, config, &stop, |context| keelstone_controllers::run(context, chosen.clone()));
    until_stopped(&stop, work).await
}

/// Works until a signal comes, then gives the lease back.
async fn until_stopped(stop: &CancellationToken, work: impl std::future::Future<Output = ()>) -> Result<(), Failure> {
    let signal = async {
        let asked = asked_to_stop().await;
        stop.cancel();
        asked
    };
    let ((), asked) = tokio::join!(work, signal);
    asked
}
