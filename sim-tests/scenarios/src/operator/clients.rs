//! A client for each host adds elements to one set and reads the set, whichever cluster answers there.

use std::time::Duration;

use keelstone_checkers::{
    Ending,
    lineage::Answer,
    set::{Call, Operation},
};
use keelstone_env::{Env, Random};
use keelstone_etcd_api::pb;
use keelstone_store_client::{EtcdKv, GrpcKv, GrpcKvOptions};
use keelstone_workloads::requests::{get, prefix, put, revision, text};
use keelstone_world::SeededRandom;

use super::{HOSTS, POLL_INTERVAL, machines::Machines};
use crate::{clock::moment_us, constants::STORE_CLIENT_PORT, effort::Effort, simulation::Stage};

const PREFIX: &str = "set/";
const THINK_MS_MAX: u64 = 300;
const READ_PERCENT: u64 = 15;
/// Short, so that a client meets a member that serves for a moment only.
const CALL_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Clients {
    pub env: Env,
    pub machines: Machines,
    pub effort: Effort,
}

impl Clients {
    pub async fn run(self, host: &'static str) {
        let random = SeededRandom::derive(self.machines.plan.seed, &format!("client of {host}"));
        let (mut kv, mut element) = (self.kv(host), u64::from(number(host)) * 1_000_000);
        while self.machines.shared.stage() == Stage::Load {
            tokio::time::sleep(Duration::from_millis(random.below(THINK_MS_MAX))).await;
            if !self.machines.is_enabled(host) {
                continue;
            }
            element += 1;
            let is_answered = match random.chance(READ_PERCENT) {
                true => self.read_by(&kv, host).await,
                false => self.add(&kv, host, element).await,
            };
            if !is_answered {
                kv = self.kv(host);
            }
        }
    }

    /// Reads the set at `host`; false without an answer.
    pub async fn read(&self, host: &str) -> bool {
        tokio::time::sleep(POLL_INTERVAL).await;
        self.read_by(&self.kv(host), host).await
    }

    /// The id of the cluster for which `host` answers a linearizable read.
    pub async fn cluster_at(&self, host: &str) -> Option<u64> {
        Some(self.kv(host).range(get(PREFIX)).await.ok()?.header?.cluster_id)
    }

    async fn add(&self, kv: &GrpcKv, host: &str, element: u64) -> bool {
        let start_us = moment_us();
        let answer = kv.put(put(&format!("{PREFIX}{element}"), "")).await;
        let ending = match &answer {
            Ok(_) => Ending::Ok,
            Err(error) if error.outcome_unknown() => Ending::Unknown,
            Err(_) => Ending::Failed,
        };
        self.record(host, start_us, (Call::Add { element }, ending), answer.ok().and_then(|answer| answer.header))
    }

    async fn read_by(&self, kv: &GrpcKv, host: &str) -> bool {
        let start_us = moment_us();
        let answer = kv.range(prefix(PREFIX)).await;
        let ending = if answer.is_ok() { Ending::Ok } else { Ending::Failed };
        let answer = answer.unwrap_or_default();
        let elements = answer.kvs.iter().filter_map(|kv| text(&kv.key).strip_prefix(PREFIX)?.parse().ok()).collect();
        self.record(
            host,
            start_us,
            (Call::Read { elements, revision: revision(&answer.header) }, ending),
            answer.header,
        )
    }

    fn record(
        &self,
        host: &str,
        start_us: u64,
        (call, ending): (Call, Ending),
        header: Option<pb::ResponseHeader>,
    ) -> bool {
        let answer = header.map(|header| {
            let (term, index) = self.machines.members.progress(header.cluster_id);
            Answer { cluster: header.cluster_id, revision: header.revision, term: term.max(header.raft_term), index }
        });
        self.effort.count_ending(&ending, &format!("{host}: {ending:?} {answer:?}"));
        let operation = Operation { client: number(host), start_us, end_us: moment_us(), call, ending };
        self.machines.history.borrow_mut().calls.push((operation, answer));
        answer.is_some()
    }

    fn kv(&self, host: &str) -> GrpcKv {
        let options = GrpcKvOptions::new(vec![format!("{host}:{STORE_CLIENT_PORT}")]);
        GrpcKv::new(&self.env, GrpcKvOptions { request_timeout: CALL_TIME_MAX, ..options }).expect("a valid endpoint")
    }
}

/// Client 2 is that of m2.
fn number(host: &str) -> u32 {
    (1..).zip(HOSTS).find(|(_, known)| *known == host).map_or(0, |(number, _)| number)
}
