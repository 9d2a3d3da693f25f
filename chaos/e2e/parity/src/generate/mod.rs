//! Makes a program from a seed: several managers write a few objects of one kind, in every way that the API offers.

pub mod admission;
mod definition;
mod design;
mod directives;
mod extras;
mod focus;
mod managers;
mod odd;
mod policy;
pub mod requests;
mod schema;
mod steps;
pub(crate) mod template;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use keelstone_machinery::meta;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde::Deserialize;
use serde_json::{Map, Value, json};

pub(crate) use self::odd::{is_empty_metadata, pointers, remove};
use self::steps::{APPLY, Steps};
use crate::program::{NAMESPACE, Program, Step};

const STEPS_MAX: usize = 16;
/// The chance that a program writes a custom kind.
const CUSTOM_CHANCE: f64 = 0.25;

/// The file `kinds.yaml`.
#[derive(Deserialize)]
struct Catalog {
    metadata: Value,
    scale: Value,
    kinds: Vec<Kind>,
    security: Value,
    /// For [`extras`]: the values of the strings whose names end so, and the fields that it leaves out.
    texts: BTreeMap<String, Value>,
    avoided: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Kind {
    kind: String,
    plural: String,
    /// It is chosen this many times as often as a kind without a weight.
    weight: Option<u32>,
    /// Its objects have no namespace.
    is_global: bool,
    is_custom: bool,
    /// Stored objects would change in the background, so programs write one with this name, in dry runs. They update
    /// it if it is among the `needs`, and otherwise create it.
    dry_name: Option<String>,
    /// The template of each apiVersion.
    versions: BTreeMap<String, Value>,
    /// A field selector for lists and watches, by apiVersion.
    selectors: BTreeMap<String, String>,
    subresources: Vec<String>,
    /// The annotations that the API server reads, each with some values.
    annotations: Map<String, Value>,
    /// The templates for the subresources that change fields which the kind's own template lacks.
    bodies: BTreeMap<String, Value>,
    /// The templates for the subresources that take a POST.
    actions: BTreeMap<String, Value>,
    /// The template of the status that half of the objects get right after their creation.
    ready: Option<Value>,
    /// The kinds of objects that come and go, and decide which writes are admitted.
    policies: Vec<String>,
    /// The objects that exist from the start, each with its plural.
    needs: Vec<(String, Value)>,
    /// A JSON pointer and the value that it has when the server has written the status of the object of dry runs.
    settled: Option<(String, Value)>,
    /// A selectable field that only this revision of a definition has.
    marker: Option<String>,
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| template::catalog(include_str!("kinds.yaml")));

impl Kind {
    fn collection(&self, api_version: &str) -> String {
        collection(api_version, &self.plural, self.is_global)
    }

    /// The names of a program's two objects. Concurrent programs share the objects that have no namespace.
    fn names(&self) -> [String; 2] {
        ["a", "b"].map(|name| if self.is_global { format!("{NAMESPACE}-{name}") } else { name.to_owned() })
    }

    /// Whether a custom object may be read with another schema than it was written with.
    fn has_other_schemas(&self) -> bool {
        self.is_custom && (self.versions.len() > 1 || self.kind == definition::CHANGING)
    }

    /// The stored object that dry runs update.
    fn dry_object(&self) -> Option<&Value> {
        self.needs.iter().map(|(_, object)| object).find(|object| Some(meta::name(object)) == self.dry_name.as_deref())
    }

    /// Applies what the kind needs, waits until all its versions are served, and notes where the watch starts.
    fn setup(&self) -> Vec<Step> {
        let query = self.marker.iter().map(|field| format!("?fieldSelector={field}=")).collect::<String>();
        let list = |api_version: &String| {
            let list = Step::new("the first list", "GET", &(self.collection(api_version) + &query));
            list.header("Save", "start /metadata/resourceVersion")
        };
        let settle = self.dry_object().zip(self.settled.as_ref()).map(|(object, (path, value))| {
            let url = format!("{}?dryRun=All", url_of(&self.plural, object));
            Step::new("its status", "PATCH", &url)
                .body("json-patch+json", json!([{"op": "test", "path": path, "value": value}]))
        });
        self.needs
            .iter()
            .map(|(plural, object)| install(plural, object))
            .chain(settle)
            .chain(self.versions.keys().map(list))
            .collect()
    }
}

fn collection(api_version: &str, plural: &str, is_global: bool) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    let namespace = if is_global { String::new() } else { format!("/namespaces/{NAMESPACE}") };
    format!("/{root}/{api_version}{namespace}/{plural}")
}

