use std::time::Duration;

use keelstone_env::{
    Random,
    bug::{LifecycleBug, TimingBug},
};
use keelstone_raft::Limits;
use keelstone_world::SeededRandom;

use crate::{
    constants::{TICK, TICK_SLOW},
    hardware::Hardware,
};

const USUAL_NODES: u64 = 3;
const USUAL_MEMBERS: u64 = 3;
const USUAL_WINDOW: u64 = keelstone_mvcc::constants::WATCH_WINDOW_EVENTS_MAX as u64;
/// Three pods that ask for so much fit on a node of the stack.
pub const LIGHT_POD_CPU_MILLIS: u64 = 300;
/// Two pods that ask for so much do.
pub const LARGE_POD_MEMORY_MIB: u64 = 4_000;
const SMALL_POD_MEMORY_MIB: u64 = 64;
/// More than a run's load comes to.
pub const SMALL_QUOTA_KIB: u64 = 2_048;
/// Longer than wall clocks differ, and short enough that elections outlast it.
pub const RETENTION_MS: u64 = 2_500;
const USUAL_BATCH: u64 = keelstone_mvcc::constants::WATCH_BATCH_EVENTS_MAX as u64;

/// Settings that a seed draws, the same on all members. As text: `<name> <number>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Knobs {
    pub flush_bytes: u64,
    pub flush_ms: u64,
    pub kept_entries: u64,
    pub segment_bytes: u64,
    /// The engine flushes by itself at one of so many writes; 0: never.
    pub self_flush_one_in: u64,
    /// Clients compact so often; 0: never.
    pub compact_ms: u64,
    /// Time to live of the leases of clients.
    pub lease_ttl_s: u64,
    /// A task that could go on lets others overtake it so many of 100 times: the order of tasks is shuffled.
    pub overtake_percent: u64,
    /// Events that the hub keeps for watchers; older ones are read from the store.
    pub watch_window_events: u64,
    /// Events that a watcher is given at once at most.
    pub watch_batch_events: u64,
    /// Clients of the store pause together for so long, again and again; 0: never.
    pub lull_ms: u64,
    /// The CPU that each pod of the stack's Deployment asks for, in thousandths of a core.
    pub pod_cpu_millis: u64,
    /// And in MiB of memory.
    pub pod_memory_mib: u64,
    /// 1: scheduler and controllers ask another master's API server first, not their own.
    pub far_api: u64,
    /// 1: after the faults one worker goes away for a while.
    pub node_loss: u64,
    /// 1: the Deployment is neither scaled nor updated, only robbed of pods; 2: it is left alone.
    pub web_steady: u64,
    /// Nodes of the stack.
    pub nodes: u64,
    /// 1: masters and nodes keep Kubernetes' periods, which are longer than those of a simulation.
    pub usual_periods: u64,
    /// 1: at the end the masters of the stack are restored from a snapshot.
    pub restore: u64,
    /// Members of the scenarios `store` and `operator`.
    pub members: u64,
    /// 1: after the load and its faults no more than a quorum of the members is left whole, and has to serve.
    pub cut_after: u64,
    /// Quota of each member of the scenario `store`, in KiB, which is reached after the load; 0: the usual one.
    pub quota_kib: u64,
    /// 1: the scenario `store` has users and roles, which are changed all the time.
    pub users: u64,
    /// For so long the scenario `store` keeps its history, whatever is compacted; 0: no longer than clients want.
    pub retention_ms: u64,
    /// Fault points pause or take rare branches at so many of 100 points; 0: none.
    pub points_percent: u64,
    /// 1: the pods of the workload `drains` each take the same port of their node.
    pub host_ports: u64,
    /// 1: the caches of the stack are often stale: informers lag, and a user annotates the pods of Jobs. No seed draws it.
    pub stale_caches: u64,
    /// 1: the members of the scenario `operator` are configured as those of masters, with witnesses and a record.
    pub as_masters: u64,
    /// 1: the cluster of the scenario `operator` grows from one member.
    pub lone_founder: u64,
    /// 1: after the faults the master of the acting scheduler goes away for a while.
    pub master_loss: u64,
    /// Masters with which a cluster of the life cycle begins.
    pub masters: u64,
    /// 1: that cluster has a virtual IP.
    pub virtual_ip: u64,
    /// The hardware of all members during the slow spell of the load, and during the checks after the load.
    pub hardware: Hardware,
    /// When that spell begins.
    pub slow_from_ms: u64,
    /// How long it lasts; 0: beyond the load.
    pub slow_for_ms: u64,
    /// So much is written while a member with slow hardware is away.
    pub backlog_kib: u64,
    /// Clients of the store pause for so many times as long. Above 1 a slow store is also idle before it is checked.
    pub think_factor: u64,
    /// 0: all members have the default time-outs; else they differ, and this says which member has which.
    pub timeouts: u64,
    /// The line `plant` of a case decides it.
    pub timing_bug: Option<TimingBug>,
    /// Set for the scenarios of the life cycle. The lines `scenario` and `plant` of a case decide it.
    pub lifecycle: Option<Lifecycle>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifecycle {
    pub years: bool,
    pub bug: Option<LifecycleBug>,
}

