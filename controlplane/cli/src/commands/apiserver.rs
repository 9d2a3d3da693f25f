use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use clap::Args;
use keelstone_apiserver::{ApiServer, ApiServerConfig, KubeletTrust, OptionalPlugins, RunningApiServer};
use keelstone_env::{ClientTls, TlsFiles};
use keelstone_lifecycle::{Error, pki::Pki};
use keelstone_store_client::{GrpcKv, GrpcKvOptions};

use super::{
    access::AccessArguments, admission, asked_to_stop, audit::AuditArguments, encryption, heading, perturbation, read,
    tokens::TokenArguments,
};
use crate::failure::Failure;

#[derive(Args)]
pub struct ApiserverArguments {
    /// This API server's name; unique among the API servers of one store.
    #[arg(long)]
    name: String,
    /// The directory with ca.crt, sa.key, NAME.crt/.key, kubelet-client.crt/.key, and optionally front-proxy-ca.crt,
    /// front-proxy-client.crt/.key.
    #[arg(long)]
    pki_dir: PathBuf,
    /// The API server's listen address, as host:port.
    #[arg(long, default_value = "127.0.0.1:6443")]
    listen: String,
    #[command(flatten)]
    common: CommonArguments,
    #[command(flatten, next_help_heading = heading::NETWORK)]
    kubelets: KubeletArguments,
    /// A plan of faults to inject into the API requests of selected users (docs/guides/faults.md).
    #[arg(long, help_heading = heading::TESTING)]
    perturbation: Option<PathBuf>,
}

/// How the API server verifies the nodes that it calls for logs, exec and port-forward.
#[derive(Args)]
pub struct KubeletArguments {
    /// The CAs that verify the serving certificates of kubelets and agents [default: ca.crt in --pki-dir].
    #[arg(long, value_name = "FILE")]
    kubelet_certificate_authority: Option<PathBuf>,
    /// Skips the verification of kubelets, as kube-apiserver does by default. Use it for kubelets with self-signed
    /// serving certificates. It has no effect with `--kubelet-certificate-authority`.
    #[arg(long)]
    kubelet_insecure_tls: bool,
}

impl KubeletArguments {
    pub fn apply(&self, server: &RunningApiServer) -> Result<(), Failure> {
        let trust = match (&self.kubelet_certificate_authority, self.kubelet_insecure_tls) {
            (Some(file), _) => KubeletTrust::CaFile(file.clone()),
            (None, true) => KubeletTrust::Unverified,
            (None, false) => return Ok(()),
        };
        let unusable = |error| Failure::Usage(format!("--kubelet-certificate-authority: {}", Error::of(error)));
        server.verify_kubelets(trust).map_err(unusable)
    }
}

/// The flags that the API server also has under the name `kube-apiserver`.
#[derive(Args)]
pub struct CommonArguments {
    /// The client endpoints of the store or of etcd: host:port,... or their URLs.
    #[arg(long, value_delimiter = ',', required = true, help_heading = heading::STORE)]
    etcd_servers: Vec<String>,
    /// The CA certificate that verifies the store; without it the connection has no TLS.
    #[arg(long, alias = "etcd-cafile", help_heading = heading::STORE)]
    etcd_ca_file: Option<PathBuf>,
    /// The client certificate for the store.
    #[arg(long, alias = "etcd-certfile", help_heading = heading::STORE)]
    etcd_cert_file: Option<PathBuf>,
    /// The private key of --etcd-cert-file.
    #[arg(long, alias = "etcd-keyfile", help_heading = heading::STORE)]
    etcd_key_file: Option<PathBuf>,
    /// The CIDR of Service cluster IPs. For a dual-stack cluster, give an IPv4 and an IPv6 CIDR, separated by a comma.
    #[arg(long, default_value = "10.96.0.0/16", help_heading = heading::NETWORK)]
    service_cluster_ip_range: String,
    /// The port range of NodePort Services, inclusive.
    #[arg(long, default_value = "30000-32767", value_parser = super::port_range, help_heading = heading::NETWORK)]
    service_node_port_range: (u16, u16),
    /// An AdmissionConfiguration file, as for kube-apiserver (docs/guides/pod-security.md).
    #[arg(long, help_heading = heading::ADMISSION)]
    admission_control_config_file: Option<PathBuf>,
    #[command(flatten, next_help_heading = heading::AUTHENTICATION)]
    access: AccessArguments,
    #[command(flatten, next_help_heading = heading::TOKENS)]
    tokens: TokenArguments,
    /// An EncryptionConfiguration file for encryption at rest (docs/guides/encryption.md); the same on all masters.
    #[arg(long, help_heading = heading::STORE)]
    encryption_provider_config: Option<PathBuf>,
    #[command(flatten, next_help_heading = heading::AUDIT_LOG)]
    audit: AuditArguments,
    #[command(flatten)]
    tls: super::tls::TlsArguments,
}