/// The same seed gives the same program, until the generator changes.
pub fn program(seed: u64) -> Program {
    let mut random = StdRng::seed_from_u64(seed);
    let revisions =
        built_in(&mut random).map_or_else(|| definition::revisions(seed, &mut random), |one| vec![one.clone()]);
    program_for(seed, random, &revisions)
}

fn program_for(seed: u64, mut random: StdRng, revisions: &[Kind]) -> Program {
    let (kind, later) = (&revisions[0], &revisions[1..]);
    let setup = [vec![namespace()], kind.setup()].concat();
    let count = random.random_range(STEPS_MAX / 2..=STEPS_MAX).div_ceil(later.len().max(1));
    let focus = focus::Focus::new(seed, &mut random);
    let mut generator = Steps::new(random, focus, kind);
    // Differences are judged by the stored object, which no dry run shows.
    let read = kind.dry_object().map(|object| Step::new("get", "GET", &url_of(&kind.plural, object)));
    let mut steps: Vec<Step> = read.into_iter().chain(generator.requests(count)).collect();
    for (index, kind) in later.iter().enumerate() {
        if index + 1 == later.len() {
            steps.extend(generator.rewrite_all());
        }
        // The update of the definition is compared, and the lists wait for it.
        let mut awaited = kind.setup();
        let update = awaited.remove(0);
        steps.push(Step { awaited, ..update });
        steps.extend(generator.follow(kind));
        steps.extend(generator.requests(count));
    }
    steps.extend(generator.end(!later.is_empty()));
    Program { kind: kind.kind.clone(), is_topic: false, setup, steps }
}

/// The kind that the seed's program writes.
pub fn kind_of(seed: u64) -> String {
    built_in(&mut StdRng::seed_from_u64(seed)).map_or(definition::name(seed), |kind| &kind.kind).to_owned()
}

/// A program's first choice. `None` stands for a custom kind.
fn built_in(random: &mut StdRng) -> Option<&'static Kind> {
    let kind = CATALOG.kinds.choose_weighted(random, |kind| kind.weight.unwrap_or(1)).ok();
    kind.filter(|_| !random.random_bool(CUSTOM_CHANCE))
}

fn url_of(plural: &str, object: &Value) -> String {
    let collection = collection(meta::api_version(object), plural, meta::namespace(object).is_empty());
    format!("{collection}/{}", meta::name(object))
}

fn namespace() -> Step {
    install("namespaces", &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}))
}

/// An apply, so that it can be repeated.
fn install(plural: &str, object: &Value) -> Step {
    let url = format!("{}?fieldManager=setup", url_of(plural, object));
    Step::new(&format!("the {}", meta::kind(object)), "PATCH", &url).body(APPLY, object.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_repeat_and_reach_every_kind_and_step() {
        let (mut kinds, mut titles) = (BTreeSet::new(), BTreeSet::new());
        for seed in 0..900 {
            let made = program(seed);
            assert_eq!(made, program(seed));
            assert_eq!(made.kind, kind_of(seed));
            for case in made.script("n").cases {
                case.asked(&BTreeMap::new()).unwrap();
            }
            kinds.insert(made.kind);
            titles.extend(made.steps.into_iter().map(|step| step.title));
        }
        let custom = ["Thing", "ChangingThing"];
        assert_eq!(kinds, CATALOG.kinds.iter().map(|one| &*one.kind).chain(custom).map(String::from).collect());
        let verbs = ["create", "update", "apply", "merge patch", "strategic patch", "JSON patch", "delete", "watch"];
        let others = ["apply status", "update resize", "eviction", "scale", "client-side apply", "the LimitRange"];
        for title in verbs.into_iter().chain(others).chain(["the CustomResourceDefinition", "delete the definition"]) {
            assert!(titles.contains(title), "{title}");
        }
    }
}
