//! The fast path for the unary KV calls, which are nearly all traffic: gRPC without tonic's layers.
//!
//! A general gRPC server boxes the request's body, the service's future and the response's body at each layer
//! (routing, codec, interceptors). Here one message is read, one method called, and one frame with its
//! trailers is the response; a large range is several frames. All other calls go through tonic.

use bytes::{Buf, Bytes, BytesMut};
use http::{Response, request::Parts};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Incoming};
use prost::Message;
use tonic::{Request, Status, body::Body, metadata::MetadataMap};

use super::{
    Services,
    answer::{self, PREFIX_BYTES},
};
use crate::{constants::GRPC_OVERHEAD_BYTES, listeners::method::Method};

/// The method of a path that is served here.
pub(crate) fn direct_method(path: &str) -> Option<Method> {
    match path.strip_prefix("/etcdserverpb.KV/")? {
        "Range" => Some(Method::Range),
        "Put" => Some(Method::Put),
        "DeleteRange" => Some(Method::DeleteRange),
        "Txn" => Some(Method::Txn),
        _ => None,
    }
}

impl Services {
    /// Serves a call of a [`direct_method`], by the same handlers that tonic calls.
    pub(crate) async fn call_directly(&self, method: Method, request: http::Request<Incoming>) -> Response<Body> {
        match self.dispatch(method, request).await {
            Ok(response) => response,
            Err(status) => status.into_http(),
        }
    }

    async fn dispatch(&self, method: Method, request: http::Request<Incoming>) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let bytes_max = self.member.limits.request_bytes_max + GRPC_OVERHEAD_BYTES;
        let message = read_message(body, bytes_max).await?;
        // Boxed, so that a call's future is only as large as its own method needs.
        match method {
            Method::Range => answer::range(Box::pin(self.held_range(typed(head, message)?)).await?),
            Method::Put => answer::whole(Box::pin(self.held_put(typed(head, message)?)).await?),
            Method::DeleteRange => answer::whole(Box::pin(self.held_delete_range(typed(head, message)?)).await?),
            Method::Txn => answer::whole(Box::pin(self.held_txn(typed(head, message)?)).await?),
            _ => Err(Status::unimplemented("not served here")),
        }
    }
}

/// The request as the services take it, with its metadata and its sender.
fn typed<M: Message + Default>(head: Parts, message: Bytes) -> Result<Request<M>, Status> {
    let message = M::decode(message).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Request::from_parts(MetadataMap::from_headers(head.headers), head.extensions, message))
}

/// Reads the one message of a unary call to the end of its stream.
async fn read_message(mut body: Incoming, bytes_max: usize) -> Result<Bytes, Status> {
    let mut whole = Bytes::new();
    // Used only by a message that comes in several frames.
    let mut parts = BytesMut::new();
    while !body.is_end_stream() {
        let Some(frame) = body.frame().await else { break };
        let frame = frame.map_err(|error| Status::from_error(Box::new(error)))?;
        let Ok(data) = frame.into_data() else { continue };
        if whole.is_empty() && parts.is_empty() {
            whole = data;
        } else {
            parts.extend_from_slice(&std::mem::take(&mut whole));
            parts.extend_from_slice(&data);
        }
        check_length(if parts.is_empty() { &whole } else { &parts }, bytes_max)?;
    }
    let mut message = if parts.is_empty() { whole } else { parts.freeze() };
    if message.len() < PREFIX_BYTES {
        return Err(Status::internal("Missing request message."));
    }
    let (compressed, length) = (message.get_u8(), message.get_u32() as usize);
    if compressed != 0 {
        return Err(Status::unimplemented("Message compressed, compression support not enabled."));
    }
    if message.len() != length {
        return Err(Status::internal("Unexpected EOF decoding stream."));
    }
    Ok(message)
}

/// Refuses a message as soon as its length is known, or when more comes than one message.
fn check_length(received: &[u8], bytes_max: usize) -> Result<(), Status> {
    let announced = match received.get(1..PREFIX_BYTES) {
        Some(length) => length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)),
        None => 0,
    };
    if announced > bytes_max {
        // The message of grpc-go.
        let said = format!("grpc: received message larger than max ({announced} vs. {bytes_max})");
        return Err(Status::resource_exhausted(said));
    }
    if received.len() > PREFIX_BYTES && received.len() - PREFIX_BYTES > announced {
        return Err(Status::internal("more than one message in a unary call"));
    }
    Ok(())
}
