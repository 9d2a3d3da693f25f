//! The response to a unary call: one message, then the trailers.

use std::{
    pin::Pin,
    task::{Context, Poll},
    vec,
};

use bytes::{BufMut, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue, Response, header::CONTENT_TYPE};
use hyper::body::{Body as HttpBody, Frame};
use keelstone_etcd_api::pb;
use keelstone_mvcc::EncodedRange;
use prost::{Message, encoding::encode_varint};
use tonic::{Status, body::Body};

use crate::{
    constants::ANSWER_FRAME_BYTES,
    listeners::admission::{Admitted, Held},
};

/// Bytes before a message: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const OK: HeaderValue = HeaderValue::from_static("0");

/// The key of a `RangeResponse`'s `kvs` on the wire: field 2, with a length.
const KVS_KEY: u8 = 2 << 3 | 2;

/// Answers with a message that is encoded at once.
pub fn whole(answer: Held<impl Message>) -> Result<Response<Body>, Status> {
    let length = answer.message.encoded_len();
    let mut frame = first_frame(length, length)?;
    answer.message.encode_raw(&mut frame);
    let permit = answer.permit.answered();
    if length <= ANSWER_FRAME_BYTES {
        return Ok(respond(frame.into(), None, Some(permit)));
    }
    // The connection takes the whole frame at once, and keeps it until the client has read it.
    Ok(respond(Bytes::from_owner(LargeFrame { bytes: frame.into(), _permit: permit }), None, None))
}

/// Answers with a range. A large one is copied while it is sent, so that it is not in memory twice.
pub fn range(answer: Held<EncodedRange>) -> Result<Response<Body>, Status> {
    let EncodedRange { response: mut last, kvs } = answer.message;
    let length = last.encoded_len() + kvs.iter().map(field_bytes).sum::<usize>();
    let first = pb::RangeResponse { header: last.header.take(), ..Default::default() };
    let mut frame = first_frame(length, length.min(ANSWER_FRAME_BYTES))?;
    first.encode_raw(&mut frame);
    let mut pieces = Pieces { kvs: kvs.into_iter(), last };
    pieces.fill(&mut frame);
    Ok(respond(frame.into(), Some(pieces), Some(answer.permit.answered())))
}

/// The prefix of a message of `length` bytes, with room for `bytes` of the message.
fn first_frame(length: usize, bytes: usize) -> Result<Vec<u8>, Status> {
    let announced = u32::try_from(length).map_err(|_| Status::resource_exhausted("the answer exceeds 4 GiB"))?;
    let mut frame = Vec::with_capacity(PREFIX_BYTES + bytes);
    frame.put_u8(0);
    frame.put_u32(announced);
    Ok(frame)
}

/// The response that says that the call succeeded.
fn respond(frame: Bytes, rest: Option<Pieces>, permit: Option<Admitted>) -> Response<Body> {
    let mut response = Response::new(Body::new(Answer { frame: Some(frame), rest, ended: false, _permit: permit }));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

/// The part of a range that is still to be sent.
struct Pieces {
    kvs: vec::IntoIter<Bytes>,
    /// The fields that follow the key-values.
    last: pb::RangeResponse,
}

impl Pieces {
    /// Moves key-values into `frame` while they fit, and then what follows them.
    fn fill(&mut self, frame: &mut Vec<u8>) {
        while let Some(kv) = self.kvs.as_slice().first() {
            if frame.len() + field_bytes(kv) > frame.capacity() {
                return;
            }
            frame.put_u8(KVS_KEY);
            encode_varint(kv.len() as u64, frame);
            frame.put_slice(kv);
            self.kvs.next();
        }
        std::mem::take(&mut self.last).encode_raw(frame);
    }

    /// A frame of about [`ANSWER_FRAME_BYTES`], or of one larger key-value.
    fn next_frame(&mut self) -> Option<Bytes> {
        let first = self.kvs.as_slice().first()?;
        let mut frame = Vec::with_capacity(field_bytes(first).max(ANSWER_FRAME_BYTES) + self.last.encoded_len());
        self.fill(&mut frame);
        Some(frame.into())
    }
}

/// The bytes that an encoded key-value takes in a `RangeResponse`.
fn field_bytes(kv: &Bytes) -> usize {
    size_of_val(&KVS_KEY) + prost::length_delimiter_len(kv.len()) + kv.len()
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
        if let Some(frame) = self.rest.as_mut().and_then(Pieces::next_frame) {
            return Poll::Ready(Some(Ok(Frame::data(frame))));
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
    use keelstone_etcd_api::mvccpb::KeyValue;

    use super::*;
    use crate::{constants::IN_FLIGHT_BYTES_MAX, listeners::admission::Admission};

    fn response(values: &[usize]) -> pb::RangeResponse {
        let kv = |bytes: &usize| KeyValue { key: "k".into(), value: vec![7; *bytes].into(), ..Default::default() };
        let header = Some(pb::ResponseHeader { revision: 5, ..Default::default() });
        pb::RangeResponse { header, kvs: values.iter().map(kv).collect(), more: true, count: 9 }
    }

    fn encoded(mut response: pb::RangeResponse) -> EncodedRange {
        let kvs = response.kvs.drain(..).map(|kv| kv.encode_to_vec().into()).collect();
        EncodedRange { response, kvs }
    }

    /// The frames of a range's answer.
    async fn frames(message: EncodedRange) -> Vec<Bytes> {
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
            (vec![full / 3; 10], 5),
            (vec![1, 3 * full, 1, 1], 3),
        ] {
            let whole = response(&values);
            let frames = frames(encoded(whole.clone())).await;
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
        let mut body =
            range(Held { message: encoded(response(&[ANSWER_FRAME_BYTES; 3])), permit }).unwrap().into_body();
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
