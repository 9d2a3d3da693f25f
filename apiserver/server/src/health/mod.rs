//! `/healthz`, `/livez` and `/readyz`.
//!
//! A master is ready if it can answer from memory and its store member sees a leader. Without a quorum no master is
//! ready, but all are alive and still answer reads from memory: a balancer that finds no ready master should go on
//! with the masters that are alive.

mod hooks;
mod results;

use std::sync::{Mutex, PoisonError};

pub use hooks::{Task, Tasks};
pub use results::Results;

use http::{Response, StatusCode};
use keelstone_access::{User, user::ALL_UNAUTHENTICATED};
use tokio::time::timeout;

use crate::{body::Body, constants::READY_CHECK_TIMEOUT, query::Query, respond, state::State};

/// The name of a check and what is wrong, if something is.
type Outcome = (&'static str, Result<(), String>);

/// Why the server was not ready when the log last said so. Balancers ask several times a second.
#[derive(Default)]
pub struct LastFailures(Mutex<Vec<String>>);

impl LastFailures {
    /// Logs the reasons when they change.
    fn log(&self, outcomes: &[Outcome]) {
        let failures: Vec<String> = outcomes.iter().filter_map(failure).collect();
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if *last != failures {
            match failures.is_empty() {
                true => tracing::info!("the API server is ready"),
                false => tracing::info!(why = failures.join("; "), "the API server is not ready"),
            }
            *last = failures;
        }
    }
}

const ENDPOINTS: [&str; 3] = ["healthz", "livez", "readyz"];
/// The checks that fail while the server starts.
const CACHES: &str = "informer-sync";
const BOOTSTRAP: &str = "poststarthook/bootstrap";
const NO_ANSWER: &str = "the store does not answer";

/// Whether a path is that of `/healthz`, `/livez` or `/readyz` as a whole.
pub fn is_probe(path: &str) -> bool {
    path.strip_prefix('/').is_some_and(|name| ENDPOINTS.contains(&name))
}

/// The answer to a GET of a health path; `None` for any other path. An anonymous client does not learn why a check
/// fails.
pub async fn answer(state: &State, path: &str, query: &Query, user: &User) -> Option<Response<Body>> {
    let mut parts = path.trim_matches('/').splitn(2, '/');
    let endpoint = parts.next().and_then(|name| ENDPOINTS.into_iter().find(|endpoint| *endpoint == name))?;
    let single = parts.next();
    let excluded: Vec<&str> = query.all("exclude").collect();
    let mut outcomes = checks(state, endpoint).await;
    if endpoint == "readyz" {
        state.last_failures.log(&outcomes);
    }
    let hooks = state.tasks.hooks(&outcomes, &excluded, state.is_stopping());
    outcomes.extend(hooks);
    if user.in_group(ALL_UNAUTHENTICATED) {
        let reasons = outcomes.iter_mut().filter_map(|(_, outcome)| outcome.as_mut().err());
        reasons.for_each(|reason| "reason withheld".clone_into(reason));
    }
    if let Some(name) = single {
        outcomes.retain(|(check, _)| *check == name);
        if outcomes.is_empty() {
            return None;
        }
    }
    state.health_results.record(endpoint, outcomes.iter().filter(|(name, _)| !excluded.contains(name)));
    let verbose = query.find("verbose").is_some();
    Some(render(endpoint, &outcomes, &excluded, verbose))
}

/// The checks of `/readyz` that fail, with their reasons.
pub async fn failures(state: &State) -> Vec<String> {
    let outcomes = checks(state, "readyz").await;
    let hooks = state.tasks.hooks(&outcomes, &[], state.is_stopping());
    outcomes.iter().chain(&hooks).filter_map(failure).collect()
}

fn failure((name, outcome): &Outcome) -> Option<String> {
    Some(format!("{name}: {}", outcome.as_ref().err()?))
}

async fn checks(state: &State, endpoint: &str) -> Vec<Outcome> {
    // The log has no buffer that could be stuck: whoever logs writes.
    let mut outcomes: Vec<Outcome> = vec![("ping", Ok(())), ("log", Ok(()))];
    if endpoint == "readyz" {
        outcomes.push(("etcd", store(state).await));
        outcomes.push((CACHES, caches(state)));
        outcomes.push((BOOTSTRAP, bootstrap(state)));
        let stopping = if state.is_stopping() { Err("the server is stopping".into()) } else { Ok(()) };
        outcomes.push(("shutdown", stopping));
    } else {
        // A member without a leader is alive: to restart its master would bring no quorum back.
        let answer = timeout(READY_CHECK_TIMEOUT, state.kv.has_leader()).await;
        outcomes.push(("etcd", answer.map(drop).map_err(|_| NO_ANSWER.into())));
    }
    // To restart a master would bring no plugin back.
    if endpoint != "livez" {
        outcomes.extend(state.config.encryption.kms_health().map(|health| ("kms-providers", health)));
    }
    // Only here: a master whose scheduler fails still serves the API, and its process need not end.
    if endpoint == "healthz" {
        outcomes.extend(state.companions.get().into_iter().flat_map(|companions| companions.checks()));
    }
    outcomes
}

/// The store member answers and knows a leader.
pub(crate) async fn store(state: &State) -> Result<(), String> {
    match timeout(READY_CHECK_TIMEOUT, state.kv.has_leader()).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false)) => Err("the store has no leader".into()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(NO_ANSWER.into()),
    }
}

