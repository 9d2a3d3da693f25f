//! How long the agent's work takes, under the kubelet's names and with its buckets.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use keelstone_metrics::{Histograms, Scrape};

/// Prometheus' default buckets.
const BUCKETS_S: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
const POD_START_BUCKETS_S: [f64; 25] = [
    0.5, 1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 20.0, 30.0, 45.0, 60.0, 120.0, 180.0, 240.0, 300.0, 360.0, 480.0,
    600.0, 900.0, 1200.0, 1800.0, 2700.0, 3600.0,
];
/// Each is 2.5 times the one before, rounded.
const CALL_BUCKETS_S: [f64; 14] =
    [0.005, 0.0125, 0.03125, 0.078, 0.195, 0.488, 1.22, 3.05, 7.63, 19.1, 47.7, 119.0, 298.0, 745.0];

pub struct Durations {
    pub pod_start: Histograms<0>,
    /// By `create` or `sync`.
    pub pod_worker: Histograms<1>,
    pub relist: Histograms<0>,
    pub relist_interval: Histograms<0>,
}

impl Default for Durations {
    fn default() -> Self {
        Self {
            pod_start: Histograms::new([], &POD_START_BUCKETS_S),
            pod_worker: Histograms::new(["operation_type"], &BUCKETS_S),
            relist: Histograms::new([], &BUCKETS_S),
            relist_interval: Histograms::new([], &BUCKETS_S),
        }
    }
}

impl Durations {
    pub fn collect(&self, scrape: &mut Scrape) {
        for (name, help, histograms) in [
            (
                "kubelet_pod_start_duration_seconds",
                "Time from when the agent first sees a pod until the pod runs.",
                &self.pod_start,
            ),
            ("kubelet_pleg_relist_duration_seconds", "Duration of relisting the runtime's pods.", &self.relist),
            (
                "kubelet_pleg_relist_interval_seconds",
                "Interval between relists of the runtime's pods.",
                &self.relist_interval,
            ),
        ] {
            histograms.add_to(scrape.histogram(name, help));
        }
        self.pod_worker
            .add_to(scrape.histogram("kubelet_pod_worker_duration_seconds", "Syncs of a pod that had work."));
    }
}

/// The calls to a CRI runtime, and the changes of pods' cgroups, by their operation.
pub struct RuntimeCalls {
    /// All calls, and the failed ones.
    counts: Mutex<BTreeMap<&'static str, [u64; 2]>>,
    durations: Histograms<1>,
    pub cgroups: Histograms<1>,
}

impl Default for RuntimeCalls {
    fn default() -> Self {
        Self {
            counts: Mutex::default(),
            durations: Histograms::new(["operation_type"], &CALL_BUCKETS_S),
            cgroups: Histograms::new(["operation_type"], &BUCKETS_S),
        }
    }
}

impl RuntimeCalls {
    pub fn record(&self, operation: &'static str, took: Duration, has_failed: bool) {
        self.durations.observe([operation], took);
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let [all, failed] = counts.entry(operation).or_default();
        (*all, *failed) = (*all + 1, *failed + u64::from(has_failed));
    }

    pub fn collect(&self, scrape: &mut Scrape) {
        for (operation, [all, failed]) in self.counts.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let labels = [("operation_type", *operation)];
            scrape.counter("kubelet_runtime_operations_total", "Calls to the runtime.").sample(&labels, *all);
            scrape.counter("kubelet_runtime_operations_errors_total", "Calls that failed.").sample(&labels, *failed);
        }
        self.durations.add_to(scrape.histogram("kubelet_runtime_operations_duration_seconds", "Calls to the runtime."));
        self.cgroups.add_to(scrape.histogram("kubelet_cgroup_manager_duration_seconds", "Changes of pods' cgroups."));
    }
}
