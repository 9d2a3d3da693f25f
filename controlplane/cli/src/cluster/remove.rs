use clap::Args;
use keelstone_lifecycle::{Role, operations, record::Revoked};

use super::{Systemd, master_keys};
use crate::failure::Failure;

#[derive(Args)]
pub struct RemoveArguments {
    /// The name of a master, a worker or a kubeadm node.
    name: String,
    /// Removes a worker that still has pods. Use it only if the machine is powered off: its pods start elsewhere
    /// immediately.
    #[arg(long)]
    force: bool,
}

pub async fn run(arguments: RemoveArguments) -> Result<(), Failure> {
    master_keys()?;
    let name = &arguments.name;
    let removed = operations::remove(&Systemd::default(), name, arguments.force).await?;
    match removed.revoked {
        Revoked::All => println!("{name} is removed, and its certificates are revoked."),
        _ => println!(
            "{name} is removed. It may have certificates that the cluster does not know and cannot revoke, for example after a \
             restore: if the machine may be compromised, run `keelstone certs rotate`."
        ),
    }
    match (removed.role, removed.is_kubelet) {
        (_, true) => println!("If the machine still exists, run `kubeadm reset` and `keelstone reset` on it."),
        (Role::Worker, _) => {
            println!("It can rejoin with its local volumes. Running `keelstone reset` on it deletes them.")
        }
        (Role::Master, _) => println!(
            "It can rejoin, or `keelstone reset` uninstalls it. A master holds the CA keys: if its disk may be \
             compromised, run `keelstone certs rotate`."
        ),
    }
    Ok(())
}
