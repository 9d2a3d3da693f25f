//! Helpers that several controllers need: reading pods and selectors, ownership, wall-clock times as the API has them.

pub(crate) mod burst;
pub mod clock;
pub mod discovery;
pub mod endpoints;
pub mod evict;
pub mod history;
pub mod namespaces;
pub(crate) mod outline;
pub mod owned_pods;
pub mod ownership;
pub mod pods;
pub mod selector;
pub mod share;
pub(crate) mod template;
pub(crate) mod unreachable;
