//! A network link with a delay, for kernels without netem too: this process carries the frames of a TAP device on, as
//! late as asked and in their order. The chaos bed and `keelstone fault` use it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it makes devices of the kernel

mod uplink;

use std::{
    fs::{File, OpenOptions},
    io::{self, Read, Write},
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::unix::AsyncFd,
    sync::mpsc,
    task::JoinHandle,
    time::{Instant, sleep_until},
};

pub use uplink::Uplink;

/// Frames that wait in a delayed link; more are dropped, as by a full queue of a router.
pub const LINK_FRAMES_MAX: usize = 4_096;
const TUNSETIFF: libc::c_ulong = 0x4004_54ca;
/// Frames with their Ethernet headers and nothing before them.
const FLAGS: libc::c_short = 0x0002 | 0x1000;
/// The largest packet, which the loopback device does send, with its Ethernet header.
const FRAME_BYTES_MAX: usize = (64 << 10) + 14;

/// How late frames are, changed while they flow.
#[derive(Clone, Debug, Default)]
pub struct Delay(Arc<AtomicU64>);

impl Delay {
    pub fn set(&self, delay: Duration) {
        self.0.store(u64::try_from(delay.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn get(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }
}

/// The devices and the tasks between them, which end with it.
#[derive(Debug)]
pub struct Link {
    tasks: Vec<JoinHandle<()>>,
    uplink: Uplink,
}

impl Drop for Link {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Link {
    /// Makes the devices `host_side` and `bridge_side` in this network namespace. Each frame is delayed once, on its
    /// way out of the host or into it.
    ///
    /// # Errors
    /// There is no /dev/net/tun, or no right to it.
    pub fn make(host_side: &str, bridge_side: &str, delay: &Delay) -> io::Result<Self> {
        let (host, bridge) = (Arc::new(tap(host_side)?), Arc::new(tap(bridge_side)?));
        let uplink = Uplink::default();
        let outgoing = carry(host.clone(), bridge.clone(), delay.clone(), uplink.clone());
        let incoming = carry(bridge, host, delay.clone(), Uplink::default());
        Ok(Self { tasks: outgoing.into_iter().chain(incoming).collect(), uplink })
    }

    /// Makes one device, which receives each frame that was sent to it once the delay has passed.
    ///
    /// # Errors
    /// As [`Link::make`].
    pub fn loopback(name: &str, delay: &Delay) -> io::Result<Self> {
        let (device, uplink) = (Arc::new(tap(name)?), Uplink::default());
        Ok(Self { tasks: carry(device.clone(), device, delay.clone(), uplink.clone()).into(), uplink })
    }

    /// The jitter and the bandwidth of the frames that leave the host.
    pub fn uplink(&self) -> &Uplink {
        &self.uplink
    }
}

#[allow(unsafe_code)]
fn tap(name: &str) -> io::Result<AsyncFd<File>> {
    let options = libc::O_NONBLOCK;
    let file = OpenOptions::new().read(true).write(true).custom_flags(options).open("/dev/net/tun")?;
    // `struct ifreq`: a name of 16 bytes, then flags, 40 bytes in all.
    let mut request = [0_u8; 40];
    request[..name.len().min(15)].copy_from_slice(&name.as_bytes()[..name.len().min(15)]);
    request[16..18].copy_from_slice(&FLAGS.to_ne_bytes());
    // SAFETY: the descriptor is open, and the request is as large as `struct ifreq`.
    if unsafe { libc::ioctl(file.as_raw_fd(), TUNSETIFF, request.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the file is owned by what is returned, and a `File` has one descriptor for its life.
    unsafe { AsyncFd::register(file) }.map_err(io::Error::from)
}

/// Two tasks: one reads and stamps, one waits and writes.
fn carry(from: Arc<AsyncFd<File>>, to: Arc<AsyncFd<File>>, delay: Delay, uplink: Uplink) -> [JoinHandle<()>; 2] {
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(LINK_FRAMES_MAX);
    let read = tokio::spawn(async move {
        let mut frame = vec![0; FRAME_BYTES_MAX];
        loop {
            let Ok(mut ready) = from.readable().await else { return };
            // Errors of a device that is down pass.
            if let Ok(Ok(length)) = ready.try_io(|fd| fd.get_ref().read(&mut frame))
                && let Some(sent) = uplink.admit(Instant::now(), length)
            {
                let _ = sender.try_send((sent + delay.get(), frame[..length].to_vec()));
            }
        }
    });
    let write = tokio::spawn(async move {
        while let Some((due, frame)) = receiver.recv().await {
            // A timer takes a millisecond and a wake-up, even for a time that has come.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            let _ = to.get_ref().write(&frame);
        }
    });
    [read, write]
}
