//! The metrics of `/metrics`, under the names that kube-proxy's dashboards ask for.

use std::{collections::BTreeMap, fmt::Write, time::Duration};

use crate::family::Family;

/// Milliseconds to ten seconds and more.
const WRITES_S: &[f64] =
    &[0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192, 16.384];
const PROGRAMMING_S: &[f64] =
    &[0.25, 0.5, 1.0, 2.0, 3.0, 4.0, 5.0, 7.0, 10.0, 15.0, 20.0, 30.0, 45.0, 60.0, 90.0, 120.0, 180.0, 300.0];

pub struct Histogram {
    bounds_s: &'static [f64],
    /// One more than bounds: what is longer than the last.
    counts: Vec<u64>,
    sum_s: f64,
}

impl Histogram {
    fn new(bounds_s: &'static [f64]) -> Self {
        Self { bounds_s, counts: vec![0; bounds_s.len() + 1], sum_s: 0.0 }
    }

    pub fn note(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        self.counts[self.bounds_s.partition_point(|bound| *bound < seconds)] += 1;
        self.sum_s += seconds;
    }

    fn write(&self, text: &mut String, name: &str, labels: &str) {
        let mut total = 0;
        let bounds = self.bounds_s.iter().map(ToString::to_string).chain(["+Inf".to_owned()]);
        for (count, bound) in self.counts.iter().zip(bounds) {
            total += count;
            let _ = writeln!(text, "{name}_bucket{{{labels},le=\"{bound}\"}} {total}");
        }
        let _ = writeln!(text, "{name}_sum{{{labels}}} {}\n{name}_count{{{labels}}} {total}", self.sum_s);
    }
}

/// The measurements of one family.
pub struct Measured {
    pub writes: Histogram,
    pub whole_writes: Histogram,
    pub partial_writes: Histogram,
    pub programming: Histogram,
    pub written_unix_s: f64,
    pub failures: u64,
    pub tidy_failures: u64,
    pub flows_deleted: u64,
}

impl Default for Measured {
    fn default() -> Self {
        Self {
            writes: Histogram::new(WRITES_S),
            whole_writes: Histogram::new(WRITES_S),
            partial_writes: Histogram::new(WRITES_S),
            programming: Histogram::new(PROGRAMMING_S),
            written_unix_s: 0.0,
            failures: 0,
            tidy_failures: 0,
            flows_deleted: 0,
        }
    }
}

#[derive(Default)]
pub struct Metrics {
    pub families: BTreeMap<Family, Measured>,
    pub queued_unix_s: f64,
    /// Changes of Services and of EndpointSlices, and how many of them wait.
    pub service_changes: u64,
    pub service_changes_pending: u64,
    pub endpoint_changes: u64,
    pub endpoint_changes_pending: u64,
    /// Answers of `/healthz` and `/livez` by status.
    pub healthz: BTreeMap<u16, u64>,
    pub livez: BTreeMap<u16, u64>,
}

type Read<T> = fn(&Measured) -> &T;

impl Metrics {
    /// All metrics in Prometheus' text form.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let histograms: [(&str, &str, Read<Histogram>); 4] = [
            ("sync_proxy_rules_duration_seconds", "Writes of rules.", |m| &m.writes),
            ("sync_full_proxy_rules_duration_seconds", "Writes of all rules.", |m| &m.whole_writes),
            ("sync_partial_proxy_rules_duration_seconds", "Writes of changed rules.", |m| &m.partial_writes),
            ("network_programming_duration_seconds", "From a change of pods to its rules.", |m| &m.programming),
        ];
        for (name, help, read) in histograms {
            let name = head(&mut text, name, "histogram", help);
            for (family, measured) in &self.families {
                read(measured).write(&mut text, &name, &label(*family));
            }
        }
        let name = head(&mut text, "sync_proxy_rules_last_timestamp_seconds", "gauge", "When rules were last written.");
        for (family, measured) in &self.families {
            let _ = writeln!(text, "{name}{{{}}} {}", label(*family), measured.written_unix_s);
        }
        let name =
            head(&mut text, "sync_proxy_rules_last_queued_timestamp_seconds", "gauge", "When a change last came.");
        for family in self.families.keys() {
            let _ = writeln!(text, "{name}{{{}}} {}", label(*family), self.queued_unix_s);
        }
        let counters: [(&str, &str, Read<u64>); 3] = [
            ("sync_proxy_rules_nftables_sync_failures_total", "Writes that failed.", |m| &m.failures),
            ("sync_proxy_rules_nftables_cleanup_failures_total", "Clean-ups that failed.", |m| &m.tidy_failures),
            ("conntrack_reconciler_deleted_entries_total", "UDP flows to endpoints that are gone.", |m| {
                &m.flows_deleted
            }),
        ];
        for (name, help, read) in counters {
            let name = head(&mut text, name, "counter", help);
            for (family, measured) in &self.families {
                let _ = writeln!(text, "{name}{{{}}} {}", label(*family), read(measured));
            }
        }
        for (name, kind, help, value) in [
            ("service_changes_total", "counter", "Changes of Services.", self.service_changes),
            ("service_changes_pending", "gauge", "Changes of Services that wait.", self.service_changes_pending),
            ("endpoint_changes_total", "counter", "Changes of endpoints.", self.endpoint_changes),
            ("endpoint_changes_pending", "gauge", "Changes of endpoints that wait.", self.endpoint_changes_pending),
        ] {
            let name = head(&mut text, &format!("sync_proxy_rules_{name}"), kind, help);
            let _ = writeln!(text, "{name} {value}");
        }
        for (name, answers) in [("proxy_healthz_total", &self.healthz), ("proxy_livez_total", &self.livez)] {
            let name = head(&mut text, name, "counter", "Answers by status.");
            for (status, count) in answers {
                let _ = writeln!(text, "{name}{{code=\"{status}\"}} {count}");
            }
        }
        process(&mut text);
        text
    }
}

fn head(text: &mut String, name: &str, kind: &str, help: &str) -> String {
    let name = format!("kubeproxy_{name}");
    let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    name
}

fn label(family: Family) -> String {
    format!("ip_family=\"{}\"", family.label())
}

fn process(text: &mut String) {
    let Some(stats) = keelstone_env::process_stats() else { return };
    let _ = writeln!(text, "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total {}", stats.cpu_s);
    let resident = stats.resident_bytes;
    let _ = writeln!(text, "# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes {resident}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histograms_count_up_to_each_bound() {
        let mut histogram = Histogram::new(&[0.25, 0.5]);
        for ms in [125, 250, 375, 750] {
            histogram.note(Duration::from_millis(ms));
        }
        let mut text = String::new();
        histogram.write(&mut text, "h", "a=\"b\"");
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "h_bucket{a=\"b\",le=\"0.25\"} 2",
                "h_bucket{a=\"b\",le=\"0.5\"} 3",
                "h_bucket{a=\"b\",le=\"+Inf\"} 4",
                "h_sum{a=\"b\"} 1.5",
                "h_count{a=\"b\"} 4",
            ]
        );
    }
}
