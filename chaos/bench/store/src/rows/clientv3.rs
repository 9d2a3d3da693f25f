//! Rows whose load comes from etcd's own client for Go.

use std::path::Path;

use keelstone_bench::{Outcome, go_clients};

use super::steady;
use crate::{cluster::Cluster, load::Sample, plan::Plan, report::Table, system::System};

/// The name, the request of `go-clients`, the clients, and the requests of a round.
const ROWS: [(&str, &str, usize, u64); 3] = [
    ("3 members, clientv3: put, 1 client", "etcd-put", 1, 1_000),
    ("3 members, clientv3: put, 100 clients", "etcd-put", 100, 10_000),
    ("3 members, clientv3: linearizable range, 100 clients", "etcd-get", 100, 20_000),
];

pub async fn measure(table: &mut Table, systems: &[System], plan: &Plan, dir: &Path, program: &Path) -> Outcome<()> {
    let mut clusters = Vec::new();
    for system in systems {
        let cluster = Cluster::start(system, 3, dir).await?;
        steady::prepare(&cluster).await?;
        clusters.push(cluster);
    }
    for (name, request, clients, count) in ROWS {
        let mut samples = vec![Sample::default(); clusters.len()];
        for _ in 0..plan.rounds {
            for (cluster, sample) in clusters.iter().zip(&mut samples) {
                let members = Vec::from_iter(cluster.members.iter().map(|member| format!("127.0.0.1:{}", member.port)));
                sample.merge(&go_clients::run(program, cluster, request, &members.join(","), clients, count)?);
            }
        }
        table.add_samples(name, &samples);
    }
    Ok(())
}
