//! What undisturbed runs have in common, and how another run differs from that.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_machinery::meta;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    Recording, Violation,
    constants::{TIED_CHARS_MIN, VIOLATIONS_MAX},
    fields::{flatten, is_within, shorten},
    recording::{Change, objects, plural},
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Baseline {
    /// The keys that every run has had, with the most deletions of each. All other names count as random.
    deletions: BTreeMap<String, usize>,
    /// The user's `ignore`, as plural and path.
    ignored: Vec<(String, String)>,
    steps: BTreeMap<usize, Expected>,
    /// An operator has started once it watches these resources.
    pub watched: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Expected {
    state: State,
    /// For each group, the paths that differ between undisturbed runs.
    varying: BTreeMap<String, BTreeSet<String>>,
    /// The sets of varying fields that have been equal within each undisturbed run, such as a password and its copy.
    ties: Vec<Vec<Field>>,
    /// The fewest writes of the operator in this step.
    writes: usize,
}

/// Objects with random names cannot be told apart between runs, and are compared in groups such as `pods default/web-*`.
type State = BTreeMap<String, Group>;

/// A group and a path.
type Field = (String, String);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Group {
    count: usize,
    /// The sorted values of all members.
    fields: BTreeMap<String, Vec<String>>,
}

impl Baseline {
    /// `runs` have gone through all steps.
    pub fn learn(runs: &[Recording], ignored: &[(String, String)]) -> Self {
        let mut baseline = Self { ignored: ignored.to_vec(), ..Self::default() };
        let Some((first, others)) = runs.split_first() else { return baseline };
        (baseline.deletions, baseline.watched) = (deletions(&first.changes), first.watched.clone());
        for other in others {
            let counted = deletions(&other.changes);
            baseline.deletions.retain(|key, most| counted.get(key).inspect(|n| *most = (*most).max(**n)).is_some());
            baseline.watched.retain(|resource| other.watched.contains(resource));
        }
        for &step in first.steps.keys() {
            let state_of = |run: &Recording| baseline.state(&run.changes[..run.steps[&step]]);
            let writes = runs.iter().map(|run| run.writes.iter().filter(|write| write.point.step == step).count());
            let states: Vec<_> = runs.iter().map(state_of).collect();
            let (ties, writes) = (baseline.ties(&states), writes.min().unwrap_or(0));
            let mut expected = Expected { state: states[0].clone(), varying: BTreeMap::new(), ties, writes };
            states[1..].iter().for_each(|other| expected.learn(other));
            baseline.steps.insert(step, expected);
        }
        baseline
    }

    fn ties(&self, states: &[State]) -> Vec<Vec<Field>> {
        let mut by_values: BTreeMap<Vec<Vec<String>>, Vec<Field>> = BTreeMap::new();
        for (name, group) in &states[0] {
            let ignored: Vec<_> = self.ignored.iter().filter(|(of, _)| of == plural(name)).collect();
            for path in group.fields.keys().filter(|path| !ignored.iter().any(|(_, mask)| is_within(path, mask))) {
                let field = (name.clone(), path.clone());
                let Some(values) = states.iter().map(|state| texts(state, &field)).collect::<Option<Vec<_>>>() else {
                    continue;
                };
                let is_long = values.iter().flatten().all(|text| text.chars().count() >= TIED_CHARS_MIN);
                if is_long && values.iter().collect::<BTreeSet<_>>().len() == states.len().max(2) {
                    by_values.entry(values).or_default().push(field);
                }
            }
        }
        by_values.into_values().filter(|fields| fields.len() > 1).collect()
    }

    pub fn writes(&self, step: usize) -> usize {
        self.steps.get(&step).map_or(0, |expected| expected.writes)
    }

    /// The fields that are not compared at the end, because they differ between undisturbed runs.
    pub fn varying(&self) -> Vec<String> {
        let groups = self.steps.values().next_back().into_iter().flat_map(|expected| &expected.varying);
        groups.flat_map(|(group, paths)| paths.iter().map(move |path| format!("{group} {path}"))).collect()
    }

    pub fn judge(&self, run: &Recording) -> Vec<Violation> {
        let mut violations = run.violations.clone();
        let ends_with = |step: &&usize| run.steps.contains_key(step);
        if let Some(last) = self.steps.keys().next_back().filter(ends_with) {
            violations.extend(self.differences(*last, &run.changes));
        }
        violations.extend(self.destroyed(run));
        violations.truncate(VIOLATIONS_MAX);
        violations
    }

    /// How the state after `changes` differs from the undisturbed one after `step`.
    pub fn differences(&self, step: usize, changes: &[Change]) -> Vec<Violation> {
        let Some(expected) = self.steps.get(&step) else { return Vec::new() };
        let (state, none, mut found) = (self.state(changes), Group::default(), Vec::new());
        for name in expected.state.keys().chain(state.keys()).collect::<BTreeSet<_>>() {
            let (wanted, got) = (expected.state.get(name).unwrap_or(&none), state.get(name).unwrap_or(&none));
            let ignored = self.ignored.iter().filter(|(of, _)| of == plural(name)).map(|(_, path)| path);
            let masks: Vec<_> = expected.varying.get(name).into_iter().flatten().chain(ignored).collect();
            let is_compared = |path: &str| !masks.iter().any(|mask| is_within(path, mask));
            if wanted.count == got.count {
                for path in wanted.differing(got).filter(|path| is_compared(path)) {
                    let detail = format!("{} instead of {}", got.show(path), wanted.show(path));
                    found.push(Violation::new(format!("{name} has a different {path} at the end"), detail));
                }
            } else if is_compared("") {
                let how = if got.count < wanted.count { "missing" } else { "left over" };
                let detail = format!("{} instead of {}", got.count, wanted.count);
                found.push(Violation::new(format!("{name} is {how}"), detail + &self.names(name, changes)));
            }
        }
        for tie in &expected.ties {
            // A missing field is reported above, or varies.
            let present: Vec<_> = tie.iter().filter_map(|field| Some((field, texts(&state, field)?))).collect();
            let Some(((first, wanted), others)) = present.split_first() else { continue };
            found.extend(others.iter().filter(|(_, got)| got != wanted).map(|(other, _)| {
                let subject = format!("{} {} differs from {} {} at the end", other.0, other.1, first.0, first.1);
                Violation::new(subject, "these random values are equal in every run without faults")
            }));
        }
        found
    }

    /// Objects that this run has deleted more often than an undisturbed one, once in a step after which that one has them.
    fn destroyed(&self, run: &Recording) -> Vec<Violation> {
        let (mut kept, mut begin) = (BTreeSet::new(), 0);
        for (step, &end) in &run.steps {
            let is_kept = |key: &String| self.steps.get(step).is_some_and(|expected| expected.state.contains_key(key));
            let deleted = run.changes[begin..end].iter().filter(|change| change.object.is_none());
            kept.extend(deleted.map(|change| &change.key).filter(|key| is_kept(key)));
            begin = end;
        }
        let violation = |(key, count): (String, usize)| {
            let most = *self.deletions.get(&key).filter(|most| count > **most && kept.contains(&key))?;
            Some(Violation::new(format!("{key} was destroyed"), format!("{count} deletions instead of {most}")))
        };
        deletions(&run.changes).into_iter().filter_map(violation).collect()
    }

    fn state(&self, changes: &[Change]) -> State {
        let mut state = State::new();
        for (key, object) in objects(changes) {
            let group = state.entry(self.group(key, object)).or_default();
            group.count += 1;
            flatten(object).into_iter().for_each(|(path, value)| group.fields.entry(path).or_default().push(value));
        }
        state.values_mut().flat_map(|group| group.fields.values_mut()).for_each(|values| values.sort());
        state
    }

    /// Whether this field of a group has been the same in all undisturbed runs, after each step.
    pub(crate) fn is_always_compared(&self, group: &str, path: &str) -> bool {
        let ignored = self.ignored.iter().filter(|(of, _)| of == plural(group)).map(|(_, path)| path);
        let varying = self.steps.values().filter_map(|expected| expected.varying.get(group)).flatten();
        !varying.chain(ignored).any(|mask| is_within(path, mask))
    }

    pub(crate) fn group(&self, key: &str, object: &Value) -> String {
        if self.deletions.contains_key(key) {
            return key.to_owned();
        }
        // The prefix may hold a random part of the owner's name, so only its first word counts.
        let prefix = meta::generate_name(object).split_inclusive('-').next().unwrap_or_default();
        format!("{}{prefix}*", key.strip_suffix(meta::name(object)).unwrap_or(key))
    }

    fn names(&self, group: &str, changes: &[Change]) -> String {
        let members =
            objects(changes).into_iter().filter(|(key, object)| *key != group && self.group(key, object) == group);
        let names: Vec<_> = members.map(|(_, object)| meta::name(object)).collect();
        if names.is_empty() {
            return String::new();
        }
        format!(" ({})", shorten(&names.join(", ")))
    }
}

impl Expected {
    fn learn(&mut self, other: &State) {
        for name in self.state.keys().chain(other.keys()) {
            let paths = match self.state.get(name).zip(other.get(name)) {
                Some((one, other)) if one.count == other.count => {
                    // A path that only one run has may be random itself, and another again in the next run.
                    let is_shared = |path: &str| one.has(path) && other.has(path);
                    let shared = |path: &String| ancestors(path).find(|path| is_shared(path)).unwrap_or("").to_owned();
                    one.differing(other).map(shared).collect()
                }
                _ => vec![String::new()],
            };
            for path in paths {
                self.varying.entry(name.clone()).or_default().insert(path);
            }
        }
    }
}

impl Group {
    fn differing<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        let paths: BTreeSet<_> = self.fields.keys().chain(other.fields.keys()).collect();
        paths.into_iter().filter(|path| self.fields.get(*path) != other.fields.get(*path))
    }

    fn has(&self, parent: &str) -> bool {
        self.fields.keys().any(|path| is_within(path, parent))
    }

    fn show(&self, path: &str) -> String {
        self.fields.get(path).map_or("nothing".into(), |values| shorten(&values.join(", ")))
    }
}

