//! The outcomes of the requests of each schema, under the names of Kubernetes' metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use keelstone_metrics::Scrape;

use super::Flow;

/// Why a request is refused.
#[derive(Clone, Copy, Debug)]
pub enum Refusal {
    QueueFull,
    ConcurrencyLimit,
    TimeOut,
}

/// The reasons in the order of [`Refusal`].
const REASONS: [&str; 3] = ["queue-full", "concurrency-limit", "time-out"];

/// The requests of one schema in one level.
#[derive(Default)]
pub struct Counter {
    waiting: AtomicU64,
    executing: AtomicU64,
    seats: AtomicU64,
    dispatched: AtomicU64,
    refused: [AtomicU64; REASONS.len()],
}

impl Counter {
    pub fn wait(&self) {
        self.waiting.fetch_add(1, Relaxed);
    }

    pub fn wait_no_longer(&self) {
        self.waiting.fetch_sub(1, Relaxed);
    }

    pub fn begin(&self, seats: usize) {
        self.dispatched.fetch_add(1, Relaxed);
        self.executing.fetch_add(1, Relaxed);
        self.seats.fetch_add(seats as u64, Relaxed);
    }

    pub fn end(&self, seats: usize) {
        self.executing.fetch_sub(1, Relaxed);
        self.seats.fetch_sub(seats as u64, Relaxed);
    }

    pub fn refuse(&self, why: Refusal) {
        self.refused[why as usize].fetch_add(1, Relaxed);
    }
}

/// Requests that are worked on, by whether they only read.
#[derive(Default)]
pub struct InFlight {
    reading: AtomicU64,
    mutating: AtomicU64,
}

impl InFlight {
    fn kind(&self, reads: bool) -> &AtomicU64 {
        if reads { &self.reading } else { &self.mutating }
    }

    pub fn begin(&self, reads: bool) {
        self.kind(reads).fetch_add(1, Relaxed);
    }

    pub fn end(&self, reads: bool) {
        self.kind(reads).fetch_sub(1, Relaxed);
    }
}

impl Flow {
    /// Adds the metrics of the levels and schemas.
    pub fn collect(&self, scrape: &mut Scrape) {
        let in_flight = scrape.gauge("apiserver_current_inflight_requests", "Requests that are executing.");
        in_flight.sample(&[("request_kind", "readOnly")], &self.in_flight.reading);
        in_flight.sample(&[("request_kind", "mutating")], &self.in_flight.mutating);
        let table = self.table();
        for schema in &table.schemas {
            let counter = &schema.counter;
            let labels = [("flow_schema", schema.name.as_str()), ("priority_level", &schema.level.name)];
            let dispatched =
                scrape.counter("apiserver_flowcontrol_dispatched_requests_total", "Requests that were dispatched.");
            dispatched.sample(&labels, &counter.dispatched);
            for (name, help, count) in [
                ("apiserver_flowcontrol_current_inqueue_requests", "Requests that wait for seats.", &counter.waiting),
                ("apiserver_flowcontrol_current_executing_requests", "Requests that hold seats.", &counter.executing),
                ("apiserver_flowcontrol_current_executing_seats", "Seats that are held.", &counter.seats),
            ] {
                scrape.gauge(name, help).sample(&labels, count);
            }
            let rejected =
                scrape.counter("apiserver_flowcontrol_rejected_requests_total", "Requests that were rejected.");
            for (reason, count) in REASONS.into_iter().zip(&counter.refused) {
                rejected.sample(&[labels[0], labels[1], ("reason", reason)], count);
            }
        }
        for level in &table.levels {
            for (name, help, seats) in [
                ("apiserver_flowcontrol_nominal_limit_seats", "The level's share of the seats.", level.own),
                ("apiserver_flowcontrol_lower_limit_seats", "The seats that the level does not lend.", level.kept),
            ] {
                scrape.gauge(name, help).sample(&[("priority_level", &level.name)], seats);
            }
        }
    }
}
