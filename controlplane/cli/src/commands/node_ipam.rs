use clap::Args;
use ipnet::IpNet;
use keelstone_controllers::node_ipam::PodRange;

use crate::Failure;

/// The flags by which nodes get the ranges of their pods.
#[derive(Args)]
pub struct NodeIpamArguments {
    /// Gives each node that registers without a range for its pods a part of --cluster-cidr.
    #[arg(long, requires = "cluster_cidr")]
    allocate_node_cidrs: bool,
    /// The addresses of all pods: one range, or one of each family.
    #[arg(long, value_delimiter = ',', requires = "allocate_node_cidrs")]
    cluster_cidr: Vec<IpNet>,
    /// The size of a node's IPv4 range, in bits of its mask.
    #[arg(long, default_value_t = 24)]
    node_cidr_mask_size_ipv4: u8,
    /// The same for IPv6.
    #[arg(long, default_value_t = 64)]
    node_cidr_mask_size_ipv6: u8,
}

impl NodeIpamArguments {
    pub fn ranges(&self) -> Result<Vec<PodRange>, Failure> {
        if !matches!(self.cluster_cidr[..], [] | [_] | [IpNet::V4(_), IpNet::V6(_)] | [IpNet::V6(_), IpNet::V4(_)]) {
            return Err(Failure::Usage("--cluster-cidr takes at most one range of each family".into()));
        }
        let cut = |range: &IpNet| match range {
            IpNet::V4(_) => PodRange::new(*range, self.node_cidr_mask_size_ipv4),
            IpNet::V6(_) => PodRange::new(*range, self.node_cidr_mask_size_ipv6),
        };
        self.cluster_cidr.iter().map(cut).collect::<Result<_, _>>().map_err(Failure::Usage)
    }
}
