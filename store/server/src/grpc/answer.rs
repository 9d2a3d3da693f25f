//! The response to a unary call: one message, then the trailers.

use std::{
    pin::Pin,
    task::{Context, Poll},
    vec,
};

use bytes::{BufMut, Bytes, BytesMut};
use http::{header::CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, Response};
use hyper::body::{Body as HttpBody, Frame};
use keelstone_etcd_api::{mvccpb::KeyValue, pb};
use prost::Message;
use tonic::{body::Body, Status};

use crate::{
    constants::ANSWER_FRAME_BYTES,
    listeners::admission::{Admitted, Held},
};

/// Bytes before a message: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const OK: HeaderValue = HeaderValue::from_static("0");

/// Answers with a message that is encoded at once.
pub fn whole(answer: Held<impl Message>) -> Result<Response<Body>, Status> {
    let length = answer.message.encoded_len();
    at_once(answer, length)
}

fn at_once(answer: Held<impl Message>, length: usize) -> Result<Response<Body>, Status> {
    let frame = first_frame(length, length, &answer.message)?;
    let permit = answer.permit.answered();
    if length <= ANSWER_FRAME_BYTES {
        return Ok(respond(frame, None, Some(permit)));
    }
    // The connection takes the whole frame at once, and keeps it until the client has read it.
    Ok(respond(Bytes::from_owner(LargeFrame { bytes: frame, _permit: permit }), None, None))
}

/// Answers with a range. A large one is encoded while it is sent, so that it is not in memory twice.
pub fn range(answer: Held<pb::RangeResponse>) -> Result<Response<Body>, Status> {
    let length = answer.message.encoded_len();
    if length <= ANSWER_FRAME_BYTES {
        return at_once(answer, length);
    }
    let mut pieces = Pieces::new(answer.message);
    let first = pieces.next().unwrap_or_default();
    let frame = first_frame(length, first.encoded_len(), &first)?;
    Ok(respond(frame, Some(pieces), Some(answer.permit.answered())))
}

/// The prefix of a message of `length` bytes, and the `bytes` of it that are `piece`.
fn first_frame(length: usize, bytes: usize, piece: &impl Message) -> Result<Bytes, Status> {
    let announced = u32::try_from(length).map_err(|_| Status::resource_exhausted("the answer exceeds 4 GiB"))?;
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + bytes);
    frame.put_u8(0);
    frame.put_u32(announced);
    piece.encode(&mut frame).map_err(|error| Status::internal(error.to_string()))?;
    Ok(frame.freeze())
}

