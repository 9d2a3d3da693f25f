use std::{path::PathBuf, sync::Arc};

use clap::Args;
use keelstone_apiserver::{ApiServer, ApiServerConfig};
use keelstone_env::{ClientTls, Env};
use keelstone_store_client::{GrpcKv, GrpcKvOptions};

use super::{
    access::AccessArguments, admission, asked_to_stop, audit::AuditArguments, encryption, perturbation, read, PkiFolder,
};
use crate::Failure;

#[derive(Args)]
pub struct ApiserverArguments {
    /// This API server's name; unique among the API servers of one store.
    #[arg(long)]
    name: String,
    /// A folder with ca.crt, sa.key, NAME.crt/.key, kubelet-client.crt/.key, and optionally front-proxy-ca.crt, front-proxy-client.crt/.key.
    #[arg(long)]
    pki_dir: PathBuf,
    /// Where the API is served, as host:port.
    #[arg(long, default_value = "127.0.0.1:6443")]
    listen: String,
    /// The members of the store, or of an etcd: host:port,...
    #[arg(long, value_delimiter = ',', required = true)]
    etcd_servers: Vec<String>,
    /// The authority of the store's certificates; without it the connection to the store has no TLS.
    #[arg(long)]
    etcd_ca_file: Option<PathBuf>,
    /// The certificate that this API server shows to the store.
    #[arg(long)]
    etcd_cert_file: Option<PathBuf>,
    /// Its key.
    #[arg(long)]
    etcd_key_file: Option<PathBuf>,
    /// The addresses of Services: an IPv4 range, and after a comma an IPv6 range for a dual-stack cluster.
    #[arg(long, default_value = "10.96.0.0/16")]
    service_cluster_ip_range: String,
    /// The ports that Services may have on every node, both ends included.
    #[arg(long, default_value = "30000-32767", value_parser = super::port_range)]
    service_node_port_range: (u16, u16),
    /// The configuration of admission plug-ins, as for kube-apiserver (docs/guides/pod-security.md).
    #[arg(long)]
    admission_control_config_file: Option<PathBuf>,
    #[command(flatten)]
    access: AccessArguments,
    /// The resources that are encrypted in the store, as for kube-apiserver (docs/guides/encryption.md); the same on
    /// all masters.
    #[arg(long)]
    encryption_provider_config: Option<PathBuf>,
    #[command(flatten)]
    audit: AuditArguments,
    /// A plan that disturbs requests of some users on purpose (docs/guides/perturbation.md).
    #[arg(long)]
    perturbation: Option<PathBuf>,
}

pub async fn run(arguments: ApiserverArguments) -> Result<(), Failure> {
    let env = Env::os();
    let pki = PkiFolder(&arguments.pki_dir);
    let mut config = ApiServerConfig::new(&arguments.name, &pki.text("sa.key")?);
    let (host, _) = crate::probe::split(&arguments.listen).map_err(|e| Failure::Usage(e.to_string()))?;
    config.advertise_host = host.to_owned();
    config.build = crate::version::build();
    config.listen = Some(arguments.listen.clone());
    config.tls = Some(pki.server(&arguments.name, "ca", false)?);
    config.node_client = Some(pki.client("kubelet-client", "ca")?);
    config.front_proxy = pki.front_proxy()?;
    config.set_service_ranges(&arguments.service_cluster_ip_range).map_err(Failure::Usage)?;
    config.node_port_range = arguments.service_node_port_range;
    admission(&mut config.admission, arguments.admission_control_config_file.as_deref())?;
    arguments.access.apply(&mut config)?;
    config.encryption = encryption(arguments.encryption_provider_config.as_deref())?;
    config.audit = arguments.audit.config()?;
    config.audit_webhook = arguments.audit.webhook()?;
    config.perturbation = perturbation(arguments.perturbation.as_deref())?;
    let mut store = GrpcKvOptions::new(arguments.etcd_servers.clone());
    store.tls = store_tls(&arguments)?;
    let kv = Arc::new(GrpcKv::new(&env, store)?);
    let server = ApiServer::start(env, config, kv).await?;
    tracing::info!(api = server.address(), "the API server serves");
    asked_to_stop().await?;
    server.shutdown().await;
    Ok(())
}

fn store_tls(arguments: &ApiserverArguments) -> Result<Option<ClientTls>, Failure> {
    let Some(ca) = &arguments.etcd_ca_file else { return Ok(None) };
    let identity = match (&arguments.etcd_cert_file, &arguments.etcd_key_file) {
        (Some(certificate), Some(key)) => Some((read(certificate)?, read(key)?)),
        (None, None) => None,
        _ => return Err(Failure::Usage("--etcd-cert-file and --etcd-key-file go together".into())),
    };
    Ok(Some(ClientTls { ca: read(ca)?, identity, alpn: vec!["h2".into()] }))
}
