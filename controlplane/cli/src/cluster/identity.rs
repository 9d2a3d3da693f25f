//! Who a machine is in its cluster.

use std::{
    net::{IpAddr, SocketAddr, UdpSocket},
    path::Path,
};

use clap::Args;
use serde::{Deserialize, Serialize};

use super::new_secret;
use crate::{
    host::{self, Role},
    machines::Machine,
    pki::Pki,
    preflight, Failure,
};

/// The file of a machine's identity, beside its keys.
const FILE: &str = "machine.json";
const RESET: &str = "run `keelstone reset` first, which destroys its data, its local backup and its keys";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub machine: Machine,
    pub role: Role,
    /// Proves the machine to the masters. Unlike a certificate it does not end while the machine is switched off.
    pub secret: String,
    /// The command that installed the machine, with what a repetition must not change.
    pub command: String,
}

impl Identity {
    /// `None` unless `init`, `join` or `restore` has made this folder.
    pub fn read(pki: &Pki) -> Result<Option<Self>, Failure> {
        let path = pki.path(FILE);
        let parse = || {
            let parsed = serde_json::from_str(&pki.read(FILE)?);
            parsed.map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
        };
        path.exists().then(parse).transpose()
    }

    /// Returns the folder of the machine's keys.
    pub fn write(&self) -> Result<Pki, Failure> {
        let pki = Pki::create(&self.role.pki_dir())?;
        pki.write(FILE, &serde_json::to_string_pretty(self)?)?;
        Ok(pki)
    }
}

/// The flags of every command that installs a machine.
#[derive(Args)]
pub struct MachineFlags {
    /// This machine's name in the cluster [default: its host name].
    #[arg(long)]
    name: Option<String>,
    /// The address at which the other machines reach this one [default: the one by which it reaches them, or its
    /// default gateway].
    #[arg(long)]
    address: Option<IpAddr>,
    /// Checks of `keelstone preflight` whose errors count as warnings.
    #[arg(long, value_delimiter = ',', value_name = "CHECKS")]
    pub ignore: Vec<preflight::Check>,
}

impl MachineFlags {
    /// A new identity, or the one that an earlier run of the same `command` has left. `peer` is another machine.
    pub fn identity(&self, role: Role, command: String, peer: Option<SocketAddr>) -> Result<Identity, Failure> {
        host::require_root("it installs a service and its keys")?;
        let pki = Pki::at(&role.pki_dir());
        if let Some(known) = Identity::read(&pki)? {
            let Machine { name, address } = &known.machine;
            let is_same =
                self.name.as_ref().is_none_or(|own| own == name) && self.address.is_none_or(|own| own == *address);
            return match is_same && known.command == command {
                true => Ok(known),
                false => Err(Failure::Usage(format!(
                    "this machine is the {role} {name} at {address}, by `keelstone {}`: repeat that, or {RESET}",
                    known.command
                ))),
            };
        }
        let has_data = !host::names_in(Path::new(role.data_dir())).is_empty();
        if has_data || pki.path("ca.crt").exists() || host::installed(role.unit())?.is_some() {
            return Err(Failure::Usage(format!("this machine has a {role} already: {RESET}")));
        }
        let name = self.name.clone().map_or_else(host_name, Ok)?;
        // On the master that holds the virtual IP, packets to that address have it as their source too.
        let of_master = Identity::read(&Pki::at(&Role::Master.pki_dir()))?.map(|master| master.machine.address);
        let address = self.address.or(of_master).map_or_else(|| own_address(peer), Ok)?;
        Ok(Identity { machine: Machine { name, address }, role, secret: new_secret(), command })
    }
}

fn host_name() -> Result<String, Failure> {
    let name = crate::commands::read(Path::new("/proc/sys/kernel/hostname"))?;
    Ok(name.trim().split('.').next().unwrap_or_default().to_lowercase())
}

/// The source address of packets to `peer`, or else to the default gateway. No packet is sent.
fn own_address(peer: Option<SocketAddr>) -> Result<IpAddr, Failure> {
    let gateway = |family| {
        let routes = host::network::listed("ip", &["-json", family, "route", "show", "default"], "");
        routes.first()?["gateway"].as_str()?.parse().ok().map(|gateway| SocketAddr::new(gateway, 1))
    };
    let source = |peer: SocketAddr| {
        let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect(peer).and_then(|()| socket.local_addr()).ok().map(|own| own.ip())
    };
    let found = peer.or_else(|| gateway("-4")).or_else(|| gateway("-6")).and_then(source);
    found.ok_or_else(|| Failure::Usage("no route shows this machine's address: pass --address".into()))
}
