//! Whatever becomes of the other members: as long as a quorum reaches each other, clients are served.

use std::time::Duration;

use keelstone_checkers::Violation;
use keelstone_store_client::EtcdKv;
use keelstone_workloads::requests::put;
use tokio::time::Instant;

use super::Scenario;
use crate::{faults::Others, simulation::Wish};

/// Elections, and the patience of clients with members that are silent, take no longer.
const SERVED_AFTER_MAX: Duration = Duration::from_secs(25);
/// So many writes in a row: a leader that comes and goes does not serve.
const WRITES: u64 = 12;
const PAUSE: Duration = Duration::from_millis(150);
const KEY: &str = "quorum";

pub async fn check(scenario: &Scenario, others: Others) -> Result<(), Violation> {
    serves(scenario, others, "a quorum serves", async || ()).await?;
    scenario.clients.shared.saw(match others {
        Others::Away => "quorum_served",
        Others::Ailing => "quorum_served_beside_ailing",
    });
    Ok(())
}

/// No more than a quorum is left whole, until writes go on. After each that is refused `help` may do something for them.
pub async fn serves(
    scenario: &Scenario,
    others: Others,
    invariant: &'static str,
    help: impl AsyncFn(),
) -> Result<(), Violation> {
    let shared = &scenario.clients.shared;
    shared.wish(Wish::LeaveQuorum(others));
    tokio::time::sleep(PAUSE).await;
    let kv = scenario.kv(scenario.clients.plan.seed);
    let bound = shared.hardware().stretch(SERVED_AFTER_MAX);
    let end = Instant::now() + bound;
    let mut in_a_row = 0;
    while in_a_row < WRITES {
        let written = kv.put(put(KEY, in_a_row.to_string())).await;
        shared.hash(&format!("a quorum is left: {written:?}"));
        match written {
            Ok(_) => in_a_row += 1,
            Err(error) if Instant::now() > end => {
                let story = format!("{bound:?} after only a quorum was left, a write ends in: {error}");
                return Err(Violation::new(shared.hardware().invariant(invariant), story));
            }
            Err(_) => {
                in_a_row = 0;
                help().await;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    shared.wish(Wish::Heal);
    tokio::time::sleep(PAUSE).await;
    Ok(())
}
