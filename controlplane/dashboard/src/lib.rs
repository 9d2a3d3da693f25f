//! The web dashboard: the pages in `web/`, and a server on loopback that passes their reads on to a cluster.
//!
//! Invariants: only a request with the secret of this run reaches the cluster; only reads do, and with none of the
//! browser's headers but `Accept`; nothing that the cluster answers is shown as a page.

mod files;
mod routes;

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use http::Response;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use keelstone_client::Body;
use keelstone_env::{Env, Listener};
use serde_json::Value;
use tokio::sync::Semaphore;

use routes::Routes;

/// More connections wait until one ends. A browser opens six.
pub const CONNECTIONS_MAX: usize = 128;
/// A connection that sends no request for so long is closed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A cluster, with the rights of the person who has started the dashboard. An error says why there is no answer.
#[async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// The best answer of any master to `/statusz/cluster`.
    async fn status(&self) -> Result<Value, String>;

    async fn get(&self, path: &str, accept: &str) -> Result<Response<Body>, String>;

    /// The namespace that the pages show first.
    fn namespace(&self) -> Option<&str> {
        None
    }

    /// The words that select this cluster in a `keelstone` command, for the commands that the pages suggest.
    fn flags(&self) -> &[String] {
        &[]
    }
}

pub struct Dashboard {
    env: Env,
    listener: Box<dyn Listener>,
    routes: Arc<Routes>,
}

impl Dashboard {
    /// Listens on loopback; port 0 takes a free one.
    ///
    /// # Errors
    /// If the port cannot be used.
    pub async fn bind(env: &Env, port: u16, cluster: Arc<dyn Cluster>) -> io::Result<Self> {
        let listener = env.net().bind(&format!("127.0.0.1:{port}")).await?;
        let routes = Arc::new(Routes { cluster, secret: env.random().uuid() });
        Ok(Self { env: env.clone(), listener, routes })
    }

    /// The secret is in the fragment, which a browser sends to nobody. A cookie would go to every port of this host.
    pub fn url(&self) -> String {
        format!("http://{}/#secret={}", self.listener.address(), self.routes.secret)
    }

    pub async fn serve(&self) -> Infallible {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let place = places.clone().acquire_owned().await;
            let Ok((io, _)) = self.listener.accept().await else {
                tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
                continue;
            };
            let routes = self.routes.clone();
            self.env.spawn(async move {
                let answer = service_fn(|request| async { Ok::<_, Infallible>(routes.answer(request).await) });
                let mut server = http1::Builder::new();
                server.timer(TokioTimer::new()).header_read_timeout(IDLE_TIME_MAX);
                if let Err(error) = server.serve_connection(TokioIo::new(io), answer).await {
                    tracing::debug!(%error, "a browser's connection was closed");
                }
                drop(place);
            });
        }
    }
}
