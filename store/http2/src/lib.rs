//! Serves HTTP/2 clients whose `:authority` is not a host and a port.
//!
//! grpc-go accepts any value there, and clients rely on that: gRPC's C core sends its list of addresses, etcd's Go client 3.5.0
//! sends `#initially=[...]`, and NVIDIA's device plug-in sends the path of a socket. The crate h2 resets such a stream before
//! any handler sees it. [`AnyAuthority`] overwrites the value on its way to h2, in the reader's own buffer. It keeps no
//! bytes, and frames keep their lengths.

mod fields;
mod frames;

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

use crate::frames::Frames;

/// A client's connection, for a server that ignores `:authority`. Other protocols than HTTP/2 pass unchanged.
#[derive(Debug)]
pub struct AnyAuthority<T> {
    io: T,
    frames: Frames,
}

impl<T> AnyAuthority<T> {
    /// Nothing must have been read from `io` yet.
    pub fn new(io: T) -> Self {
        Self { io, frames: Frames::default() }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for AnyAuthority<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.frames.rewrite(&mut buffer.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for AnyAuthority<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, data)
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

impl<T: Connected> Connected for AnyAuthority<T> {
    type ConnectInfo = T::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.io.connect_info()
    }
}
