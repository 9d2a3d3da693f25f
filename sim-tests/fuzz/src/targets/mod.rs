//! The targets, one a file. The doc comment of each check states its laws.

mod backup;
mod body;
mod cel;
mod custom;
mod dns;
mod node;
mod patch;
mod replication;
mod request;
mod spdy;
mod store;
mod values;
mod write;

use crate::Target;

/// All targets, in the order in which `make fuzz` runs them.
pub static TARGETS: [Target; 13] = [
    write::TARGET,
    spdy::TARGET,
    cel::TARGET,
    body::TARGET,
    patch::TARGET,
    custom::TARGET,
    values::TARGET,
    request::TARGET,
    node::TARGET,
    dns::TARGET,
    store::TARGET,
    replication::TARGET,
    backup::TARGET,
];
