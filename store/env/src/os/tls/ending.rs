//! How a server may end a session. Many close the connection without `close_notify`, also to mark the end of an HTTP
//! body. rustls calls that an error. Here, as in Go's crypto/tls, it is one only in the middle of a record.

use std::{
    io::{self, ErrorKind},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{BoxedIo, Io};

/// A record starts with its type, a version, and the length of the rest in two bytes.
const HEADER_BYTES: usize = 5;

/// The connection below TLS. If it ends within a record, it fails with an error that [`session`] lets through.
pub fn transport(io: BoxedIo) -> impl Io {
    let mut position = Position::default();
    Judged::new(io, move |read| {
        let is_end = read.as_ref().map_or_else(|error| error.kind() == ErrorKind::UnexpectedEof, |new| new.is_empty());
        if is_end && position.header_bytes > 0 {
            return Err(io::Error::new(ErrorKind::ConnectionAborted, "the connection ended within a TLS record"));
        }
        read.map(|new| position.pass(new))
    })
}

/// The plaintext of a session on a [`transport`].
pub fn session(io: impl Io) -> BoxedIo {
    Box::new(Judged::new(io, |read| match read {
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(()),
    }))
}

/// How much of the current record has arrived.
#[derive(Default)]
struct Position {
    header_bytes: usize,
    /// The last two bytes of the header so far; after the header, what is left of the record.
    length: u16,
}

impl Position {
    fn pass(&mut self, mut bytes: &[u8]) {
        while let [first, rest @ ..] = bytes {
            if self.header_bytes < HEADER_BYTES {
                self.header_bytes += 1;
                self.length = self.length << 8 | u16::from(*first);
                bytes = rest;
            } else {
                let count = self.length.min(bytes.len().try_into().unwrap_or(u16::MAX));
                self.length -= count;
                bytes = &bytes[count.into()..];
            }
            if (self.header_bytes, self.length) == (HEADER_BYTES, 0) {
                self.header_bytes = 0;
            }
        }
    }
}

/// A stream in which `judge` sees what each read has brought, and decides its result.
struct Judged<S, F> {
    io: S,
    judge: F,
}

impl<S, F: FnMut(io::Result<&[u8]>) -> io::Result<()>> Judged<S, F> {
    fn new(io: S, judge: F) -> Self {
        Self { io, judge }
    }
}

impl<S: Io, F: FnMut(io::Result<&[u8]>) -> io::Result<()> + Unpin> AsyncRead for Judged<S, F> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.io).poll_read(cx, buffer));
        Poll::Ready((self.judge)(read.map(|()| &buffer.filled()[start..])))
    }
}

impl<S: Io, F: Unpin> AsyncWrite for Judged<S, F> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

    proptest! {
        #[test]
        fn only_whole_records_end_between_records(
            lengths in vec(prop_oneof![0u16..4, 250u16..260, Just(u16::MAX)], 1..4),
            end in any::<Index>(),
            piece_bytes in prop_oneof![1usize..7, Just(100_000)],
        ) {
            let (mut bytes, mut ends) = (Vec::new(), vec![0]);
            for length in lengths {
                bytes.extend([23, 3, 3].into_iter().chain(length.to_be_bytes()).chain(vec![7; length.into()]));
                ends.push(bytes.len());
            }
            for end in ends.iter().copied().chain([end.index(bytes.len())]) {
                let mut position = Position::default();
                bytes[..end].chunks(piece_bytes).for_each(|piece| position.pass(piece));
                prop_assert_eq!(position.header_bytes == 0, ends.contains(&end));
            }
        }
    }
}
