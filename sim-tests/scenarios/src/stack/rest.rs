//! (17) When nothing is asked for, nobody writes: neither the processes that brought the state about, nor processes
//! that start then and know nothing of it. (18) Pods run on meanwhile, also while all masters are away.
//! Containers that crash without masters are started again, also by an agent that has never seen a master.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use keelstone_agent::constants::{OBSERVE_EVERY_MS, REFRESH_WAIT_S_MAX, RESUME_WAIT_S};
use keelstone_checkers::{
    Violation,
    objects::{self, Change, text},
    rest,
    untouched::{self, Away, Sample},
};
use keelstone_env::Random;

use super::{Scenario, fault_hosts, machines, settle};
use crate::clock::moment_us;

/// Events and retries that were due have come after this.
const BEFORE_REST: Duration = Duration::from_secs(6);
/// So long nobody writes.
const REST: Duration = Duration::from_secs(8);
/// All masters are away for so long; their leases, and the nodes' patience, outlast it.
const MASTERS_AWAY: Duration = Duration::from_secs(3);
/// An agent notices a crash, waits for the API, and starts the container.
const RESTART_WITHIN: Duration = Duration::from_millis(OBSERVE_EVERY_MS + REFRESH_WAIT_S_MAX * 1_000 + 400);
const AGENTS_AWAY: Duration = Duration::from_millis(400);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// The Service of the masters themselves. A master that starts takes all of them for living until it has waited for their leases.
const MASTERS_SERVICE: &str = "default/kubernetes";

/// The resources whose objects say, by their name, that an address belongs to a Service.
const ADDRESSES: [&str; 2] = ["serviceips", "ipaddresses"];

/// # Errors
/// Any write, a container that did not run on, and one that was not restarted.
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
    watch_machines(scenario, MASTERS_AWAY, &mut samples).await;
    scenario.shared.saw("masters_restarted");
    settle::settled(scenario).await?;
    nobody_writes(scenario, before).await?;
    samples.push(machines::sample(&scenario.workers));
    untouched::check(&samples, &Away { start_us, end_us: moment_us(), leaving: BTreeSet::new() })?;
    crash_without_masters(scenario).await?;
    settle::settled(scenario).await?;
    settle::read_log(scenario).await
}

/// Some containers crash under the agents that started them, the others while these agents are replaced.
async fn crash_without_masters(scenario: &Scenario) -> Result<(), Violation> {
    let workers = &scenario.workers;
    // The Deployment's pods are restarted whatever their exit code, and need a token and a ConfigMap.
    let mut early = machines::running(workers);
    early.retain(|running| running.pod.namespace == "default");
    let late = early.split_off(scenario.random("crashes").below(early.len() as u64 + 1) as usize);
    let resumed_within = AGENTS_AWAY + Duration::from_secs(RESUME_WAIT_S) + RESTART_WITHIN;
    let mut samples = vec![machines::sample(workers)];
    let start_us = moment_us();
    for master in &scenario.masters {
        scenario.shared.ask_outage(master, RESTART_WITHIN + resumed_within + 10 * LOOK_INTERVAL);
    }
    watch_machines(scenario, LOOK_INTERVAL, &mut samples).await;
    let mut crashes: Vec<_> = early.iter().map(|running| machines::crash(workers, running, RESTART_WITHIN)).collect();
    watch_machines(scenario, RESTART_WITHIN, &mut samples).await;
    for host in fault_hosts().workers {
        scenario.shared.ask_outage(&host, AGENTS_AWAY);
    }
    watch_machines(scenario, LOOK_INTERVAL, &mut samples).await;
    crashes.extend(late.iter().map(|running| machines::crash(workers, running, resumed_within)));
    watch_machines(scenario, resumed_within, &mut samples).await;
    crashes.iter().for_each(|_| scenario.shared.saw("crashed_without_masters"));
    untouched::check_with_crashes(&samples, &Away { start_us, end_us: moment_us(), leaving: BTreeSet::new() }, &crashes)
}

/// Samples the machines until just after this time has passed.
async fn watch_machines(scenario: &Scenario, lasting: Duration, samples: &mut Vec<Sample>) {
    let end = tokio::time::Instant::now() + lasting;
    while tokio::time::Instant::now() <= end {
        tokio::time::sleep(LOOK_INTERVAL).await;
        samples.push(machines::sample(&scenario.workers));
    }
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
