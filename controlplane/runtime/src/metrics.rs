//! The metrics of the scheduler and the controllers, under the names that Kubernetes' dashboards and alerts use.

use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    TextEncoder, core::Collector, exponential_buckets,
};

/// The metrics of one process. They outlast a leadership. Cheap to clone; clones are the same.
#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    pub(crate) leading: IntGaugeVec,
    pub(crate) restarts: IntCounterVec,
    depth: IntGaugeVec,
    adds: IntCounterVec,
    retries: IntCounterVec,
    waited: HistogramVec,
    worked: HistogramVec,
    /// By queue.
    pub pending_pods: IntGaugeVec,
    /// By profile and result, as is the duration.
    pub schedule_attempts: IntCounterVec,
    pub attempt_duration: HistogramVec,
    pub algorithm_duration: Histogram,
    /// By the number of attempts.
    pub pod_scheduling_duration: HistogramVec,
    pub preemption_victims: Histogram,
}

/// A gauge that falls to 0 when its owner is dropped, as all work is at the end of a leadership.
pub struct Level(IntGauge);

impl Level {
    pub fn of(gauges: &IntGaugeVec, label: &str) -> Self {
        Self(gauges.with_label_values(&[label]))
    }

    pub fn set(&self, level: usize) {
        self.0.set(i64::try_from(level).unwrap_or(i64::MAX));
    }
}

impl Drop for Level {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The metrics of one work queue.
pub(crate) struct QueueMeter {
    pub depth: Level,
    pub adds: IntCounter,
    pub retries: IntCounter,
    pub waited: Histogram,
    pub worked: Histogram,
}

impl Default for Metrics {
    fn default() -> Self {
        let registry = Registry::new();
        let gauges = |name, help, labels| add(&registry, IntGaugeVec::new(Opts::new(name, help), labels));
        let counters = |name, help, labels| add(&registry, IntCounterVec::new(Opts::new(name, help), labels));
        let histograms = |name, help, labels, (first, factor, count)| {
            let options =
                exponential_buckets(first, factor, count).map(|bounds| HistogramOpts::new(name, help).buckets(bounds));
            add(&registry, options.and_then(|options| HistogramVec::new(options, labels)))
        };
        let (name, attempt): (&[&str], &[&str]) = (&["name"], &["profile", "result"]);
        let decades = (1e-8, 10.0, 10);
        Self {
            leading: gauges("leader_election_master_status", "1 while this process holds the lease.", name),
            restarts: counters("keelstone_part_restarts_total", "Restarts after a failure.", &["part"]),
            depth: gauges("workqueue_depth", "Current depth of the work queue.", name),
            adds: counters("workqueue_adds_total", "Keys that were queued.", name),
            retries: counters("workqueue_retries_total", "Keys that were queued again after a failure.", name),
            waited: histograms(
                "workqueue_queue_duration_seconds",
                "How long keys waited in the work queue.",
                name,
                decades,
            ),
            worked: histograms("workqueue_work_duration_seconds", "How long processing a key took.", name, decades),
            pending_pods: gauges("scheduler_pending_pods", "Pods that are waiting to be scheduled.", &["queue"]),
            schedule_attempts: counters("scheduler_schedule_attempts_total", "Attempts to schedule a pod.", attempt),
            attempt_duration: histograms(
                "scheduler_scheduling_attempt_duration_seconds",
                "How long scheduling and binding took.",
                attempt,
                (0.001, 2.0, 15),
            ),
            algorithm_duration: histograms(
                "scheduler_scheduling_algorithm_duration_seconds",
                "How long the scheduling algorithm took.",
                &[],
                (0.001, 2.0, 15),
            )
            .with_label_values::<&str>(&[]),
            pod_scheduling_duration: histograms(
                "scheduler_pod_scheduling_sli_duration_seconds",
                "Time from the first attempt to schedule a pod until it was bound.",
                &["attempts"],
                (0.01, 2.0, 20),
            ),
            preemption_victims: histograms(
                "scheduler_preemption_victims",
                "Pods preempted for one pod.",
                &[],
                (1.0, 2.0, 7),
            )
            .with_label_values::<&str>(&[]),
            registry,
        }
    }
}

fn add<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    let added = metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric));
    added.expect("the names above are well-formed and distinct")
}

impl Metrics {
    /// The Prometheus text form.
    pub fn render(&self) -> String {
        TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap_or_default()
    }

    pub(crate) fn queue(&self, name: &str) -> QueueMeter {
        QueueMeter {
            depth: Level::of(&self.depth, name),
            adds: self.adds.with_label_values(&[name]),
            retries: self.retries.with_label_values(&[name]),
            waited: self.waited.with_label_values(&[name]),
            worked: self.worked.with_label_values(&[name]),
        }
    }
}
