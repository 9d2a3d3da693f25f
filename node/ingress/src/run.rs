use std::{future::Future, io, net::IpAddr, sync::Arc};

use hyper_util::server::graceful::GracefulShutdown;
use keelstone_client::Client;
use keelstone_env::{Env, Listener};
use keelstone_proxy::{http, objects::Node};
use thiserror::Error;
use tokio::time::{sleep, timeout};

use crate::{
    backends::Backends,
    certificates::Certificates,
    connections::accept,
    constants::{DRAIN_MAX, HANDOVER},
    follow::{Cluster, Planner},
    publish::{self, ProxyAddress},
    state::State,
    status,
};

/// The configuration of one node's proxy.
#[derive(Clone, Debug)]
pub struct IngressConfig {
    pub node_name: String,
    /// Where the proxy is reached within the cluster.
    pub address: IpAddr,
    /// Where it listens for HTTP and HTTPS, as `host:port`.
    pub http: String,
    pub https: String,
    /// Where `/healthz` and `/metrics` are served.
    pub status: Option<String>,
}

/// Why a proxy cannot run.
#[derive(Debug, Error)]
pub enum IngressError {
    #[error("cannot listen on {0}: {1}")]
    Listen(String, io::Error),
    #[error("cannot create a certificate: {0}")]
    Certificate(io::Error),
}

/// Serves the cluster's Ingresses until `stop` resolves. Then new connections go elsewhere, and open requests end first.
///
/// # Errors
/// If it cannot begin.
pub async fn run(client: Client, config: IngressConfig, stop: impl Future<Output = ()>) -> Result<(), IngressError> {
    let env = client.env().clone();
    let (plain, secured) = (listen(&env, &config.http).await?, listen(&env, &config.https).await?);
    let cluster = Cluster::new(&client);
    let here = Node::named(&config.node_name, vec![config.address]);
    let backends = Backends::new(cluster.services.store().clone(), cluster.slices.store().clone(), here);
    let certificates = Certificates::none().map_err(IngressError::Certificate)?;
    let state = Arc::new(State::new(env.clone(), backends, certificates));
    let _status = match &config.status {
        Some(address) => {
            let shared = state.clone();
            let answer = move |path: &str| match path {
                "/healthz" => http::answer(http::verdict(true), "text/plain", "ok\n".into()),
                "/metrics" => http::answer(http::verdict(true), keelstone_metrics::CONTENT_TYPE, shared.metrics()),
                _ => http::answer(::http::StatusCode::NOT_FOUND, "text/plain", "/healthz, /metrics\n".into()),
            };
            let server = http::Server::start(&env, address, answer).await;
            Some(server.map_err(|error| IngressError::Listen(address.clone(), error))?)
        }
        None => None,
    };

    let (http_port, https_port) = (plain.port(), secured.port());
    let proxy = ProxyAddress { node: config.node_name, address: config.address, http_port, https_port };
    let graceful = GracefulShutdown::new();
    let serving = async {
        // With half of the rules, clients would be told that there is nothing.
        cluster.wait_synced().await;
        let mut planner = Planner::start(&client, &proxy.node, &cluster, &state).await;
        tokio::join!(
            accept(state.clone(), plain, false, &graceful),
            accept(state.clone(), secured, true, &graceful),
            cluster.follow(&mut planner, &state),
            state.pool.tidy(),
            publish::keep(&client, &proxy),
            status::keep(&client, &cluster, &proxy.node),
        );
    };
    let stopping = async {
        stop.await;
        // Masters may be gone too: then nobody is told.
        let told = timeout(HANDOVER, publish::set_ready(&client, &proxy, false)).await;
        if matches!(told, Ok(Ok(()))) {
            sleep(HANDOVER).await;
        }
    };
    tokio::select! {
        () = serving => {}
        () = stopping => {}
    }
    let _ = timeout(DRAIN_MAX, graceful.shutdown()).await;
    let _ = timeout(HANDOVER, publish::withdraw(&client, &proxy)).await;
    Ok(())
}

async fn listen(env: &Env, address: &str) -> Result<Box<dyn Listener>, IngressError> {
    env.net().bind(address).await.map_err(|error| IngressError::Listen(address.to_owned(), error))
}
