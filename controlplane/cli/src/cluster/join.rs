use std::{net::ToSocketAddrs, path::PathBuf};

use clap::Args;
use keelstone_lifecycle::{
    JOIN_PORT, Role,
    operations::{self, JoinRequest},
};

use super::MachineFlags;
use crate::{failure::Failure, host};

#[derive(Args)]
pub struct JoinArguments {
    /// The address or name of a master, or the cluster's virtual IP.
    host: String,
    /// Joins as a master instead of a worker.
    #[arg(long)]
    master: bool,
    /// The join token printed by `keelstone init` or `keelstone token`.
    #[arg(long, env = "KEELSTONE_TOKEN", hide_env_values = true)]
    token: String,
    /// The hash of the cluster's CA, printed with the token. `join` verifies the CA against it before it sends the
    /// token.
    #[arg(long, value_name = "sha256:HEX")]
    ca_hash: String,
    #[command(flatten)]
    machine: MachineFlags,
    /// A directory of image archives (*.tar) to import into containerd, for a worker without a registry.
    #[arg(long, value_name = "DIR", conflicts_with = "master")]
    images: Option<PathBuf>,
}

pub async fn run(arguments: JoinArguments) -> Result<(), Failure> {
    let _lock = host::lock()?;
    let JoinArguments { host, images, .. } = &arguments;
    if let Some(images) = images.as_ref().filter(|images| !images.is_dir()) {
        return Err(Failure::Usage(format!("--images: {} is not a directory", images.display())));
    }
    let role = if arguments.master { Role::Master } else { Role::Worker };
    let peer = (host.as_str(), JOIN_PORT).to_socket_addrs().map(|mut addresses| addresses.next());
    let peer = peer.map_err(|_| {
        Failure::Usage(format!("cannot resolve {host}: expected an IP address or a host name, without a port"))
    })?;
    let request = JoinRequest::new(host, role, &arguments.token, &arguments.ca_hash);
    let (mut machine, wanted) = arguments.machine.parts()?;
    (machine.peer, machine.images) = (peer, arguments.images);
    let (joined, settings) = operations::join(&machine, &wanted, &request).await?;
    println!("{} has joined as a {role}", joined.name);
    let masters = settings.plan.masters.len();
    if role == Role::Master && masters.is_multiple_of(2) {
        println!("Warning: {masters} masters tolerate no more failures than {}. Add another master.", masters - 1);
    }
    Ok(())
}
