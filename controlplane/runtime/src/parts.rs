use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_client::RequestMeter;
use keelstone_env::Env;
use keelstone_metrics::Scrape;
use prometheus::IntCounter;
use tokio::time::Instant;

use crate::{Metrics, constants::RESTART_CALM_S};

/// How the leading parts of a process fare, for its health checks and metrics. Cheap to clone; clones are the same.
#[derive(Clone)]
pub struct Parts {
    env: Env,
    by_name: Arc<Mutex<BTreeMap<String, Part>>>,
    metrics: Metrics,
    requests: Arc<RequestMeter>,
}

struct Part {
    restarts: IntCounter,
    failed: Option<(Instant, String)>,
}

impl Parts {
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), by_name: Arc::default(), metrics: Metrics::default(), requests: Arc::default() }
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The meter for the parts' clients.
    pub fn requests(&self) -> &Arc<RequestMeter> {
        &self.requests
    }

    /// Whether this process holds the part's lease.
    pub fn leads(&self, name: &str) -> bool {
        self.metrics.leading.with_label_values(&[name]).get() > 0
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Part>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn part(&self, name: &str) -> Part {
        Part { restarts: self.metrics.restarts.with_label_values(&[name]), failed: None }
    }

    /// The part is there, and has not failed yet.
    pub(crate) fn begun(&self, name: &str) {
        self.metrics.leading.with_label_values(&[name]).set(0);
        self.lock().entry(name.to_owned()).or_insert_with(|| self.part(name));
    }

    pub(crate) fn failed(&self, name: &str, why: String) {
        let mut parts = self.lock();
        let part = parts.entry(name.to_owned()).or_insert_with(|| self.part(name));
        part.restarts.inc();
        part.failed = Some((self.env.now(), why));
    }

    /// How often each part has begun anew because it had failed.
    pub fn restarts(&self) -> Vec<(String, u64)> {
        self.lock().iter().map(|(name, part)| (name.clone(), part.restarts.get())).collect()
    }

    /// The restarts and the metrics of the parts, in Prometheus' text format.
    pub fn render(&self) -> String {
        let mut requests = Scrape::default();
        self.requests.collect(&mut requests);
        self.metrics.render() + &requests.finish()
    }

    /// Why a part failed last, if that was in the last [`RESTART_CALM_S`].
    pub fn failure(&self, name: &str) -> Option<String> {
        let parts = self.lock();
        let (at, why) = parts.get(name)?.failed.as_ref()?;
        let calm = self.env.now().duration_since(*at) >= Duration::from_secs(RESTART_CALM_S);
        (!calm).then(|| why.clone())
    }
}
