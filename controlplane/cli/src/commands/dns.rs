use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    path::PathBuf,
};

use clap::Args;
use keelstone_dns::{DnsConfig, Entries, HostEntry, Resolvers, Rewrite, StubDomain};
use keelstone_env::Env;

use super::{asked_to_stop, credentials};
use crate::failure::Failure;

/// The tenth address of the usual range of Services.
const CLUSTER_DNS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 96, 0, 10));

#[derive(Args)]
pub struct DnsArguments {
    /// The kubeconfig of a user who may list and watch Services, Namespaces and EndpointSlices.
    #[arg(long)]
    kubeconfig: PathBuf,
    /// The cluster DNS addresses. The process adds them to the interface `keelstone-dns` and serves port 53 on them
    /// [default: 10.96.0.10, unless --listen is given].
    #[arg(long, value_delimiter = ',')]
    cluster_dns: Vec<IpAddr>,
    /// Additional listen addresses, each with a port.
    #[arg(long, value_delimiter = ',')]
    listen: Vec<SocketAddr>,
    /// The cluster's DNS domain.
    #[arg(long, default_value = "cluster.local")]
    cluster_domain: String,
    /// The CIDRs of Services and pods. Reverse lookups of these addresses are never forwarded.
    #[arg(long, value_delimiter = ',', default_value = "10.96.0.0/16")]
    ranges: Vec<String>,
    /// The upstream resolvers, each with a port, instead of those in --resolv-conf.
    #[arg(long, value_delimiter = ',')]
    forward: Vec<SocketAddr>,
    /// The file that lists the upstream resolvers.
    #[arg(long, default_value = "/etc/resolv.conf")]
    resolv_conf: PathBuf,
    /// The file that caches the last known Services, so that DNS can start while no master is reachable.
    #[arg(long)]
    state: Option<PathBuf>,
    /// The listen addresses for /ready, /health and /metrics, or `none`.
    #[arg(long, value_delimiter = ',', default_value = "0.0.0.0:9153,127.0.0.1:8181")]
    http: Vec<String>,
    #[command(flatten)]
    entries: DnsEntries,
}

#[derive(Args)]
pub struct DnsEntries {
    /// Names that cluster DNS answers with a fixed address. Repeat a name for more addresses.
    #[arg(long, value_delimiter = ',', value_name = "NAME=ADDRESS", help_heading = super::heading::DNS)]
    dns_hosts: Vec<HostEntry>,
    /// Names that cluster DNS answers with a CNAME to another name. Each side is a name or `*.DOMAIN`.
    #[arg(long, value_delimiter = ',', value_name = "FROM=TO", help_heading = super::heading::DNS)]
    dns_rewrites: Vec<Rewrite>,
    /// Domains that cluster DNS forwards to their own resolvers. Repeat a domain for up to three resolvers.
    #[arg(long, value_delimiter = ',', value_name = "DOMAIN=ADDRESS[:PORT]", help_heading = super::heading::DNS)]
    dns_stub_domains: Vec<StubDomain>,
}

impl DnsEntries {
    pub fn entries(&self) -> Entries {
        Entries::new(&self.dns_hosts, &self.dns_rewrites, &self.dns_stub_domains)
    }
}

pub async fn run(arguments: DnsArguments) -> Result<(), Failure> {
    let env = Env::os();
    let client = credentials(&arguments.kubeconfig)?.client(&env)?.named("keelstone-dns");
    let entries = arguments.entries.entries();
    let serving = keelstone_dns::run_with_entries(env, client, config(arguments)?, entries, UdpSocket::bind);
    tokio::select! {
        failed = serving => Ok(failed?),
        stopped = asked_to_stop() => stopped,
    }
}

fn config(arguments: DnsArguments) -> Result<DnsConfig, Failure> {
    let addresses = match arguments.cluster_dns {
        none if none.is_empty() && arguments.listen.is_empty() => vec![CLUSTER_DNS],
        addresses => addresses,
    };
    let address =
        |text: &String| text.parse().map_err(|_| Failure::Usage(format!("--http {text}: expected address:port")));
    Ok(DnsConfig {
        domain: arguments.cluster_domain,
        addresses,
        listen: arguments.listen,
        ranges: arguments.ranges,
        resolvers: match arguments.forward {
            none if none.is_empty() => Resolvers::File(arguments.resolv_conf),
            these => Resolvers::These(these),
        },
        state: arguments.state,
        http: arguments.http.iter().filter(|text| *text != "none").map(address).collect::<Result<_, _>>()?,
    })
}
