//! Random values from a template, which is an object that has everything.
//!
//! - `{any: [a, b]}` is one of its values, and `{all: [a, b]}` is the list of all of them.
//! - A list gives some of its items, in any order.
//! - An object gives some of its fields, and those whose names end with `!`.

use rand::{
    Rng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The chance of each optional field and list item. Managers then often write the same fields.
const CHANCE: f64 = 0.45;
/// Each pass resolves one level of `<<`.
const MERGE_DEPTH_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// With all required fields.
    Whole,
    /// Only list items keep their required fields, among which are their keys.
    Part,
}

/// Reads a file of templates, which may use YAML's merge keys.
#[allow(clippy::expect_used, reason = "tests read the same files")]
pub(crate) fn catalog<T: DeserializeOwned>(text: &str) -> T {
    let mut catalog: serde_yaml_ng::Value = serde_yaml_ng::from_str(text).expect("it is YAML");
    (0..MERGE_DEPTH_MAX).for_each(|_| catalog.apply_merge().expect("it merges only maps"));
    serde_yaml_ng::from_value(catalog).expect("it is a catalog")
}

pub(crate) fn sample(random: &mut StdRng, template: &Value, extent: Extent) -> Value {
    match template {
        Value::Object(map) => match (template["any"].as_array(), template["all"].as_array()) {
            (Some(choices), _) => choices.choose(random).map_or(Value::Null, |one| sample(random, one, extent)),
            (_, Some(items)) => items.iter().map(|item| sample(random, item, Extent::Whole)).collect(),
            _ => {
                let field = |(name, below): (&String, &Value)| {
                    let chance = match (name.ends_with('!'), extent) {
                        (true, Extent::Whole) => 1.0,
                        (true, Extent::Part) => 0.75,
                        (false, _) => CHANCE,
                    };
                    let name = name.trim_end_matches('!').to_owned();
                    random.random_bool(chance).then(|| (name, sample(random, below, extent)))
                };
                Value::Object(map.iter().filter_map(field).collect())
            }
        },
        Value::Array(pool) => {
            let mut items: Vec<&Value> = pool.iter().collect();
            items.shuffle(random);
            // At least one: empty lists are made as an oddity.
            let more = (1..items.len()).filter(|_| random.random_bool(CHANCE)).count();
            items.into_iter().take(1 + more).map(|item| sample(random, item, Extent::Whole)).collect()
        }
        scalar => scalar.clone(),
    }
}
