//! Seeing a cluster: `keelstone status`, `dashboard` and `support-bundle`, and the masters' side of them.

pub mod bundle;
pub mod command;
pub mod dashboard;
pub mod monitor;
pub mod servers;
pub mod settings;
