//! All schemas and levels as one table, made anew for each change of the API's objects. Pure.
//!
//! The objects that every cluster has are always in it: as the API has them, or as they are made, if the API has none or
//! one that cannot be understood. So there is a level for every request, whatever becomes of the objects.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_access::Attributes;
use keelstone_machinery::meta;
use keelstone_resources::{FlowObject, default_flow_objects};
use serde_json::Value;

use super::{
    levels::{EXEMPT, Level, LevelId, Terms},
    schemas::Schema,
};

pub const LEVELS: &str = "prioritylevelconfigurations";
pub const SCHEMAS: &str = "flowschemas";

/// Takes what no other schema does.
const CATCH_ALL: &str = "catch-all";

/// Objects of one kind by their names.
pub type Objects = BTreeMap<String, Value>;

pub struct Table {
    /// In the order in which they are tried.
    pub schemas: Vec<Arc<Schema>>,
    pub levels: Vec<Arc<Level>>,
    rest: Arc<Schema>,
    /// The last number that a level was given.
    last_id: LevelId,
}

impl Table {
    /// The table of a server that works on `seats` requests at once. `before`, if there was one, has its levels' numbers
    /// and its schemas' counters.
    pub fn new(seats: usize, schemas: &Objects, levels: &Objects, before: Option<&Self>) -> Self {
        let defaults = default_flow_objects();
        let mut last_id = before.map(|before| before.last_id).unwrap_or_default();
        let levels = read_levels(seats, &defaults, levels, before, &mut last_id);
        let schemas = read_schemas(&defaults, schemas, &levels, before);
        let rest =
            schemas.iter().find(|schema| schema.name == CATCH_ALL).unwrap_or(&schemas[schemas.len() - 1]).clone();
        Self { schemas, levels, rest, last_id }
    }

    /// The table of a cluster whose operator has changed nothing.
    pub fn of_defaults(seats: usize) -> Self {
        Self::new(seats, &Objects::new(), &Objects::new(), None)
    }

    /// The schema that a request belongs to.
    pub fn find(&self, request: &Attributes) -> &Arc<Schema> {
        self.schemas.iter().find(|schema| schema.fits(request)).unwrap_or(&self.rest)
    }

    pub fn has_level(&self, name: &str) -> bool {
        self.levels.iter().any(|level| level.name == name)
    }
}

/// The objects that every cluster has, then the objects stored in the API, which may have the same names.
fn all<'o>(
    resource: &'o str,
    defaults: &'o [FlowObject],
    stored: &'o Objects,
) -> impl Iterator<Item = (&'o str, &'o Value)> {
    let defaults = defaults.iter().filter(move |default| default.resource == resource);
    let defaults = defaults.map(|default| (meta::name(&default.object), &default.object));
    defaults.chain(stored.iter().map(|(name, object)| (name.as_str(), object)))
}

fn read_levels(
    seats: usize,
    defaults: &[FlowObject],
    stored: &Objects,
    before: Option<&Table>,
    last_id: &mut LevelId,
) -> Vec<Arc<Level>> {
    let read = |(name, object)| Some((name, (Terms::read(name, object)?, object)));
    let found: BTreeMap<&str, (Terms, &Value)> = all(LEVELS, defaults, stored).filter_map(read).collect();
    let shares = found.values().map(|(terms, _)| terms.shares).sum();
    let level = |(name, (terms, object)): (&str, (Terms, &Value))| {
        let known = before.and_then(|before| before.levels.iter().find(|level| level.name == name));
        let id = known.map(|level| level.id).unwrap_or_else(|| {
            last_id.0 += 1;
            *last_id
        });
        Arc::new(terms.level(id, object, seats, shares))
    };
    found.into_iter().map(level).collect()
}

fn read_schemas(
    defaults: &[FlowObject],
    stored: &Objects,
    levels: &[Arc<Level>],
    before: Option<&Table>,
) -> Vec<Arc<Schema>> {
    let mut found: BTreeMap<&str, Schema> = BTreeMap::new();
    for (name, object) in all(SCHEMAS, defaults, stored) {
        // These never change, so that nothing that is stored can lock out the administrators.
        let fixed = defaults.iter().find(|d| d.mandatory && d.resource == SCHEMAS && meta::name(&d.object) == name);
        let spec = &fixed.map_or(object, |fixed| &fixed.object)["spec"];
        let wanted = &spec["priorityLevelConfiguration"]["name"];
        let Some(level) = levels.iter().find(|level| *wanted == level.name) else { continue };
        let known = before.and_then(|before| {
            before.schemas.iter().find(|schema| schema.name == name && schema.level.name == level.name)
        });
        let counter = known.map(|schema| schema.counter.clone()).unwrap_or_default();
        found.insert(name, Schema::read(object, spec, level.clone(), counter));
    }
    let mut schemas: Vec<Arc<Schema>> = found.into_values().map(Arc::new).collect();
    // The sort keeps schemas of equal precedence in the order of their names.
    schemas.sort_by_key(|schema| (schema.name != EXEMPT, schema.precedence));
    schemas
}
