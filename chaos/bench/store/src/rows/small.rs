//! The memory of a small store. Unlike in the timed rows, every system gets the same number of writes.

use std::{path::Path, time::Duration};

use tokio::time::sleep;

use super::steady::{PREFIX, connections, fill};
use crate::{
    Outcome,
    cluster::Cluster,
    constants::{KEYS, VALUE_BYTES},
    plan::Plan,
    report::Table,
    system::System,
    usage,
};

const CONNECTIONS: usize = 24;
/// How often each key is written.
const VERSIONS: u64 = 10;
const MOMENTS: [&str; 3] = ["empty", "right after 100000 puts of 10000 keys", "at rest after them"];
const MIB: f64 = (1 << 20) as f64;

/// A member's resident bytes, and the part of them that no file backs.
type Memory = (u64, u64);

pub async fn measure(table: &mut Table, systems: &[System], plan: &Plan, dir: &Path) -> Outcome<()> {
    let mut all = Vec::new();
    for system in systems {
        all.push(one(system, Duration::from_secs(plan.reclaim_s), dir).await?);
    }
    for (at, moment) in MOMENTS.iter().enumerate() {
        let mib = |part: fn(Memory) -> u64| Vec::from_iter(all.iter().map(|of| part(of[at]) as f64 / MIB));
        table.add_figure(format!("small store, {moment}: resident memory"), "MiB", &mib(|memory| memory.0));
        table.add_figure(format!("small store, {moment}: anonymous memory"), "MiB", &mib(|memory| memory.1));
    }
    Ok(())
}

/// The memory of the largest of three members, at each of the [`MOMENTS`].
async fn one(system: &System, rest: Duration, dir: &Path) -> Outcome<[Memory; 3]> {
    let cluster = Cluster::start(system, 3, dir).await?;
    let largest = || {
        let pids = cluster.members.iter().map(|member| member.pid());
        pids.map(|pid| (usage::resident_bytes(pid), usage::anonymous_bytes(pid))).max().unwrap_or_default()
    };
    sleep(rest).await;
    let empty = largest();
    let connections = connections(&cluster, CONNECTIONS).await?;
    for _ in 0..VERSIONS {
        fill(&connections, PREFIX, KEYS, VALUE_BYTES).await?;
    }
    let written = largest();
    sleep(rest).await;
    Ok([empty, written, largest()])
}
