use std::{net::IpAddr, time::Duration};

use clap::Args;
use ipnet::IpNet;
use keelstone_lifecycle::{
    layout::{ADMIN_KUBECONFIG, CONFIG_DIR, RECOVERY_KEY},
    operations,
    pki::LIFETIME_S_MAX,
    plan::Ranges,
};

use super::{MachineFlags, token::print_join_lines};
use crate::{commands::duration, failure::Failure, host, machines::NetworkFlags};

const LIFETIME_S: std::ops::RangeInclusive<i64> = 15..=LIFETIME_S_MAX;

#[derive(Args)]
pub struct InitArguments {
    #[command(flatten)]
    machine: MachineFlags,
    /// An unused IP address on the masters' network. One master at a time serves the API on it
    /// (docs/guides/api-address.md).
    #[arg(long, value_parser = keelstone_virtual_ip::parse)]
    virtual_ip: Option<IpAddr>,
    #[command(flatten)]
    network: NetworkFlags,
    /// The CIDR of Service cluster IPs; for a dual-stack cluster, an IPv4 and an IPv6 CIDR, separated by a comma
    /// [default: 10.96.0.0/16].
    #[arg(long, value_delimiter = ',')]
    service_cluster_ip_range: Vec<IpNet>,
    /// The IPv6 CIDR of all pods of a dual-stack cluster; each worker gets a /64 of a /56.
    #[arg(long)]
    cluster_cidr_ipv6: Option<IpNet>,
    /// The lifetime of certificates, at most one year. Machines renew their certificates after two thirds of it.
    #[arg(long, default_value = "8760h", value_parser = lifetime_s)]
    certificate_lifetime: i64,
}

fn lifetime_s(text: &str) -> Result<i64, String> {
    let seconds = duration(text).map(|lifetime: Duration| i64::try_from(lifetime.as_secs()).unwrap_or(i64::MAX))?;
    LIFETIME_S.contains(&seconds).then_some(seconds).ok_or_else(|| "not between 15s and 8760h".to_owned())
}

pub async fn run(arguments: InitArguments) -> Result<(), Failure> {
    let _lock = host::lock()?;
    let (machine, wanted) = arguments.machine.parts()?;
    let (mut network, lifetime_s) = (arguments.network.request(), arguments.certificate_lifetime);
    let ranges = Ranges::new(&arguments.service_cluster_ip_range, arguments.cluster_cidr_ipv6);
    network.ranges = ranges.map_err(Failure::Usage)?;
    let keys = operations::init(&machine, &wanted, network, arguments.virtual_ip, lifetime_s).await?;
    println!("\n{} runs: kubectl --kubeconfig {CONFIG_DIR}/{ADMIN_KUBECONFIG} get nodes", keys.machine.name);
    println!("Copy {} to a safe place: no backup can be restored without it.", keys.pki.path(RECOVERY_KEY).display());
    print_join_lines(&keys).await
}
