//! Service addresses and node ports: one key of the store for each that is taken, so that masters which
//! allocate at the same time cannot take the same one. Addresses are also objects of the API.

mod items;
mod owner;
mod pool;
mod records;
mod repair;
mod service;

pub use owner::Owner;
pub use pool::{GROUP as ALLOCATIONS_GROUP, Pools};
pub use repair::repair;
pub use service::ServiceAllocation;
