//! Writes to a master, and their latency.

use std::{
    fs,
    future::Future,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use keelstone_env::{ClientTls, Env};
use keelstone_store_client::{GrpcKv, GrpcKvOptions};
use tokio::{runtime::Runtime, task::JoinSet};

use crate::masters::Cluster;

const WRITE_INTERVAL: Duration = Duration::from_millis(5);
pub const LATENCIES_HEAD: &str = "| during | seconds | median, ms | p99, ms | maximum, ms |\n|---|---|---|---|---|";

/// A client of the first master's store; needs a runtime.
pub fn store(cluster: &Cluster) -> GrpcKv {
    let read = |name: &str| fs::read_to_string(cluster.path("pki").join(name)).unwrap();
    let identity = Some((read("store-client.crt"), read("store-client.key")));
    let tls = Some(ClientTls { ca: read("store-ca.crt"), identity, alpn: vec!["h2".into()] });
    let endpoints = vec![format!("127.0.0.1:{}", cluster.port(0, "store_client_port"))];
    GrpcKv::new(&Env::os(), GrpcKvOptions { tls, ..GrpcKvOptions::new(endpoints) }).unwrap()
}

/// Prints a row about the writes during `phase`. Each counts from when it was due, however slow the earlier ones are.
pub fn print_latencies<W: Future<Output = ()> + Send + 'static>(
    runtime: &Runtime,
    name: &str,
    write: impl Fn(u64) -> W + Send + 'static,
    phase: impl FnOnce(),
) {
    let (latencies, begun) = (Arc::new(Mutex::new(Vec::new())), Instant::now());
    let noted = Arc::clone(&latencies);
    let load = runtime.spawn(async move {
        let (mut ticks, mut writes) = (tokio::time::interval(WRITE_INTERVAL), JoinSet::new());
        for number in 0.. {
            let (due, noted) = (ticks.tick().await, Arc::clone(&noted));
            let written = write(number);
            writes.spawn(async move {
                written.await;
                noted.lock().unwrap().push(due.elapsed());
            });
            while let Some(written) = writes.try_join_next() {
                written.unwrap();
            }
        }
    });
    phase();
    load.abort();
    assert!(runtime.block_on(load).unwrap_err().is_cancelled(), "a write failed");
    let mut latencies = latencies.lock().unwrap();
    latencies.sort();
    let at = |percent: usize| latencies[(latencies.len() - 1) * percent / 100].as_secs_f64() * 1000.0;
    println!("| {name} | {} | {:.1} | {:.1} | {:.0} |", begun.elapsed().as_secs(), at(50), at(99), at(100));
}
