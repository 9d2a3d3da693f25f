//! A fault between the leader and one follower is no evidence: the term stays, and the leader reports nobody gone.

use std::time::Duration;

use keelstone_checkers::Violation;
use keelstone_env::Random;
use keelstone_raft::Timing;
use tokio::time::sleep;

use super::Scenario;
use crate::{
    faults::{Fault, Kind, Network},
    member::{self, Order},
    simulation::Wish,
};

pub const INVARIANT: &str = "one link is no evidence";

/// By then the connections that earlier faults have left hanging are closed, and all members have voted for the last time.
const CALM_TIME: Duration = Duration::from_secs(2);
/// Longer than the silence after which a member counts as gone.
const FAULT_TIME: Duration = Duration::from_millis(1_500);
const KINDS: [Network; 4] = [Network::Refuse, Network::Refuse, Network::OneWay, Network::Reset];

/// The promise needs a quorum without the follower, so runs in which members come and go are left alone.
pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let (shared, names) = (&scenario.clients.shared, &scenario.clients.names);
    if names.len() < 3 || scenario.clients.plan.faults.iter().any(|fault| fault.kind.costs_a_member()) {
        return Ok(());
    }
    let hardware = shared.hardware();
    // Longer time-outs make both times longer.
    let timeouts = names.iter().map(|name| member::timing(name, &scenario.clients.plan.knobs).election_timeout());
    let longer =
        2 * (timeouts.max().unwrap_or_default() - Timing::default().election_timeout()) + hardware.write_time();
    let fault_time = FAULT_TIME + longer;
    sleep(CALM_TIME + longer).await;
    let (Some(leader), Some(before)) = (scenario.members.leader(), scenario.members.leaders_view()) else {
        return Err(Violation::new(hardware.invariant("liveness"), "a cluster at rest has lost its leader"));
    };
    let random = scenario.clients.random("one link");
    let followers: Vec<_> = names.iter().filter(|name| **name != leader).collect();
    let follower = followers[random.below(followers.len() as u64) as usize].clone();
    let link = if random.chance(50) { (leader, follower) } else { (follower, leader) };
    let kind = Kind::Network(KINDS[random.below(KINDS.len() as u64) as usize]);
    let for_ms = fault_time.as_millis() as u64;
    let fault = Fault { at_ms: 0, for_ms, kind, hosts: Vec::new(), links: vec![link], amount: 0 };

    scenario.members.order_leader(Order::ExpectNobodyGone(fault_time));
    shared.wish(Wish::Strike(fault.clone()));
    sleep(fault_time).await;
    shared.wish(Wish::Heal);
    shared.saw("one_link_failed");
    match scenario.members.all().into_iter().find(|(_, member)| member.status.borrow().term > before.term) {
        Some((name, _)) => {
            Err(Violation::new(INVARIANT, format!("{name} has left term {} after `{fault}`", before.term)))
        }
        None => Ok(()),
    }
}
