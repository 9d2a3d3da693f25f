//! The effect on puts of other work that goes on beside them.

use std::{cell::RefCell, future::Future, path::Path, time::Duration};

use super::{
    calls::{Numbers, key, put, value},
    disturbance::Disturbance,
    steady::{connections, fill},
};
use crate::{
    Outcome,
    client::Connection,
    cluster::Cluster,
    constants::{BESIDE_PUTS_PER_S, KEYS, VALUE_BYTES},
    histogram::Histogram,
    load::{Sample, open},
    plan::Plan,
    report::Table,
    system::System,
};

const PREFIX: &str = "beside/";
const CONNECTIONS: usize = 24;

pub async fn measure(table: &mut Table, systems: &[System], plan: &Plan, dir: &Path) -> Outcome<()> {
    let mut clusters = Vec::new();
    for system in systems {
        let cluster = Cluster::start(system, 3, dir).await?;
        let connections = connections(&cluster, CONNECTIONS).await?;
        fill(&connections, PREFIX, KEYS, VALUE_BYTES).await?;
        clusters.push((cluster, connections));
    }
    let length = Duration::from_secs(plan.reclaim_s);
    for disturbance in Disturbance::all(plan) {
        let mut samples = Vec::new();
        for (cluster, connections) in &mut clusters {
            disturbance.prepare(connections).await?;
            samples.push(timed_puts(connections, PREFIX, KEYS, disturbance.run(cluster, length)).await);
        }
        let figures =
            |figure: fn(&Histogram) -> f64| Vec::from_iter(samples.iter().map(|sample| figure(&sample.latencies)));
        let name = format!("{BESIDE_PUTS_PER_S} puts/s {disturbance}");
        table.add_figure(format!("{name}: p99"), "ms", &figures(|latencies| latencies.at_ms(0.99)));
        table.add_figure(format!("{name}: longest"), "ms", &figures(Histogram::max_ms));
        table.add_failures(&name, samples.iter().map(|sample| sample.failed));
    }
    Ok(())
}

/// Puts at a fixed rate until `until` is over. The sample has only latencies and failures.
pub async fn timed_puts(
    connections: &[Connection],
    prefix: &'static str,
    keys: u64,
    until: impl Future<Output = ()>,
) -> Sample {
    let numbers = RefCell::new(Numbers::new(7));
    let body = value(VALUE_BYTES, 1);
    let (latencies, failed) = open(BESIDE_PUTS_PER_S, until, |n| {
        let connection = connections[n as usize % connections.len()].clone();
        let (key, body) = (key(prefix, numbers.borrow_mut().below(keys)), body.clone());
        async move { put(&connection, key, body).await.map(drop) }
    })
    .await;
    Sample { latencies, failed, ..Sample::default() }
}
