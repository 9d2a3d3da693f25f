//! The faults that an undisturbed run suggests.

use std::collections::{BTreeMap, BTreeSet};

use rand::{Rng, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

use crate::{
    Fault, Kind, Plan, Point, Recording,
    constants::FAULTS_PER_PLAN_MAX,
    recording::{Event, Write},
};

/// Every single fault. The kinds take turns, so that a short budget tries all of them.
pub fn faults(run: &Recording) -> Vec<Fault> {
    let mut by_kind: BTreeMap<Kind, Vec<Fault>> = BTreeMap::new();
    let mut add =
        |kind, at: &Point, until| by_kind.entry(kind).or_default().push(Fault { kind, at: at.clone(), until });
    // The user's changes come first, the latest of them first: a wrong view of those does the most harm.
    let (users, others): (Vec<_>, Vec<_>) = run.events.iter().partition(|event| is_users(run, event));
    for (place, event) in users.iter().enumerate().rev() {
        add(Kind::Lag, &event.point, Some(event.point.step));
        if users[place + 1..].iter().any(|later| later.key == event.key) || can_be_missed(run, event) {
            add(Kind::Miss, &event.point, None);
        }
    }
    let mut writes: Vec<_> = run.writes.iter().collect();
    // A deletion at the wrong time does the most harm.
    writes.sort_by_cached_key(|write| !removes(run, write));
    for at in writes.into_iter().map(|write| &write.point) {
        [Kind::Kill, Kind::LostAnswer, Kind::Cut].into_iter().for_each(|kind| add(kind, at, None));
        for &until in run.steps.keys().filter(|step| **step >= at.step) {
            add(Kind::Stale, at, Some(until));
            if until > at.step {
                add(Kind::Lag, at, Some(until));
            }
            if run.has_lease {
                add(Kind::Pause, at, Some(until));
            }
            if at.verb.starts_with("delete") {
                add(Kind::Failover, at, Some(until));
            }
        }
    }
    others.iter().filter(|event| can_be_missed(run, event)).for_each(|event| add(Kind::Miss, &event.point, None));
    let longest = by_kind.values().map(Vec::len).max().unwrap_or(0);
    (0..longest).flat_map(|turn| by_kind.values().filter_map(move |faults| faults.get(turn).cloned())).collect()
}

/// Whether a write is a deletion, or takes the last finalizer off its object.
fn removes(run: &Recording, write: &Write) -> bool {
    let mut changes = run.changes.iter().filter(|change| (write.before + 1..=write.after).contains(&change.revision));
    write.point.verb.starts_with("delete") || changes.any(|change| change.key == write.key && change.object.is_none())
}

/// A step's first change is its action.
fn is_users(run: &Recording, event: &Event) -> bool {
    let first = run.steps.range(..event.point.step).next_back().and_then(|(_, count)| run.changes.get(*count));
    first.is_some_and(|change| change.revision == event.revision)
}

/// A state can be missed only if somebody else than the operator ends it.
fn can_be_missed(run: &Recording, event: &Event) -> bool {
    let next = run.changes.iter().find(|change| change.key == event.key && change.revision > event.revision);
    next.is_some_and(|next| {
        !run.writes
            .iter()
            .any(|write| write.key == next.key && (write.before + 1..=write.after).contains(&next.revision))
    })
}

/// `count` plans, or as many as there are: each fault alone, then random combinations.
pub fn plans(faults: &[Fault], count: usize, seed: u64) -> Vec<Plan> {
    let mut plans: Vec<Plan> = faults.iter().take(count).map(|fault| vec![fault.clone()]).collect();
    let (mut random, mut drawn) = (SmallRng::seed_from_u64(seed), BTreeSet::new());
    for _ in 0..count * FAULTS_PER_PLAN_MAX {
        let size = random.random_range(2..=FAULTS_PER_PLAN_MAX);
        // One fault for each point, in the order of the steps.
        let by_point: BTreeMap<_, _> =
            faults.choose_multiple(&mut random, size).map(|fault| (&fault.at, fault)).collect();
        let plan: Plan = by_point.into_values().cloned().collect();
        if plans.len() < count && plan.len() > 1 && drawn.insert(plan.clone()) {
            plans.push(plan);
        }
    }
    plans
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::Change;

    fn point(step: usize, verb: &str) -> Point {
        Point { step, verb: verb.into(), resource: "pods".into(), nth: 1 }
    }

    /// The operator creates a pod (revision 1) and deletes it (2), and a kubelet removes it (3).
    fn run() -> Recording {
        let key = || "pods d/a".to_owned();
        let write = |step, verb, after| Write { point: point(step, verb), key: key(), before: after - 1, after };
        let event = |step, revision| Event { point: point(step, "watch"), key: key(), revision };
        Recording {
            changes: [1, 2, 3]
                .map(|revision| Change { revision, key: key(), object: (revision < 3).then(Default::default) })
                .into(),
            writes: vec![write(1, "create", 1), write(2, "delete", 2)],
            events: vec![event(1, 1), event(2, 2)],
            steps: [(1, 1), (2, 3)].into(),
            ..Recording::default()
        }
    }

    #[test]
    fn kinds_take_turns_and_deletions_come_first() {
        let faults = faults(&run());
        let first: Vec<_> = faults.iter().take(8).map(Fault::to_string).collect();
        let expected = [
            "kill: after delete 1 of pods in step 2",
            "lost-answer: delete 1 of pods in step 2 takes effect and fails",
            "stale: restarts after step 2 and sees the state before delete 1 of pods in step 2",
            "failover: after step 2 to a master in the state before delete 1 of pods in step 2",
            "miss: event 1 of pods in step 2",
            "cut: at delete 1 of pods in step 2",
            "lag: restarts after step 2 and sees that one resource as before event 1 of pods in step 2",
            "kill: after create 1 of pods in step 1",
        ];
        assert_eq!((first, faults.len()), (expected.map(String::from).to_vec(), 13));
        let pauses = super::faults(&Recording { has_lease: true, ..run() }).len() - faults.len();
        assert_eq!(pauses, 3);
    }

    #[test]
    fn a_change_by_the_user_can_be_missed_although_the_operator_answers_it() {
        let mut run = run();
        (run.steps, run.events[1].revision) = ([(0, 0), (1, 2), (2, 3)].into(), 3);
        let missed: Vec<_> =
            faults(&run).into_iter().filter(|fault| fault.kind == Kind::Miss).map(|fault| fault.at).collect();
        assert_eq!(missed, [point(1, "watch")]);
    }

    #[test]
    fn combinations_follow_the_single_faults_and_none_comes_twice() {
        let faults = faults(&run());
        let plans = plans(&faults, 20, 1);
        assert_eq!((plans.iter().collect::<BTreeSet<_>>().len(), &plans), (20, &super::plans(&faults, 20, 1)));
        assert!(plans[faults.len()..].iter().all(|plan| (2..=FAULTS_PER_PLAN_MAX).contains(&plan.len())));
        assert_eq!(super::plans(&faults[..1], 20, 1).len(), 1);
    }
}
