//! After the faults: every member answers, all agree on the same data, every watch has told all, no lease is left, and the
//! whole log can be read. In between a quorum has to do without the others.

use std::{collections::BTreeSet, time::Duration};

use keelstone_checkers::Violation;
use keelstone_etcd_api::pb;
use keelstone_store_client::EtcdKv;
use keelstone_workloads::requests::{put, revision};
use tokio::time::Instant;

use super::{Scenario, cut_off_leader, one_link, quorum, slow, space, workloads};
use crate::{constants::*, faults::Others, simulation::Stage};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A write after the load, outside of its keys.
const PROBE: &str = "probe";

pub async fn settle(scenario: &Scenario) -> Result<(), Violation> {
    while scenario.clients.shared.stage() != Stage::Healed {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    rest(scenario).await?;
    let knobs = &scenario.clients.plan.knobs;
    if knobs.hardware.is_slow() {
        replaced(scenario).await?;
        slow::check(scenario).await?;
    } else if knobs.timeouts > 0 {
        replaced(scenario).await?;
        cut_off_leader::check(scenario).await?;
        rest(scenario).await?;
    }
    if knobs.cut_after > 0 && !knobs.hardware.is_slow() {
        one_link::check(scenario).await?;
        rest(scenario).await?;
        quorum::check(scenario, Others::Away).await?;
        rest(scenario).await?;
        if knobs.quota_kib > 0 {
            space::check(scenario).await?;
            rest(scenario).await?;
        }
        quorum::check(scenario, Others::Ailing).await?;
        rest(scenario).await?;
    }
    all_is_told(scenario).await?;
    let end = Instant::now() + LIVENESS_TIME_MAX;
    loop {
        match scenario.log.read(&scenario.kv(0)).await {
            Ok(()) => return Ok(()),
            Err(error) if Instant::now() > end => {
                return Err(Violation::new("liveness", format!("the log cannot be read: {error}")));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// The replacement of a member, if one is under way, ends.
async fn replaced(scenario: &Scenario) -> Result<(), Violation> {
    let end = Instant::now() + scenario.clients.shared.hardware().stretch(LIVENESS_TIME_MAX);
    while scenario.clients.shared.is_replacing() {
        if Instant::now() > end {
            return Err(late(scenario, "the replacement of a member does not end".to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    rest(scenario).await
}

fn late(scenario: &Scenario, story: String) -> Violation {
    Violation::new(scenario.clients.shared.hardware().invariant("liveness"), story)
}

/// Every member serves, and all agree.
pub async fn rest(scenario: &Scenario) -> Result<(), Violation> {
    let end = Instant::now() + scenario.clients.shared.hardware().stretch(LIVENESS_TIME_MAX);
    for name in &scenario.clients.names {
        answers(scenario, name, end).await?;
    }
    agree(scenario, end).await
}

/// This member alone takes a write and a linearizable read; one whose disk is damaged may refuse to live. What it says of
/// all keys is compared with the log at the end.
async fn answers(scenario: &Scenario, name: &str, end: Instant) -> Result<(), Violation> {
    let kv = scenario.clients.kv_of(name);
    loop {
        let probe = async {
            kv.put(put(PROBE, name)).await?;
            let own = pb::RangeRequest { serializable: true, ..workloads::all_keys() };
            scenario.clients.looks.range(&kv, own).await?;
            kv.range(pb::RangeRequest { key: PROBE.into(), ..Default::default() }).await
        };
        match probe.await {
            Ok(answer) if answer.kvs.first().is_some_and(|kv| kv.value == name) => return Ok(()),
            Ok(answer) => return Err(Violation::new("liveness", format!("{name} reads back {answer:?}"))),
            Err(_) if scenario.clients.shared.is_away(name) => return Ok(()),
            Err(error) if Instant::now() > end => {
                return Err(late(scenario, format!("{name} does not answer after the faults: {error}")));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// All members come to the same applied index with the same state: the hash that goes along with it, and the data.
async fn agree(scenario: &Scenario, end: Instant) -> Result<(), Violation> {
    loop {
        let mut members = scenario.members.all();
        members.retain(|name, _| !scenario.clients.shared.is_away(name));
        let here = scenario.clients.names.iter().filter(|name| !scenario.clients.shared.is_away(name)).count();
        let states: BTreeSet<(u64, u64)> = members.values().map(|member| member.mvcc.state_hash()).collect();
        let leaders: BTreeSet<Option<u64>> = members.values().map(|member| member.status.borrow().leader).collect();
        if members.len() == here && states.len() == 1 && leaders.len() == 1 {
            let data = members.iter().map(|(name, member)| (member.mvcc.hash_kv(0).map_err(|e| e.to_string()), name));
            let data: Vec<_> = data.collect();
            if data.iter().all(|(hash, _)| hash.is_ok() && *hash == data[0].0) {
                return Ok(());
            }
            if Instant::now() > end {
                let story = format!("members of one state hash have other data: {data:?}");
                return Err(Violation::new("equal state (4)", story));
            }
        }
        if Instant::now() > end {
            let story = format!("members do not come to agree: states {states:?}, leaders {leaders:?}");
            return Err(late(scenario, story));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Every watch that is open tells a last write, and every lease ends, as nobody keeps one alive.
async fn all_is_told(scenario: &Scenario) -> Result<(), Violation> {
    let (clients, end) = (&scenario.clients, Instant::now() + LIVENESS_TIME_MAX);
    let revision = loop {
        match scenario.kv(0).put(put(PROBE, "the last")).await {
            Ok(answer) => break revision(&answer.header),
            Err(error) if Instant::now() > end => {
                return Err(Violation::new("liveness", format!("after the faults a write ends in: {error}")));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    loop {
        let untold = scenario.workloads.iter().find_map(|workload| workload.unsettled(clients, revision));
        let members = scenario.members.all().into_iter().filter(|(name, _)| !clients.shared.is_away(name));
        let leases = members.map(|(_, member)| member.mvcc.leases().len()).max().unwrap_or(0);
        let violation = match untold {
            Some(untold) => Violation::new("watch tells all (5)", untold),
            None if leases > 0 => {
                Violation::new("leases end (6)", format!("{leases} leases without a holder are left"))
            }
            None => return Ok(()),
        };
        if Instant::now() > end {
            return Err(violation);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
