//! Health and metrics of the scheduler or the controllers as a process of their own. They say what a master says of them.

use http::StatusCode;
use keelstone_env::Env;
use keelstone_metrics::Scrape;
use keelstone_proxy::http::{Answer, Server, answer};
use keelstone_runtime::Parts;

use crate::failure::Failure;

/// Serves until the server is dropped; an empty address serves nothing.
pub async fn serve(env: &Env, address: &str, part: &str, parts: &Parts) -> Result<Option<Server>, Failure> {
    if address.is_empty() {
        return Ok(None);
    }
    let (part, parts) = (part.to_owned(), parts.clone());
    let server = Server::start(env, address, move |path| status(path, &part, &parts)).await;
    server.map(Some).map_err(|error| Failure::Usage(format!("--listen-status {address}: {error}")))
}

fn status(path: &str, part: &str, parts: &Parts) -> Answer {
    let text = |code, text: &str| answer(code, "text/plain", format!("{text}\n"));
    match path {
        // Nobody is authenticated here, so only the log has the reason.
        "/healthz" if parts.failure(part).is_some() => {
            text(StatusCode::INTERNAL_SERVER_ERROR, &format!("[-]{part} failed: reason withheld"))
        }
        // A candidate that waits for the lease is as well as the leader.
        "/healthz" | "/livez" | "/readyz" => text(StatusCode::OK, "ok"),
        "/metrics" => answer(StatusCode::OK, keelstone_metrics::CONTENT_TYPE, metrics(parts)),
        _ => text(StatusCode::NOT_FOUND, "not found; the endpoints are /healthz, /livez, /readyz and /metrics"),
    }
}

fn metrics(parts: &Parts) -> String {
    let mut scrape = Scrape::default();
    crate::version::build().collect(&mut scrape);
    scrape.process();
    parts.render() + &scrape.finish()
}
