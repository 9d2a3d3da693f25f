//! The seeds that a command line names.

use std::ops::RangeInclusive;

/// Reads `FIRST..LAST`, which includes both, or one number.
///
/// # Errors
/// If it is neither, or the first seed is above the last.
pub fn range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        (Ok(_), Ok(_)) => Err(format!("{text:?}: the first seed is above the last")),
        _ => Err(format!("{text:?} is not A..B, such as 1..500")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_includes_both_ends_and_is_never_empty() {
        assert_eq!(["1..3", "7"].map(range), [Ok(1..=3), Ok(7..=7)]);
        assert!(["3..1", "1..", "1..=3", ""].map(range).iter().all(Result::is_err));
    }
}