impl Knobs {
    pub fn draw(random: &SeededRandom) -> Self {
        let one_of = |values: &[u64]| values[random.below(values.len() as u64) as usize];
        Self {
            flush_bytes: 2_000 << random.below(8),
            flush_ms: one_of(&[300, 1_000, 4_000]) + random.below(6_000) * random.below(2),
            kept_entries: one_of(&[1, 1, 10, 100]),
            segment_bytes: 4_096 << random.below(8),
            self_flush_one_in: one_of(&[0, 3, 30]),
            compact_ms: one_of(&[0, 2_000, 250]),
            lease_ttl_s: one_of(&[2, 2, 2, 3, 6]),
            points_percent: one_of(&[0, 15, 40]),
            overtake_percent: one_of(&[0, 10, 40]),
            watch_window_events: one_of(&[1, 20, USUAL_WINDOW]),
            watch_batch_events: one_of(&[1, 3, USUAL_BATCH]),
            lull_ms: one_of(&[0, 0, 700, 1_500]),
            pod_cpu_millis: one_of(&[LIGHT_POD_CPU_MILLIS, 450]),
            far_api: one_of(&[0, 1]),
            node_loss: one_of(&[0, 0, 1]),
            web_steady: one_of(&[0, 0, 1]),
            nodes: USUAL_NODES,
            usual_periods: 0,
            restore: one_of(&[0, 0, 1]),
            members: one_of(&[USUAL_MEMBERS, USUAL_MEMBERS, 5]),
            cut_after: one_of(&[0, 1, 1]),
            pod_memory_mib: one_of(&[SMALL_POD_MEMORY_MIB, LARGE_POD_MEMORY_MIB]),
            quota_kib: one_of(&[0, SMALL_QUOTA_KIB]),
            users: one_of(&[0, 1]),
            retention_ms: one_of(&[0, RETENTION_MS]),
            host_ports: one_of(&[0, 1]),
            stale_caches: 0,
            as_masters: one_of(&[0, 1]),
            lone_founder: one_of(&[0, 0, 1]),
            master_loss: one_of(&[0, 0, 1]),
            masters: one_of(&[1, USUAL_MEMBERS]),
            virtual_ip: one_of(&[0, 1]),
            ..Self::usual()
        }
    }

