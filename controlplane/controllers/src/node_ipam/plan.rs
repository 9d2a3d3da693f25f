use std::collections::BTreeSet;

use ipnet::IpNet;

use crate::constants::NODE_RANGE_BITS_MAX;

/// The addresses of all pods in one family, and the size of a node's part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodRange {
    cluster: IpNet,
    node_prefix: u8,
}

impl PodRange {
    /// # Errors
    /// If `cluster` cannot be cut into parts of this size, or into too many.
    pub fn new(cluster: IpNet, node_prefix: u8) -> Result<Self, String> {
        let (min, max) =
            (cluster.prefix_len(), cluster.max_prefix_len().min(cluster.prefix_len() + NODE_RANGE_BITS_MAX));
        if !(min..=max).contains(&node_prefix) {
            return Err(format!(
                "a node's subnet of {cluster} needs a mask size from {min} to {max}, not {node_prefix}"
            ));
        }
        Ok(Self { cluster: cluster.trunc(), node_prefix })
    }

    /// The parts that overlap none of `taken`, lowest first.
    pub(super) fn free(self, taken: &[IpNet]) -> impl Iterator<Item = IpNet> + use<> {
        let widened = |range: &IpNet| IpNet::new(range.addr(), range.prefix_len().min(self.node_prefix)).ok();
        let taken: BTreeSet<IpNet> = taken.iter().filter_map(widened).map(|range| range.trunc()).collect();
        let parts = self.cluster.subnets(self.node_prefix).into_iter().flatten();
        parts.filter(move |part| {
            !std::iter::successors(Some(*part), IpNet::supernet).any(|range| taken.contains(&range))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn larger_and_smaller_ranges_take_every_part_that_they_touch() {
        let range = PodRange::new("10.0.0.0/21".parse().unwrap(), 24).unwrap();
        let taken = ["10.0.0.128/25", "10.0.2.0/24", "10.0.4.0/22", "fd00::/8"].map(|range| range.parse().unwrap());
        assert_eq!(range.free(&taken).map(|part| part.to_string()).collect::<Vec<_>>(), ["10.0.1.0/24", "10.0.3.0/24"]);
    }

    #[test]
    fn the_number_of_parts_is_bounded() {
        let fits = |prefix| PodRange::new("fd00::/48".parse().unwrap(), prefix).is_ok();
        assert_eq!([47, 48, 48 + NODE_RANGE_BITS_MAX, 49 + NODE_RANGE_BITS_MAX].map(fits), [false, true, true, false]);
    }
}
