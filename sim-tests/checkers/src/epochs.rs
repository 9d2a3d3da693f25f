//! (24) After any number of restores there is one cluster, and its revisions are above all earlier ones.

use std::time::Duration;

use crate::Violation;

pub const INVARIANT: &str = "one cluster, growing revisions (24)";

/// A write that was acknowledged before the next one was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    pub at: Duration,
    pub revision: i64,
    /// How many restores lie before the cluster that took it.
    pub epoch: usize,
}

/// # Errors
/// The first write that a replaced cluster took, or whose revision did not grow.
pub fn check(writes: &[Acknowledged]) -> Result<(), Violation> {
    for (earlier, later) in writes.iter().zip(writes.iter().skip(1)) {
        let what = match later {
            _ if later.epoch < earlier.epoch => "a replaced cluster took a write",
            _ if later.revision <= earlier.revision => "the revision did not grow",
            _ => continue,
        };
        return Err(Violation::new(INVARIANT, format!("{what}: {later:?} follows {earlier:?}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_revisions_nor_clusters_go_back() {
        let holds = |writes: &[(i64, usize)]| {
            let write = |&(revision, epoch)| Acknowledged { at: Duration::ZERO, revision, epoch };
            check(&writes.iter().map(write).collect::<Vec<_>>()).is_ok()
        };
        assert!(holds(&[]) && holds(&[(5, 0), (6, 0), (1_000, 1), (2_000, 2)]));
        assert!(!holds(&[(5, 0), (1_006, 1), (1_006, 2)]));
        assert!(!holds(&[(5, 0), (1_000, 1), (1_001, 0)]));
    }
}
