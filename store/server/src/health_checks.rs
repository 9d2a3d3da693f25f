//! The results of the checks of `/livez` and `/readyz`.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use keelstone_metrics::Scrape;

/// By probe and name of the check; there are only a few.
#[derive(Debug, Default)]
pub(crate) struct HealthChecks(Mutex<BTreeMap<(&'static str, &'static str), Results>>);

#[derive(Clone, Copy, Debug, Default)]
struct Results {
    last: bool,
    successes: u64,
    errors: u64,
}

impl HealthChecks {
    pub fn note(&self, probe: &'static str, check: &'static str, success: bool) {
        let mut checks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let results = checks.entry((probe, check)).or_default();
        results.last = success;
        *(if success { &mut results.successes } else { &mut results.errors }) += 1;
    }

    pub fn collect(&self, scrape: &mut Scrape) {
        let checks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let last = scrape.gauge("etcd_server_healthcheck", "Whether each health check succeeded last.");
        for ((probe, check), results) in &*checks {
            last.sample(&[("name", check), ("type", probe)], results.last);
        }
        let total = scrape.counter("etcd_server_healthchecks_total", "Health checks, by result.");
        for ((probe, check), results) in &*checks {
            for (status, count) in [("success", results.successes), ("error", results.errors)] {
                total.sample(&[("name", check), ("status", status), ("type", probe)], count);
            }
        }
    }
}
