//! One file a subcommand. Each can be repeated after it was broken off.

pub mod certs;
pub mod init;
pub mod join;
pub mod kubeadm;
pub mod remove;
pub mod restore;
pub mod token;
