//! Asks the API servers of a kubeconfig for the cluster's status. Any of them may be down, or of another cluster.

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use keelstone_client::{Body, TcpTransport, Transport};
use keelstone_status::{ClusterStatus, Health};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::constants::{ANSWER_BYTES_MAX, ASK_TIME_MAX, BETTER_VIEW_TIME, FIRST_VIEW_TIME_MAX, VIEW_TIME_MAX};

const STATUS_PATH: &str = "/statusz/cluster";
/// From the cache, which needs no quorum; as a [`TABLE`], only the columns of `kubectl get`.
pub const NODES_PATH: &str = "/api/v1/nodes?resourceVersion=0&includeObject=None";
pub const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const FORBIDDEN_ADVICE: &str = "(the ClusterRole system:monitoring allows it)";
const NO_ANSWER_ADVICE: &str =
    "Check the kubeconfig, and that a master runs: `systemctl status keelstone-server`, or `keelstone up`.";

/// An API server, with the credentials for it.
#[async_trait]
pub trait Server: Send + Sync {
    /// As `host:port`.
    fn address(&self) -> &str;

    /// The answer, with any status code.
    async fn answer(&self, request: Request<Bytes>) -> Result<Response<Body>, String>;

    async fn get(&self, path: &str, accept: &str) -> Result<Response<Body>, String> {
        let request = Request::get(path).header(header::ACCEPT, accept).header(header::USER_AGENT, "keelstone");
        self.answer(request.body(Bytes::new()).map_err(|error| error.to_string())?).await
    }
}

#[async_trait]
impl Server for TcpTransport {
    fn address(&self) -> &str {
        self.current_address()
    }

    async fn answer(&self, request: Request<Bytes>) -> Result<Response<Body>, String> {
        self.send(request).await.map_err(|error| error.to_string())
    }
}

/// The status as `keelstone status` shows it: [`best_view`], and the nodes' readiness if the user may list them.
///
/// # Errors
/// If no server gives a status.
pub async fn ask(servers: &[impl Server]) -> Result<ClusterStatus, String> {
    let begun = Instant::now();
    let (mut status, server) = best_view(servers).await?;
    // A view that has taken so long has come over a slow network, as the nodes will.
    let deadline = if begun.elapsed() < ASK_TIME_MAX { begun } else { Instant::now() } + ASK_TIME_MAX;
    let nodes = read(server, NODES_PATH, TABLE, deadline).await.ok();
    if let Some(table) = nodes.and_then(|body| serde_json::from_slice::<Value>(&body).ok()) {
        let rows = table["rows"].as_array().into_iter().flatten().map(|row| &row["cells"]);
        status.add_nodes(rows.filter_map(|cells| Some((cells[0].as_str()?, cells[1].as_str()?.starts_with("Ready")))));
    }
    Ok(status)
}

