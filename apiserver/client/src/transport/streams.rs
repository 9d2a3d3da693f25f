//! The HTTP/2 connections to one master. A watch holds its stream for minutes, so a request that found all streams of a connection
//! taken would wait as long: it gets another connection.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http2::SendRequest;

use crate::constants::{HTTP2_CONNECTIONS_MAX, STREAMS_PER_CONNECTION_MAX};

pub(super) type Http2 = SendRequest<Full<Bytes>>;

/// A stream of a connection; it is free again when this value is dropped.
#[derive(Clone)]
pub(super) struct Stream {
    pub link: Http2,
    /// Each open stream of the connection has a clone, and so has [`Streams`].
    holders: Arc<()>,
}

#[derive(Default)]
pub(super) struct Streams(Vec<Stream>);

impl Streams {
    /// A stream of the oldest connection that has one.
    pub fn take(&mut self) -> Option<Stream> {
        self.0.retain(|connection| !connection.link.is_closed());
        self.0.iter().find(|connection| Arc::strong_count(&connection.holders) <= STREAMS_PER_CONNECTION_MAX).cloned()
    }

    pub fn may_connect(&self) -> bool {
        self.0.len() < HTTP2_CONNECTIONS_MAX
    }

    /// Returns the first stream of the new connection.
    pub fn add(&mut self, link: Http2) -> Stream {
        debug_assert!(self.may_connect(), "the connections to a master are bounded");
        let stream = Stream { link, holders: Arc::default() };
        self.0.push(stream.clone());
        stream
    }
}
