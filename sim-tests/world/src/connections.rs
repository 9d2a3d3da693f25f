use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    pin::Pin,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use futures::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::TcpStream;

use crate::link::{Flow, Link, LinkSpeed};

/// The open connections of one host, so that they can be reset in mid-stream, its links, and the hosts that refuse new
/// connections.
#[derive(Clone, Default)]
pub struct Connections {
    open: Arc<Mutex<Open>>,
    links: Arc<Mutex<BTreeMap<String, Link>>>,
    refused_by: Arc<Mutex<BTreeSet<String>>>,
}

/// The peer of each, and what cuts it.
type Open = Vec<(String, Weak<Cut>)>;

#[derive(Default)]
struct Cut {
    reset: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Connections {
    /// A connection with this host at its other end.
    pub(crate) fn open(&self, peer: &str, inner: TcpStream) -> Connection {
        let cut = Arc::new(Cut::default());
        let mut all = self.open.lock().expect("no panic while locked");
        all.retain(|(_, cut)| cut.strong_count() > 0);
        all.push((peer.to_owned(), Arc::downgrade(&cut)));
        Connection { flow: Flow::new(inner), link: self.link(peer), cut }
    }

    /// The speed of the link from this host to `peer`.
    pub fn link_speed(&self, peer: &str) -> LinkSpeed {
        self.link(peer).speed()
    }

    /// Changes it, also for open connections.
    pub fn set_link_speed(&self, peer: &str, speed: LinkSpeed) {
        self.link(peer).set_speed(speed);
    }

    fn link(&self, peer: &str) -> Link {
        self.links.lock().expect("no panic while locked").entry(peer.to_owned()).or_default().clone()
    }

    /// Every open connection with this host fails at once with "connection reset"; what was received and not
    /// yet read is lost. Returns how many there were.
    pub fn reset(&self, peer: &str) -> usize {
        let all = self.open.lock().expect("no panic while locked");
        let open = all.iter().filter(|(name, _)| name == peer).filter_map(|(_, cut)| cut.upgrade());
        open.map(|cut| {
            cut.reset.store(true, Relaxed);
            cut.reader.wake();
            cut.writer.wake();
        })
        .count()
    }

    /// Whether `peer` refuses new connections from this host. turmoil alone lets them wait for a host that is down.
    pub fn set_refused(&self, peer: &str, is_refused: bool) {
        let mut refused_by = self.refused_by.lock().expect("no panic while locked");
        if is_refused {
            refused_by.insert(peer.to_owned());
        } else {
            refused_by.remove(peer);
        }
    }

    pub(crate) fn is_refused(&self, peer: &str) -> bool {
        let refused_by = self.refused_by.lock().expect("no panic while locked");
        refused_by.iter().any(|name| name == peer || peer.parse() == Ok(turmoil::lookup(name.as_str())))
    }
}

/// FNV-1a over words of eight bytes, the last one filled up.
fn sum(data: &[u8]) -> u64 {
    data.chunks(8).fold(0xcbf2_9ce4_8422_2325, |sum, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        (sum ^ u64::from_le_bytes(word)).wrapping_mul(0x0100_0000_01b3).rotate_left(23)
    })
}

/// turmoil's stream, which can be reset.
pub(crate) struct Connection {
    flow: Flow,
    link: Link,
    cut: Arc<Cut>,
}

impl Connection {
    fn check(&self) -> io::Result<()> {
        if self.cut.reset.load(Relaxed) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.flow.socket().abandon(self.cut.reset.load(Relaxed));
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        self.cut.reader.register(cx.waker());
        Pin::new(&mut self.flow.socket().stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.check()?;
        self.cut.writer.register(cx.waker());
        let is_limited = self.link.speed().kbit_s > 0 || self.flow.socket().has_unsent();
        let written = match is_limited {
            true => self.link.poll_send(cx, &self.flow, data),
            false => Pin::new(&mut self.flow.socket().stream).poll_write(cx, data),
        };
        if let Poll::Ready(Ok(bytes)) = written {
            // For the event hash, which does not read turmoil's text of a segment.
            tracing::trace!(bytes, sum = sum(&data[..bytes]), "written");
        }
        written
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        Pin::new(&mut self.flow.socket().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        let mut socket = self.flow.socket();
        ready!(socket.poll_sent(cx));
        Pin::new(&mut socket.stream).poll_shutdown(cx)
    }
}
