//! (28) Under a steady load nothing grows without bound.

use std::collections::BTreeMap;

use crate::Violation;

pub const INVARIANT: &str = "nothing grows without bound (28)";
/// What grows steadily from nothing is 50 % larger in the last third of its life than in the second.
const GROWTH_PERCENT_MAX: usize = 25;

/// `sizes` has measurements at equal intervals, by what was measured. All that is bounded must reach its bound within
/// two thirds of them.
///
/// # Errors
/// The first thing that still grows in the last third.
pub fn check(sizes: &BTreeMap<String, Vec<usize>>) -> Result<(), Violation> {
    for (what, sizes) in sizes {
        let (earlier, later) = sizes.split_at(sizes.len() - sizes.len() / 3);
        let [before, after] = [earlier, later].map(|part| part.iter().copied().max().unwrap_or(0));
        if after * 100 > before * (100 + GROWTH_PERCENT_MAX) {
            return Err(Violation::new(INVARIANT, format!("{what}: {sizes:?}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plateau_and_a_sawtooth_pass_and_a_slope_does_not() {
        let holds =
            |size: fn(usize) -> usize| check(&[("files".to_owned(), (1..=24).map(size).collect())].into()).is_ok();
        assert!(holds(|at| at.min(7)) && holds(|at| at % 8));
        assert!(!holds(|at| at) && !holds(|at| 10 + at));
    }
}
