//! Requests over TCP to masters that come and go.

use std::{
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use keelstone_env::Env;
use tokio::sync::watch;

use super::{Body, TcpOptions, TcpTransport, Transport, TransportError};
use crate::constants::FORMER_MASTERS_GRACE_MS;

/// A [`TcpTransport`] whose list of masters changes.
pub struct ChangingTransport(Arc<Current>);

type Current = watch::Sender<Arc<TcpTransport>>;

impl ChangingTransport {
    /// [`TcpTransport::with_timeout_factor`], with the latest of `addresses` in place of those of `options`. After a
    /// change it stays with its master if that is still listed.
    ///
    /// # Errors
    /// As [`TcpTransport::new`].
    pub fn new(
        env: &Env,
        options: TcpOptions,
        timeout_factor: u32,
        mut addresses: watch::Receiver<Vec<String>>,
    ) -> io::Result<Self> {
        let own = env.clone();
        let build = move |addresses| {
            let options = TcpOptions { addresses, ..options.clone() };
            TcpTransport::with_timeout_factor(&own, options, timeout_factor).map(Arc::new)
        };
        let listed = addresses.borrow_and_update().clone();
        let current = Arc::new(watch::Sender::new(build(listed.clone())?));
        env.spawn(follow(env.clone(), Arc::downgrade(&current), listed, addresses, build));
        Ok(Self(current))
    }
}

async fn follow(
    env: Env,
    current: Weak<Current>,
    mut listed: Vec<String>,
    mut addresses: watch::Receiver<Vec<String>>,
    build: impl Fn(Vec<String>) -> io::Result<Arc<TcpTransport>>,
) {
    let Some(mut alive) = current.upgrade().map(|current| current.subscribe()) else { return };
    loop {
        tokio::select! {
            biased;
            // It ends with the transport.
            _ = alive.wait_for(|_| false) => return,
            changed = addresses.changed() => if changed.is_err() { return },
        }
        let (Some(current), wanted) = (current.upgrade(), addresses.borrow_and_update().clone()) else { return };
        if wanted == listed {
            continue;
        }
        let mut ordered = wanted.clone();
        let in_use = ordered.iter().position(|address| address == current.borrow().current_address());
        ordered.rotate_left(in_use.unwrap_or(0));
        match build(ordered) {
            Ok(next) => {
                tracing::info!(masters = ?wanted, "the list of API servers has changed");
                listed = wanted;
                let former = current.send_replace(next);
                env.spawn(async move {
                    tokio::time::sleep(Duration::from_millis(FORMER_MASTERS_GRACE_MS)).await;
                    former.disconnect();
                });
            }
            Err(error) => tracing::warn!(%error, "keeping the previous list of API servers"),
        }
    }
}

#[async_trait]
impl Transport for ChangingTransport {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let transport = Arc::clone(&self.0.borrow());
        transport.send(request).await
    }
}
