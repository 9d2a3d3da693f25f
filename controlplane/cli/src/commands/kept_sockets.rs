//! UDP sockets that outlive the process, in systemd's file descriptor store: while an agent restarts, its pods' DNS
//! questions wait in the socket, and are not refused.

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, UdpSocket},
    os::fd::{AsFd, FromRawFd},
    sync::{Mutex, PoisonError},
};

use sd_notify::NotifyState;

pub struct KeptSockets(Mutex<BTreeMap<SocketAddr, UdpSocket>>);

impl KeptSockets {
    /// Takes the last process' sockets at the `wanted` addresses, and has systemd close all others. Call it once.
    pub fn inherit(wanted: &[SocketAddr]) -> io::Result<Self> {
        let mut kept = BTreeMap::new();
        for (descriptor, name) in sd_notify::listen_fds_with_names()? {
            // SAFETY: systemd has passed this descriptor to the process, and nothing else takes it.
            #[allow(unsafe_code)]
            let socket = unsafe { UdpSocket::from_raw_fd(descriptor) };
            match socket.local_addr().ok().filter(|address| wanted.contains(address)) {
                Some(address) => drop(kept.insert(address, socket)),
                None => sd_notify::notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(&name)])?,
            }
        }
        Ok(Self(Mutex::new(kept)))
    }

    /// The kept socket at this address, or a new one that is kept from now on.
    pub fn bind(&self, address: SocketAddr) -> io::Result<UdpSocket> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(socket) = kept.get(&address) {
            return socket.try_clone();
        }
        // systemd's names have no colons.
        let (socket, name) = (UdpSocket::bind(address)?, address.to_string().replace(':', "_"));
        let stored = sd_notify::notify_with_fds(&[NotifyState::FdStore, NotifyState::FdName(&name)], &[socket.as_fd()]);
        if let Err(error) = stored {
            tracing::warn!(%address, %error, "cannot store this socket in systemd: a restart will interrupt DNS");
        }
        kept.entry(address).or_insert(socket).try_clone()
    }
}
