use std::{convert::Infallible, time::Duration};

use http::{Request, Response};
use hyper::{body::Incoming, service::Service};
use hyper_util::{rt::TokioIo, server::conn::auto};
use keelstone_env::{Calls, GrpcStream, one_task};
use keelstone_http2::AnyAuthority;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

/// Serves a connection, as one task with its calls, until it ends; once `stop` is cancelled, until its calls have ended, or for
/// `drain_time_max`. `builder` and `service` are made for the executor of its calls.
pub(crate) async fn serve<S>(
    stream: GrpcStream,
    builder: impl FnOnce(Calls) -> auto::Builder<Calls>,
    service: impl FnOnce(&Calls) -> S,
    stop: &CancellationToken,
    drain_time_max: Duration,
) where
    S: Service<Request<Incoming>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    let (io, calls, turns) = one_task(stream.into_io());
    let service = service(&calls);
    let builder = builder(calls);
    let mut connection = turns.run(builder.serve_connection(TokioIo::new(AnyAuthority::new(io)), service));
    let served = tokio::select! {
        biased;
        served = &mut connection => served,
        () = stop.cancelled() => {
            connection.connection().graceful_shutdown();
            match tokio::time::timeout(drain_time_max, connection).await {
                Ok(served) => served,
                Err(_) => return,
            }
        }
    };
    if let Err(error) = served {
        // The client went away in the middle of something; its calls were cancelled with the connection.
        tracing::debug!(%error, "a connection was closed");
    }
}