    /// The values that the product uses if nobody lowers them.
    pub fn usual() -> Self {
        Self {
            flush_bytes: 64 << 20,
            flush_ms: 30_000,
            kept_entries: 10_000,
            segment_bytes: 64 << 20,
            self_flush_one_in: 0,
            compact_ms: 0,
            lease_ttl_s: 6,
            points_percent: 0,
            overtake_percent: 0,
            watch_window_events: USUAL_WINDOW,
            watch_batch_events: USUAL_BATCH,
            lull_ms: 0,
            pod_cpu_millis: LIGHT_POD_CPU_MILLIS,
            pod_memory_mib: SMALL_POD_MEMORY_MIB,
            far_api: 0,
            node_loss: 0,
            web_steady: 0,
            nodes: USUAL_NODES,
            usual_periods: 0,
            restore: 0,
            members: USUAL_MEMBERS,
            cut_after: 0,
            quota_kib: 0,
            users: 0,
            retention_ms: 0,
            host_ports: 0,
            stale_caches: 0,
            as_masters: 0,
            lone_founder: 0,
            master_loss: 0,
            masters: 1,
            virtual_ip: 0,
            hardware: Hardware::default(),
            slow_from_ms: 0,
            slow_for_ms: 0,
            backlog_kib: 0,
            think_factor: 1,
            timeouts: 0,
            timing_bug: None,
            lifecycle: None,
        }
    }

    /// The step of simulated time.
    pub fn tick(&self) -> Duration {
        if self.hardware.is_slow() { TICK_SLOW } else { TICK }
    }

    pub fn limits(&self) -> Limits {
        Limits {
            flush_bytes: self.flush_bytes,
            flush_interval: Duration::from_millis(self.flush_ms),
            kept_entries: self.kept_entries,
            segment_bytes_max: self.segment_bytes,
        }
    }

    fn fields(&mut self) -> [(&'static str, &mut u64); 41] {
        [
            ("flush_bytes", &mut self.flush_bytes),
            ("flush_ms", &mut self.flush_ms),
            ("kept_entries", &mut self.kept_entries),
            ("segment_bytes", &mut self.segment_bytes),
            ("self_flush_one_in", &mut self.self_flush_one_in),
            ("compact_ms", &mut self.compact_ms),
            ("lease_ttl_s", &mut self.lease_ttl_s),
            ("points_percent", &mut self.points_percent),
            ("overtake_percent", &mut self.overtake_percent),
            ("watch_window_events", &mut self.watch_window_events),
            ("watch_batch_events", &mut self.watch_batch_events),
            ("lull_ms", &mut self.lull_ms),
            ("pod_cpu_millis", &mut self.pod_cpu_millis),
            ("pod_memory_mib", &mut self.pod_memory_mib),
            ("far_api", &mut self.far_api),
            ("node_loss", &mut self.node_loss),
            ("web_steady", &mut self.web_steady),
            ("nodes", &mut self.nodes),
            ("usual_periods", &mut self.usual_periods),
            ("restore", &mut self.restore),
            ("members", &mut self.members),
            ("cut_after", &mut self.cut_after),
            ("quota_kib", &mut self.quota_kib),
            ("users", &mut self.users),
            ("retention_ms", &mut self.retention_ms),
            ("host_ports", &mut self.host_ports),
            ("stale_caches", &mut self.stale_caches),
            ("as_masters", &mut self.as_masters),
            ("lone_founder", &mut self.lone_founder),
            ("master_loss", &mut self.master_loss),
            ("masters", &mut self.masters),
            ("virtual_ip", &mut self.virtual_ip),
            ("sync_ms", &mut self.hardware.sync_ms),
            ("stall_ms", &mut self.hardware.stall_ms),
            ("round_trip_ms", &mut self.hardware.round_trip_ms),
            ("link_kbit_s", &mut self.hardware.link_kbit_s),
            ("slow_from_ms", &mut self.slow_from_ms),
            ("slow_for_ms", &mut self.slow_for_ms),
            ("backlog_kib", &mut self.backlog_kib),
            ("think_factor", &mut self.think_factor),
            ("timeouts", &mut self.timeouts),
        ]
    }

    /// Every setting with its value.
    pub fn list(&self) -> Vec<(&'static str, u64)> {
        self.clone().fields().map(|(name, value)| (name, *value)).to_vec()
    }

    /// False if there is no such setting.
    pub fn set(&mut self, name: &str, value: u64) -> bool {
        let field = self.fields().into_iter().find(|(known, _)| *known == name);
        field.map(|(_, field)| *field = value).is_some()
    }
}
