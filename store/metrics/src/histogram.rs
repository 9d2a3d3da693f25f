use std::time::Duration;

use prometheus::{HistogramOpts, core::Metric as _, proto};

use crate::Value;

/// A histogram without the timers of the `prometheus` crate, which read the real clock. Its scrape gives it name and labels.
#[derive(Debug)]
pub struct Histogram(prometheus::Histogram);

impl Histogram {
    /// # Panics
    /// If the upper bounds of the buckets do not ascend.
    pub fn new(bounds: &[f64]) -> Self {
        let options = HistogramOpts::new("unnamed", "unnamed").buckets(bounds.to_vec());
        Self(prometheus::Histogram::with_opts(options).expect("the bounds are constants that ascend"))
    }

    /// A histogram of `buckets` buckets, each with twice the bound of the one before.
    pub fn doubling(first_bound: f64, buckets: u8) -> Self {
        Self::new(&(0..buckets).map(|bucket| first_bound * f64::from(1_u32 << bucket)).collect::<Vec<_>>())
    }

    /// Counts a duration, in seconds.
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }

    /// Counts a size.
    pub fn observe_bytes(&self, bytes: usize) {
        self.0.observe(bytes as f64);
    }
}

impl Value for &Histogram {
    fn into_metric(self) -> proto::Metric {
        self.0.metric()
    }
}

/// The sum of two histograms with the same buckets.
impl Value for (&Histogram, &Histogram) {
    fn into_metric(self) -> proto::Metric {
        let (mut metric, other) = (self.0.into_metric(), self.1.into_metric());
        let (mut sum, other) = (metric.get_histogram().clone(), other.get_histogram());
        let mut buckets = sum.get_bucket().to_vec();
        for (bucket, other) in buckets.iter_mut().zip(other.get_bucket()) {
            bucket.set_cumulative_count(bucket.cumulative_count() + other.cumulative_count());
        }
        sum.set_bucket(buckets);
        sum.set_sample_count(sum.get_sample_count() + other.get_sample_count());
        sum.set_sample_sum(sum.get_sample_sum() + other.get_sample_sum());
        metric.set_histogram(sum);
        metric
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scrape;

    #[test]
    fn buckets_hold_their_bounds_and_two_histograms_add_up() {
        let (a, b) = (Histogram::doubling(0.25, 2), Histogram::new(&[0.25, 0.5]));
        for (histogram, ms) in [(&a, 125), (&b, 250), (&a, 375), (&b, 750)] {
            histogram.observe(Duration::from_millis(ms));
        }
        let mut scrape = Scrape::default();
        scrape.histogram("h", "Help.").sample(&[("a", "b")], (&a, &b));
        let samples = [
            r#"h_bucket{a="b",le="0.25"} 2"#,
            r#"h_bucket{a="b",le="0.5"} 3"#,
            r#"h_bucket{a="b",le="+Inf"} 4"#,
            r#"h_sum{a="b"} 1.5"#,
            r#"h_count{a="b"} 4"#,
        ];
        assert_eq!(scrape.finish().lines().skip(2).collect::<Vec<_>>(), samples);
    }
}
