use serde::Serialize;

use crate::constants::{BURST_BYTES_MAX, REPLICA_BURST_MAX};

/// How many objects one plan may make if each has a copy of `template`; at least one.
pub fn copies_max(template: &impl Serialize) -> usize {
    let bytes = serde_json::to_vec(template).map_or(BURST_BYTES_MAX, |json| json.len());
    (BURST_BYTES_MAX / bytes.max(1)).clamp(1, REPLICA_BURST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_bounded_by_number_and_bytes() {
        let quotes = 2;
        let copies = |bytes: usize| copies_max(&"x".repeat(bytes - quotes));
        let half = BURST_BYTES_MAX / 2;
        assert_eq!([10, half, half + 1, 2 * BURST_BYTES_MAX].map(copies), [REPLICA_BURST_MAX, 2, 1, 1]);
    }
}
