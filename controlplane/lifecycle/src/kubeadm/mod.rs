//! Nodes that `kubeadm join` adds to a cluster of `keelstone init`, once `keelstone kubeadm enable` has allowed them.
//!
//! The record lists these kubelets with its machines, so that no two share a name, an address or a pod CIDR, and a
//! removal revokes their certificates. On each master a task decides their requests for certificates. [`objects`]
//! are what kubeadm reads from the API.

pub(crate) mod approver;
pub(crate) mod kubelets;
pub mod objects;
#[cfg(test)]
mod tests;
