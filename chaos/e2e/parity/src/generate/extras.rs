//! Fields that the templates lack. They come from the table of all types, so that no field depends on being thought of.

use std::collections::BTreeMap;

use keelstone_machinery::{
    facts::{Facts, FieldFacts, Shape, TypeFacts, disabled_fields},
    meta,
};
use rand::{Rng, rngs::StdRng, seq::IteratorRandom};
use serde_json::{Map, Value, json};

use super::{
    CATALOG,
    template::{Extent, sample},
};

/// Few, so that several requests write each of them, and an invalid value hides little.
const FIELDS_MAX: usize = 3;
/// The chance that an object in a body gets an extra field of its type.
const CHANCE: f64 = 0.5;
/// A struct gets at most this many optional fields, because many are alternatives. Below this depth, it gets none.
const OPTIONAL_FIELDS_MAX: usize = 2;
const OPTIONAL_DEPTH_MAX: usize = 4;

/// The extra fields of one program: templates, by the names of the type and of the field.
#[derive(Default)]
pub(super) struct Extras(BTreeMap<(&'static str, &'static str), Value>);

impl Extras {
    /// Chooses among the fields that none of the `bodies` has, and the enumerations, of which they use only a part.
    pub fn choose(random: &mut StdRng, bodies: Vec<Value>, annotations: &Map<String, Value>) -> Self {
        let mut fields = BTreeMap::new();
        for mut body in bodies {
            visit_structs(&mut body, &mut |ty, object| {
                for (name, facts) in writable(ty) {
                    let (_, is_used) = fields.entry((ty.short_name(), name.as_str())).or_insert((facts, false));
                    *is_used |= object.contains_key(name) && facts.enumeration.is_empty();
                }
            });
        }
        fields.retain(|_, (_, is_used)| !*is_used);
        let chosen = fields.into_iter().choose_multiple(random, FIELDS_MAX).into_iter();
        let mut extras: BTreeMap<_, _> =
            chosen.map(|(key, (facts, _))| (key, template(random, key.1, facts, &facts.shape, 0))).collect();
        if let Some((name, values)) = annotations.iter().choose(random).filter(|_| random.random_bool(CHANCE)) {
            extras.insert(("ObjectMeta", "annotations"), json!({format!("{name}!"): {"any": values}}));
        }
        Self(extras)
    }

    pub fn add_to(&self, random: &mut StdRng, body: &mut Value) {
        visit_structs(body, &mut |ty, object| {
            for ((_, name), template) in self.0.iter().filter(|((owner, _), _)| *owner == ty.short_name()) {
                if random.random_bool(CHANCE) {
                    object.insert((*name).into(), sample(random, template, Extent::Whole));
                }
            }
        });
    }
}

/// Without the fields of disabled features, to which Kubernetes gives an owner before it drops them.
fn writable(ty: &TypeFacts) -> impl Iterator<Item = (&String, &FieldFacts)> {
    let is_avoided = |name: &str| CATALOG.avoided.get(ty.short_name()).is_some_and(|names| names.contains(name));
    ty.fields.iter().filter(move |(name, _)| !is_avoided(name) && !disabled_fields(&ty.name).contains(&name.as_str()))
}

/// Visits the structs of a built-in object, each after those within it.
fn visit_structs<V: FnMut(&'static TypeFacts, &mut Map<String, Value>)>(body: &mut Value, visit: &mut V) {
    fn walk<V: FnMut(&'static TypeFacts, &mut Map<String, Value>)>(shape: &Shape, value: &mut Value, visit: &mut V) {
        match (shape, value) {
            (Shape::Struct(id), Value::Object(object)) => {
                let ty = Facts::global().get(*id);
                for (name, below) in object.iter_mut() {
                    ty.fields.get(name).into_iter().for_each(|field| walk(&field.shape, below, visit));
                }
                visit(ty, object);
            }
            (Shape::List(item), Value::Array(list)) => list.iter_mut().for_each(|below| walk(item, below, visit)),
            (Shape::Map(entry), Value::Object(map)) => map.values_mut().for_each(|below| walk(entry, below, visit)),
            (Shape::OrBool(inner) | Shape::OrList(inner), value) => walk(inner, value, visit),
            _ => {}
        }
    }
    if let Some(id) = Facts::global().by_gvk(&meta::gvk(body)) {
        walk(&Shape::Struct(id), body, visit);
    }
}

/// The template for a field's values, or for its items if `shape` is theirs.
fn template(random: &mut StdRng, name: &str, field: &FieldFacts, shape: &Shape, depth: usize) -> Value {
    let values = match shape {
        Shape::Struct(id) => return struct_template(random, Facts::global().get(*id), depth + 1),
        Shape::List(item) | Shape::NamedList(item) => {
            return [(); 2].map(|()| template(random, name, field, item, depth)).into();
        }
        Shape::Map(entry) => {
            let entry = template(random, name, field, entry, depth);
            return json!({"cpu": entry, "example.com/x": entry});
        }
        Shape::String if !field.enumeration.is_empty() => json!(field.enumeration),
        Shape::String => {
            let texts = CATALOG.texts.iter().find(|(end, _)| name.to_lowercase().ends_with(*end));
            texts.map_or(json!(["x", "y"]), |(_, texts)| texts.clone())
        }
        Shape::Bool => json!([true, true, false]),
        Shape::Bytes => json!(["eA==", "eQ=="]),
        Shape::Time => json!(["2002-02-02T00:00:00Z", "2003-03-03T00:00:00Z"]),
        Shape::MicroTime => json!(["2002-02-02T00:00:00.000001Z", "2003-03-03T00:00:00.000000Z"]),
        Shape::Duration => json!(["1h0m0s"]),
        Shape::Quantity => json!(["1", "2", "500m"]),
        Shape::IntOrString => json!([0, 1, "50%", "x"]),
        Shape::Int32 | Shape::Int64 | Shape::Float64 => json!([0, 1, 1, 2, 3600]),
        Shape::Raw | Shape::Fields | Shape::Any | Shape::OrBool(_) | Shape::OrList(_) => json!([{"p!": 1}]),
    };
    json!({ "any": values })
}

fn struct_template(random: &mut StdRng, ty: &TypeFacts, depth: usize) -> Value {
    let (required, optional): (Vec<_>, Vec<_>) = writable(ty).partition(|(_, field)| field.required || !field.omit);
    let count = if depth <= OPTIONAL_DEPTH_MAX { OPTIONAL_FIELDS_MAX } else { 0 };
    let optional = optional.into_iter().choose_multiple(random, count).into_iter().map(|field| (field, ""));
    let marked = required.into_iter().map(|field| (field, "!")).chain(optional);
    marked
        .map(|((name, field), mark)| (format!("{name}{mark}"), template(random, name, field, &field.shape, depth)))
        .collect()
}
