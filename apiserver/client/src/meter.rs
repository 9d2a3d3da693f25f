//! The requests of a client, under the names of client-go's metrics.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use http::{Method, StatusCode};
use keelstone_metrics::{Histograms, Scrape};

const BUCKETS_S: [f64; 12] = [0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// The clients of one process share a meter: see [`crate::Client::metered`].
pub struct RequestMeter {
    /// By method and status; without a status there was no answer.
    counts: Mutex<BTreeMap<(&'static str, Option<StatusCode>), u64>>,
    durations: Histograms<1>,
    dropped_events: AtomicU64,
}

impl Default for RequestMeter {
    fn default() -> Self {
        Self {
            counts: Mutex::default(),
            durations: Histograms::new(["verb"], &BUCKETS_S),
            dropped_events: AtomicU64::new(0),
        }
    }
}

impl RequestMeter {
    pub(crate) fn record(&self, method: &Method, status: Option<StatusCode>, took: Duration) {
        let method = METHODS.into_iter().find(|name| *name == method.as_str()).unwrap_or("other");
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner).entry((method, status)).or_default() += 1;
        self.durations.observe([method], took);
    }

    pub(crate) fn record_dropped_event(&self) {
        self.dropped_events.fetch_add(1, Ordering::Relaxed);
    }

    pub fn collect(&self, scrape: &mut Scrape) {
        let requests = scrape.counter("rest_client_requests_total", "Requests to the API by their status code.");
        for ((method, status), count) in self.counts.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let code = status.as_ref().map_or("<error>", StatusCode::as_str);
            requests.sample(&[("code", code), ("method", method)], *count);
        }
        let help = "Time until the response headers arrived.";
        self.durations.add_to(scrape.histogram("rest_client_request_duration_seconds", help));
        let help = "Events that were not written, because too many were waiting or the API did not answer.";
        scrape.counter("keelstone_events_dropped_total", help).sample(&[], self.dropped_events.load(Ordering::Relaxed));
    }
}
