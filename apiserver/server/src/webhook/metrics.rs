//! The metrics of calls of admission webhooks, under upstream's names.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use keelstone_metrics::{Histogram, Scrape};

use crate::constants::WEBHOOK_ROWS_MAX;

/// Upper bounds in seconds of the calls' durations.
const BUCKETS_S: [f64; 8] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0];

/// One call of one webhook.
#[derive(Clone, Debug)]
pub struct Call<'a> {
    pub name: &'a str,
    pub mutates: bool,
    pub operation: &'a str,
    pub took: Duration,
    pub outcome: Outcome,
}

/// The outcome of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Allowed,
    /// The webhook refused it, with this code.
    Refused(u16),
    /// The webhook could not be asked, and without it no request goes on.
    Failed,
    /// The webhook could not be asked, and the request went on.
    FailedOpen,
}

type Labels = Vec<(&'static str, String)>;

#[derive(Default)]
struct Inner {
    requests: BTreeMap<Labels, u64>,
    rejections: BTreeMap<Labels, u64>,
    failed_open: BTreeMap<Labels, u64>,
    durations: BTreeMap<Labels, Histogram>,
}

#[derive(Default)]
pub struct Metrics(Mutex<Inner>);

impl Metrics {
    /// Counts a call. Webhooks that come after too many others are not counted, or the rows of removed webhooks would
    /// fill the memory.
    pub fn record(&self, call: &Call<'_>) {
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Call { name, operation, outcome, .. } = call;
        let step = if call.mutates { "admit" } else { "validating" };
        let (code, error) = match outcome {
            Outcome::Allowed => (200, None),
            Outcome::Refused(code) => ((*code).min(600), Some("no_error")),
            Outcome::Failed => (500, Some("calling_webhook_error")),
            Outcome::FailedOpen => (500, None),
        };
        let (code, rejected) = (code.to_string(), error.is_some().to_string());
        let own = [("name", *name), ("type", step), ("operation", *operation)];
        let of_durations = labels(&own, &[("rejected", &rejected)]);
        if inner.durations.len() >= WEBHOOK_ROWS_MAX && !inner.durations.contains_key(&of_durations) {
            return;
        }
        inner.durations.entry(of_durations).or_insert_with(|| Histogram::new(&BUCKETS_S)).observe(call.took);
        *inner.requests.entry(labels(&own, &[("code", &code), ("rejected", &rejected)])).or_default() += 1;
        if let Some(error) = error {
            *inner.rejections.entry(labels(&own, &[("error_type", error), ("rejection_code", &code)])).or_default() +=
                1;
        }
        if *outcome == Outcome::FailedOpen {
            *inner.failed_open.entry(labels(&own[..2], &[])).or_default() += 1;
        }
    }

    pub fn collect(&self, scrape: &mut Scrape) {
        let inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (name, help, counts) in [
            ("apiserver_admission_webhook_request_total", "Calls of webhooks.", &inner.requests),
            ("apiserver_admission_webhook_rejection_count", "Calls that refused a request.", &inner.rejections),
            ("apiserver_admission_webhook_fail_open_count", "Failed calls that were ignored.", &inner.failed_open),
        ] {
            counts.iter().for_each(|(labels, count)| scrape.counter(name, help).sample(&pairs(labels), *count));
        }
        for (labels, histogram) in &inner.durations {
            let name = "apiserver_admission_webhook_admission_duration_seconds";
            scrape.histogram(name, "How long calls of webhooks took.").sample(&pairs(labels), histogram);
        }
    }
}

fn labels(own: &[(&'static str, &str)], more: &[(&'static str, &str)]) -> Labels {
    own.iter().chain(more).map(|&(name, value)| (name, value.to_owned())).collect()
}

fn pairs(labels: &Labels) -> Vec<(&str, &str)> {
    labels.iter().map(|(name, value)| (*name, value.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(name: &str, outcome: Outcome) -> Call<'_> {
        Call { name, mutates: false, operation: "CREATE", took: Duration::from_millis(50), outcome }
    }

    #[test]
    fn dashboards_find_what_they_look_for() {
        let metrics = Metrics::default();
        for outcome in [Outcome::Allowed, Outcome::Refused(403), Outcome::Failed, Outcome::FailedOpen] {
            metrics.record(&call("w.example.com", outcome));
        }
        let mut scrape = Scrape::default();
        metrics.collect(&mut scrape);
        let text = scrape.finish();
        let own = "name=\"w.example.com\",type=\"validating\",operation=\"CREATE\"";
        for wanted in [
            format!("webhook_request_total{{{own},code=\"200\",rejected=\"false\"}} 1"),
            format!("webhook_request_total{{{own},code=\"403\",rejected=\"true\"}} 1"),
            format!("webhook_rejection_count{{{own},error_type=\"no_error\",rejection_code=\"403\"}} 1"),
            format!("webhook_rejection_count{{{own},error_type=\"calling_webhook_error\",rejection_code=\"500\"}} 1"),
            "webhook_fail_open_count{name=\"w.example.com\",type=\"validating\"} 1".into(),
            format!("webhook_admission_duration_seconds_bucket{{{own},rejected=\"false\",le=\"0.1\"}} 2"),
            format!("webhook_admission_duration_seconds_bucket{{{own},rejected=\"true\",le=\"0.025\"}} 0"),
        ] {
            assert!(text.contains(&format!("\napiserver_admission_{wanted}\n")), "{wanted}\n{text}");
        }
    }

    #[test]
    fn rows_are_bounded() {
        let metrics = Metrics::default();
        (0..=WEBHOOK_ROWS_MAX).for_each(|number| metrics.record(&call(&number.to_string(), Outcome::Allowed)));
        metrics.record(&call("0", Outcome::Allowed));
        assert_eq!(metrics.0.lock().unwrap().durations.len(), WEBHOOK_ROWS_MAX);
    }
}
