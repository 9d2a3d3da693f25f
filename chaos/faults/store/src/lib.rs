//! Store workloads under faults, against Keelstone's store or an etcd: clients that record what they did ([`workloads`]),
//! faults ([`nemeses`]) by a seeded [`schedule`], and a [`verdict`] over the history alone, so that a kept history can
//! be judged again.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it reads clocks and files

mod cluster;
pub mod constants;
pub mod divergence;
mod ending;
mod etcd_client;
pub mod nemeses;
pub mod planted;
pub mod record;
mod retry;
mod rounds;
mod run;
pub mod schedule;
mod strikes;
pub mod summary;
pub mod target;
pub mod verdict;
pub mod workloads;

pub use cluster::Cluster;
pub use ending::{STORE, record as record_ending};
pub use etcd_client::{EtcdClient, Reply, dial};
pub use keelstone_consistency::figures;
pub use record::{Class, Line, Recorder};
pub use run::{Options, Recorded, history_file, run, run_paced};
pub use verdict::{Verdict, judge};
