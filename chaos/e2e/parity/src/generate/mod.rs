//! Makes a program from a seed: several managers write a few objects of one kind, in every way that the API offers.

mod definition;
mod focus;
mod odd;
mod steps;
pub(crate) mod template;

use std::{collections::BTreeMap, sync::LazyLock};

use rand::{rngs::StdRng, Rng, SeedableRng};
use serde::Deserialize;
use serde_json::{json, Value};

pub(crate) use self::odd::{pointers, remove};
use self::steps::{Steps, APPLY};
use crate::program::{Program, Step, NAMESPACE};

const STEPS_MAX: usize = 16;
/// The chance that a program writes a custom kind.
const CUSTOM_CHANCE: f64 = 0.4;
/// This many successive seeds share a definition, because kube-apiserver needs much time and memory for each.
const SEEDS_PER_DEFINITION: u64 = 16;

/// The file `kinds.yaml`.
#[derive(Deserialize)]
struct Catalog {
    metadata: Value,
    kinds: Vec<Kind>,
    policies: Vec<Kind>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Kind {
    kind: String,
    plural: String,
    /// The template of each apiVersion.
    versions: BTreeMap<String, Value>,
    /// A field selector for watches, by apiVersion.
    selectors: BTreeMap<String, String>,
    is_custom: bool,
    has_status: bool,
    has_scale: bool,
    /// Quotas and LimitRanges apply to it.
    is_limited: bool,
}

#[allow(clippy::expect_used, reason = "a test reads the same file")]
static CATALOG: LazyLock<Catalog> =
    LazyLock::new(|| serde_yaml_ng::from_str(include_str!("kinds.yaml")).expect("kinds.yaml is valid"));

impl Kind {
    fn collection(&self, api_version: &str) -> String {
        let root = if api_version.contains('/') { "apis" } else { "api" };
        format!("/{root}/{api_version}/namespaces/{NAMESPACE}/{}", self.plural)
    }
}

/// The same seed gives the same program, until the generator changes.
pub fn program(seed: u64) -> Program {
    let mut random = StdRng::seed_from_u64(seed);
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    let mut setup = vec![install("/api/v1/namespaces", namespace)];
    let kind = if random.random_bool(CUSTOM_CHANCE) {
        let (definition, kind) = definition::definition(seed / SEEDS_PER_DEFINITION);
        setup.push(install("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition));
        kind
    } else {
        CATALOG.kinds[random.random_range(0..CATALOG.kinds.len())].clone()
    };
    if kind.kind == "Pod" {
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}});
        setup.push(install(&format!("/api/v1/namespaces/{NAMESPACE}/serviceaccounts"), account));
    }
    let count = random.random_range(STEPS_MAX / 2..=STEPS_MAX);
    let focus = focus::Focus::new(seed, &mut random);
    let mut steps = Steps::new(random, focus, &kind);
    setup.push(steps.first_list());
    Program { kind: kind.kind.clone(), setup, steps: steps.make(count) }
}

/// An apply, so that it can be repeated.
fn install(collection: &str, object: Value) -> Step {
    let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let url = format!("{collection}/{}?fieldManager=setup", text("/metadata/name"));
    Step::new(&format!("the {}", text("/kind")), "PATCH", &url).body(APPLY, object)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn programs_repeat_and_reach_every_kind_and_step() {
        let (mut kinds, mut titles) = (BTreeSet::new(), BTreeSet::new());
        for seed in 0..200 {
            let made = program(seed);
            assert_eq!(made, program(seed));
            for case in made.script("n").cases {
                case.asked(&BTreeMap::new()).unwrap();
            }
            kinds.insert(made.kind);
            titles.extend(made.steps.into_iter().map(|step| step.title));
        }
        assert_eq!(kinds.len(), CATALOG.kinds.len() + 1);
        let verbs = ["create", "update", "apply", "merge patch", "strategic patch", "JSON patch", "delete", "watch"];
        for title in verbs.into_iter().chain(["apply status", "scale", "client-side apply", "the LimitRange"]) {
            assert!(titles.contains(title), "{title}");
        }
    }
}
