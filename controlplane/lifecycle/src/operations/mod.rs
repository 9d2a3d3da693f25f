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
    install::{Installation, installed_kit, prepare_install},
    installation::Wanted,
    join::{JoinRequest, join},
    kubeadm::{disable_kubeadm, enable_kubeadm},
    remove::{Removed, remove},
    restore::{RestoreRequest, Source, restore},
    token::{default_ttl, join_line, revoke_tokens},
};
