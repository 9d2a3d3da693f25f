use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};

use crate::{
    constants::{TUNNEL_BUFFER_BYTES, TUNNEL_IDLE_MAX},
    passing::Passing,
};

/// Joins a client and a pod that speak another protocol from now on, until one of them ends or nothing has passed for
/// [`TUNNEL_IDLE_MAX`].
pub async fn join(client: OnUpgrade, pod: OnUpgrade) {
    let (client, pod) = match tokio::try_join!(client, pod) {
        Ok(ends) => ends,
        Err(error) => return tracing::debug!(%error, "a protocol upgrade failed"),
    };
    let (from_client, to_client) = split(TokioIo::new(client));
    let (from_pod, to_pod) = split(TokioIo::new(pod));
    let passing = Passing::new();
    let both = async { tokio::join!(pass(from_client, to_pod, &passing), pass(from_pod, to_client, &passing)) };
    tokio::select! {
        _ = both => {}
        () = passing.ended(TUNNEL_IDLE_MAX) => {}
    }
}

/// Passes on all that comes, then the end of it.
async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, passing: &Passing) {
    let mut buffer = vec![0; TUNNEL_BUFFER_BYTES];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        passing.note();
        if to.write_all(&buffer[..length]).await.is_err() {
            break;
        }
    }
    // The other side may have ended already.
    let _ = to.shutdown().await;
}
