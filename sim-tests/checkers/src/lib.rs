//! Histories and the invariants they must keep: one file per invariant, pure, shared by the simulation and
//! the chaos suite. Numbers in brackets are the guarantees of docs/concepts/guarantees.md.

pub mod access;
pub mod append_list;
pub mod bank;
pub mod budget;
pub mod collection;
pub mod commit_quorum;
pub mod converged;
pub mod credentials;
pub mod daemons;
pub mod durability;
pub mod election;
pub mod epochs;
pub mod eviction;
pub mod exclusive;
pub mod fence;
mod graph;
pub mod growth;
pub mod identity;
pub mod jobs;
pub mod leadership;
pub mod lease;
pub mod lineage;
mod list_client;
pub mod lock;
pub mod mirror;
pub mod node_times;
pub mod objects;
pub mod orphans;
pub mod overcommit;
pub mod quota;
pub mod ran;
pub mod reads;
pub mod recording;
pub mod replicas;
pub mod rest;
pub mod restored;
pub mod retention;
pub mod rewind;
pub mod routes;
pub mod set;
pub mod state_hash;
pub mod terms;
pub mod truthful;
pub mod undisturbed;
pub mod untouched;
pub mod watch;
pub mod watch_prev_kv;

// `keelstone experiment` needs these too, so they are on a lower layer.
pub use keelstone_consistency::{
    Call, Ended, Ending, Event, History, Operation, Outcome, RegisterClient, Violation, export, history,
    linearizability,
};
pub use list_client::ListClient;
