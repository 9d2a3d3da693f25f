use std::task::Poll;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http_body_util::{BodyExt, BodyStream, Empty, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Frame;
use keelstone_env::Env;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use tokio::time::timeout_at;

use crate::{
    constants::{BODY_PACE, BODY_PACE_BYTES_MIN, BODY_TIMEOUT, REQUEST_BYTES_MAX},
    memory::Room,
};

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A request's or response's body, which may arrive in pieces.
pub type Body = UnsyncBoxBody<Bytes, BoxError>;

/// A body that is all there.
pub fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

pub fn empty() -> Body {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// A body made piece by piece; it ends when the stream ends.
pub fn streaming(pieces: impl Stream<Item = Bytes> + Send + 'static) -> Body {
    StreamBody::new(pieces.map(|bytes| Ok(Frame::data(bytes)))).boxed_unsync()
}

/// Joins the pieces that are ready, until they have `bytes_max` or more; it never waits for another one. Each piece costs a
/// frame, a TLS record and a system call, which is most of what a small one costs.
pub fn joined(pieces: impl Stream<Item = Bytes> + Unpin, bytes_max: usize) -> impl Stream<Item = Bytes> {
    let mut pieces = pieces.fuse();
    futures::stream::poll_fn(move |context| {
        let mut ready = Gathered::default();
        while ready.len() < bytes_max {
            match pieces.poll_next_unpin(context) {
                Poll::Ready(Some(piece)) => {
                    // One allocation, at the second piece.
                    if !ready.first.is_empty() {
                        ready.all.reserve(bytes_max + piece.len());
                    }
                    ready.push(piece);
                }
                nothing if ready.len() == 0 => return nothing,
                _ => break,
            }
        }
        Poll::Ready(Some(ready.finish()))
    })
}

/// Reads a body that is known to come in time.
///
/// # Errors
/// 413 if it is larger than [`REQUEST_BYTES_MAX`]; 400 if the other side broke off.
pub async fn read(mut body: Body) -> ApiResult<Bytes> {
    let mut read = Gathered::new(&body)?;
    while let Some(frame) = body.frame().await {
        read.add(frame)?;
    }
    Ok(read.finish())
}

/// Reads a client's body, and reserves its memory in `room`.
///
/// # Errors
/// 408 if it comes too slowly, 413 if it is larger than [`REQUEST_BYTES_MAX`], 429 if that is too much, 400 if the
/// client broke off.
pub async fn receive(mut body: Body, room: &mut Room, env: &Env) -> ApiResult<Bytes> {
    let mut read = Gathered::new(&body)?;
    let begun = env.now();
    let (mut pace_end, mut pace_bytes) = (begun + BODY_PACE, 0);
    loop {
        let Ok(frame) = timeout_at(pace_end, body.frame()).await else {
            return Err(ApiStatus::new(408, "Timeout", "the request body is arriving too slowly"));
        };
        let Some(frame) = frame else { return Ok(read.finish()) };
        let bytes = read.add(frame)?;
        room.grow(bytes)?;
        pace_bytes += bytes;
        if pace_bytes >= BODY_PACE_BYTES_MIN {
            (pace_end, pace_bytes) = ((env.now() + BODY_PACE).min(begun + BODY_TIMEOUT), 0);
        }
    }
}

/// The bytes of a body that have arrived. Most bodies come in one piece, which is not copied.
#[derive(Default)]
struct Gathered {
    first: Bytes,
    all: BytesMut,
}

impl Gathered {
    fn new(body: &Body) -> ApiResult<Self> {
        use hyper::body::Body as _;
        if body.size_hint().lower() > REQUEST_BYTES_MAX as u64 {
            return Err(too_large());
        }
        Ok(Self::default())
    }

    /// Adds a frame; returns its bytes.
    fn add(&mut self, frame: Result<Frame<Bytes>, BoxError>) -> ApiResult<usize> {
        let frame = frame.map_err(|error| ApiStatus::bad_request(format!("the body could not be read: {error}")))?;
        // Trailers say nothing here.
        let Ok(data) = frame.into_data() else { return Ok(0) };
        let bytes = data.len();
        if self.len() + bytes > REQUEST_BYTES_MAX {
            return Err(too_large());
        }
        self.push(data);
        Ok(bytes)
    }

    fn len(&self) -> usize {
        self.first.len() + self.all.len()
    }

    fn push(&mut self, data: Bytes) {
        if self.len() == 0 {
            self.first = data;
        } else {
            self.all.extend_from_slice(&std::mem::take(&mut self.first));
            self.all.extend_from_slice(&data);
        }
    }

    fn finish(self) -> Bytes {
        if self.all.is_empty() { self.first } else { self.all.freeze() }
    }
}

fn too_large() -> ApiStatus {
    ApiStatus::too_large(&format!("limit is {REQUEST_BYTES_MAX}"))
}

/// Reads a body that has at most so many bytes. A longer one is returned as it came, with what was read in front.
///
/// # Errors
/// 503 if the other side broke off.
pub async fn first_bytes(mut body: Body, bytes_max: usize) -> ApiResult<Result<Bytes, Body>> {
    let mut read = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|error| ApiStatus::service_unavailable(format!("the response was interrupted: {error}")))?;
        read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        if read.len() > bytes_max {
            let first = futures::stream::iter([Ok(Frame::data(read.freeze()))]);
            return Ok(Err(StreamBody::new(first.chain(BodyStream::new(body))).boxed_unsync()));
        }
    }
    Ok(Ok(read.freeze()))
}

/// Reads a whole answer, however large.
///
/// # Errors
/// 500 if it broke off.
pub async fn collect(body: Body) -> ApiResult<Bytes> {
    let collected = body.collect().await.map_err(|error| ApiStatus::internal(error.to_string()))?;
    Ok(collected.to_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_of_the_largest_size_is_read_and_one_byte_more_is_not() {
        let body =
            |size: usize| streaming(futures::stream::iter([Bytes::from(vec![b'x'; size - 1]), Bytes::from("x")]));
        assert_eq!(read(body(REQUEST_BYTES_MAX)).await.unwrap().len(), REQUEST_BYTES_MAX);
        assert_eq!(read(body(REQUEST_BYTES_MAX + 1)).await.unwrap_err().code, 413);
        assert_eq!(read(full(vec![0; REQUEST_BYTES_MAX + 1])).await.unwrap_err().code, 413);
    }

    #[tokio::test]
    async fn pieces_that_are_ready_are_joined_up_to_the_bound() {
        let (sender, receiver) = futures::channel::mpsc::unbounded();
        ["ab", "cd", "e", "fgh", "ij"].into_iter().for_each(|piece| sender.unbounded_send(piece.into()).unwrap());
        let mut pieces = joined(receiver, 4);
        for expected in ["abcd", "efgh", "ij"] {
            assert_eq!(pieces.next().await.unwrap(), expected);
        }
        sender.unbounded_send("k".into()).unwrap();
        drop(sender);
        assert_eq!(pieces.collect::<Vec<_>>().await, ["k"]);
    }

    #[tokio::test]
    async fn a_long_body_stays_whole() {
        let body = || streaming(futures::stream::iter(["ab", "cd", "ef"].map(Bytes::from)));
        assert_eq!(first_bytes(body(), 6).await.unwrap().ok().unwrap(), "abcdef");
        let long = first_bytes(body(), 5).await.unwrap().err().unwrap();
        assert_eq!(read(long).await.unwrap(), "abcdef");
    }
}
