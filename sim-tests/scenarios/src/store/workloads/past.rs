//! Clients that read what may be old: a member's own state, and the states before it, of single keys and of all. (2) Stale
//! is right, torn is not: what they saw is compared with the log ([`Looks`](super::looks::Looks)).

use keelstone_checkers::Violation;
use keelstone_env::Random;
use keelstone_etcd_api::pb;
use keelstone_store_client::GrpcKv;
use keelstone_workloads::requests::revision;
use keelstone_world::SeededRandom;
use tokio::task::JoinHandle;

use super::{Clients, Workload, all_keys};

const THINK_MS_MAX: u64 = 400;
/// So many revisions back is looked at most.
const REVISIONS_BACK_MAX: u64 = 60;

#[derive(Default)]
pub struct Past;

impl Workload for Past {
    fn name(&self) -> &'static str {
        "past"
    }

    /// One reader for each member, which asks nobody else.
    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        let start = |name: &String| {
            let random = clients.random(&format!("past of {name}"));
            tokio::spawn(run(name.clone(), clients.kv_of(name), random, clients.clone()))
        };
        clients.names.iter().map(start).collect()
    }

    fn check(&self) -> Result<(), Violation> {
        Ok(())
    }
}

async fn run(name: String, kv: GrpcKv, random: SeededRandom, clients: Clients) {
    let mut newest = 0;
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let back = random.below(REVISIONS_BACK_MAX) as i64;
        let request = pb::RangeRequest {
            serializable: random.chance(70),
            revision: if random.chance(50) && newest > back { newest - back } else { 0 },
            ..all_keys()
        };
        // These are no operations: a member that is down would be told of all the time.
        let answer = clients.looks.range(&kv, request).await;
        clients.shared.hash(&format!("past of {name}: {answer:?}"));
        if let Ok(answer) = answer {
            clients.shared.saw("past_read");
            newest = revision(&answer.header).max(newest);
        }
    }
}
