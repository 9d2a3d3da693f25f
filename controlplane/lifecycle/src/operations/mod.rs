//! What an administrator's commands do. Each checks before it changes the machine, deletes no data, and can be repeated after
//! it was interrupted at any point.

mod certificates;
mod init;
mod install;
mod installation;
mod join;
mod kubeadm;
mod remove;
mod restore;
mod token;
mod wait;

pub use self::{
    certificates::{change_names, rotate},
    init::init,
    install::{installed_kit, prepare_install, Installation},
    installation::Wanted,
    join::{join, JoinRequest},
    kubeadm::{disable_kubeadm, enable_kubeadm},
    remove::{remove, Removed},
    restore::{restore, RestoreRequest, Source},
    token::{default_ttl, join_line, revoke_tokens},
};
