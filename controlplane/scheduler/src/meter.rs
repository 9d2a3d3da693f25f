//! The scheduler's part of the metrics.

use std::time::Duration;

use keelstone_runtime::{Level, Metrics};

use crate::{
    pod_info::{PodInfo, scheduler_of},
    queue::Queue,
};

/// From this number on, attempts share one label value, as in kube-scheduler.
const ATTEMPTS_LABELLED_MAX: u32 = 15;

pub struct Meter {
    metrics: Metrics,
    pending: [Level; 3],
}

impl Meter {
    pub fn new(metrics: Metrics) -> Self {
        Self {
            pending: ["active", "backoff", "unschedulable"].map(|queue| Level::of(&metrics.pending_pods, queue)),
            metrics,
        }
    }

    pub fn queue(&self, queue: &Queue) {
        self.pending.iter().zip(<[usize; 3]>::from(queue.pending())).for_each(|(level, pods)| level.set(pods));
    }

    /// `result` is `scheduled`, `unschedulable` or `error`.
    pub fn attempt(&self, pod: &PodInfo, result: &str, took: Duration) {
        let labels = [scheduler_of(&pod.pod), result];
        self.metrics.schedule_attempts.with_label_values(&labels).inc();
        self.metrics.attempt_duration.with_label_values(&labels).observe(took.as_secs_f64());
    }

    pub fn decision(&self, took: Duration) {
        self.metrics.algorithm_duration.observe(took.as_secs_f64());
    }

    /// A pod was bound, so long after the first of its attempts.
    pub fn bound(&self, attempts: u32, took: Duration) {
        let attempts =
            if attempts < ATTEMPTS_LABELLED_MAX { attempts.to_string() } else { format!("{ATTEMPTS_LABELLED_MAX}+") };
        self.metrics.pod_scheduling_duration.with_label_values(&[attempts]).observe(took.as_secs_f64());
    }

    pub fn preemption(&self, victims: usize) {
        self.metrics.preemption_victims.observe(victims as f64);
    }
}
