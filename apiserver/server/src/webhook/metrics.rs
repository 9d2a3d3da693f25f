//! The metrics of calls of admission webhooks, under upstream's names.

use std::{
    collections::BTreeMap,
    fmt::Write,
    sync::{Mutex, PoisonError},
    time::Duration,
};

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

#[derive(Default)]
struct Inner {
    /// Counters by their names and labels, as they are shown.
    counts: BTreeMap<(&'static str, String), u64>,
    durations: BTreeMap<String, ([u64; BUCKETS_S.len()], u64, f64)>,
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
        let own = format!("name={name:?},type=\"{step}\"");
        let (own, rejected) = (format!("{own},operation=\"{operation}\""), error.is_some());
        let of_durations = format!("{own},rejected=\"{rejected}\"");
        if inner.durations.len() >= WEBHOOK_ROWS_MAX && !inner.durations.contains_key(&of_durations) {
            return;
        }
        let mut count = |name, labels: String| *inner.counts.entry((name, labels)).or_default() += 1;
        count("webhook_request_total", format!("{own},code=\"{code}\",rejected=\"{rejected}\""));
        if let Some(error) = error {
            let labels = format!("{own},error_type=\"{error}\",rejection_code=\"{code}\"");
            count("webhook_rejection_count", labels);
        }
        if *outcome == Outcome::FailedOpen {
            count("webhook_fail_open_count", format!("name={name:?},type=\"{step}\""));
        }
        let seconds = call.took.as_secs_f64();
        let (buckets, number, sum) = inner.durations.entry(of_durations).or_default();
        for (bucket, bound) in buckets.iter_mut().zip(BUCKETS_S) {
            *bucket += u64::from(seconds <= bound);
        }
        (*number, *sum) = (*number + 1, *sum + seconds);
    }

    pub fn render(&self, out: &mut String) {
        let inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Writing to a String cannot fail.
        let mut last = "";
        for ((name, labels), count) in &inner.counts {
            if *name != last {
                let _ = writeln!(out, "# TYPE apiserver_admission_{name} counter");
                last = name;
            }
            let _ = writeln!(out, "apiserver_admission_{name}{{{labels}}} {count}");
        }
        let name = "apiserver_admission_webhook_admission_duration_seconds";
        if !inner.durations.is_empty() {
            let _ = writeln!(out, "# TYPE {name} histogram");
        }
        for (labels, (buckets, number, sum)) in &inner.durations {
            for (count, bound) in buckets.iter().zip(BUCKETS_S) {
                let _ = writeln!(out, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}");
            }
            let _ = writeln!(out, "{name}_bucket{{{labels},le=\"+Inf\"}} {number}");
            let _ = writeln!(out, "{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {number}");
        }
    }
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
        let mut text = String::new();
        metrics.render(&mut text);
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