/// Asks all servers at once. Returns the best view and the server that has it.
///
/// # Errors
/// If no server gives a status.
pub async fn best_view<S: Server>(servers: &[S]) -> Result<(ClusterStatus, &S), String> {
    let begun = Instant::now();
    let end = begun + FIRST_VIEW_TIME_MAX;
    let mut answers = FuturesUnordered::new();
    for server in servers {
        answers.push(async move { (view_of(server, end).await, server) });
    }
    let mut silent: Vec<&str> = servers.iter().map(S::address).collect();
    let (mut views, mut sources, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    let mut deadline = end + BETTER_VIEW_TIME;
    while let Ok(Some((answer, server))) = timeout_at(deadline, answers.next()).await {
        silent.retain(|address| *address != server.address());
        match answer {
            Ok(view) => {
                views.push(view);
                sources.push(server);
                deadline = deadline.min((begun + VIEW_TIME_MAX).max(Instant::now() + BETTER_VIEW_TIME));
            }
            Err(error) => errors.push(error),
        }
        if views.iter().any(|view| is_conclusive(view, &silent)) {
            deadline = deadline.min(Instant::now() + BETTER_VIEW_TIME);
        }
    }
    errors.sort();
    errors.dedup();
    let best = ClusterStatus::best_of(&views).map(|(index, status)| (status, sources[index]));
    best.ok_or_else(|| match errors.iter().find(|error| error.ends_with(FORBIDDEN_ADVICE)) {
        Some(refusal) => format!("no master reports the cluster's status: {refusal}"),
        None => format!("no master reports the cluster's status: {}. {NO_ANSWER_ADVICE}", errors.join("; ")),
    })
}

/// A silent server is worth waiting for if the view has no leader, since it may be with the majority; and if a healthy
/// view does not know it, since it may belong to a second cluster.
fn is_conclusive(view: &ClusterStatus, silent: &[&str]) -> bool {
    let reports = || view.masters.iter().filter_map(|master| master.report.as_ref());
    let is_known = |address: &&str| reports().any(|report| report.address == *address);
    view.store_leader.is_some() && (view.health != Health::Healthy || silent.iter().all(is_known))
}

async fn view_of(server: &impl Server, deadline: Instant) -> Result<ClusterStatus, String> {
    let body = read(server, STATUS_PATH, "application/json", deadline).await?;
    serde_json::from_slice(&body).map_err(|error| format!("{STATUS_PATH}: {error}"))
}

/// The body of a successful answer.
///
/// # Errors
/// What the server says instead, or that it does not answer by `deadline`.
pub async fn read(server: &impl Server, path: &str, accept: &str, deadline: Instant) -> Result<Vec<u8>, String> {
    let read = async {
        let (head, body) = server.get(path, accept).await?.into_parts();
        let body = read_body(body).await?;
        if head.status.is_success() {
            return Ok(body);
        }
        let said =
            serde_json::from_slice::<Value>(&body).ok().and_then(|status| Some(status["message"].as_str()?.to_owned()));
        let said = said.unwrap_or_else(|| String::from_utf8_lossy(&body).trim().to_owned());
        Err(match head.status {
            StatusCode::FORBIDDEN if path == STATUS_PATH => {
                format!("{said} {FORBIDDEN_ADVICE}")
            }
            StatusCode::NOT_FOUND => format!("{} has no {path}: it is older, or not Keelstone", server.address()),
            _ => said,
        })
    };
    timeout_at(deadline, read).await.unwrap_or_else(|_| Err(format!("{} does not answer", server.address())))
}

async fn read_body(mut body: Body) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        bytes.extend(frame.map_err(|error| error.to_string())?.into_data().unwrap_or_default());
        if bytes.len() > ANSWER_BYTES_MAX {
            return Err(format!("the response exceeds {ANSWER_BYTES_MAX} bytes"));
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http_body_util::Full;
    use serde_json::json;

    use super::*;

    /// Gives a view after so many milliseconds.
    struct Slow(u64, Value);

    #[async_trait]
    impl Server for Slow {
        fn address(&self) -> &str {
            self.1["observer"].as_str().unwrap()
        }

        async fn answer(&self, _: Request<Bytes>) -> Result<Response<Body>, String> {
            tokio::time::sleep(Duration::from_millis(self.0)).await;
            Ok(Response::new(Full::from(self.1.to_string()).map_err(Into::into).boxed_unsync()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_that_is_cut_off_does_not_cut_short_the_time_of_the_majority() {
        let observer = async |majority_ms| {
            let minority = Slow(800, json!({"observer": "m1", "health": "Unavailable"}));
            let majority = Slow(majority_ms, json!({"observer": "m2", "health": "Degraded", "storeLeader": "m2"}));
            best_view(&[minority, majority]).await.unwrap().0.observer
        };
        let limit_ms = u64::try_from(VIEW_TIME_MAX.as_millis()).unwrap();
        assert_eq!([observer(limit_ms - 1).await, observer(limit_ms + 1).await], ["m2", "m1"]);
    }
}
