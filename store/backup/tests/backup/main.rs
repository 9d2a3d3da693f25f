//! Archives and etcd's snapshots.

#[path = "../common/mod.rs"]
mod common;

mod archive;
mod bbolt;
mod etcd;
mod history;
