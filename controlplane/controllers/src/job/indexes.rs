//! The indexes of an indexed job, as its status lists them: `0-2,5`.

use std::{fmt, ops::Range};

use rangemap::RangeSet;

/// Kept as intervals: a text of a few bytes can name two billion indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Indexes(RangeSet<i32>);

impl Indexes {
    /// Reads a list that the API server has checked; what cannot be read is left out.
    pub fn parse(text: &str) -> Self {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            Some(first.parse::<i32>().ok()?..last.parse::<i32>().ok()?.saturating_add(1))
        };
        Self(text.split(',').filter_map(range).filter(|range| !range.is_empty()).collect())
    }

    pub(super) fn count(&self) -> usize {
        self.0.iter().map(Range::len).sum()
    }

    pub(super) fn contains(&self, index: i32) -> bool {
        self.0.contains(&index)
    }

    /// How many indexes are in both sets.
    pub(super) fn count_common(&self, other: &Self) -> usize {
        self.0.intersection(&other.0).map(|range| range.len()).sum()
    }

    pub(super) fn remove_all(&mut self, other: &Self) {
        other.0.iter().for_each(|range| self.0.remove(range.clone()));
    }

    /// Keeps the indexes below `completions`.
    pub(super) fn truncate(&mut self, completions: i32) {
        if completions < i32::MAX {
            self.0.remove(completions..i32::MAX);
        }
    }

    /// The indexes below `completions` that are in none of the sets, in order.
    pub(super) fn missing(sets: [&Self; 3], completions: i32) -> impl Iterator<Item = i32> + use<> {
        let all: RangeSet<i32> = sets.iter().flat_map(|set| set.0.iter().cloned()).collect();
        let gaps: Vec<_> = all.gaps(&(0..completions.max(0))).collect();
        gaps.into_iter().flatten()
    }
}

impl Extend<i32> for Indexes {
    /// No job has a negative index, or the index `i32::MAX`.
    fn extend<I: IntoIterator<Item = i32>>(&mut self, indexes: I) {
        let valid = indexes.into_iter().filter(|index| (0..i32::MAX).contains(index));
        self.0.extend(valid.map(|index| index..index + 1));
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut comma = "";
        for range in self.0.iter() {
            match range.len() {
                1 => write!(f, "{comma}{}", range.start)?,
                2 => write!(f, "{comma}{},{}", range.start, range.end - 1)?,
                _ => write!(f, "{comma}{}-{}", range.start, range.end - 1)?,
            }
            comma = ",";
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{collection::btree_set, prelude::*};

    use super::*;

    fn of(set: &BTreeSet<i32>) -> Indexes {
        let mut indexes = Indexes::default();
        indexes.extend(set.iter().copied());
        indexes
    }

    proptest! {
        #[test]
        fn intervals_behave_as_sets(a in btree_set(0..30i32, 0..20), b in btree_set(0..30i32, 0..20), end in 0..35i32) {
            prop_assert_eq!(Indexes::parse(&of(&a).to_string()), of(&a));
            prop_assert_eq!((of(&a).count(), of(&a).count_common(&of(&b))), (a.len(), (&a & &b).len()));
            let (one, other, none) = (of(&a), of(&b), Indexes::default());
            let missing: Vec<i32> = Indexes::missing([&one, &other, &none], end).collect();
            prop_assert_eq!(missing, (0..end).filter(|i| !a.contains(i) && !b.contains(i)).collect::<Vec<_>>());
            let mut rest = of(&a);
            rest.remove_all(&other);
            rest.truncate(end);
            prop_assert_eq!(rest, of(&(&a - &b).into_iter().filter(|i| *i < end).collect()));
        }
    }

    #[test]
    fn three_neighbours_are_joined() {
        assert_eq!(of(&[0, 1, 2, 5, 7, 8].into()).to_string(), "0-2,5,7,8");
        assert_eq!(Indexes::parse(",x,3-1,4--1,2147483647"), Indexes::default());
    }

    #[test]
    fn two_billion_indexes_are_one_interval() {
        let all = Indexes::parse("0-2147483646");
        assert_eq!((all.0.len(), all.count()), (1, 2_147_483_647));
    }
}
