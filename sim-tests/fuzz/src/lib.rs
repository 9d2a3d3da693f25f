//! Fuzz targets for the parsers of outside bytes, each with the laws that its results must keep.
//!
//! An input is the name of one of the target's parsers, a blank, and the bytes for that parser; [`input`] has the
//! rest of the syntax. `make fuzz` runs the targets under libFuzzer, and this crate's tests run them without it.

pub mod input;
mod json;
mod sandbox;
mod targets;

pub use targets::TARGETS;

/// Gives bytes to a parser; `None` if the parser refuses them. Panics if a law is broken.
type Check = fn(&[u8]) -> Option<()>;

/// Related parsers that share one corpus.
pub struct Target {
    pub name: &'static str,
    parsers: &'static [(&'static str, Check)],
    /// The longest input once its repetitions are written out. A lower bound gives more executions a second.
    bytes_max: usize,
    /// The target's file in `seeds/`.
    seed_file: &'static str,
    /// Seeds that are easier to compute than to write down.
    computed_seeds: fn() -> Vec<Vec<u8>>,
}

/// Begins a line of a seed file that lists words for the dictionary.
const WORDS: &str = "words: ";

impl Target {
    pub fn named(name: &str) -> Option<&'static Self> {
        TARGETS.iter().find(|target| target.name == name)
    }

    /// Runs one input; true if its parser accepted it.
    ///
    /// # Panics
    /// If the parser panics, or its result breaks a law.
    pub fn run(&self, input: &[u8]) -> bool {
        let Some(input) = input::expand(input, self.bytes_max) else { return false };
        let (name, bytes) = input::first_word(&input);
        let parser = self.parsers.iter().find(|(known, _)| known.as_bytes() == name);
        parser.is_some_and(|(_, check)| check(bytes).is_some())
    }

    pub fn parser_names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.parsers.iter().map(|(name, _)| *name)
    }

    /// Inputs that the parsers accept, from which a fuzzer begins.
    pub fn seeds(&self) -> Vec<Vec<u8>> {
        let is_seed = |line: &&str| !line.is_empty() && !line.starts_with('#') && !line.starts_with(WORDS);
        self.seed_file.lines().filter(is_seed).map(input::unescape).chain((self.computed_seeds)()).collect()
    }

    /// Words that a fuzzer puts into inputs.
    pub fn dictionary(&self) -> Vec<Vec<u8>> {
        let words = self.seed_file.lines().filter_map(|line| line.strip_prefix(WORDS)).flat_map(|line| line.split(' '));
        words.chain(input::WORDS).map(input::unescape).collect()
    }
}
