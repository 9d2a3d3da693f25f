//! The workloads that clients run until the load ends; one file a workload, each with the checks that judge it.

mod leases;
mod lists;
mod past;
mod registers;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use keelstone_checkers::{Ending, Event, Violation};
use keelstone_env::Random;
use keelstone_mvcc::{Op, Response};
use keelstone_workloads::requests::revision;
use keelstone_world::{EventHash, SeededRandom};
use tokio::{task::JoinHandle, time::sleep};

use crate::{
    cluster::{CallError, Client},
    looks::Looks,
    member::Member,
};

/// The context that all workloads share.
#[derive(Clone)]
pub struct Load {
    pub seed: u64,
    pub members: Vec<Arc<Member>>,
    /// The number of members that found the cluster; they are the first of `members`.
    pub founders: u64,
    pub hash: EventHash,
    pub looks: Looks,
    over: Arc<AtomicBool>,
    /// Operations by their end: ok, failed, unknown.
    counts: Arc<[AtomicUsize; 3]>,
}

impl Load {
    pub fn new(seed: u64, members: &[Arc<Member>], founders: u64, hash: &EventHash) -> Self {
        Self {
            seed,
            members: members.to_vec(),
            founders,
            hash: hash.clone(),
            looks: Looks::default(),
            over: Arc::default(),
            counts: Arc::default(),
        }
    }

    pub fn end(&self) {
        self.over.store(true, Relaxed);
    }

    pub fn goes_on(&self) -> bool {
        !self.over.load(Relaxed)
    }

    pub fn counts(&self) -> [usize; 3] {
        [0, 1, 2].map(|i| self.counts[i].load(Relaxed))
    }

    pub fn client(&self, first: u64) -> Client {
        Client::new(&self.members, first)
    }

    fn random(&self, name: &str) -> SeededRandom {
        SeededRandom::derive(self.seed, name)
    }

    /// Counts an operation and puts it into the event hash.
    fn ended(&self, ending: &Ending, text: &str) {
        self.hash.add(text);
        let index = match ending {
            Ending::Ok => 0,
            Ending::Failed => 1,
            Ending::Unknown => 2,
        };
        self.counts[index].fetch_add(1, Relaxed);
    }
}

/// One workload with its history.
pub trait Workload {
    fn start(&self, load: &Load) -> Vec<JoinHandle<()>>;

    /// # Errors
    /// The invariant that its history breaks; `log` has all changes of the store.
    fn check(&self, log: &[Event]) -> Result<(), Violation>;
}

pub fn all() -> Vec<Box<dyn Workload>> {
    vec![
        Box::<registers::Registers>::default(),
        Box::<lists::Lists>::default(),
        Box::<leases::Leases>::default(),
        Box::new(past::Past),
    ]
}

async fn think(random: &SeededRandom, ms_max: u64) {
    sleep(Duration::from_millis(random.below(ms_max))).await;
}

/// The revision of a write, and whether it was carried out.
pub async fn write(client: &Client, op: Op) -> Result<(i64, bool), CallError> {
    let (header, done) = match client.propose(op).await? {
        Response::Put(answer) => (answer.header, true),
        Response::DeleteRange(answer) => (answer.header, true),
        Response::Txn(answer) => (answer.header, answer.succeeded),
        other => return Err(CallError { unknown: true, text: format!("a write was answered with {other:?}") }),
    };
    Ok((revision(&header), done))
}
