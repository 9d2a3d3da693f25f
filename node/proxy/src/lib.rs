//! The service proxy: makes the addresses of Services carry traffic, by nftables.
//!
//! [`service`] and [`frame`] say what a Service, and the node, need in a table. [`table`] brings the kernel's tables there
//! with as few changes as possible. [`run`] follows the API and puts the two together. [`announce`] brings traffic for
//! addresses of load balancers to this node.
//!
//! Invariants: nothing is written before all of the cluster's Services and endpoints are known; each write is one
//! transaction, so that no packet meets half of one; established connections go on, also when the proxy restarts.

pub mod announce;
mod bridge;
mod checks;
mod config;
mod conntrack;
pub mod constants;
pub mod endpoints;
mod family;
mod firewall;
pub mod flows;
pub mod frame;
mod host;
pub mod http;
mod metrics;
mod netlink;
mod nft;
pub mod objects;
pub mod policy;
mod reduced;
pub mod routes;
mod run;
mod screen;
pub mod service;
pub mod table;
pub mod tables;
mod vitals;
pub mod warnings;

pub use bridge::BridgePort;
pub use config::{NodePorts, PodTraffic, ProxyConfig};
pub use family::Family;
pub use ipnet::IpNet;
pub use nft::{Nft, PacketFilter};
pub use reduced::Meta;
pub use run::{ProxyError, clean_up, run, run_on};