pub async fn run(arguments: ApiserverArguments, flags: BTreeMap<String, String>) -> Result<(), Failure> {
    let pki = super::pki(&arguments.pki_dir);
    let (mut config, plugins) = arguments.common.config(&arguments.name, &pki)?;
    let (host, _) = keelstone_probe::split(&arguments.listen).map_err(|e| Failure::Usage(e.to_string()))?;
    config.advertise_host = host.to_owned();
    config.listen = Some(arguments.listen.clone());
    pki.secure(&mut config)?;
    config.perturbation = perturbation(arguments.perturbation.as_deref())?;
    let server = arguments.common.start(config, &plugins, &pki).await?;
    arguments.kubelets.apply(&server)?;
    server.show_flags(flags);
    asked_to_stop().await?;
    server.shutdown().await;
    Ok(())
}

impl CommonArguments {
    /// Without an address and certificates.
    pub fn config(&self, name: &str, pki: &Pki) -> Result<(ApiServerConfig, OptionalPlugins), Failure> {
        let (mut config, mut plugins) = (self.tokens.config(name, pki)?, self.access.plugins());
        config.build = crate::version::build();
        config.set_service_ranges(&self.service_cluster_ip_range).map_err(Failure::Usage)?;
        config.node_port_range = self.service_node_port_range;
        admission(&mut config.admission, &mut plugins, self.admission_control_config_file.as_deref())?;
        self.access.apply(&mut config)?;
        config.encryption = encryption(self.encryption_provider_config.as_deref())?;
        config.audit = self.audit.config()?;
        config.audit_webhook = self.audit.webhook()?;
        Ok((config, plugins))
    }

    pub async fn start(
        &self,
        config: ApiServerConfig,
        plugins: &OptionalPlugins,
        pki: &Pki,
    ) -> Result<RunningApiServer, Failure> {
        let env = self.tls.env();
        let token_keys = self.tokens.follow(&env, pki)?;
        let address = |url: &String| {
            url.split_once("://").map_or(url.as_str(), |(_, rest)| rest.trim_end_matches('/')).to_owned()
        };
        let store = GrpcKvOptions {
            tls: self.store_tls()?,
            ..GrpcKvOptions::new(self.etcd_servers.iter().map(address).collect())
        };
        let (certificate, key, ca) =
            (self.etcd_cert_file.clone(), self.etcd_key_file.clone(), self.etcd_ca_file.clone());
        let kv = Arc::new(GrpcKv::new(&env.with_tls_files(Some(&TlsFiles { certificate, key, ca })), store)?);
        let server = ApiServer::start_with_plugins(env, config, kv, plugins).await?;
        server.follow_token_keys(token_keys);
        tracing::info!(api = server.address(), "the API server serves");
        Ok(server)
    }

    fn store_tls(&self) -> Result<Option<ClientTls>, Failure> {
        let Some(ca) = &self.etcd_ca_file else {
            return match self.etcd_servers.iter().find(|url| url.starts_with("https://")) {
                Some(url) => Err(Failure::Usage(format!("{url} needs --etcd-ca-file"))),
                None => Ok(None),
            };
        };
        let identity = match (&self.etcd_cert_file, &self.etcd_key_file) {
            (Some(certificate), Some(key)) => Some((read(certificate)?, read(key)?)),
            (None, None) => None,
            _ => return Err(Failure::Usage("--etcd-cert-file and --etcd-key-file must be set together".into())),
        };
        Ok(Some(ClientTls { ca: read(ca)?, identity, alpn: vec!["h2".into()] }))
    }
}
