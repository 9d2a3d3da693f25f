//! `/metrics`, and the counters of requests.

mod labels;
mod native;
mod protobuf;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use http::{HeaderValue, Response, StatusCode};
use keelstone_metrics::{Histogram, Scrape};
use keelstone_storage::{Phase, Spent};

pub use self::labels::Labels;
use self::native::NativeBuckets;
use crate::{body::Body, negotiate, respond, state::State};

const DURATIONS: &str = "apiserver_request_duration_seconds";
const PROTOBUF: &str = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

/// kube-apiserver's buckets. The error budgets of its alerts select single ones, and have none of the first two.
const BUCKETS_S: [f64; 23] = [
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0,
    45.0, 60.0,
];
/// From half an hour to a year.
const CERTIFICATE_BUCKETS_S: [f64; 14] = [
    0.0,
    1_800.0,
    3_600.0,
    7_200.0,
    21_600.0,
    43_200.0,
    86_400.0,
    172_800.0,
    345_600.0,
    604_800.0,
    2_592_000.0,
    7_776_000.0,
    15_552_000.0,
    31_104_000.0,
];

#[derive(Default)]
struct Inner {
    /// One entry has all that a request counts, as comparing labels costs more than counting. No key is a dry run's.
    requests: BTreeMap<Labels, Requests>,
    terminations: BTreeMap<(Labels, u16), u64>,
    stale_tokens: u64,
}

#[derive(Default)]
struct Requests {
    /// By whether they are dry runs, and their code.
    counts: BTreeMap<(bool, u16), u64>,
    durations: BTreeMap<bool, (Histogram, NativeBuckets)>,
    /// Without the time in queues and webhooks.
    own_durations: Option<Histogram>,
}

/// Counters under the names that operators' dashboards use.
pub struct Metrics {
    inner: Mutex<Inner>,
    client_certificates: Histogram,
}

impl Default for Metrics {
    fn default() -> Self {
        Self { inner: Mutex::default(), client_certificates: Histogram::new(&CERTIFICATE_BUCKETS_S) }
    }
}

impl Metrics {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a finished request; `duration` is `None` for watches, whose duration says nothing.
    pub fn record(&self, labels: Labels, code: u16, duration: Option<Duration>, spent: Spent) {
        let mut inner = self.lock();
        let requests = inner.requests.entry(labels.without_dry_run()).or_default();
        if let Some(duration) = duration {
            let new = || (Histogram::new(&BUCKETS_S), NativeBuckets::default());
            let (classic, native) = requests.durations.entry(labels.is_dry_run).or_insert_with(new);
            classic.observe(duration);
            native.observe(duration);
            let own = requests.own_durations.get_or_insert_with(|| Histogram::new(&BUCKETS_S[2..]));
            own.observe(duration.saturating_sub(spent.on(Phase::Queue) + spent.on(Phase::Webhook)));
        }
        *requests.counts.entry((labels.is_dry_run, code)).or_default() += 1;
    }

    /// Counts a request that the server has ended to protect itself.
    pub fn record_termination(&self, labels: Labels, code: u16) {
        *self.lock().terminations.entry((labels.without_dry_run(), code)).or_default() += 1;
    }

    /// Counts a request with a client certificate that is valid for so much longer.
    pub fn record_client_certificate(&self, left_s: i64) {
        self.client_certificates.observe(Duration::from_secs(left_s.try_into().unwrap_or(0)));
    }

    /// Counts a request with a pod's token that is good only because it was extended.
    pub fn record_stale_token(&self) {
        self.lock().stale_tokens += 1;
    }

