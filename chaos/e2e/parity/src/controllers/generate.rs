//! Makes a program from a seed and the templates in `workloads.yaml`.

use std::sync::LazyLock;

use keelstone_machinery::meta;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde::Deserialize;
use serde_json::Value;

use super::program::Program;
use crate::generate::template::{Extent, catalog, sample};

const STEPS: std::ops::RangeInclusive<usize> = 6..=12;
/// The fields of a spec that shrinking keeps.
pub(super) const REQUIRED: [&str; 6] =
    ["selector", "manualSelector", "template", "jobTemplate", "schedule", "serviceName"];

#[derive(Deserialize)]
struct Catalog {
    workloads: Vec<Workload>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Workload {
    nodes: usize,
    #[serde(default)]
    backs_off: bool,
    object: Value,
    /// The first step of all its programs.
    first: Option<Value>,
    /// Each is equally likely, and may be a list of several steps.
    moves: Vec<Value>,
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| catalog(include_str!("workloads.yaml")));

/// The same seed gives the same program, until the generator changes.
#[allow(clippy::expect_used, reason = "a test makes many programs")]
pub(super) fn program(seed: u64) -> Program {
    let random = &mut StdRng::seed_from_u64(seed);
    let workload = &CATALOG.workloads[(seed % CATALOG.workloads.len() as u64) as usize];
    let object = sample(random, &workload.object, Extent::Whole);
    let count = random.random_range(STEPS);
    let mut steps = Vec::from_iter(workload.first.as_ref().map(|template| sample(random, template, Extent::Whole)));
    while steps.len() < count {
        let chosen = workload.moves.choose(random).expect("each workload has moves");
        let templates = chosen.as_array().map_or(std::slice::from_ref(chosen), Vec::as_slice);
        steps.extend(templates.iter().map(|template| sample(random, template, Extent::Whole)));
    }
    let steps = serde_json::from_value(steps.into()).expect("each move is a step");
    Program { nodes: workload.nodes, backs_off: workload.backs_off, workload: object, steps }
}

/// The kind of the workload in the seed's program.
pub fn kind_of(seed: u64) -> String {
    meta::kind(&program(seed).workload).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_seed_has_its_own_program() {
        for seed in 0..500 {
            assert_eq!(program(seed), program(seed));
            assert!(!program(seed).workload.to_string().contains("<<"), "seed {seed}");
            assert_ne!(program(seed), program(seed + CATALOG.workloads.len() as u64));
        }
    }
}
