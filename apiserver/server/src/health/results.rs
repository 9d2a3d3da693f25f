//! `/metrics/slis`: what the health checks have answered.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use keelstone_metrics::Scrape;

use super::Outcome;

#[derive(Default)]
struct Counts {
    successes: u64,
    errors: u64,
    has_passed_last: bool,
}

/// The results of health checks, by check and endpoint. These are the server's own names, so they are few.
#[derive(Default)]
pub struct Results(Mutex<BTreeMap<(&'static str, &'static str), Counts>>);

impl Results {
    pub(super) fn record<'a>(&self, endpoint: &'static str, outcomes: impl Iterator<Item = &'a Outcome>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (name, outcome) in outcomes {
            let counts = all.entry((name, endpoint)).or_default();
            counts.has_passed_last = outcome.is_ok();
            *(if outcome.is_ok() { &mut counts.successes } else { &mut counts.errors }) += 1;
        }
    }

    /// The text of `/metrics/slis`.
    pub fn render(&self, started_unix_s: i64) -> String {
        let mut scrape = Scrape::default();
        scrape.gauge("process_start_time_seconds", "Start time since 1970.").value(started_unix_s);
        for (&(name, endpoint), counts) in &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            let last = scrape.gauge("kubernetes_healthcheck", "1 if the last health check passed.");
            last.sample(&[("name", name), ("type", endpoint)], counts.has_passed_last);
            let total = scrape.counter("kubernetes_healthchecks_total", "Health checks by result.");
            for (status, count) in [("error", counts.errors), ("success", counts.successes)] {
                total.sample(&[("name", name), ("status", status), ("type", endpoint)], count);
            }
        }
        scrape.finish()
    }
}
