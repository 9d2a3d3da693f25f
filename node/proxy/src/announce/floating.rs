use std::{
    io::{self, Read},
    net::IpAddr,
};

use socket2::Socket;

use super::{
    interface::{Interface, Interfaces},
    kernel, neighbours,
};
use crate::constants::ANNOUNCEMENTS_READ_MAX;

/// An address that the machines of one network hold in turn, as one of them sees it. All calls block.
pub struct FloatingAddress {
    address: IpAddr,
    interface: Interface,
    announcements: Socket,
}

impl FloatingAddress {
    /// Finds the interface of the address's network, or else that of the machine's `own` addresses.
    ///
    /// # Errors
    /// If there is none, if the address is the machine's own, or if the process may not read the network's packets.
    pub fn open(address: IpAddr, own: &[IpAddr]) -> io::Result<Self> {
        let interfaces = Interfaces::list()?;
        if own.contains(&address) || interfaces.is_own(&address) {
            return Err(io::Error::other("it is this machine's own address: choose an unused one"));
        }
        let no_network = || io::Error::other("it is in no network of this machine");
        let interface = interfaces.of(&address, own).ok_or_else(no_network)?.clone();
        let announcements = neighbours::listen(&interface, &address)?;
        Ok(Self { address, interface, announcements })
    }

    /// The name of the interface.
    pub fn interface(&self) -> &str {
        &self.interface.name
    }

    /// Whether the interface is up and has a carrier.
    ///
    /// # Errors
    /// If the interface is gone.
    pub fn has_carrier(&self) -> io::Result<bool> {
        kernel::is_running(&self.interface)
    }

    /// Has the kernel answer for the address until `seconds` from now.
    ///
    /// # Errors
    /// If the process may not change addresses.
    pub fn hold(&self, seconds: u32) -> io::Result<()> {
        kernel::lend(&self.interface, &self.address, seconds)
    }

    /// Removes the address, if it is here.
    ///
    /// # Errors
    /// If the process may not change addresses.
    pub fn release(&self) -> io::Result<()> {
        kernel::take_back(&self.interface, &self.address)
    }

    /// Tells the neighbours that the address is here.
    ///
    /// # Errors
    /// If the interface is down.
    pub fn announce(&self) -> io::Result<()> {
        neighbours::tell(&self.interface, &self.address)
    }

    /// The hardware address of another machine that has announced the address since the last call.
    pub fn rival(&self) -> Option<[u8; 6]> {
        let mut packet = [0; 128];
        let mut next = || {
            let length = (&self.announcements).read(&mut packet).ok()?;
            Some(neighbours::announcer(&packet[..length], &self.address))
        };
        let announcers = std::iter::from_fn(&mut next).take(ANNOUNCEMENTS_READ_MAX).flatten();
        announcers.filter(|hardware| *hardware != self.interface.hardware).last()
    }
}
