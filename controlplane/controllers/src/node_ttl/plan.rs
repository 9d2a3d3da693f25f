use std::ops::RangeInclusive;

pub const ANNOTATION: &str = "node.alpha.kubernetes.io/ttl";

/// Kubernetes' seconds for each number of nodes. The ranges overlap, so that a cluster whose size goes to and fro at a border
/// does not have all its nodes written each time.
const STEPS: [(RangeInclusive<usize>, &str); 5] =
    [(0..=100, "0"), (90..=500, "15"), (450..=1_000, "30"), (900..=2_000, "60"), (1_800..=usize::MAX, "300")];

/// The value that a node gets in a cluster of so many nodes; `None` if it may keep the one that it has. The node's own value
/// is all the memory there is, so a new leader changes nothing.
pub fn plan(value: Option<&str>, nodes: usize) -> Option<&'static str> {
    let mut right = STEPS.iter().filter(|(sizes, _)| sizes.contains(&nodes)).map(|(_, seconds)| *seconds);
    if right.clone().any(|seconds| Some(seconds) == value) {
        return None;
    }
    right.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_follows_the_size_and_stays_near_a_border() {
        for (value, nodes, written) in [
            (None, 1, Some("0")),
            (Some("soon"), 100, Some("0")),
            (Some("0"), 100, None),
            (Some("0"), 101, Some("15")),
            (Some("15"), 90, None),
            (Some("15"), 89, Some("0")),
            (Some("15"), 501, Some("30")),
            (Some("300"), 1_799, Some("60")),
            (Some("0"), 5_000, Some("300")),
        ] {
            assert_eq!(plan(value, nodes), written, "{value:?} among {nodes}");
            assert_eq!(plan(written.or(value), nodes), None, "{value:?} among {nodes} settles");
        }
    }
}
