//! Watches over a WebSocket, as the Java client fabric8 opens them. The faults apply to the plain watch behind it.

use std::{
    future::Future,
    sync::{Mutex, PoisonError},
};

use futures::{SinkExt, StreamExt, TryStreamExt};
use http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use keelstone_apiserver::{Body, BoxError};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, handshake::derive_accept_key, protocol::Role},
};

/// The watch to which a connection has switched. The connection's task carries it, so that it ends with the connection.
#[derive(Default)]
pub struct Switch(Mutex<Option<(OnUpgrade, Body)>>);

impl Switch {
    /// Has `answer` see a plain request, and accepts the WebSocket if the result is a watch.
    pub async fn answer<B, F: Future<Output = Result<Response<Body>, BoxError>>>(
        &self,
        mut request: Request<B>,
        answer: impl FnOnce(Request<B>) -> F,
    ) -> Result<Response<Body>, BoxError> {
        let is_watch =
            request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair.starts_with("watch=")));
        let Some(key) = request.headers().get(header::SEC_WEBSOCKET_KEY).filter(|_| is_watch).cloned() else {
            return answer(request).await;
        };
        request.headers_mut().remove(header::UPGRADE);
        let upgrade = hyper::upgrade::on(&mut request);
        let response = answer(request).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((upgrade, response.into_body()));
        let accepted = Response::builder()
            .status(StatusCode::SWITCHING_PROTOCOLS)
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "websocket")
            .header(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()));
        Ok(accepted.body(Body::default())?)
    }

    /// Sends each event as a message, until the watch or the client ends.
    pub async fn carry(&self) -> Result<(), BoxError> {
        let Some((upgrade, events)) = self.0.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return Ok(());
        };
        let socket = WebSocketStream::from_raw_socket(TokioIo::new(upgrade.await?), Role::Server, None).await;
        let (to, from) = socket.split();
        let messages =
            events.into_data_stream().map_ok(|line| Message::text(String::from_utf8_lossy(&line).into_owned()));
        tokio::select! {
            biased;
            // Reading also answers pings.
            _ = from.count() => Ok(()),
            sent = messages.forward(to.sink_err_into()) => sent,
        }
    }
}