fn caches(state: &State) -> Result<(), String> {
    let unfilled = state.cacher.unfilled();
    if unfilled.is_empty() {
        return state.cacher.check_keys().map_err(|error| error.message);
    }
    let names: Vec<String> = unfilled.iter().map(ToString::to_string).collect();
    Err(format!("{} informers not started yet: {}", names.len(), names.join(", ")))
}

fn bootstrap(state: &State) -> Result<(), String> {
    if state.is_bootstrapped() { Ok(()) } else { Err("not finished".into()) }
}

fn render(endpoint: &str, outcomes: &[Outcome], excluded: &[&str], verbose: bool) -> Response<Body> {
    let mut text = String::new();
    let mut failed = false;
    for (name, outcome) in outcomes {
        let line = if excluded.contains(name) {
            format!("[+]{name} excluded: ok\n")
        } else {
            match outcome {
                Ok(()) => format!("[+]{name} ok\n"),
                Err(why) => {
                    failed = true;
                    format!("[-]{name} failed: {why}\n")
                }
            }
        };
        text.push_str(&line);
    }
    for name in excluded.iter().filter(|e| !outcomes.iter().any(|(name, _)| name == *e)) {
        text.push_str(&format!("warn: some health checks cannot be excluded: no matches for {name:?}\n"));
    }
    if failed {
        text.push_str(&format!("{endpoint} check failed\n"));
        return respond::text(StatusCode::INTERNAL_SERVER_ERROR, text);
    }
    if !verbose {
        return respond::text(StatusCode::OK, "ok".into());
    }
    text.push_str(&format!("{endpoint} check passed\n"));
    respond::text(StatusCode::OK, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    async fn rendered(outcomes: &[Outcome], excluded: &[&str], verbose: bool) -> (u16, String) {
        let response = render("readyz", outcomes, excluded, verbose);
        let code = response.status().as_u16();
        let text = body::read(response.into_body()).await.unwrap();
        (code, String::from_utf8(text.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn one_failed_check_fails_the_endpoint_unless_excluded() {
        let outcomes: Vec<Outcome> = vec![("ping", Ok(())), ("etcd", Err("no leader".into()))];
        let failed = "[+]ping ok\n[-]etcd failed: no leader\nreadyz check failed\n";
        assert_eq!(rendered(&outcomes, &[], false).await, (500, failed.into()));
        assert_eq!(rendered(&outcomes, &["etcd"], false).await, (200, "ok".into()));
        let verbose = "[+]ping ok\n[+]etcd excluded: ok\nreadyz check passed\n";
        assert_eq!(rendered(&outcomes, &["etcd"], true).await, (200, verbose.into()));
    }
}
