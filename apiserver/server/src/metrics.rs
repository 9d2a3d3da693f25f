use std::{
    collections::BTreeMap,
    fmt::Write,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use keelstone_machinery::ResourceInfo;
use keelstone_storage::CacheHealth;

use crate::{flow::Flow, request_info::RequestInfo};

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

#[derive(Clone, Debug, Default)]
struct Histogram {
    buckets: [u64; BUCKETS_S.len()],
    count: u64,
    sum_s: f64,
}

#[derive(Default)]
struct Inner {
    requests: BTreeMap<(Labels, u16), u64>,
    durations: BTreeMap<Labels, Histogram>,
}

/// Counters under the names that operators' dashboards use.
#[derive(Default)]
pub struct Metrics(Mutex<Inner>);

impl Metrics {
    /// Counts a finished request; `duration` is `None` for watches, whose duration says nothing.
    pub fn record(&self, labels: Labels, code: u16, duration: Option<Duration>) {
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(duration) = duration {
            let seconds = duration.as_secs_f64();
            let histogram = inner.durations.entry(labels).or_default();
            histogram.count += 1;
            histogram.sum_s += seconds;
            for (bucket, bound) in histogram.buckets.iter_mut().zip(BUCKETS_S) {
                *bucket += u64::from(seconds <= bound);
            }
        }
        *inner.requests.entry((labels, code)).or_default() += 1;
    }

    /// The Prometheus text form, with the metrics of `flow`.
    pub fn render(&self, flow: &Flow) -> String {
        let inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut out = String::new();
        // Writing to a String cannot fail.
        let _ = writeln!(out, "# TYPE apiserver_request_total counter");
        for ((labels, code), count) in &inner.requests {
            let _ = writeln!(out, "apiserver_request_total{{{},code=\"{code}\"}} {count}", labels.render());
        }
        let name = "apiserver_request_duration_seconds";
        let _ = writeln!(out, "# TYPE {name} histogram");
        for (labels, histogram) in &inner.durations {
            let labels = labels.render();
            for (count, bound) in histogram.buckets.iter().zip(BUCKETS_S) {
                let _ = writeln!(out, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}");
            }
            let _ = writeln!(out, "{name}_bucket{{{labels},le=\"+Inf\"}} {}", histogram.count);
            let _ = writeln!(out, "{name}_sum{{{labels}}} {}", histogram.sum_s);
            let _ = writeln!(out, "{name}_count{{{labels}}} {}", histogram.count);
        }
        let name = "apiserver_current_inflight_requests";
        let _ = writeln!(out, "# TYPE {name} gauge");
        let (reading, mutating) = flow.in_flight();
        let _ = writeln!(out, "{name}{{request_kind=\"readOnly\"}} {reading}");
        let _ = writeln!(out, "{name}{{request_kind=\"mutating\"}} {mutating}");
        flow.render(&mut out);
        out
    }
}

/// Writes the gauges of stored objects that need an operator.
pub fn render_stored(caches: &[CacheHealth], out: &mut String) {
    let mut gauge = |name: &str, value: fn(&CacheHealth) -> Option<usize>| {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "# TYPE {name} gauge");
        for (resource, count) in caches.iter().filter_map(|cache| Some((&cache.resource, value(cache)?))) {
            let _ = writeln!(out, "{name}{{group={:?},resource={:?}}} {count}", resource.group, resource.resource);
        }
    };
    gauge("keelstone_storage_unreadable_objects", |cache| Some(cache.unreadable_objects));
    gauge("keelstone_storage_objects_to_encrypt", |cache| cache.objects_to_encrypt);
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

    fn render(&self) -> String {
        format!(
            "verb={:?},group={:?},version={:?},resource={:?},subresource={:?}",
            self.verb, self.group, self.version, self.resource, self.subresource
        )
    }
}
