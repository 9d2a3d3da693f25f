use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_env::Env;
use tokio::time::Instant;

use crate::{constants::RESTART_CALM_S, Metrics};

/// How the leading parts of a process fare, for its health checks and metrics. Cheap to clone; clones are the same.
#[derive(Clone)]
pub struct Parts {
    env: Env,
    by_name: Arc<Mutex<BTreeMap<String, Part>>>,
    metrics: Metrics,
}

#[derive(Clone, Default)]
struct Part {
    restarts: u64,
    failed: Option<(Instant, String)>,
}

impl Parts {
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), by_name: Arc::default(), metrics: Metrics::default() }
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Part>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The part is there, and has not failed yet.
    pub(crate) fn begun(&self, name: &str) {
        self.metrics.leading.with_label_values(&[name]).set(0);
        self.lock().entry(name.to_owned()).or_default();
    }

    pub(crate) fn failed(&self, name: &str, why: String) {
        let mut parts = self.lock();
        let part = parts.entry(name.to_owned()).or_default();
        part.restarts = part.restarts.saturating_add(1);
        part.failed = Some((self.env.now(), why));
    }

    /// How often each part has begun anew because it had failed.
    pub fn restarts(&self) -> Vec<(String, u64)> {
        self.lock().iter().map(|(name, part)| (name.clone(), part.restarts)).collect()
    }

    /// The restarts and the metrics of the parts, in Prometheus' text format.
    pub fn render(&self) -> String {
        let name = "keelstone_part_restarts_total";
        let lines = self.restarts().into_iter().map(|(part, restarts)| format!("{name}{{part={part:?}}} {restarts}\n"));
        format!("# TYPE {name} counter\n{}{}", lines.collect::<String>(), self.metrics.render())
    }

    /// Why a part failed last, if that was in the last [`RESTART_CALM_S`].
    pub fn failure(&self, name: &str) -> Option<String> {
        let parts = self.lock();
        let (at, why) = parts.get(name)?.failed.as_ref()?;
        let calm = self.env.now().duration_since(*at) >= Duration::from_secs(RESTART_CALM_S);
        (!calm).then(|| why.clone())
    }
}