    /// Returns the native buckets of the durations. They are of the same moment, so that they add up to the counts.
    fn collect(&self, scrape: &mut Scrape) -> Vec<NativeBuckets> {
        let inner = self.lock();
        let requests = scrape.counter("apiserver_request_total", "Requests by their status code.");
        for (labels, counted) in &inner.requests {
            for ((is_dry_run, code), count) in &counted.counts {
                requests
                    .sample(&[&labels.with_dry_run(*is_dry_run)[..], &[("code", &code.to_string())]].concat(), *count);
            }
        }
        let durations = scrape.histogram(DURATIONS, "How long requests took, without watches.");
        let mut natives = Vec::new();
        for (labels, counted) in &inner.requests {
            for (is_dry_run, (classic, native)) in &counted.durations {
                durations.sample(&labels.with_dry_run(*is_dry_run), classic);
                natives.push(native.clone());
            }
        }
        let own = scrape.histogram(
            "apiserver_request_sli_duration_seconds",
            "How long requests took, excluding time in queues and webhooks.",
        );
        for (labels, counted) in &inner.requests {
            counted.own_durations.iter().for_each(|histogram| own.sample(&labels.pairs(), histogram));
        }
        let ended =
            scrape.counter("apiserver_request_terminations_total", "Requests terminated by a timeout or overload.");
        for ((labels, code), count) in &inner.terminations {
            ended.sample(&[&labels.pairs()[..], &[("code", &code.to_string())]].concat(), *count);
        }
        let help = "How much longer the client certificates of requests were valid.";
        scrape.histogram("apiserver_client_certificate_expiration_seconds", help).value(&self.client_certificates);
        let stale =
            scrape.counter("serviceaccount_stale_tokens_total", "Requests of pods with a token past its warnafter.");
        stale.sample(&[], inner.stale_tokens);
        natives
    }
}

/// The answer to `/metrics`: Prometheus' text, or its protobuf if the client wants that most.
pub fn answer(state: &State, accept: &str) -> Response<Body> {
    let (text, natives) = render(state);
    let is_protobuf = |clause: &negotiate::Clause| {
        clause.media_type == "application/vnd.google.protobuf"
            && clause.parameter("proto") == "io.prometheus.client.MetricFamily"
            && clause.parameter("encoding") == "delimited"
    };
    let clauses = negotiate::clauses(accept);
    let first = clauses.iter().find(|clause| is_protobuf(clause) || clause.media_type == "text/plain");
    if !first.is_some_and(is_protobuf) {
        return respond::text(StatusCode::OK, text);
    }
    // The other parts of a master report in text, so text is what all have in common.
    let mut families = protobuf::families(&text);
    let durations = families.iter_mut().filter(|family| family.name == DURATIONS).flat_map(|family| &mut family.metric);
    // The samples are in the order of their collection.
    for (metric, native) in durations.zip(&natives) {
        native.add_to(metric.histogram.get_or_insert_default());
    }
    respond::bytes(StatusCode::OK, HeaderValue::from_static(PROTOBUF), protobuf::encode(&families).into())
}

fn render(state: &State) -> (String, Vec<NativeBuckets>) {
    let mut scrape = Scrape::default();
    state.config.build.collect(&mut scrape);
    scrape.process();
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    scrape.gauge("keelstone_tasks", "Tasks of the process, without those of its store member.").value(tasks as u64);
    state.aggregation.collect(&mut scrape);
    let natives = state.metrics.collect(&mut scrape);
    state.flow.collect(&mut scrape);
    state.webhooks.collect(&mut scrape);
    state.audit.iter().for_each(|audit| audit.collect(&mut scrape));
    for cache in state.cacher.health() {
        let labels = [("group", cache.resource.group.as_str()), ("resource", &cache.resource.resource)];
        let unreadable = scrape.gauge("keelstone_storage_unreadable_objects", "Stored objects that cannot be decoded.");
        unreadable.sample(&labels, cache.unreadable_objects);
        let to_encrypt = scrape
            .gauge("keelstone_storage_objects_to_encrypt", "Stored objects that are not encrypted with the first key.");
        cache.objects_to_encrypt.into_iter().for_each(|count| to_encrypt.sample(&labels, count));
    }
    let text = scrape.finish() + &state.companions.get().map(|companions| companions.metrics()).unwrap_or_default();
    let reporters = state.reporters.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    (reporters.iter().fold(text, |text, metrics| text + &metrics()), natives)
}
