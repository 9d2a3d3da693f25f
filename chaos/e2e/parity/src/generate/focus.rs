//! The choices of a program. A focused program repeats a few favorites, and so combines rare ones far more often.

use rand::{Rng, rngs::StdRng, seq::IndexedRandom};

/// The seeds from this one on give focused programs.
const FIRST_FOCUSED_SEED: u64 = 1_000_000_000_000;
const FAVORITE_CHANCE: f64 = 0.7;

/// A choice among the numbers below a limit.
pub(super) struct Choice {
    limit: u32,
    favorites: Vec<u32>,
}

pub(super) struct Focus {
    pub request: Choice,
    pub option: Choice,
    pub oddity: Choice,
    /// The chance that a body has an odd value.
    pub odd_chance: f64,
}

impl Focus {
    pub fn new(seed: u64, random: &mut StdRng) -> Self {
        let is_focused = seed >= FIRST_FOCUSED_SEED;
        let mut choice = |limit, favorites| {
            let favorites = (0..favorites).filter(|_| is_focused).map(|_| random.random_range(0..limit)).collect();
            Choice { limit, favorites }
        };
        let odd_chance = if is_focused { 0.7 } else { 0.3 };
        Self { request: choice(100, 3), option: choice(20, 2), oddity: choice(13, 2), odd_chance }
    }
}

impl Choice {
    pub fn make(&self, random: &mut StdRng) -> u32 {
        let favorite = self.favorites.choose(random).filter(|_| random.random_bool(FAVORITE_CHANCE));
        favorite.copied().unwrap_or_else(|| random.random_range(0..self.limit))
    }
}
