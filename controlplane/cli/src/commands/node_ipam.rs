use clap::Args;
use ipnet::IpNet;
use keelstone_controllers::node_ipam::PodRange;

use crate::failure::Failure;

/// The flags by which nodes get the ranges of their pods.
#[derive(Args)]
pub struct NodeIpamArguments {
    /// Allocates a pod CIDR from --cluster-cidr to each node that registers without one.
    #[arg(long, requires = "cluster_cidr")]
    allocate_node_cidrs: bool,
    /// The CIDR of all pods, or one for each IP family. With --pod-routes, a node's pod CIDR outside it gets no route.
    #[arg(long, value_delimiter = ',')]
    cluster_cidr: Vec<IpNet>,
    /// The prefix length of a node's IPv4 pod CIDR.
    #[arg(long, default_value_t = 24)]
    node_cidr_mask_size_ipv4: u8,
    /// The prefix length of a node's IPv6 pod CIDR.
    #[arg(long, default_value_t = 64)]
    node_cidr_mask_size_ipv6: u8,
}

impl NodeIpamArguments {
    /// Each range once: a unit may name it, and the administrator's flags again.
    pub fn cluster_cidr(&self) -> Vec<IpNet> {
        let all = self.cluster_cidr.iter().enumerate();
        all.filter(|(i, range)| !self.cluster_cidr[..*i].contains(range)).map(|(_, range)| *range).collect()
    }

    /// The ranges from which nodes get theirs.
    pub fn ranges(&self) -> Result<Vec<PodRange>, Failure> {
        let ranges = self.cluster_cidr();
        if !matches!(ranges[..], [] | [_] | [IpNet::V4(_), IpNet::V6(_)] | [IpNet::V6(_), IpNet::V4(_)]) {
            return Err(Failure::Usage("--cluster-cidr accepts at most one CIDR for each IP family".into()));
        }
        if !self.allocate_node_cidrs {
            return Ok(Vec::new());
        }
        let cut = |range: &IpNet| match range {
            IpNet::V4(_) => PodRange::new(*range, self.node_cidr_mask_size_ipv4),
            IpNet::V6(_) => PodRange::new(*range, self.node_cidr_mask_size_ipv6),
        };
        ranges.iter().map(cut).collect::<Result<_, _>>().map_err(Failure::Usage)
    }
}
