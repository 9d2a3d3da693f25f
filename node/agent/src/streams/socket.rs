//! A client's WebSocket: opened by its request, kept alive by pings, and closed so that all that was said arrives.

use bytes::Bytes;
use futures::{
    SinkExt, StreamExt,
    stream::{SplitSink, SplitStream},
};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt;
use keelstone_env::Io;
use tokio::time::timeout;
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::derive_accept_key,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};

use crate::{
    constants::{LAST_WORDS_WAIT, SOCKET_MESSAGE_BYTES_MAX, STREAM_PIECE_BYTES_MAX},
    server::Body,
};

/// The protocols that a client offers, the most wanted first.
pub fn offered(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|v| v.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// The answer that makes the client's connection a WebSocket; `None` if the request is none for one.
pub fn accept(headers: &HeaderMap, protocol: &str) -> Option<Response<Body>> {
    let key = headers.get(header::SEC_WEBSOCKET_KEY)?;
    let accept = HeaderValue::from_str(&derive_accept_key(key.as_bytes())).ok()?;
    let body = http_body_util::Empty::new().map_err(|never| match never {}).boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_str(protocol).ok()?);
    Some(response)
}

/// Splits a client's connection into what goes to it and what comes from it.
pub async fn open<C: Io>(io: C) -> (ToClient<C>, FromClient<C>) {
    let config = WebSocketConfig::default()
        .read_buffer_size(STREAM_PIECE_BYTES_MAX)
        .max_message_size(Some(SOCKET_MESSAGE_BYTES_MAX))
        .max_frame_size(Some(SOCKET_MESSAGE_BYTES_MAX));
    let (sink, stream) = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await.split();
    (ToClient(sink), FromClient(stream))
}

/// The client has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gone;

pub struct ToClient<C>(SplitSink<WebSocketStream<C>, Message>);

impl<C: Io> ToClient<C> {
    /// Waits until the message is on its way, so that a slow client slows down the sender.
    pub async fn send(&mut self, message: Bytes) -> Result<(), Gone> {
        self.0.send(Message::Binary(message)).await.map_err(|_| Gone)
    }

    /// Keeps balancers from cutting a silent connection.
    pub async fn ping(&mut self) -> Result<(), Gone> {
        self.0.send(Message::Ping(Bytes::new())).await.map_err(|_| Gone)
    }

    /// Sends the close frame, and waits for the client to agree. The client's further messages are thrown away: a
    /// connection that is dropped with unread bytes would lose the data that is on its way to the client.
    pub async fn close(mut self, mut from: FromClient<C>) {
        let ending = async {
            let normal = CloseFrame { code: CloseCode::Normal, reason: "".into() };
            if self.0.send(Message::Close(Some(normal))).await.is_ok() {
                while from.next().await.is_some() {}
            }
        };
        // A client that is silent for so long has got the close frame, or never will.
        let _ = timeout(LAST_WORDS_WAIT, ending).await;
    }
}

pub struct FromClient<C>(SplitStream<WebSocketStream<C>>);

impl<C: Io> FromClient<C> {
    /// The next message, binary or text alike; `None` once the client has gone. Pings are answered meanwhile.
    pub async fn next(&mut self) -> Option<Bytes> {
        loop {
            match self.0.next().await? {
                Ok(Message::Binary(data)) => return Some(data),
                Ok(Message::Text(text)) => return Some(text.into()),
                Ok(Message::Close(_)) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }
}
