//! Whether the proxy is well, and what it measures.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use http::StatusCode;
use keelstone_client::RequestMeter;
use keelstone_env::Env;
use serde_json::json;
use tokio::time::Instant;

use crate::{
    config::ProxyConfig,
    constants::UNHEALTHY_MS,
    family::Family,
    http::{Answer, Server, answer, verdict},
    metrics::Metrics,
    run::ProxyError,
    tables::Written,
};

pub struct Vitals {
    env: Env,
    state: Mutex<State>,
    requests: Arc<RequestMeter>,
}

#[derive(Default)]
struct State {
    /// Since when a change has been waiting to be written.
    waiting_since: Option<Instant>,
    /// The node is being removed from the cluster, or has no object.
    is_leaving: bool,
    metrics: Metrics,
}

impl Vitals {
    pub fn new(env: &Env, requests: Arc<RequestMeter>) -> Self {
        Self { env: env.clone(), state: Mutex::default(), requests }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unix_s(&self) -> f64 {
        let now = self.env.wall_now().duration_since(std::time::SystemTime::UNIX_EPOCH);
        now.unwrap_or_default().as_secs_f64()
    }

    /// Something is to be written.
    pub fn waiting(&self, now: Instant) {
        let queued_unix_s = self.unix_s();
        let mut state = self.state();
        if state.waiting_since.is_none() {
            state.waiting_since = Some(now);
            state.metrics.queued_unix_s = queued_unix_s;
        }
    }

    pub fn set_leaving(&self, is_leaving: bool) {
        self.state().is_leaving = is_leaving;
    }

    pub fn service_changed(&self) {
        let metrics = &mut self.state().metrics;
        metrics.service_changes += 1;
        metrics.service_changes_pending += 1;
    }

    pub fn endpoints_changed(&self) {
        let metrics = &mut self.state().metrics;
        metrics.endpoint_changes += 1;
        metrics.endpoint_changes_pending += 1;
    }

    /// The table of a family was written, or could not be.
    pub fn wrote(&self, written: &Written) {
        let (duration, unix_s) = (self.env.now() - written.begun, self.unix_s());
        let mut state = self.state();
        let measured = state.metrics.families.entry(written.family).or_default();
        measured.writes.observe(duration);
        let kind = if written.whole { &measured.whole_writes } else { &measured.partial_writes };
        kind.observe(duration);
        match written.is_written {
            true => measured.written_unix_s = unix_s,
            false => measured.failures += 1,
        }
    }

    /// All tables are as they should be. These changes are in them, which began then.
    pub fn up_to_date(&self, triggered_unix_ms: &[i64]) {
        let now_unix_ms = self.unix_s() * 1000.0;
        let mut state = self.state();
        state.waiting_since = None;
        state.metrics.service_changes_pending = 0;
        state.metrics.endpoint_changes_pending = 0;
        for measured in state.metrics.families.values() {
            for triggered_unix_ms in triggered_unix_ms {
                // The other clock may be ahead.
                let since_ms = (now_unix_ms - *triggered_unix_ms as f64).max(0.0);
                measured.programming.observe(Duration::from_secs_f64(since_ms / 1000.0));
            }
        }
    }

    pub fn not_tidied(&self, family: Family) {
        self.state().metrics.families.entry(family).or_default().tidy_failures += 1;
    }

    pub fn forgot_flows(&self, family: Family, count: usize) {
        self.state().metrics.families.entry(family).or_default().flows_deleted += count as u64;
    }

    /// No change has been waiting for too long.
    pub fn is_healthy(&self) -> bool {
        let late = Duration::from_millis(UNHEALTHY_MS);
        self.state().waiting_since.is_none_or(|since| self.env.now() - since < late)
    }

    /// Serves `/healthz`, `/livez` and `/metrics` until the servers are dropped.
    ///
    /// # Errors
    /// If an address cannot be listened on.
    pub async fn serve(self: Arc<Self>, config: &ProxyConfig) -> Result<Vec<Server>, ProxyError> {
        let mut servers = Vec::new();
        for (address, answers) in [
            (&config.health_address, Self::health as fn(&Self, &str) -> Answer),
            (&config.metrics_address, Self::metrics),
        ] {
            let Some(address) = address else { continue };
            let vitals = self.clone();
            let server = Server::start(&self.env, address, move |path| answers(&vitals, path)).await;
            servers.push(server.map_err(|error| ProxyError::Listen(address.clone(), error))?);
        }
        Ok(servers)
    }

    fn health(&self, path: &str) -> Answer {
        let is_healthy = self.is_healthy();
        let now = k8s_openapi::jiff::Timestamp::try_from(self.env.wall_now()).unwrap_or_default().to_string();
        let mut state = self.state();
        let is_eligible = !state.is_leaving;
        let mut body = json!({"lastUpdated": now, "currentTime": now, "healthy": is_healthy});
        let (status, answers) = match path {
            // Load balancers ask here: a node that leaves gets no new connections.
            "/healthz" => {
                body["nodeEligible"] = is_eligible.into();
                (verdict(is_healthy && is_eligible), &mut state.metrics.healthz)
            }
            "/livez" => (verdict(is_healthy), &mut state.metrics.livez),
            _ => return answer(StatusCode::NOT_FOUND, "text/plain", "available paths: /healthz and /livez\n".into()),
        };
        *answers.entry(status.as_u16()).or_default() += 1;
        answer(status, "application/json", body.to_string())
    }

    fn metrics(&self, path: &str) -> Answer {
        match path {
            "/metrics" => {
                answer(StatusCode::OK, keelstone_metrics::CONTENT_TYPE, self.state().metrics.text(&self.requests))
            }
            "/healthz" => answer(StatusCode::OK, "text/plain", "ok".into()),
            "/proxyMode" => answer(StatusCode::OK, "text/plain", "nftables".into()),
            _ => answer(
                StatusCode::NOT_FOUND,
                "text/plain",
                "available paths: /metrics, /healthz and /proxyMode\n".into(),
            ),
        }
    }
}
