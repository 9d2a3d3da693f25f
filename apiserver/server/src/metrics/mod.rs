//! `/metrics`, and the counters of requests.

mod native;
mod protobuf;

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use http::{HeaderValue, Response, StatusCode};
use keelstone_machinery::ResourceInfo;
use keelstone_metrics::{Histogram, Scrape};

use self::native::NativeBuckets;
use crate::{body::Body, negotiate, request_info::RequestInfo, respond, state::State};

const DURATIONS: &str = "apiserver_request_duration_seconds";
const PROTOBUF: &str = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

/// Upper bounds in seconds of the request duration histogram.
const BUCKETS_S: [f64; 10] = [0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.8, 2.0, 5.0, 10.0];

/// The verbs that are counted by their names.
const VERBS: [&str; 12] = [
    "GET",
    "LIST",
    "WATCH",
    "CREATE",
    "UPDATE",
    "PATCH",
    "DELETE",
    "DELETECOLLECTION",
    "HEAD",
    "OPTIONS",
    "POST",
    "PUT",
];
/// The label value that stands for every verb and subresource that is not served.
const OTHER: &str = "other";

/// The labels that a request is counted under. They hold no text of a client, or clients could make rows without end:
/// each new text makes a row that stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labels {
    verb: &'static str,
    group: &'static str,
    version: &'static str,
    resource: &'static str,
    subresource: &'static str,
}

#[derive(Default)]
struct Inner {
    requests: BTreeMap<(Labels, u16), u64>,
    durations: BTreeMap<Labels, (Histogram, NativeBuckets)>,
    stale_tokens: u64,
}

/// Counters under the names that operators' dashboards use.
#[derive(Default)]
pub struct Metrics(Mutex<Inner>);

impl Metrics {
    /// Counts a finished request; `duration` is `None` for watches, whose duration says nothing.
    pub fn record(&self, labels: Labels, code: u16, duration: Option<Duration>) {
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(duration) = duration {
            let new = || (Histogram::new(&BUCKETS_S), NativeBuckets::default());
            let (classic, native) = inner.durations.entry(labels).or_insert_with(new);
            classic.observe(duration);
            native.observe(duration);
        }
        *inner.requests.entry((labels, code)).or_default() += 1;
    }

    /// Counts a request with a pod's token that is good only because it was extended.
    pub fn record_stale_token(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).stale_tokens += 1;
    }

    /// Returns the native buckets of the durations. They are of the same moment, so that they add up to the counts.
    fn collect(&self, scrape: &mut Scrape) -> Vec<NativeBuckets> {
        let inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let requests = scrape.counter("apiserver_request_total", "Requests by their status code.");
        for ((labels, code), count) in &inner.requests {
            requests.sample(&[&labels.pairs()[..], &[("code", &code.to_string())]].concat(), *count);
        }
        let durations = scrape.histogram(DURATIONS, "How long requests took, without watches.");
        inner.durations.iter().for_each(|(labels, (histogram, _))| durations.sample(&labels.pairs(), histogram));
        let stale =
            scrape.counter("serviceaccount_stale_tokens_total", "Requests of pods with a token past its warnafter.");
        stale.sample(&[], inner.stale_tokens);
        inner.durations.values().map(|(_, native)| native.clone()).collect()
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
    let build = state.config.build.labels();
    let build: Vec<_> = build.iter().map(|(name, value)| (*name, value.as_str())).collect();
    scrape.gauge("kubernetes_build_info", "The version and the commit, in the labels.").sample(&build, 1.0);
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

impl Labels {
    /// `served` is the resource that the request is about, if it is one that is served.
    pub fn new(info: &RequestInfo, served: Option<&'static ResourceInfo>) -> Self {
        let verb = VERBS.into_iter().find(|verb| verb.eq_ignore_ascii_case(&info.verb)).unwrap_or(OTHER);
        let subresource = |resource: &'static ResourceInfo| match info.subresource.as_str() {
            "" => "",
            name => resource.subresource(name).map_or(OTHER, |served| served.name),
        };
        Self {
            verb,
            group: served.map_or("", |r| r.group),
            version: served.map_or("", |r| r.version),
            resource: served.map_or("", |r| r.plural),
            subresource: served.map_or("", subresource),
        }
    }

    fn pairs(&self) -> [(&str, &str); 5] {
        let Self { verb, group, version, resource, subresource } = *self;
        [("verb", verb), ("group", group), ("version", version), ("resource", resource), ("subresource", subresource)]
    }
}
