//! A Job counts each pod once and runs no more pods than its parallelism, and a CronJob starts each run once.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Violation,
    objects::{Change, Write, is_over, owner, replay, text, uid},
};

pub const INVARIANT: &str = "jobs run and count once";

/// # Errors
/// The first write that breaks it.
pub fn check(changes: &[&Change]) -> Result<(), Violation> {
    let mut succeeded: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut runs = BTreeSet::new();
    replay(changes, INVARIANT, |Write { resource, new, old }, state| match (resource, old) {
        ("pods", None) => {
            let allowed = state.of("jobs").find(|job| uid(job) == owner(new))?["spec"]["parallelism"].as_u64()?;
            let active = state.of("pods").filter(|pod| owner(pod) == owner(new) && !is_over(pod)).count() as u64;
            (active > allowed).then(|| format!("its Job has {active} active pods, and a parallelism of {allowed}"))
        }
        ("pods", _) if new["status"]["phase"] == "Succeeded" => {
            succeeded.entry(owner(new)).or_default().insert(uid(new));
            None
        }
        // A run is named after its time.
        ("jobs", None) if !owner(new).is_empty() => {
            (!runs.insert((owner(new), text(&new["metadata"]["name"])))).then(|| "this run was started before".into())
        }
        ("jobs", _) => {
            let (counted, seen) =
                (new["status"]["succeeded"].as_u64()?, succeeded.get(uid(new)).map_or(0, BTreeSet::len));
            (counted > seen as u64).then(|| format!("it counts {counted} pods that succeeded, and there were {seen}"))
        }
        _ => None,
    })
}
