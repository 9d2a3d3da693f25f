//! The flags and the output of `keelstone init`, `join`, `token`, `remove`, `certs`, `restore` and `kubeadm`. What they do is in
//! [`keelstone_lifecycle::operations`], and [`systemd`] is the machine on which they do it.

pub mod certs;
pub mod init;
pub mod join;
pub mod kubeadm;
mod kubelet_network;
pub mod remove;
pub mod restore;
mod systemd;
pub mod token;

use std::net::IpAddr;

use clap::Args;
use keelstone_env::Env;
use keelstone_lifecycle::{master::MasterKeys, operations::Wanted};

pub use self::systemd::Systemd;
use crate::{failure::Failure, host, preflight};

/// The flags of every command that installs a machine.
#[derive(Args)]
struct MachineFlags {
    /// This machine's name in the cluster [default: its host name].
    #[arg(long)]
    name: Option<String>,
    /// The address at which other machines reach this one. Pass it again if it has changed [default: the source address
    /// of the route to them, or to the default gateway].
    #[arg(long)]
    address: Option<IpAddr>,
    /// The `keelstone preflight` checks whose errors are treated as warnings.
    #[arg(long, value_delimiter = ',', value_name = "CHECKS")]
    ignore: Vec<preflight::Check>,
}

impl MachineFlags {
    fn parts(self) -> Result<(Systemd, Wanted), Failure> {
        host::require_root("it installs a service and its keys")?;
        let mut machine = Systemd::default();
        machine.ignore = self.ignore;
        Ok((machine, Wanted::new(self.name, self.address)))
    }
}

/// The keys of this machine's master.
fn master_keys() -> Result<MasterKeys, Failure> {
    host::require_root("it reads a master's keys")?;
    Ok(MasterKeys::installed(&Env::os())?)
}
