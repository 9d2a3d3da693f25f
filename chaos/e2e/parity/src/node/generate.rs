//! Makes a program from a seed and the templates in `pods.yaml`.

use std::{ops::RangeInclusive, sync::LazyLock};

use rand::{Rng, SeedableRng, rngs::StdRng};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{conflicts, program::Program};
use crate::generate::template::{Extent, catalog, sample};

/// Few, because the delay before a container's restart doubles each time.
const STEPS: RangeInclusive<usize> = 2..=4;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Catalog {
    /// What each namespace has, by resource.
    pub objects: Vec<(String, Value)>,
    /// A PersistentVolume and its claim, for the pods that use it.
    pub storage: [Value; 2],
    pub runtime_class: Value,
    spec: Value,
    step: Value,
    /// It follows the steps of every program.
    logs: Value,
    /// It may end a program.
    last: Value,
}

pub(super) static CATALOG: LazyLock<Catalog> = LazyLock::new(|| catalog(include_str!("pods.yaml")));

#[allow(clippy::expect_used, reason = "a test makes many programs")]
pub(super) fn program(seed: u64) -> Program {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut spec = sample(random, &CATALOG.spec, Extent::Whole);
    conflicts::resolve(&mut spec);
    let mut templates = vec![&CATALOG.step; random.random_range(STEPS)];
    templates.push(&CATALOG.logs);
    templates.extend(random.random_bool(0.5).then_some(&CATALOG.last));
    let steps: Vec<Value> = templates.into_iter().map(|template| sample(random, template, Extent::Whole)).collect();
    let steps = serde_json::from_value(json!(steps)).expect("each template is a step");
    Program { spec, steps }.without_dangling_mounts()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_seed_has_its_own_program() {
        for seed in 0..500 {
            assert_eq!(program(seed), program(seed));
            assert!(!program(seed).spec.to_string().contains("<<"), "seed {seed}");
            assert_ne!(program(seed), program(seed + 1));
        }
    }
}
