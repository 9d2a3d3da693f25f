use std::{
    io::{self, Read},
    net::IpAddr,
    sync::{Mutex, PoisonError},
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
    /// The hardware address of the last announcement, and the one before that.
    announced_as: Mutex<[[u8; 6]; 2]>,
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
        let no_network = || io::Error::other("it is not in any of this machine's networks");
        let interface = interfaces.of(&address, own).ok_or_else(no_network)?.clone();
        let announcements = neighbours::listen(&interface, &address)?;
        let announced_as = Mutex::new([interface.hardware; 2]);
        Ok(Self { address, interface, announcements, announced_as })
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
        // A bond may take the hardware address of its new port at a failover.
        let mut interface = self.interface.clone();
        interface.hardware = kernel::hardware(&interface)?;
        let mut own = self.announced_as.lock().unwrap_or_else(PoisonError::into_inner);
        if own[0] != interface.hardware {
            *own = [interface.hardware, own[0]];
        }
        neighbours::tell(&interface, &self.address)
    }

    /// The hardware address of another machine that has announced the address since the last call.
    pub fn rival(&self) -> Option<[u8; 6]> {
        let mut packet = [0; 128];
        let mut next = || {
            let length = (&self.announcements).read(&mut packet).ok()?;
            Some(neighbours::announcer(&packet[..length], &self.address))
        };
        let announcers: Vec<[u8; 6]> = std::iter::from_fn(&mut next).take(ANNOUNCEMENTS_READ_MAX).flatten().collect();
        // This machine hears its own announcements too. They may be from before a change of its hardware address.
        let own = *self.announced_as.lock().unwrap_or_else(PoisonError::into_inner);
        announcers.into_iter().rfind(|hardware| !own.contains(hardware))
    }
}
