//! (17) When nothing is asked for, nobody writes: neither the processes that brought the state about, nor processes
//! that start then and know nothing of it. (18) Pods run on meanwhile, also while all masters are away.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use keelstone_checkers::{
    objects::{self, text, Change},
    rest,
    untouched::{self, Away},
    Violation,
};

use super::{machines, settle, Scenario};
use crate::clock::moment_us;

/// Events and retries that were due have come after this.
const BEFORE_REST: Duration = Duration::from_secs(6);
/// So long nobody writes.
const REST: Duration = Duration::from_secs(8);
/// All masters are away for so long; their leases, and the nodes' patience, outlast it.
const MASTERS_AWAY: Duration = Duration::from_secs(3);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// The Service of the masters themselves. A master that starts takes all of them for living until it has waited for their leases.
const MASTERS_SERVICE: &str = "default/kubernetes";

/// The resources whose objects say, by their name, that an address belongs to a Service.
const ADDRESSES: [&str; 2] = ["serviceips", "ipaddresses"];

/// # Errors
/// Any write, and a container that did not run on.
pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    tokio::time::sleep(BEFORE_REST).await;
    settle::read_log(scenario).await?;
    let before = scenario.log.events().len();
    nobody_writes(scenario, before).await?;
    let log = scenario.log.events();
    rest::check_heartbeats(&objects::changes(&log[..before]), &objects::changes(&log[before..]))?;
    let mut samples = vec![machines::sample(&scenario.workers)];
    let start_us = moment_us();
    for master in &scenario.masters {
        scenario.shared.ask_outage(master, MASTERS_AWAY);
    }
    let back = tokio::time::Instant::now() + MASTERS_AWAY;
    while tokio::time::Instant::now() < back {
        tokio::time::sleep(LOOK_INTERVAL).await;
        samples.push(machines::sample(&scenario.workers));
    }
    scenario.shared.saw("masters_restarted");
    settle::settled(scenario).await?;
    nobody_writes(scenario, before).await?;
    samples.push(machines::sample(&scenario.workers));
    untouched::check(&samples, &Away { start_us, end_us: moment_us(), leaving: BTreeSet::new() })
}

/// Nor has anybody since the log had so many events.
async fn nobody_writes(scenario: &Scenario, before: usize) -> Result<(), Violation> {
    tokio::time::sleep(REST).await;
    settle::read_log(scenario).await?;
    let events = scenario.log.events();
    let mut changes = objects::changes(&events[before..]);
    let used = addresses(&objects::changes(&events));
    // The write of a Service may fail half-way. Masters look for what is left of it, also when they start.
    let is_left = |change: &Change| {
        ADDRESSES.contains(&change.resource.as_str()) && change.object.is_none() && !used.contains(&change.name)
    };
    changes.retain(|change| !is_left(change));
    if scenario.masters.iter().any(|master| scenario.shared.is_away(master)) {
        changes.retain(|change| change.name != MASTERS_SERVICE);
    }
    rest::check(&changes)
}

/// The addresses of all Services that there are at the end of these changes.
fn addresses(changes: &[Change]) -> BTreeSet<String> {
    let services = changes.iter().filter(|change| change.resource == "services");
    let last: BTreeMap<&str, &Change> = services.map(|change| (change.name.as_str(), change)).collect();
    last.values().filter_map(|change| Some(text(&change.object.as_ref()?["spec"]["clusterIP"]).to_owned())).collect()
}
