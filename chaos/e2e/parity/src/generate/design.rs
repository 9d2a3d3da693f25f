//! What a generated CustomResourceDefinition says, and how an upgrade of its operator changes that.

use std::collections::{BTreeMap, BTreeSet};

use rand::{
    Rng, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use serde_json::{Map, Value, json};

use super::{
    odd::{pointers, remove},
    schema::{self, NAMES, Part, SPECIAL},
};

const SPECIAL_NAMES: [&str; 2] = ["f", "special"];
/// The number of revisions of a definition that changes, and the most changes from one to the next.
const REVISIONS: usize = 3;
const CHANGES_MAX: usize = 4;
/// The chance that two versions differ in more than their limits and the names of their fields.
const DRIFT_CHANCE: f64 = 0.4;
/// Keys of lists, and the replicas. A definition is not valid with every schema for them.
const FIXED: [&str; 3] = ["name", "zone", "size"];

#[derive(Clone)]
pub(super) struct Design {
    spec: Part,
    /// The seed of the changes by which the spec in version 2 differs from that in version 1.
    drift: Option<u64>,
    pub status: Part,
    /// The fields of both that come from `schemas.yaml`.
    pub special: Vec<(&'static str, &'static Part)>,
    pub has_status: bool,
    pub has_scale: bool,
    pub has_webhook: bool,
    /// The versions, 1 or 2, and whether each is served.
    pub versions: BTreeMap<u32, bool>,
    pub stored: u32,
}

impl Design {
    pub fn new(random: &mut StdRng) -> Self {
        let [spec, status] = [0, 1].map(|depth| {
            let mut part = schema::object(random, depth);
            (part.schema["properties"]["size"], part.template["size"]) =
                (json!({"type": "integer"}), json!({"any": [0, 1, 2]}));
            part
        });
        let has_webhook = random.random_bool(0.6);
        let count = if has_webhook || random.random_bool(0.5) { 2 } else { 1 };
        Self {
            spec,
            drift: random.random_bool(DRIFT_CHANCE).then(|| random.random()),
            status,
            special: SPECIAL_NAMES.into_iter().zip(SPECIAL.choose_multiple(random, SPECIAL_NAMES.len())).collect(),
            has_status: random.random_bool(0.7),
            has_scale: random.random_bool(0.3),
            has_webhook,
            versions: (1..=count).map(|version| (version, true)).collect(),
            stored: random.random_range(1..=count),
        }
    }

    /// The revisions of one definition, each of which is a valid update of all earlier ones.
    pub fn revisions(random: &mut StdRng) -> Vec<Self> {
        let mut design = Self::new(random);
        let mut revisions = vec![design.clone()];
        for _ in 1..REVISIONS {
            (0..random.random_range(1..=CHANGES_MAX)).for_each(|_| design.change(random));
            revisions.push(design.clone());
        }
        // This gives the opposite of each change.
        if random.random_bool(0.5) {
            revisions.reverse();
        }
        let mut were_stored = BTreeSet::new();
        for design in &mut revisions {
            were_stored.insert(design.stored);
            for version in &were_stored {
                design.versions.entry(*version).or_insert(false);
            }
        }
        revisions
    }

    pub fn spec_in(&self, version: u32) -> Part {
        let mut spec = self.spec.clone();
        if let Some(random) = &mut self.drift.filter(|_| version == 2).map(StdRng::seed_from_u64) {
            (0..random.random_range(1..=CHANGES_MAX)).for_each(|_| change_part(random, &mut spec));
        }
        spec
    }

    fn change(&mut self, random: &mut StdRng) {
        let version = random.random_range(1..=2);
        match random.random_range(0..14) {
            0 => self.has_status = !self.has_status,
            1 => self.has_scale = !self.has_scale,
            2..=4 => {
                self.stored = 3 - self.stored;
                self.versions.insert(self.stored, true);
            }
            5 => self.versions.extend([(version, false), (3 - version, true)]),
            6 => (self.versions, self.stored) = ([(version, true)].into(), version),
            7 => change_part(random, &mut self.status),
            _ => change_part(random, &mut self.spec),
        }
    }
}

fn change_part(random: &mut StdRng, Part { schema, template }: &mut Part) {
    let name = NAMES[random.random_range(0..NAMES.len())];
    match random.random_range(0..6) {
        0 => {
            remove(schema, &format!("/properties/{name}"));
            remove(template, &format!("/{name}"));
        }
        // Rarely another type, after which Kubernetes refuses most applies.
        1..=2 if template[name].is_null() || random.random_bool(0.1) => {
            Part { schema: schema["properties"][name], template: template[name] } = schema::any(random, 1);
        }
        _ => vary_field(random, schema),
    }
}

/// Changes how a field within `schema` is owned, pruned or defaulted. The values of its template stay valid.
fn vary_field(random: &mut StdRng, schema: &mut Value) {
    let is_field = |pointer: &&String| {
        pointer.rsplit_once('/').is_some_and(|(parent, name)| parent.ends_with("/properties") && !FIXED.contains(&name))
    };
    let Some(pointer) = pointers(schema).iter().filter(is_field).choose(random).cloned() else { return };
    let Some(Value::Object(field)) = schema.pointer_mut(&pointer) else { return };
    match field.get("type").and_then(Value::as_str) {
        _ if random.random_bool(0.1) => toggle(field, "nullable", true.into()),
        _ if field.contains_key("x-kubernetes-embedded-resource") => {}
        Some("array") => field.retain(|keyword, _| !keyword.starts_with("x-kubernetes-list-")),
        Some("object") if random.random_bool(0.3) => toggle(field, "x-kubernetes-preserve-unknown-fields", true.into()),
        Some("object") if schema::has_untyped_entries(field) => {}
        Some("object") => toggle(field, "x-kubernetes-map-type", "atomic".into()),
        Some("integer" | "number") => toggle(field, "default", 2.into()),
        Some("boolean") => toggle(field, "default", false.into()),
        _ => toggle(field, "default", "y".into()),
    }
}

fn toggle(field: &mut Map<String, Value>, keyword: &str, value: Value) {
    if field.remove(keyword).is_none() {
        field.insert(keyword.into(), value);
    }
}
