//! The metrics of `/metrics`, under the names that kube-proxy's dashboards ask for.

use std::collections::BTreeMap;

use keelstone_client::RequestMeter;
use keelstone_metrics::{Histogram, Scrape};

use crate::family::Family;

/// Milliseconds to ten seconds and more.
const WRITES_S: &[f64] =
    &[0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192, 16.384];
const PROGRAMMING_S: &[f64] =
    &[0.25, 0.5, 1.0, 2.0, 3.0, 4.0, 5.0, 7.0, 10.0, 15.0, 20.0, 30.0, 45.0, 60.0, 90.0, 120.0, 180.0, 300.0];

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

impl Measured {
    fn collect(&self, scrape: &mut Scrape, labels: &[(&str, &str)]) {
        for (name, help, histogram) in [
            ("kubeproxy_sync_proxy_rules_duration_seconds", "Duration of rule syncs.", &self.writes),
            ("kubeproxy_sync_full_proxy_rules_duration_seconds", "Duration of full rule syncs.", &self.whole_writes),
            (
                "kubeproxy_sync_partial_proxy_rules_duration_seconds",
                "Duration of partial rule syncs.",
                &self.partial_writes,
            ),
            (
                "kubeproxy_network_programming_duration_seconds",
                "Time from a change of pods until its rules are programmed.",
                &self.programming,
            ),
        ] {
            scrape.histogram(name, help).sample(labels, histogram);
        }
        let written =
            scrape.gauge("kubeproxy_sync_proxy_rules_last_timestamp_seconds", "When rules were last written.");
        written.sample(labels, self.written_unix_s);
        for (name, help, count) in [
            ("kubeproxy_sync_proxy_rules_nftables_sync_failures_total", "Rule syncs that failed.", self.failures),
            ("kubeproxy_sync_proxy_rules_nftables_cleanup_failures_total", "Failed clean-ups.", self.tidy_failures),
            ("kubeproxy_conntrack_reconciler_deleted_entries_total", "Deleted UDP flows.", self.flows_deleted),
        ] {
            scrape.counter(name, help).sample(labels, count);
        }
    }
}

impl Metrics {
    /// All metrics in Prometheus' text form.
    pub fn text(&self, requests: &RequestMeter) -> String {
        let mut scrape = Scrape::default();
        for (family, measured) in &self.families {
            let labels = [("ip_family", family.label())];
            measured.collect(&mut scrape, &labels);
            let name = "kubeproxy_sync_proxy_rules_last_queued_timestamp_seconds";
            scrape.gauge(name, "When a change was last queued.").sample(&labels, self.queued_unix_s);
        }
        for (name, count) in [
            ("kubeproxy_sync_proxy_rules_service_changes_total", self.service_changes),
            ("kubeproxy_sync_proxy_rules_endpoint_changes_total", self.endpoint_changes),
        ] {
            scrape.counter(name, "Changes received.").value(count);
        }
        for (name, count) in [
            ("kubeproxy_sync_proxy_rules_service_changes_pending", self.service_changes_pending),
            ("kubeproxy_sync_proxy_rules_endpoint_changes_pending", self.endpoint_changes_pending),
        ] {
            scrape.gauge(name, "Pending changes.").value(count);
        }
        for (name, answers) in
            [("kubeproxy_proxy_healthz_total", &self.healthz), ("kubeproxy_proxy_livez_total", &self.livez)]
        {
            let family = scrape.counter(name, "Responses by status code.");
            answers.iter().for_each(|(status, count)| family.sample(&[("code", &status.to_string())], *count));
        }
        requests.collect(&mut scrape);
        scrape.process();
        scrape.finish()
    }
}
