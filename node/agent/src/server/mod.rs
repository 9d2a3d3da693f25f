//! The agent's own server, on which API servers look into pods, and collectors and administrators at the node. The
//! paths that it serves are in [`routes`]; [`access`] decides which clients may ask for them.

mod access;
mod call;
mod node;
mod places;
mod routes;

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
pub use call::{Call, Query};
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use keelstone_env::{BoxedIo, Listener, TlsAcceptor};

use self::{
    access::{Peer, Reviews},
    places::{Place, Places},
};
use crate::{agent::Shared, constants::CONNECTIONS_MAX};

const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

pub type Body = UnsyncBoxBody<Bytes, std::io::Error>;

pub async fn serve(shared: Arc<Shared>, listener: Box<dyn Listener>, tls: Option<Arc<dyn TlsAcceptor>>) {
    let places = Places::new(CONNECTIONS_MAX);
    let reviews = Arc::new(Reviews::default());
    loop {
        match listener.accept().await {
            Err(error) => {
                tracing::info!(%error, "accepting a connection failed");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Ok((io, address)) => {
                let place = Arc::new(places.enter(&address));
                let served = connection(shared.clone(), reviews.clone(), io, tls.clone(), place.clone());
                shared.tasks.spawn(async move {
                    tokio::select! {
                        biased;
                        () = place.displaced() => {}
                        () = served => {}
                    }
                });
            }
        }
    }
}

async fn connection(
    shared: Arc<Shared>,
    reviews: Arc<Reviews>,
    io: BoxedIo,
    tls: Option<Arc<dyn TlsAcceptor>>,
    place: Arc<Place>,
) {
    let (io, peer) = match tls {
        None => (io, Peer::Trusted),
        Some(tls) => match tokio::time::timeout(HANDSHAKE_MAX, tls.accept(io)).await {
            Ok(Ok(session)) => (session.io, Peer::Connected(session.peer)),
            _ => return,
        },
    };
    let service = service_fn(move |request: Request<Incoming>| {
        let (peer, reviews, place) = (peer.clone(), reviews.clone(), place.clone());
        let call = Call::new(shared.clone(), request);
        async move { Ok::<_, Infallible>(routes::answer(&peer, &reviews, &place, call).await) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    let served = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(io), service).with_upgrades().await;
    if let Err(error) = served {
        tracing::debug!(%error, "connection closed");
    }
}

/// Why a request is not answered as its client wishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal(pub StatusCode, pub String);

impl From<Refusal> for Response<Body> {
    fn from(Refusal(status, said): Refusal) -> Self {
        text(status, said)
    }
}

pub fn text(status: StatusCode, text: impl Into<String>) -> Response<Body> {
    bytes(status, text.into().into())
}

pub fn bytes(status: StatusCode, bytes: Bytes) -> Response<Body> {
    let body = Full::new(bytes).map_err(|never: Infallible| match never {}).boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

pub fn json(value: &serde_json::Value) -> Response<Body> {
    let mut response = text(StatusCode::OK, value.to_string());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
