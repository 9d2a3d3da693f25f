//! The program under the name `kube-apiserver`, with the flags that envtest and its users give.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use clap::{ArgAction, Parser};
use keelstone_env::ServerTls;

use super::{APISERVER, cluster};
use crate::{
    commands::{apiserver::CommonArguments, asked_to_stop, perturbation, read},
    failure::Failure,
    version,
};

const NODES_MAX: i64 = 1_000;

/// Keelstone's API server, for envtest (docs/guides/envtest.md).
#[derive(Parser)]
#[command(name = APISERVER, version = version::TEXT.as_str(), args_override_self = true)]
struct Flags {
    /// The directory with apiserver.crt and apiserver.key.
    #[arg(long)]
    cert_dir: PathBuf,
    /// The serving certificate, instead of the one in --cert-dir.
    #[arg(long, requires = "tls_private_key_file")]
    tls_cert_file: Option<PathBuf>,
    /// The private key of --tls-cert-file.
    #[arg(long, requires = "tls_cert_file")]
    tls_private_key_file: Option<PathBuf>,
    /// The CA certificates that verify client certificates.
    #[arg(long)]
    client_ca_file: Option<PathBuf>,
    /// The address to listen on.
    #[arg(long, default_value = "127.0.0.1")]
    bind_address: IpAddr,
    /// The port to listen on.
    #[arg(long, default_value_t = 6443)]
    secure_port: u16,
    /// The address in the Service `kubernetes` [default: --bind-address].
    #[arg(long)]
    advertise_address: Option<IpAddr>,
    /// Accepts requests without credentials, as the user system:anonymous.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    anonymous_auth: bool,
    /// Admission plugins to disable.
    #[arg(long, value_delimiter = ',', value_parser = ["ServiceAccount", ""])]
    disable_admission_plugins: Vec<String>,
    /// Privileged containers are always allowed.
    #[arg(long, num_args = 0..=1, require_equals = true, value_parser = ["true"])]
    allow_privileged: Option<String>,
    /// Ignored with a warning: Keelstone uses Kubernetes' default features.
    #[arg(long)]
    feature_gates: Vec<String>,
    /// Ignored with a warning: Keelstone serves Kubernetes' default API versions.
    #[arg(long)]
    runtime_config: Vec<String>,
    /// Ignored: set KEELSTONE_LOG to filter the log.
    #[arg(short = 'v', long = "v")]
    _verbosity: Option<u8>,
    /// Also runs the controllers, the scheduler, and this number of hollow nodes.
    #[arg(long, env = "KEELSTONE_ENVTEST_NODES", value_parser = clap::value_parser!(u32).range(0..=NODES_MAX))]
    nodes: Option<u32>,
    /// A plan of faults to inject into the API requests of selected users (docs/guides/faults.md).
    #[arg(long, env = "KEELSTONE_ENVTEST_PERTURBATION")]
    perturbation: Option<PathBuf>,
    #[command(flatten)]
    common: CommonArguments,
}

pub async fn run() -> Result<(), Failure> {
    let flags = Flags::parse();
    for (flag, values) in [("--feature-gates", &flags.feature_gates), ("--runtime-config", &flags.runtime_config)] {
        values
            .iter()
            .for_each(|value| tracing::warn!("{flag}={value} has no effect: Keelstone uses Kubernetes' defaults"));
    }
    let folder = crate::commands::pki(&flags.cert_dir);
    let file = |given: &Option<PathBuf>, name| given.as_deref().map_or_else(|| read(&folder.path(name)), read);
    let (mut config, plugins) = flags.common.config("envtest", &folder)?;
    config.listen = Some(SocketAddr::new(flags.bind_address, flags.secure_port).to_string());
    config.advertise_host = flags.advertise_address.unwrap_or(flags.bind_address).to_string();
    let certificate = file(&flags.tls_cert_file, "apiserver.crt")?;
    config.tls = Some(ServerTls {
        certificate: certificate.clone(),
        key: file(&flags.tls_private_key_file, "apiserver.key")?,
        client_ca: flags.client_ca_file.as_deref().map(read).transpose()?,
        alpn: vec!["h2".into(), "http/1.1".into()],
        ..ServerTls::default()
    });
    config.anonymous = flags.anonymous_auth;
    config.admission.service_accounts = !flags.disable_admission_plugins.iter().any(|name| name == "ServiceAccount");
    config.perturbation = perturbation(flags.perturbation.as_deref())?;
    // envtest begins its tests at the first answer of /healthz, and they expect an empty cluster.
    (config.accepts_only_when_ready, config.bootstraps_node_services) = (true, false);
    let account_key = config.service_account_key.clone();
    let server = flags.common.start(config, &plugins, &folder).await?;
    let _agents = match flags.nodes {
        Some(nodes) => cluster::start(&server, (nodes, Default::default()), certificate, account_key).await?,
        None => Vec::new(),
    };
    // Nothing is worth an orderly stop: envtest removes the data next.
    asked_to_stop().await
}