/// The sorted values of a text field in a group, those of a Secret's data decoded.
fn texts(state: &State, (name, path): &Field) -> Option<Vec<String>> {
    let is_encoded = plural(name) == "secrets" && is_within(path, "data");
    let text = |json: &String| {
        let text: String = serde_json::from_str(json).ok()?;
        let decoded =
            STANDARD.decode(&text).ok().filter(|_| is_encoded).and_then(|bytes| String::from_utf8(bytes).ok());
        Some(decoded.unwrap_or(text))
    };
    let mut texts = state.get(name)?.fields.get(path)?.iter().map(text).collect::<Option<Vec<_>>>()?;
    texts.sort();
    Some(texts)
}

/// `a.b[c]`, `a.b`, `a`.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| path.rfind(['.', '[']).map(|end| &path[..end]))
}

fn deletions(changes: &[Change]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    changes
        .iter()
        .for_each(|change| *counts.entry(change.key.clone()).or_default() += usize::from(change.object.is_none()));
    counts
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A run of one step. Each change is a Secret's name and its data, null for a deletion; `x-…` are generated names.
    fn run(changes: &[(&str, Value)]) -> Recording {
        let change = |(name, data): &(&str, Value)| {
            let metadata = json!({"name": name, "generateName": name.starts_with("x-").then_some("x-")});
            let object = (!data.is_null()).then(|| json!({"metadata": metadata, "data": data}));
            Change { revision: 0, key: format!("secrets d/{name}"), object }
        };
        Recording {
            changes: changes.iter().map(change).collect(),
            steps: [(1, changes.len())].into(),
            ..Default::default()
        }
    }

    fn judged(baseline: &Baseline, changes: &[(&str, Value)]) -> Vec<String> {
        baseline.judge(&run(changes)).iter().map(Violation::to_string).collect()
    }

    #[test]
    fn random_values_keys_and_names_are_learned_and_the_rest_is_compared() {
        let undisturbed = |random: &str, user: &str| json!({"password": random, "user": user, "tokens": {random: 1}});
        let runs = [("x-1", "p"), ("x-2", "q")]
            .map(|(name, random)| run(&[("a", undisturbed(random, "u")), (name, json!(1))]));
        let baseline = Baseline::learn(&runs, &[]);
        assert_eq!(judged(&baseline, &[("a", undisturbed("r", "u")), ("x-3", json!(1))]), [""; 0]);
        assert_eq!(
            judged(&baseline, &[("a", undisturbed("r", "v")), ("x-3", json!(1)), ("x-4", json!(1)), ("b", json!(1))]),
            [
                "secrets d/* is left over: 1 instead of 0 (b)",
                r#"secrets d/a has a different data.user at the end: "v" instead of "u""#,
                "secrets d/x-* is left over: 2 instead of 1 (x-3, x-4)",
            ]
        );
        assert_eq!(judged(&baseline, &[("x-3", json!(1))]), ["secrets d/a is missing: 0 instead of 1"]);
        let lenient = Baseline::learn(&runs, &[("secrets".into(), "data".into())]);
        assert_eq!(judged(&lenient, &[("a", undisturbed("r", "v")), ("x-3", json!(2))]), [""; 0]);
    }

    #[test]
    fn long_random_values_that_were_always_equal_must_stay_equal() {
        let secrets =
            |one: &str, other: &str| [("a", json!({"key": one})), ("b", json!({"key": STANDARD.encode(other)}))];
        let learned = |chars: usize, ignored: &[(String, String)]| {
            Baseline::learn(
                &["-", "+"].map(|random| run(&secrets(&random.repeat(chars), &random.repeat(chars)))),
                ignored,
            )
        };
        let (baseline, drifted) = (learned(TIED_CHARS_MIN, &[]), secrets("new!", "old!"));
        assert_eq!(judged(&baseline, &secrets("new!", "new!")), [""; 0]);
        assert!(judged(&baseline, &drifted)[0].starts_with("secrets d/b data.key differs from secrets d/a data.key"));
        assert_eq!(judged(&learned(TIED_CHARS_MIN - 1, &[]), &drifted), [""; 0]);
        assert_eq!(judged(&learned(TIED_CHARS_MIN, &[("secrets".into(), "data".into())]), &drifted), [""; 0]);
    }

    #[test]
    fn a_kept_object_may_not_be_deleted_once_more_but_a_temporary_one_may() {
        let life = |name| [(name, json!(1)), (name, Value::Null)];
        let undisturbed = [&life("temporary")[..], &[("a", json!(1))]].concat();
        let baseline = Baseline::learn(&[run(&undisturbed), run(&undisturbed)], &[]);
        assert_eq!(judged(&baseline, &[&life("temporary")[..], &undisturbed].concat()), [""; 0]);
        let again = [&life("a")[..], &undisturbed].concat();
        assert_eq!(judged(&baseline, &again), ["secrets d/a was destroyed: 1 deletions instead of 0"]);
    }

    #[test]
    fn an_object_may_come_and_go_again_after_its_time() {
        let lives = |count| {
            let mut run = run(&vec![[("a", json!(1)), ("a", Value::Null)]; count].concat());
            run.steps = [(1, 1), (2, 2 * count)].into();
            run
        };
        assert_eq!(Baseline::learn(&[lives(1)], &[]).judge(&lives(2)), []);
    }

    #[test]
    fn differences_beyond_the_bound_are_left_out() {
        let baseline = Baseline::learn(&[run(&[("a", json!(vec![0; VIOLATIONS_MAX + 1]))])], &[]);
        assert_eq!(judged(&baseline, &[("a", json!(vec![1; VIOLATIONS_MAX + 1]))]).len(), VIOLATIONS_MAX);
    }
}
