//! Makes a program from a seed and the templates in `workloads.yaml`.

use std::sync::LazyLock;

use rand::{rngs::StdRng, seq::IndexedRandom, Rng, SeedableRng};
use serde::Deserialize;
use serde_json::Value;

use super::program::Program;
use crate::generate::template::{sample, Extent};

const STEPS: std::ops::RangeInclusive<usize> = 6..=12;
/// Each pass resolves one level of `<<`.
const MERGE_DEPTH_MAX: usize = 4;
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

#[allow(clippy::expect_used, reason = "a test reads the same file")]
static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let mut catalog: serde_yaml_ng::Value =
        serde_yaml_ng::from_str(include_str!("workloads.yaml")).expect("it is YAML");
    (0..MERGE_DEPTH_MAX).for_each(|_| catalog.apply_merge().expect("it merges only maps"));
    serde_yaml_ng::from_value(catalog).expect("workloads.yaml is a catalog")
});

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
