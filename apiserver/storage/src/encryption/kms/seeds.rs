//! Pure: the seeds that a plugin has decrypted, and those that it has not.

use std::collections::{BTreeMap, VecDeque};

use super::format::{EncryptedSeed, Seed, SeedId};
use crate::constants::{KMS_MISSING_SEEDS_MAX, KMS_SEEDS_MAX};

#[derive(Default)]
pub struct Seeds {
    known: BTreeMap<SeedId, Seed>,
    /// The keys of `known`, the oldest first.
    order: VecDeque<SeedId>,
    /// The seeds of objects that could not be read.
    missing: BTreeMap<SeedId, EncryptedSeed>,
}

impl Seeds {
    pub fn add(&mut self, encrypted: &EncryptedSeed, seed: Seed) {
        let id = encrypted.id();
        self.missing.remove(&id);
        if self.known.insert(id, seed).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > KMS_SEEDS_MAX {
            self.order.pop_front().and_then(|oldest| self.known.remove(&oldest));
        }
    }

    /// The seed, if it is known. Otherwise it is missing from now on.
    pub fn get_or_miss(&mut self, encrypted: &EncryptedSeed) -> Option<Seed> {
        let id = encrypted.id();
        let seed = self.known.get(&id).copied();
        if seed.is_none() && self.missing.len() < KMS_MISSING_SEEDS_MAX {
            self.missing.insert(id, encrypted.clone());
        }
        seed
    }

    /// Whether the seed is neither known nor missing.
    pub fn is_new(&self, encrypted: &EncryptedSeed) -> bool {
        let id = encrypted.id();
        !self.known.contains_key(&id) && !self.missing.contains_key(&id)
    }

    pub fn missing(&self) -> Vec<EncryptedSeed> {
        self.missing.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encrypted(number: usize) -> EncryptedSeed {
        EncryptedSeed::new("k".into(), number.to_be_bytes().into(), BTreeMap::new()).unwrap()
    }

    #[test]
    fn the_oldest_seed_is_forgotten_at_the_bound() {
        let mut seeds = Seeds::default();
        (0..KMS_SEEDS_MAX).chain([0]).for_each(|number| seeds.add(&encrypted(number), Seed::default()));
        assert!(!seeds.is_new(&encrypted(0)));
        seeds.add(&encrypted(KMS_SEEDS_MAX), Seed::default());
        assert!(seeds.is_new(&encrypted(0)) && !seeds.is_new(&encrypted(1)));
    }

    #[test]
    fn missing_seeds_are_bounded_and_leave_when_they_are_found() {
        let mut seeds = Seeds::default();
        assert!((0..=KMS_MISSING_SEEDS_MAX).all(|number| seeds.get_or_miss(&encrypted(number)).is_none()));
        assert_eq!(seeds.missing().len(), KMS_MISSING_SEEDS_MAX);
        seeds.add(&encrypted(0), [7; 32]);
        assert_eq!(seeds.get_or_miss(&encrypted(0)), Some([7; 32]));
        assert_eq!(seeds.missing().len(), KMS_MISSING_SEEDS_MAX - 1);
    }
}
