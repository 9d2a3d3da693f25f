//! The programs of the level `requests`. Their objects are plain; the options, headers, paths and users vary.
//!
//! Each topic is a file of templates, in whose strings `@name@` stands for one of the `words` of that name.

use std::{collections::BTreeMap, sync::LazyLock};

use rand::{
    SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use regex::{Captures, Regex};
use serde::Deserialize;
use serde_json::Value;

use super::{
    install, namespace, pointers,
    template::{Extent, catalog, sample},
};
use crate::{
    plain::pattern_of,
    program::{Program, Step},
    text,
};

const STEPS: usize = 20;
/// Below this depth, a name stands for its first word, which must not lead back to it.
const RANDOM_DEPTH_MAX: usize = 7;
/// kube-apiserver's authorizers and lists read caches.
const PAUSE: &str = "300ms";

#[derive(Deserialize)]
struct Topic {
    name: String,
    words: BTreeMap<String, Vec<String>>,
    /// The objects that exist from the start, each with its plural. `${PLURAL}` stands for the UID of the last one.
    needs: Vec<(String, Value)>,
    /// The time that they need to take effect, if it is more than [`PAUSE`].
    pause: Option<String>,
    /// The number of requests, if [`STEPS`] would take too long.
    steps: Option<usize>,
    /// By title.
    requests: BTreeMap<String, Request>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    /// The method and the URL.
    line: String,
    /// One in each line. A body is JSON unless they say otherwise.
    #[serde(default)]
    headers: String,
    #[serde(default)]
    body: Value,
}

static TOPICS: LazyLock<[Topic; 32]> = LazyLock::new(|| {
    [
        include_str!("options.yaml"),
        include_str!("http.yaml"),
        include_str!("users.yaml"),
        include_str!("subresources.yaml"),
        include_str!("nodes.yaml"),
        include_str!("lists.yaml"),
        include_str!("spellings.yaml"),
        include_str!("expressions.yaml"),
        include_str!("services.yaml"),
        include_str!("signers.yaml"),
        include_str!("cluster-roles.yaml"),
        include_str!("tokens.yaml"),
        include_str!("classes.yaml"),
        include_str!("node-ports.yaml"),
        include_str!("namespaces.yaml"),
        include_str!("policies.yaml"),
        include_str!("columns.yaml"),
        include_str!("quotas.yaml"),
        include_str!("definitions.yaml"),
        include_str!("evictions.yaml"),
        include_str!("selectors.yaml"),
        include_str!("pod-security.yaml"),
        include_str!("jobs.yaml"),
        include_str!("gates.yaml"),
        include_str!("pod-status.yaml"),
        include_str!("resizes.yaml"),
        include_str!("devices.yaml"),
        include_str!("volumes.yaml"),
        include_str!("openapi.yaml"),
        include_str!("rows.yaml"),
        include_str!("managers.yaml"),
        include_str!("finalizers.yaml"),
    ]
    .map(catalog)
});
static WORD: LazyLock<Regex> = LazyLock::new(|| pattern_of("@([a-z-]+)@"));

/// The same seed gives the same program, until the generator changes.
pub fn program(seed: u64) -> Program {
    let (random, topic) = (&mut StdRng::seed_from_u64(seed), topic(seed));
    let mut setup = vec![namespace()];
    for (plural, object) in &topic.needs {
        setup.push(install(plural, &topic.value(random, object)).header("Save", &format!("{plural} /metadata/uid")));
    }
    let pause = topic.pause.as_deref().unwrap_or(PAUSE);
    let last = setup.pop().map(|step| step.header("Save", "start /metadata/resourceVersion").header("Pause", pause));
    setup.extend(last);
    let steps = (0..topic.steps.unwrap_or(STEPS)).filter_map(|_| topic.step(random)).collect();
    Program { kind: topic.name.clone(), is_topic: true, setup, steps }
}

pub fn topic_of(seed: u64) -> String {
    topic(seed).name.clone()
}

fn topic(seed: u64) -> &'static Topic {
    &TOPICS[(seed % TOPICS.len() as u64) as usize]
}

impl Topic {
    fn step(&self, random: &mut StdRng) -> Option<Step> {
        let (title, request) = self.requests.iter().choose(random)?;
        let [line, mut headers] = [&request.line, &request.headers].map(|text| self.expand(random, text, 0));
        let body = self.value(random, &request.body);
        if !body.is_null() && !headers.contains("Content-Type") {
            headers.push_str("\nContent-Type: application/json");
        }
        let headers = headers.lines().filter(|line| !line.is_empty()).map(String::from).collect();
        Some(Step { title: title.clone(), line, headers, body, ..Step::default() })
    }

    fn value(&self, random: &mut StdRng, template: &Value) -> Value {
        let mut value = sample(random, template, Extent::Whole);
        for pointer in pointers(&value).into_iter().chain(["", "/metadata/name"].map(String::from)) {
            if let Some(place) = value.pointer_mut(&pointer).filter(|place| place.is_string()) {
                *place = self.expand(random, text(place), 0).into();
            }
        }
        value
    }

    fn expand(&self, random: &mut StdRng, text: &str, depth: usize) -> String {
        let choose = |found: &Captures<'_>| {
            let words = self.words.get(&found[1]).map_or(&[][..], Vec::as_slice);
            let word = if depth < RANDOM_DEPTH_MAX { words.choose(random) } else { words.first() };
            word.map_or_else(|| found[0].into(), |word| self.expand(random, word, depth + 1))
        };
        WORD.replace_all(text, choose).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn programs_repeat_expand_every_word_and_reach_every_request() {
        for topic in TOPICS.iter() {
            for name in topic.words.keys() {
                let first = topic.expand(&mut StdRng::seed_from_u64(1), &format!("@{name}@"), RANDOM_DEPTH_MAX);
                assert_eq!(WORD.find(&first.replace(crate::program::NAMESPACE, "")), None);
            }
        }
        let mut titles = BTreeSet::new();
        for seed in 0..10 * TOPICS.len() as u64 {
            let made = program(seed);
            assert_eq!(made, program(seed));
            let script = made.script("n");
            assert_eq!(WORD.find(&script.requests()), None);
            for case in script.cases {
                case.asked(&BTreeMap::new()).unwrap();
            }
            titles.extend(made.steps.into_iter().map(|step| step.title));
        }
        assert_eq!(titles, TOPICS.iter().flat_map(|topic| topic.requests.keys().cloned()).collect());
    }
}
