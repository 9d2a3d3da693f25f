use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use keelstone_machinery::ResourceInfo;
use keelstone_metrics::{Histogram, Scrape};

use crate::{request_info::RequestInfo, state::State};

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
    durations: BTreeMap<Labels, Histogram>,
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
            inner.durations.entry(labels).or_insert_with(|| Histogram::new(&BUCKETS_S)).observe(duration);
        }
        *inner.requests.entry((labels, code)).or_default() += 1;
    }

    /// Counts a request with a pod's token that is good only because it was extended.
    pub fn record_stale_token(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).stale_tokens += 1;
    }

    fn collect(&self, scrape: &mut Scrape) {
        let inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let requests = scrape.counter("apiserver_request_total", "Requests by their status code.");
        for ((labels, code), count) in &inner.requests {
            requests.sample(&[&labels.pairs()[..], &[("code", &code.to_string())]].concat(), *count);
        }
        let durations =
            scrape.histogram("apiserver_request_duration_seconds", "How long requests took, without watches.");
        inner.durations.iter().for_each(|(labels, histogram)| durations.sample(&labels.pairs(), histogram));
        let stale =
            scrape.counter("serviceaccount_stale_tokens_total", "Requests of pods with a token past its warnafter.");
        stale.sample(&[], inner.stale_tokens);
    }
}

/// The text of `/metrics`.
pub fn render(state: &State) -> String {
    let mut scrape = Scrape::default();
    let build = state.config.build.labels();
    let build: Vec<_> = build.iter().map(|(name, value)| (*name, value.as_str())).collect();
    scrape.gauge("kubernetes_build_info", "The version and the commit, in the labels.").sample(&build, 1.0);
    state.metrics.collect(&mut scrape);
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
    reporters.iter().fold(text, |text, metrics| text + &metrics())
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
