//! (6) The worst case for a lease when time-outs differ: the leader with the longest one is cut off from the other members
//! and goes on answering keep-alives, while they elect a successor. The lease must still live for its time after the last
//! acknowledged keep-alive was sent.

use std::{collections::BTreeSet, time::Duration};

use keelstone_checkers::{
    Violation,
    lease::{self, Session, Step},
};
use keelstone_etcd_api::pb;
use keelstone_store_client::EtcdKv;
use tokio::time::{Instant, sleep};

use super::{Scenario, settle::rest, workloads::keep_alive};
use crate::{
    clock::moment_us,
    constants::LIVENESS_TIME_MAX,
    faults::{Fault, Kind, Network},
    member::{self, Order},
    simulation::Wish,
};

const TTL_MIN: Duration = Duration::from_secs(2);
const RENEW_PAUSE: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The bound of a hand-over on healthy hardware, and of a keep-alive.
const CALL_TIME: Duration = Duration::from_secs(1);

/// The others need a quorum, so runs that lose a member for good are left alone.
pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let (clients, members) = (&scenario.clients, &scenario.members);
    if clients.names.len() < 3 || clients.plan.faults.iter().any(|fault| fault.kind.lasts()) {
        return Ok(());
    }
    let hardware = clients.shared.hardware();
    let call_time = CALL_TIME + hardware.write_time();
    let timeout_of = |name: &&String| member::timing(name, &clients.plan.knobs).election_timeout();
    if let Some(slowest) = clients.names.iter().max_by_key(timeout_of) {
        members.order_leader(Order::HandOverTo(members.all()[slowest].status.borrow().id));
        sleep(call_time).await;
        rest(scenario).await?;
    }
    let end = Instant::now() + hardware.stretch(LIVENESS_TIME_MAX);
    let request = pb::LeaseGrantRequest { ttl: (TTL_MIN + hardware.write_time()).as_secs() as i64, id: 0 };
    let (leader, start_us, granted) = loop {
        let (leader, start_us) = (members.leader().unwrap_or_else(|| clients.names[0].clone()), moment_us());
        match clients.kv_of(&leader).lease_grant(request).await {
            Ok(granted) => break (leader, start_us, granted),
            Err(error) if Instant::now() > end => {
                return Err(Violation::new(hardware.invariant("liveness"), format!("no lease is granted: {error}")));
            }
            Err(_) => sleep(RENEW_PAUSE).await,
        }
    };
    let (kv, id, mut steps) = (clients.kv_of(&leader), granted.id, vec![Step::Alive { start_us }]);
    let renew = async {
        loop {
            steps.extend(keep_alive(&kv, id).await);
            sleep(RENEW_PAUSE).await;
        }
    };
    let expire = async {
        sleep(call_time).await;
        cut_off(scenario, &leader);
        expired(scenario, id).await
    };
    let end_us = tokio::select! {
        biased;
        end_us = expire => end_us?,
        never = renew => never,
    };
    clients.shared.wish(Wish::Heal);
    clients.shared.saw("lease_outlived_leader");
    steps.push(Step::Gone { end_us });
    // No timer is fast any more, so the holder counts on the whole time.
    lease::check(&[Session { client: 0, id, ttl_us: granted.ttl.unsigned_abs() * 1_000_000, steps }])
}

/// In half of the seeds the leader's port refuses the others too, so that they elect at once.
fn cut_off(scenario: &Scenario, leader: &str) {
    let clients = &scenario.clients;
    let others = clients.names.iter().filter(|name| *name != leader);
    let links: Vec<_> = others.map(|other| (other.clone(), leader.to_owned())).collect();
    let refuses = clients.random("cut-off leader").chance(50);
    for kind in refuses.then_some(Network::Refuse).into_iter().chain([Network::Partition]) {
        let (kind, links) = (Kind::Network(kind), links.clone());
        clients.shared.wish(Wish::Strike(Fault { at_ms: 0, for_ms: 0, kind, hosts: Vec::new(), links, amount: 0 }));
    }
}

/// When the first member that had the lease no longer has it.
async fn expired(scenario: &Scenario, id: i64) -> Result<u64, Violation> {
    let hardware = scenario.clients.shared.hardware();
    let (bound, begun, mut had) = (hardware.stretch(LIVENESS_TIME_MAX), Instant::now(), BTreeSet::new());
    while begun.elapsed() < bound {
        for (name, member) in scenario.members.all() {
            if member.mvcc.lease(id).is_some() {
                had.insert(name);
            } else if had.contains(&name) {
                return Ok(moment_us());
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    let story = format!("a lease is left {bound:?} after the leader that renewed it was cut off");
    Err(Violation::new(hardware.invariant("leases end (6)"), story))
}
