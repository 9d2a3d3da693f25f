//! Managers who share an object by server-side apply. Each says only its own field: no other is changed by that, none is
//! lost, and a user that sets another's field is refused.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use keelstone_checkers::{Violation, objects::Change};
use keelstone_client::{Client, ClientResult, DynamicObject, Patch, PatchOptions};
use keelstone_env::Random;
use keelstone_world::SeededRandom;
use serde_json::{Map, Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload,
    web::{api, count},
};
use crate::{effort::Effort, stack::Scenario};

const INVARIANT: &str = "fields have managers (10)";
const MANAGERS: u64 = 3;
/// The objects are `default/a-<n>`.
const PREFIX: &str = "default/a-";
const OBJECTS: u64 = 2;
const THINK_MS_MAX: u64 = 700;

pub struct Applies;

impl Workload for Applies {
    fn name(&self) -> &'static str {
        "applies"
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        let start = |number: u64| {
            let random = scenario.random(&format!("manager {number}"));
            tokio::spawn(run(number, scenario.user(number as usize), random, scenario.effort.clone()))
        };
        (0..MANAGERS).map(start).collect()
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        check(changes)
    }
}

fn field(manager: u64) -> String {
    format!("m{manager}")
}

async fn run(number: u64, client: Client, random: SeededRandom, effort: Effort) {
    let mut writes = 0;
    while effort.goes_on() {
        tokio::time::sleep(Duration::from_millis(random.below(THINK_MS_MAX))).await;
        let name = format!("a-{}", random.below(OBJECTS));
        writes += 1;
        let own = field(number);
        let mut data = Map::from_iter([(own.clone(), format!("{own} {writes}").into())]);
        if random.chance(15) {
            let other = field((number + 1) % MANAGERS);
            // Nobody has what is not there yet.
            if has(&client, &name, &other).await {
                data.insert(other, format!("{own} {writes}").into());
            }
        }
        count(&effort, &format!("apply {name} {data:?}"), apply(&client, &name, &own, data).await);
    }
}

async fn has(client: &Client, name: &str, field: &str) -> bool {
    let found = api(client, "", "configmaps").get(name).await;
    found.is_ok_and(|DynamicObject(object)| object["data"].get(field).is_some())
}

async fn apply(client: &Client, name: &str, manager: &str, data: Map<String, Value>) -> ClientResult<()> {
    let object = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}, "data": data,
    });
    let options = PatchOptions { field_manager: Some(manager.to_owned()), force: false };
    api(client, "", "configmaps").patch(name, &Patch::Apply(object), &options).await.map(drop)
}

/// The manager that wrote a value: the value's first word.
fn writer(value: &Value) -> &str {
    value.as_str().and_then(|text| text.split(' ').next()).unwrap_or_default()
}

/// Each change of an object comes from one manager, which changes its own field and leaves the others as they are.
fn check(changes: &[Change]) -> Result<(), Violation> {
    let mut known: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for change in changes.iter().filter(|c| c.resource == "configmaps" && c.name.starts_with(PREFIX)) {
        let data = change.object.as_ref().and_then(|object| object["data"].as_object()).cloned().unwrap_or_default();
        let before = known.insert(&change.name, data.clone()).unwrap_or_default();
        let fields: BTreeSet<&String> = before.keys().chain(data.keys()).collect();
        let changed: Vec<&String> = fields.into_iter().filter(|field| before.get(*field) != data.get(*field)).collect();
        let right = match changed[..] {
            [] => true,
            [field] => data.get(field).is_some_and(|value| writer(value) == field),
            _ => false,
        };
        if !right {
            let story = format!("{} had {before:?}, and at revision {} {data:?}", change.name, change.revision);
            return Err(Violation::new(INVARIANT, story));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(revision: i64, data: Value) -> Change {
        let object = Some(json!({"data": data}));
        Change { revision, resource: "configmaps".into(), name: "default/a-1".into(), object }
    }

    #[test]
    fn a_field_that_another_manager_changes_or_loses_is_told() {
        let log = [at(1, json!({"m1": "m1 1"})), at(2, json!({"m1": "m1 1", "m2": "m2 1"}))];
        let followed_by = |data: Value| check(&[log[0].clone(), log[1].clone(), at(3, data)]);
        assert_eq!(followed_by(json!({"m1": "m1 1", "m2": "m2 2"})), Ok(()));
        for wrong in [json!({"m1": "m1 1"}), json!({"m1": "m2 5", "m2": "m2 1"}), json!({"m1": "m1 9", "m2": "m2 9"})] {
            assert!(followed_by(wrong.clone()).is_err(), "{wrong}");
        }
    }
}
