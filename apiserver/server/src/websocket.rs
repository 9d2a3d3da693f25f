//! Watches and logs over a WebSocket, as browsers ask for them. `exec` and its like are not here: the node's agent speaks those.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use keelstone_env::Io;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use tokio::{select, time::timeout};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message, Utf8Bytes,
        handshake::derive_accept_key,
        protocol::{Role, WebSocketConfig},
    },
};

use crate::{
    backend::stopped,
    body::{self, Body},
    constants::{LAST_WORDS_TIMEOUT, SOCKET_MESSAGE_BYTES_MAX},
    context::{Context, text_of},
    state::State,
};

/// The form of a message to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// An event of a watch.
    Text,
    Binary,
    Base64,
}

impl Form {
    /// The form and the name of the first protocol of the list that is known; a client may also name none.
    fn choose(is_watch: bool, offered: &str) -> ApiResult<(Self, &str)> {
        let mut names = offered.split(',').map(str::trim).filter(|name| !name.is_empty()).peekable();
        if is_watch || names.peek().is_none() {
            return Ok((if is_watch { Self::Text } else { Self::Binary }, names.next().unwrap_or_default()));
        }
        let known = names.find_map(|name| match name {
            "binary.k8s.io" => Some((Self::Binary, name)),
            "base64.binary.k8s.io" => Some((Self::Base64, name)),
            _ => None,
        });
        known.ok_or_else(|| ApiStatus::bad_request(format!("none of the WebSocket protocols {offered:?} is supported")))
    }

    fn message(self, data: Bytes) -> Message {
        match self {
            Self::Binary => Message::Binary(data),
            Self::Base64 => Message::text(STANDARD.encode(data)),
            // Only a watch in protobuf is no text.
            Self::Text => Utf8Bytes::try_from(data.clone()).map_or(Message::Binary(data), Message::Text),
        }
    }
}

/// Whether the client wants to read the answer from a WebSocket.
pub fn is_asked_for(context: &Context) -> bool {
    context.upgrade.is_some()
        && context.headers.contains_key(header::SEC_WEBSOCKET_KEY)
        && (context.info.verb == "watch" || context.info.subresource == "log")
}

/// Makes a WebSocket of the client's connection, which says piece by piece what the answer's body would have said.
///
/// # Errors
/// 400 if the client speaks none of the known protocols.
pub fn carry(state: &Arc<State>, context: &Context, answer: Response<Body>) -> ApiResult<Response<Body>> {
    let Some(client) = context.upgrade.clone().filter(|_| answer.status().is_success()) else { return Ok(answer) };
    let offered = text_of(&context.headers, header::SEC_WEBSOCKET_PROTOCOL);
    let (form, protocol) = Form::choose(context.info.verb == "watch", offered)?;
    let mut response = Response::new(body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let key = text_of(&context.headers, header::SEC_WEBSOCKET_KEY);
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    for (name, value) in [
        (header::SEC_WEBSOCKET_ACCEPT, &*derive_accept_key(key.as_bytes())),
        (header::SEC_WEBSOCKET_PROTOCOL, protocol),
    ] {
        if let Some(value) = HeaderValue::from_str(value).ok().filter(|value| !value.is_empty()) {
            headers.insert(name, value);
        }
    }
    let state = state.clone();
    state.env.clone().spawn(async move {
        let Ok(connection) = client.connection.await else { return };
        select! {
            () = say(TokioIo::new(connection), answer.into_body(), form) => {}
            () = stopped(&state) => {}
        }
        drop((client.permit, client.trail));
    });
    Ok(response)
}

/// Sends all pieces of the body, until it or the client ends.
async fn say(io: impl Io, mut body: Body, form: Form) {
    let config = WebSocketConfig::default()
        .max_message_size(Some(SOCKET_MESSAGE_BYTES_MAX))
        .max_frame_size(Some(SOCKET_MESSAGE_BYTES_MAX));
    let (mut to, mut from) = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await.split();
    // Nothing that a client says here means anything, but for its end.
    let gone = async { while let Some(Ok(_)) = from.next().await {} };
    let saying = async {
        while let Some(Ok(frame)) = body.frame().await {
            let Some(data) = frame.into_data().ok().filter(|data| !data.is_empty()) else { continue };
            if to.send(form.message(data)).await.is_err() {
                return;
            }
        }
        // A client that has gone needs no end.
        let _ = to.close().await;
    };
    tokio::pin!(gone);
    select! {
        () = &mut gone => {}
        () = saying => drop(timeout(LAST_WORDS_TIMEOUT, gone).await),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[test]
    fn the_first_known_protocol_is_taken() {
        let chosen = |is_watch, offered| Form::choose(is_watch, offered).map_err(|error| error.code);
        assert_eq!(chosen(false, ""), Ok((Form::Binary, "")));
        assert_eq!(chosen(false, "x, base64.binary.k8s.io,binary.k8s.io"), Ok((Form::Base64, "base64.binary.k8s.io")));
        assert_eq!(chosen(false, "x"), Err(400));
        assert_eq!(chosen(true, "x"), Ok((Form::Text, "x")));
    }

    #[tokio::test]
    async fn each_piece_is_a_message_and_then_comes_the_end() {
        for (form, expected) in [
            (Form::Text, [Message::text("one"), Message::text("two")]),
            (Form::Binary, [Message::Binary("one".into()), Message::Binary("two".into())]),
            (Form::Base64, [Message::text("b25l"), Message::text("dHdv")]),
        ] {
            let (near, far) = duplex(64);
            let pieces = body::streaming(futures::stream::iter(["one", "", "two"].map(Bytes::from)));
            let saying = tokio::spawn(say(near, pieces, form));
            let mut client = WebSocketStream::from_raw_socket(far, Role::Client, None).await;
            for message in expected {
                assert_eq!(client.next().await.unwrap().unwrap(), message);
            }
            assert!(client.next().await.unwrap().unwrap().is_close());
            assert!(client.next().await.is_none());
            saying.await.unwrap();
        }
    }
}
