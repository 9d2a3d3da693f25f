//! The outcomes of the requests of each schema, under the names of Kubernetes' metrics.

use std::{
    fmt::Write,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use super::schemas::Schema;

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
        if reads {
            &self.reading
        } else {
            &self.mutating
        }
    }

    pub fn begin(&self, reads: bool) {
        self.kind(reads).fetch_add(1, Relaxed);
    }

    pub fn end(&self, reads: bool) {
        self.kind(reads).fetch_sub(1, Relaxed);
    }

    /// Reading, mutating.
    pub fn now(&self) -> (u64, u64) {
        (self.reading.load(Relaxed), self.mutating.load(Relaxed))
    }
}

/// Adds the metrics of these schemas, in Prometheus' text form.
pub fn render<'s>(schemas: impl Iterator<Item = &'s Schema> + Clone, out: &mut String) {
    let mut family = |name: &str, kind: &str, value: fn(&Counter) -> &AtomicU64| {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "# TYPE apiserver_flowcontrol_{name} {kind}");
        for schema in schemas.clone() {
            let value = value(&schema.counter).load(Relaxed);
            let _ = writeln!(out, "apiserver_flowcontrol_{name}{{{}}} {value}", schema.labels());
        }
    };
    family("dispatched_requests_total", "counter", |counter| &counter.dispatched);
    family("current_inqueue_requests", "gauge", |counter| &counter.waiting);
    family("current_executing_requests", "gauge", |counter| &counter.executing);
    family("current_executing_seats", "gauge", |counter| &counter.seats);
    let name = "apiserver_flowcontrol_rejected_requests_total";
    let _ = writeln!(out, "# TYPE {name} counter");
    for schema in schemas {
        for (reason, count) in REASONS.iter().zip(&schema.counter.refused) {
            let _ = writeln!(out, "{name}{{{},reason={reason:?}}} {}", schema.labels(), count.load(Relaxed));
        }
    }
}
