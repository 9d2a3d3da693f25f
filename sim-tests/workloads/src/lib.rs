//! The workloads of the store's clients, the same in the simulation, on madsim and in chaos runs: they draw calls, make
//! requests of them, and read the answers for the checkers.
//!
//! Pure: each test bed sends the requests, takes the time and keeps the history by itself.

pub mod bank;
pub mod looks;
pub mod registers;
pub mod requests;
pub mod seeds;

pub use keelstone_checkers::{ListClient, RegisterClient};
