//! Writers beside a test.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use keelstone_etcd_api::pb;
use keelstone_mvcc::Op;
use keelstone_raft::RaftNode;
use tokio::task::JoinHandle;

use crate::harness::{Cluster, eventually};

/// Each puts one new key after the other, through the members in turn.
pub struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<Vec<String>>>,
}

#[derive(Default)]
struct Shared {
    nodes: Mutex<Vec<RaftNode>>,
    written: AtomicUsize,
    stopped: AtomicBool,
}

impl Load {
    pub fn start(cluster: &Cluster, writers: usize) -> Self {
        let shared = Arc::new(Shared::default());
        let load = Self { shared: Arc::clone(&shared), writers: Vec::new() };
        load.through(cluster, &[]);
        let writers = (0..writers).map(|writer| cluster.spawn(write(Arc::clone(&shared), writer))).collect();
        Self { writers, ..load }
    }

    /// From now on it goes through all members that are up, but for some.
    pub fn through(&self, cluster: &Cluster, but: &[u64]) {
        let nodes = cluster.up().filter(|member| !but.contains(&member.id())).map(|member| member.node()).collect();
        *self.shared.nodes.lock().unwrap() = nodes;
    }

    /// Waits until some more is written.
    pub fn goes_on(&self) {
        let before = self.shared.written.load(Ordering::Relaxed);
        eventually("writes go on", || self.shared.written.load(Ordering::Relaxed) >= before + 20);
    }

    /// Ends it; returns the keys whose puts were acknowledged.
    pub fn stop(self, cluster: &Cluster) -> Vec<String> {
        self.shared.stopped.store(true, Ordering::Relaxed);
        self.writers.into_iter().flat_map(|writer| cluster.run(writer).unwrap()).collect()
    }
}

async fn write(shared: Arc<Shared>, writer: usize) -> Vec<String> {
    let mut written = Vec::new();
    for at in 0.. {
        if shared.stopped.load(Ordering::Relaxed) {
            break;
        }
        let node = {
            let nodes = shared.nodes.lock().unwrap();
            nodes[(writer + at) % nodes.len()].clone()
        };
        let key = format!("load {writer} {at}");
        let put = pb::PutRequest { key: key.clone().into(), value: "x".into(), ..Default::default() };
        match node.propose(Op::Put(put)).await {
            Ok(_) => {
                written.push(key);
                shared.written.fetch_add(1, Ordering::Relaxed);
            }
            // The leader moved, or the member is on its way out.
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
    written
}
