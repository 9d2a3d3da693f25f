//! The store is full: every member has reached its quota and raised the alarm. Then no more than a quorum is left whole. As
//! soon as space is freed, clients write again, although the others cannot end their alarms.

use std::time::Duration;

use futures::future::join_all;
use keelstone_checkers::Violation;
use keelstone_etcd_api::{
    ApiError,
    pb::{DefragmentRequest, maintenance_client::MaintenanceClient},
};
use keelstone_store_client::{EtcdKv, KvError};
use keelstone_workloads::requests::{delete, put};
use tokio::time::{Instant, sleep, timeout};

use super::{Scenario, quorum};
use crate::{constants::LIVENESS_TIME_MAX, faults::Others};

const KEY: &str = "space";
/// Values of so many bytes are written at first, and smaller ones when there is no room for them.
const VALUE_BYTES_MAX: usize = 64 << 10;
/// Written together, so that the quota is passed and not only reached.
const WRITES_AT_ONCE: usize = 8;
const FILL_TIME_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);
const CALL_TIME_MAX: Duration = Duration::from_secs(1);

pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let shared = &scenario.clients.shared;
    if fill(scenario).await {
        shared.saw("quota_reached");
    }
    let kv = scenario.kv(0);
    // Revisions must be read before they are compacted. A full store goes on with deletions.
    let deleted = async {
        while kv.delete_range(delete(KEY)).await.is_err() || scenario.log.read(&kv).await.is_err() {
            sleep(PAUSE).await;
        }
    };
    if timeout(LIVENESS_TIME_MAX, deleted).await.is_err() {
        return Err(Violation::new("liveness", "a full store deletes nothing"));
    }
    quorum::serves(scenario, Others::Away, "space comes back", async || {
        scenario.log.compact_read(&kv, shared, 100).await;
        join_all(scenario.clients.names.iter().map(|name| give_back(scenario, name))).await;
    })
    .await?;
    shared.saw("space_came_back");
    Ok(())
}

/// Writes until all members that are here have raised their alarms; false if that takes too long.
async fn fill(scenario: &Scenario) -> bool {
    let (kv, end, mut bytes) = (scenario.kv(0), Instant::now() + FILL_TIME_MAX, VALUE_BYTES_MAX);
    while Instant::now() < end {
        let here = scenario.members.all().into_iter().filter(|(name, _)| !scenario.clients.shared.is_away(name));
        let alarms: Vec<usize> = here.map(|(_, member)| member.mvcc.alarms().len()).collect();
        if alarms.iter().all(|raised| *raised >= alarms.len()) {
            return true;
        }
        let writes = (0..WRITES_AT_ONCE).map(|_| kv.put(put(KEY, "x".repeat(bytes))));
        if join_all(writes).await.iter().any(|written| matches!(written, Err(KvError::Api(ApiError::NoSpace)))) {
            bytes = (bytes / 2).max(1);
        }
        sleep(PAUSE).await;
    }
    false
}

/// Asks a member to give back the space of what was compacted. It may be out of reach.
async fn give_back(scenario: &Scenario, member: &str) {
    let channel = scenario.clients.channel(member);
    let asked = async {
        let request = scenario.clients.signed(&channel, DefragmentRequest {}).await;
        MaintenanceClient::new(channel.clone()).defragment(request).await
    };
    let answer = timeout(CALL_TIME_MAX, asked).await;
    scenario.clients.shared.hash(&format!("{member} gives space back: {}", matches!(answer, Ok(Ok(_)))));
}