/// The response that says that the call succeeded.
fn respond(frame: Bytes, rest: Option<Pieces>, permit: Option<Admitted>) -> Response<Body> {
    let mut response = Response::new(Body::new(Answer { frame: Some(frame), rest, ended: false, _permit: permit }));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

/// A range in messages of about [`ANSWER_FRAME_BYTES`]. Their bytes, one behind the other, are those of the whole: that is
/// how protobuf merges messages.
struct Pieces {
    header: Option<pb::ResponseHeader>,
    kvs: vec::IntoIter<KeyValue>,
    /// The last message; `None` once it was sent.
    last: Option<pb::RangeResponse>,
}

impl Pieces {
    fn new(mut whole: pb::RangeResponse) -> Self {
        let (header, kvs) = (whole.header.take(), std::mem::take(&mut whole.kvs));
        Self { header, kvs: kvs.into_iter(), last: Some(whole) }
    }
}

impl Iterator for Pieces {
    type Item = pb::RangeResponse;

    fn next(&mut self) -> Option<pb::RangeResponse> {
        let (mut kvs, mut bytes) = (Vec::new(), 0);
        while bytes < ANSWER_FRAME_BYTES {
            let Some(kv) = self.kvs.next() else {
                let last = self.last.take()?;
                return Some(pb::RangeResponse { header: self.header.take(), kvs, ..last });
            };
            bytes += kv.encoded_len();
            kvs.push(kv);
        }
        Some(pb::RangeResponse { header: self.header.take(), kvs, ..Default::default() })
    }
}

/// One message, then the trailers.
struct Answer {
    frame: Option<Bytes>,
    rest: Option<Pieces>,
    ended: bool,
    /// Released once the last frame is with the connection, or the client is gone.
    _permit: Option<Admitted>,
}

/// A frame that releases its permit when it has been written.
struct LargeFrame {
    bytes: Bytes,
    _permit: Admitted,
}

impl AsRef<[u8]> for LargeFrame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        if let Some(frame) = self.frame.take() {
            return Poll::Ready(Some(Ok(Frame::data(frame))));
        }
        if let Some(piece) = self.rest.as_mut().and_then(Pieces::next) {
            return Poll::Ready(Some(Ok(Frame::data(piece.encode_to_vec().into()))));
        }
        if std::mem::replace(&mut self.ended, true) {
            return Poll::Ready(None);
        }
        let mut trailers = HeaderMap::with_capacity(1);
        trailers.insert(GRPC_STATUS, OK);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.ended
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::{constants::IN_FLIGHT_BYTES_MAX, listeners::admission::Admission};

    fn response(values: &[usize]) -> pb::RangeResponse {
        let kv = |bytes: &usize| KeyValue { key: "k".into(), value: vec![7; *bytes].into(), ..Default::default() };
        let header = Some(pb::ResponseHeader { revision: 5, ..Default::default() });
        pb::RangeResponse { header, kvs: values.iter().map(kv).collect(), more: true, count: 9 }
    }

    /// The frames of a range's answer.
    async fn frames(message: pb::RangeResponse) -> Vec<Bytes> {
        let permit = Admission::default().admit(0).unwrap();
        let mut body = range(Held { message, permit }).unwrap().into_body();
        let mut frames = Vec::new();
        while let Some(frame) = body.frame().await {
            match frame.unwrap().into_data() {
                Ok(data) => frames.push(data),
                Err(trailers) => assert_eq!(trailers.into_trailers().unwrap()["grpc-status"], "0"),
            }
        }
        frames
    }

    #[tokio::test]
    async fn frames_are_the_message_whatever_their_number() {
        let full = ANSWER_FRAME_BYTES;
        let overhead = response(&[full]).encoded_len() - full;
        for (values, count) in [
            (vec![], 1),
            (vec![1, 2, 3], 1),
            (vec![full - overhead], 1),
            (vec![full - overhead + 1], 1),
            (vec![full], 2),
            (vec![full / 2; 10], 6),
            (vec![1, 3 * full, 1, 1], 2),
        ] {
            let whole = response(&values);
            let frames = frames(whole.clone()).await;
            assert_eq!(frames.len(), count, "{values:?}");
            let bytes = frames.concat();
            assert_eq!(bytes[1..PREFIX_BYTES], u32::try_from(whole.encoded_len()).unwrap().to_be_bytes());
            assert_eq!(bytes[PREFIX_BYTES..], whole.encode_to_vec());
        }
    }

    #[tokio::test]
    async fn the_permit_is_kept_until_the_answer_is_sent() {
        let admission = Admission::default();
        let permit = admission.admit(IN_FLIGHT_BYTES_MAX).unwrap();
        let mut body = range(Held { message: response(&[ANSWER_FRAME_BYTES; 3]), permit }).unwrap().into_body();
        body.frame().await.unwrap().unwrap();
        assert!(admission.admit(1).is_err());
        drop(body);
        let permit = admission.admit(IN_FLIGHT_BYTES_MAX).unwrap();
        let mut body = whole(Held { message: response(&[ANSWER_FRAME_BYTES; 3]), permit }).unwrap().into_body();
        let frame = body.frame().await;
        drop(body);
        assert!(admission.admit(1).is_err(), "the connection has it, but not the client");
        drop(frame);
        assert!(admission.admit(1).is_ok());
    }
}
