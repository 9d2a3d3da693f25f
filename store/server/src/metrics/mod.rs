//! The metrics of a member, under the names that etcd's dashboards and alerts ask for.

pub(crate) mod scrape;

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use keelstone_metrics::{Histogram, Scrape};
use tokio::sync::watch;
use tonic::Code;

use crate::{
    constants::DURATION_BUCKETS_S, health_checks::HealthChecks, listeners::method::Method, members::slowness::Slowness,
    metered::Meters,
};

/// Codes of gRPC, `Ok` to `Unauthenticated`.
const CODES: usize = 17;

/// Counters of one gRPC method.
#[derive(Debug)]
struct MethodMetrics {
    started: AtomicU64,
    handled: [AtomicU64; CODES],
    succeeded: Histogram,
    failed: Histogram,
}

impl MethodMetrics {
    fn new() -> Self {
        let (succeeded, failed) = (Histogram::new(&DURATION_BUCKETS_S), Histogram::new(&DURATION_BUCKETS_S));
        Self { started: AtomicU64::new(0), handled: Default::default(), succeeded, failed }
    }

    /// The durations by the value of the label `success`.
    fn by_success(&self) -> [(&'static str, &Histogram); 2] {
        [("true", &self.succeeded), ("false", &self.failed)]
    }
}

/// The metrics that this member counts itself; gauges of Raft and of the state machine are read when asked for.
#[derive(Debug)]
pub(crate) struct Metrics {
    methods: Vec<MethodMetrics>,
    pub proposals_pending: AtomicI64,
    pub proposals_failed: AtomicU64,
    pub proposals_ended: AtomicU64,
    pub proposals_us: AtomicU64,
    pub leader_changes_seen: AtomicU64,
    pub read_indexes_failed: AtomicU64,
    pub heartbeats_failed: AtomicU64,
    pub watch_streams: AtomicI64,
    pub watchers: AtomicI64,
    pub watch_events_sent: AtomicU64,
    pub leases_renewed: AtomicU64,
    pub health_successes: AtomicU64,
    pub health_failures: AtomicU64,
    pub checks: HealthChecks,
    pub meters: Arc<Meters>,
    pub slowness: watch::Sender<Slowness>,
}

impl Metrics {
    pub fn new(meters: Arc<Meters>) -> Self {
        Self {
            methods: Method::ALL.iter().map(|_| MethodMetrics::new()).collect(),
            proposals_pending: AtomicI64::new(0),
            proposals_failed: AtomicU64::new(0),
            proposals_ended: AtomicU64::new(0),
            proposals_us: AtomicU64::new(0),
            leader_changes_seen: AtomicU64::new(0),
            read_indexes_failed: AtomicU64::new(0),
            heartbeats_failed: AtomicU64::new(0),
            watch_streams: AtomicI64::new(0),
            watchers: AtomicI64::new(0),
            watch_events_sent: AtomicU64::new(0),
            leases_renewed: AtomicU64::new(0),
            health_successes: AtomicU64::new(0),
            health_failures: AtomicU64::new(0),
            checks: HealthChecks::default(),
            meters,
            slowness: watch::Sender::default(),
        }
    }

    pub fn started(&self, method: Method) {
        self.methods[method as usize].started.fetch_add(1, Relaxed);
    }

    pub fn handled(&self, method: Method, code: Code, took: Duration) {
        let counters = &self.methods[method as usize];
        counters.handled[code as usize % CODES].fetch_add(1, Relaxed);
        if code == Code::Ok { &counters.succeeded } else { &counters.failed }.observe(took);
    }

    /// Adds the metrics of each method, under the names of the usual gRPC interceptors and of etcd.
    fn collect_methods(&self, scrape: &mut Scrape) {
        for (method, counters) in Method::ALL.iter().zip(&self.methods) {
            let labels = method.labels();
            scrape
                .counter("grpc_server_started_total", "Total number of RPCs started on the server.")
                .sample(&labels, &counters.started);
            let handled = scrape.counter("grpc_server_handled_total", "Total number of RPCs completed, by code.");
            for (code, count) in (0..).map(Code::from_i32).zip(&counters.handled) {
                if count.load(Relaxed) > 0 || code == Code::Ok {
                    handled.sample(&[&[("grpc_code", code_name(code))], &labels[..]].concat(), count);
                }
            }
            if method.is_unary() {
                let durations = scrape
                    .histogram("grpc_server_handling_seconds", "Response latency of RPCs that the server handled.");
                durations.sample(&labels, (&counters.succeeded, &counters.failed));
            }
        }
        let ranges = scrape.histogram("etcd_server_range_duration_seconds", "How long ranges took.");
        for (success, durations) in self.methods[Method::Range as usize].by_success() {
            ranges.sample(&[("success", success)], durations);
        }
        let requests = scrape.histogram("etcd_server_request_duration_seconds", "How long requests took.");
        for method in [
            Method::Range,
            Method::Put,
            Method::DeleteRange,
            Method::Txn,
            Method::Compact,
            Method::LeaseGrant,
            Method::LeaseRevoke,
        ] {
            for (success, durations) in self.methods[method as usize].by_success() {
                requests.sample(&[("success", success), ("type", method.request_type())], durations);
            }
        }
    }

    /// Calls of a method that were started.
    pub fn started_total(&self, method: Method) -> u64 {
        self.methods[method as usize].started.load(Relaxed)
    }

    /// Calls of a method that succeeded.
    pub fn succeeded_total(&self, method: Method) -> u64 {
        self.methods[method as usize].handled[Code::Ok as usize].load(Relaxed)
    }
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "Canceled",
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counted_calls_are_written_with_their_code_and_duration() {
        let metrics = Metrics::new(Arc::default());
        metrics.started(Method::Put);
        metrics.handled(Method::Put, Code::InvalidArgument, Duration::from_millis(3));
        let mut scrape = Scrape::default();
        metrics.collect_methods(&mut scrape);
        let text = scrape.finish();
        let labels = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        assert!(text.contains(&format!("grpc_server_started_total{{{labels}}} 1\n")), "{text}");
        assert!(text.contains(&format!("grpc_server_handled_total{{grpc_code=\"InvalidArgument\",{labels}}} 1\n")));
        assert!(text.contains(&format!("grpc_server_handling_seconds_bucket{{{labels},le=\"0.002\"}} 0\n")));
        assert!(text.contains(&format!("grpc_server_handling_seconds_bucket{{{labels},le=\"0.004\"}} 1\n")));
    }
}
