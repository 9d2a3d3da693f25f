//! Archives and etcd's snapshots.

#[path = "../common/mod.rs"]
mod common;

mod archive;
mod bbolt;
mod damage;
mod etcd;
mod history;
mod segment;
