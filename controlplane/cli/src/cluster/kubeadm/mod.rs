//! Nodes that `kubeadm join` adds to a cluster of `keelstone init`, once `keelstone kubeadm enable` has allowed them.
//!
//! The record lists these [`kubelets`] beside its machines, so that no two share a name, an address or a pod CIDR, and a
//! removal revokes their certificates. On each master the [`approver`] decides their requests for certificates. [`objects`]
//! are what kubeadm reads from the API, and [`network`] runs beside the kubelet in place of kube-proxy, CoreDNS and a CNI
//! plug-in's daemon.

pub mod approver;
pub mod kubelets;
pub mod network;
pub mod objects;
#[cfg(test)]
mod tests;
