//! A few seconds of every target, without libFuzzer: the seeds, seeded mutations of them, and the kept findings.

use std::path::Path;

use keelstone_env::{Env, contain};
use keelstone_fuzz::{TARGETS, Target, input};
use rand::{Rng, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

const MUTATIONS_PER_TARGET: usize = 300;

/// Runs an input, and names it if it breaks a law.
fn run(target: &Target, input: &[u8]) -> bool {
    contain(|| target.run(input)).unwrap_or_else(|panic| panic!("{}: {}: {panic}", target.name, input.escape_ascii()))
}

fn mutated(seed: &[u8], words: &[Vec<u8>], random: &mut SmallRng) -> Vec<u8> {
    let mut input = if random.random_ratio(1, 8) { input::repeat(seed, random) } else { seed.to_vec() };
    for _ in 0..random.random_range(1..=3) {
        let start = random.random_range(0..=input.len());
        let end = input.len().min(start + random.random_range(0..4));
        let replacement = match random.random_range(0..3) {
            0 => words.choose(random).unwrap().clone(),
            1 => (start..end).map(|_| random.random()).collect(),
            _ => Vec::new(),
        };
        input.splice(start..end, replacement);
    }
    input
}

/// A fuzzer that begins with refused inputs learns little, and nobody would notice.
#[test]
fn every_parser_has_seeds_and_accepts_them() {
    let mut faults = Vec::new();
    for target in &TARGETS {
        let seeds = target.seeds();
        let has_seed = |name: &&str| seeds.iter().any(|seed| seed.starts_with(format!("{name} ").as_bytes()));
        faults.extend(target.parser_names().filter(|name| !has_seed(name)).map(|name| format!("no seed: {name}")));
        let refused = seeds.iter().filter(|seed| !run(target, seed));
        faults.extend(refused.map(|seed| format!("refused: {}", seed.escape_ascii())));
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn mutated_seeds_keep_the_laws() {
    for target in &TARGETS {
        let (seeds, words, mut random) = (target.seeds(), target.dictionary(), SmallRng::seed_from_u64(1));
        for _ in 0..MUTATIONS_PER_TARGET {
            run(target, &mutated(seeds.choose(&mut random).unwrap(), &words, &mut random));
        }
    }
}

/// `findings/TARGET/NAME` is an input that once broke a law.
#[test]
fn findings_stay_mended() {
    let disk = Env::os().disk().clone();
    let folders = disk.list(&Path::new(env!("CARGO_MANIFEST_DIR")).join("findings")).unwrap();
    assert!(!folders.is_empty());
    for folder in folders {
        let name = folder.file_name().unwrap().to_string_lossy();
        let target = Target::named(&name).unwrap_or_else(|| panic!("findings/{name} is the folder of no target"));
        for file in disk.list(&folder).unwrap() {
            run(target, &disk.read(&file).unwrap());
        }
    }
}

#[test]
fn repetitions_are_written_out_up_to_the_bound() {
    let expand = |text: &str| input::expand(text.as_bytes(), 12).map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(expand("<<2*ab>> <<3*[~1~]>>").as_deref(), Some("abab [[[1]]]"));
    assert_eq!(expand("<<: *a >>").as_deref(), Some("<<: *a >>"));
    assert_eq!(expand("<<13*a>>"), None);
    assert_eq!(expand("<<18446744073709551615*ab>>"), None);
    assert_eq!(input::unescape(r#"a\n\x00\"\xff"#), b"a\n\0\\\"\xff");
}
