//! The programs of the level `admission`: those of the API, under random admission webhooks and policies.

use std::sync::LazyLock;

use keelstone_machinery::gvk::parse_api_version;
use rand::{
    Rng, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Kind, built_in, definition, install, pointers, program_for, remove,
    template::{Extent, catalog, sample},
    url_of,
};
use crate::program::{NAMESPACE, Program, Step};

const RULE: &str = "@rule@";
/// kube-apiserver looks for new policies every second, and every five seconds for the schemas that their mutations need.
const PAUSE: &str = "1500ms";
const CUSTOM_PAUSE: &str = "7000ms";

/// The file `admission.yaml`.
#[derive(Deserialize)]
struct Catalog {
    choices: Vec<Vec<(String, String, Value)>>,
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| catalog(include_str!("admission.yaml")));

/// The same seed gives the same program, until the generator changes.
pub fn program(seed: u64) -> Program {
    let mut random = StdRng::seed_from_u64(seed);
    // Only a namespace keeps the webhooks and policies of concurrent programs apart.
    let kind = loop {
        match built_in(&mut random) {
            Some(kind) if kind.is_global => {}
            Some(kind) => break kind.clone(),
            None => break definition::shared(seed),
        }
    };
    let count = random.random_range(1..CATALOG.choices.len());
    let (mut setup, mut cleanup) = (Vec::new(), Vec::new());
    for (plural, name, template) in CATALOG.choices.choose_multiple(&mut random, count).flatten() {
        // Kubernetes' mutating policies fail on another version of a built-in kind, and on most subresources.
        if name.starts_with("MutatingAdmissionPolicy") && !kind.is_custom && kind.versions.len() > 1 {
            continue;
        }
        let subresources = match name.as_str() {
            "MutatingAdmissionPolicy" => ["", "", "", "/status"],
            _ => ["", "/*", "/*", "/status"],
        };
        let mut object = sample(&mut random, template, Extent::Whole);
        for pointer in pointers(&object) {
            if let Some(place) = object.pointer_mut(&pointer).filter(|value| **value == RULE) {
                *place = rule(&mut random, &kind, subresources);
            }
        }
        (object["apiVersion"], object["kind"]) = ("admissionregistration.k8s.io/v1".into(), name.as_str().into());
        object["metadata"]["name"] = NAMESPACE.into();
        setup.push(install(plural, &object));
        cleanup.push(Step::new(&format!("delete the {name}"), "DELETE", &url_of(plural, &object)));
    }
    let pause = if kind.is_custom { CUSTOM_PAUSE } else { PAUSE };
    let last = setup.pop().map(|step| step.header("Pause", pause));
    let mut program = program_for(seed, random, &[kind]);
    program.setup.extend(setup.into_iter().chain(last));
    // An intended difference: our admission does not see them.
    for step in program.steps.iter_mut().filter(|step| step.title == "scale") {
        remove(&mut step.body, "/metadata/labels");
    }
    // The comparison must know whether a deletion is a repeated one, and the response to an eviction does not show that.
    let with_read = |step: Step| {
        let url = step.line.strip_prefix("DELETE ").filter(|_| step.title == "delete");
        url.map(|url| Step::new("get", "GET", url)).into_iter().chain([step])
    };
    program.steps = program.steps.into_iter().flat_map(with_read).chain(cleanup).collect();
    program
}

fn rule(random: &mut StdRng, kind: &Kind, subresources: [&str; 4]) -> Value {
    let (group, version) = parse_api_version(kind.versions.keys().choose(random).map_or("", String::as_str));
    let resources = subresources.map(|subresource| format!("{}{subresource}", kind.plural));
    let rule = json!({
        "apiGroups!": [group], "apiVersions!": [version], "resources!": [{"any": resources}],
        "operations!": {"any": [["*"], ["*"], ["CREATE", "UPDATE"]]}, "scope": "Namespaced",
    });
    sample(random, &rule, Extent::Whole)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn programs_repeat_and_reach_every_choice() {
        let mut titles = BTreeSet::new();
        for seed in 0..20 {
            let made = program(seed);
            assert_eq!(made, program(seed));
            let script = made.script("n");
            assert!(!script.requests().contains(RULE));
            for case in script.cases {
                case.asked(&BTreeMap::new()).unwrap();
                titles.insert(case.title);
            }
        }
        for (_, kind, _) in CATALOG.choices.iter().flatten() {
            assert!(titles.contains(&format!("the {kind}")), "{kind}");
        }
    }
}
