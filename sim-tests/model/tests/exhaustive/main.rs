//! The exhaustive checks with their bounds, a counterexample for each rule, and traces that the model must refuse.

mod explore;
mod five_members;
mod rules;
mod traces;

use explore::{Counterexample, Search, explore};
use keelstone_model::{
    Rules,
    evidence::Evidence,
    fence::{self, Fence},
    restores::Restores,
    store::{self, Store},
};

/// A model within its bounds.
type Check = fn(Rules, Search) -> Result<usize, Counterexample>;

fn store(rules: Rules, search: Search, is_founded: bool, set: fn(&mut store::Bounds)) -> Result<usize, Counterexample> {
    let (spec, mut bounds) = (Store::new(rules, 3), store::Bounds::default());
    set(&mut bounds);
    let start = if is_founded { spec.running(bounds) } else { spec.empty(bounds) };
    explore(spec, start, search)
}

const READS: Check = |rules, search| store(rules, search, true, |b| (b.elections, b.writes, b.reads) = (2, 1, 1));
const COPIED_LOG: Check =
    |rules, search| store(rules, search, true, |b| (b.elections, b.writes, b.copies, b.refreshes) = (1, 1, 1, 1));
const COPY_AND_CRASH: Check =
    |rules, search| store(rules, search, true, |b| (b.elections, b.writes, b.copies, b.crashes) = (1, 1, 1, 1));
const COPIED_VOTE: Check = |rules, search| store(rules, search, true, |b| (b.elections, b.copies) = (2, 1));
const COPIED_WITNESS: Check =
    |rules, search| store(rules, search, true, |b| (b.elections, b.reads, b.copies) = (1, 1, 1));
const TWO_COPIES: Check = |rules, search| store(rules, search, true, |b| (b.elections, b.writes, b.copies) = (1, 1, 2));
const FOUNDING: Check = |rules, search| store(rules, search, false, |b| (b.elections, b.wipes) = (2, 1));

const EVIDENCE: Check = |rules, search| explore(Evidence::new(rules), Evidence::new(rules).start(), search);
const RESTORES: Check = |rules, search| explore(Restores::new(rules), Restores::new(rules).start(3), search);
const FENCE: Check = |rules, search| {
    let mut bounds = fence::Bounds::default();
    (bounds.changes, bounds.renewals, bounds.writes, bounds.deaths) = (3, 1, 2, 1);
    explore(Fence::new(rules), Fence::new(rules).start(bounds), search)
};

#[test]
#[ignore = "explores the models: make model"]
fn every_model_is_safe_and_live() {
    for (name, check) in [
        ("evidence", EVIDENCE),
        ("reads", READS),
        ("copied log", COPIED_LOG),
        ("copy and crash", COPY_AND_CRASH),
        ("copied vote", COPIED_VOTE),
        ("copied witness", COPIED_WITNESS),
        ("two copies", TWO_COPIES),
        ("founding", FOUNDING),
        ("restores", RESTORES),
        ("fence", FENCE),
    ] {
        match check(Rules::default(), Search::Complete) {
            Ok(states) => println!("{name}: {states} states, safe and live"),
            Err(Counterexample { what, steps }) => panic!("{name}: {what}:\n  {}", steps.join("\n  ")),
        }
    }
}
