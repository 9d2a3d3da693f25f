//! All controllers on a real API server over a store in memory.

#[path = "../support/mod.rs"]
mod support;

mod attach;
mod certificates;
mod claims;
mod extended;
mod invariants;
mod key_rotation;
mod kinds;
mod load_balancers;
mod manifests;
mod migrations;
mod namespaces;
mod nodes;
mod odd_objects;
mod outages;
mod recorded;
mod replaced;
mod reports;
mod selection;
mod tokens;
mod unreachable;
mod volumes;
mod wakeups;
mod workloads;
