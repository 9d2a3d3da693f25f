//! A run next to the undisturbed one: their steps, faults and effective writes, aligned.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use similar::{Algorithm, DiffTag, capture_diff_slices};

use crate::{
    Baseline, Recording,
    fields::flatten,
    recording::{Entry, Lane, Write},
};

/// For each field that a write has changed, its old and its new value.
pub type Diff = BTreeMap<String, (Option<String>, Option<String>)>;

#[derive(Clone, Debug)]
pub struct Item<'a> {
    pub entry: &'a Entry,
    pub diff: Diff,
}

#[derive(Debug)]
pub struct Row<'a> {
    pub undisturbed: Option<Item<'a>>,
    pub faulty: Option<Item<'a>>,
    pub is_equal: bool,
}

pub struct Comparison<'a> {
    pub rows: Vec<Row<'a>>,
    /// The row of the first fault.
    pub fault: Option<usize>,
    /// The first row from there on with a write that the other run lacks. Earlier differences are a matter of timing.
    pub first_difference: Option<usize>,
}

impl<'a> Comparison<'a> {
    pub fn new(undisturbed: &'a Recording, faulty: &'a Recording, baseline: &Baseline) -> Self {
        let ((left, left_keys), (right, right_keys)) = (items(undisturbed, baseline), items(faulty, baseline));
        let mut rows = Vec::new();
        for operation in capture_diff_slices(Algorithm::Myers, &left_keys, &right_keys) {
            let (tag, mut old, new) = operation.as_tag_tuple();
            let mut undisturbed = || old.next().map(|at| left[at].clone());
            let is_equal = tag == DiffTag::Equal;
            for item in &right[new] {
                // A fault has no counterpart.
                let undisturbed = if item.entry.lane == Lane::Fault { None } else { undisturbed() };
                rows.push(Row { undisturbed, faulty: Some(item.clone()), is_equal });
            }
            rows.extend(old.map(|at| Row { undisturbed: Some(left[at].clone()), faulty: None, is_equal }));
        }
        let has = |item: &Option<Item>, lane| item.as_ref().is_some_and(|item| item.entry.lane == lane);
        let fault = rows.iter().position(|row| has(&row.faulty, Lane::Fault));
        let differs =
            |row: &Row| !row.is_equal && (has(&row.undisturbed, Lane::Write) || has(&row.faulty, Lane::Write));
        let first_difference = (fault.unwrap_or(0)..rows.len()).find(|at| differs(&rows[*at]));
        Self { rows, fault, first_difference }
    }
}

/// The items of a run, and for each a text that is the same in two runs that do the same.
fn items<'a>(run: &'a Recording, baseline: &Baseline) -> (Vec<Item<'a>>, Vec<String>) {
    let item = |entry: &'a Entry| match (entry.lane, entry.write.and_then(|at| run.writes.get(at))) {
        (Lane::Step | Lane::Fault, _) => Some((Item { entry, diff: Diff::new() }, entry.text.clone())),
        (_, Some(write)) => {
            let (old, new) = versions(run, write);
            let (diff, group) = (diff(old, new), baseline.group(&write.key, new.or(old).unwrap_or(&Value::Null)));
            let compared = diff.iter().filter(|(path, _)| baseline.is_always_compared(&group, path));
            let values: Vec<_> = compared.map(|(path, (_, new))| (path, new)).collect();
            // What a deleted object had depends on earlier writes.
            let key = format!("{} {} {group} {:?}", write.point.verb, write.point.resource, new.map(|_| values));
            Some((Item { entry, diff }, key))
        }
        _ => None,
    };
    run.timeline.iter().filter_map(item).unzip()
}

/// The written object before and after a write.
fn versions<'a>(run: &'a Recording, write: &Write) -> (Option<&'a Value>, Option<&'a Value>) {
    let (earlier, later) = run.changes.split_at(run.changes.partition_point(|change| change.revision <= write.before));
    let old = earlier.iter().rfind(|change| change.key == write.key).and_then(|change| change.object.as_ref());
    let new = later.iter().take_while(|change| change.revision <= write.after).find(|change| change.key == write.key);
    (old, new.map_or(old, |change| change.object.as_ref()))
}

fn diff(old: Option<&Value>, new: Option<&Value>) -> Diff {
    let (old, new) = (old.map(flatten).unwrap_or_default(), new.map(flatten).unwrap_or_default());
    let paths: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = paths.into_iter().filter(|path| old.get(*path) != new.get(*path));
    changed.map(|path| (path.clone(), (old.get(path).cloned(), new.get(path).cloned()))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Point, recording::Change};

    /// A run of these writes of ConfigMaps, as name and value. The name `fault` is a fault.
    fn run(writes: &[(&str, &str)]) -> Recording {
        let mut run = Recording::default();
        for (&(name, value), revision) in writes.iter().zip(1..) {
            if name == "fault" {
                run.timeline.push(Entry { ms: 0, lane: Lane::Fault, text: value.into(), write: None });
                continue;
            }
            let (key, write) = (format!("configmaps d/{name}"), Some(run.writes.len()));
            let object = json!({"metadata": {"name": name}, "data": {"value": value}});
            let point = Point { step: 1, verb: "patch".into(), resource: "configmaps".into(), nth: 1 };
            run.timeline.push(Entry { ms: 0, lane: Lane::Write, text: name.into(), write });
            run.writes.push(Write { point, key: key.clone(), before: revision - 1, after: revision });
            run.changes.push(Change { revision, key, object: Some(object) });
        }
        run.steps.insert(1, run.changes.len());
        run
    }

    fn first_difference(faulty: &[(&str, &str)]) -> Option<[Option<(String, Diff)>; 2]> {
        let undisturbed = ["x", "y"].map(|random| run(&[("a", "1"), ("token", random), ("a", "2"), ("b", "1")]));
        let (baseline, faulty) = (Baseline::learn(&undisturbed, &[]), run(faulty));
        let comparison = Comparison::new(&undisturbed[0], &faulty, &baseline);
        let row = &comparison.rows[comparison.first_difference?];
        Some([&row.undisturbed, &row.faulty].map(|item| item.clone().map(|item| (item.entry.text.clone(), item.diff))))
    }

    #[test]
    fn the_first_write_that_differs_after_the_fault_is_found_with_its_diff() {
        let set = |new: &str| {
            Some(("a".to_owned(), [("data.value".into(), (Some("\"1\"".into()), Some(format!("{new:?}"))))].into()))
        };
        let wrong = [("a", "1"), ("fault", "kill"), ("token", "z"), ("a", "3"), ("b", "1")];
        assert_eq!(first_difference(&wrong), Some([set("2"), set("3")]));
        let missing = [("a", "1"), ("token", "z"), ("fault", "kill"), ("b", "1")];
        assert_eq!(first_difference(&missing), Some([set("2"), None]));
    }

    #[test]
    fn a_random_value_or_another_order_before_the_fault_is_no_difference() {
        assert_eq!(first_difference(&[("token", "z"), ("a", "1"), ("a", "2"), ("fault", "kill"), ("b", "1")]), None);
    }
}
