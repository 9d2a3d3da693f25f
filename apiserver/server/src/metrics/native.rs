//! The buckets of a native histogram, whose bounds grow by a fixed factor.

use std::{collections::BTreeMap, time::Duration};

use super::protobuf::{Histogram, Span};

/// There are 2^3 buckets between a value and its double, as in Kubernetes: each bound is 9% above the one before.
const SCHEMA: i32 = 3;
/// Shorter durations count as zero. So requests, which end within a minute, fill about 200 buckets at most.
const ZERO_MAX: Duration = Duration::from_micros(1);

#[derive(Clone, Default)]
pub struct NativeBuckets {
    zeros: u64,
    /// Bucket `i` has the values up to `2^(i / 2^SCHEMA)` seconds.
    counts: BTreeMap<i32, i64>,
}

impl NativeBuckets {
    pub fn observe(&mut self, duration: Duration) {
        if duration <= ZERO_MAX {
            self.zeros += 1;
            return;
        }
        let index = (duration.as_secs_f64().log2() * f64::from(1 << SCHEMA)).ceil();
        *self.counts.entry(index as i32).or_default() += 1;
    }

    /// Writes the buckets as runs of neighbours, each count as its difference from the one before.
    pub fn add_to(&self, histogram: &mut Histogram) {
        histogram.schema = Some(SCHEMA);
        histogram.zero_threshold = Some(ZERO_MAX.as_secs_f64());
        histogram.zero_count = Some(self.zeros);
        let (mut next_index, mut last_count) = (0, 0);
        for (&index, &count) in &self.counts {
            match histogram.positive_span.last_mut() {
                Some(span) if index == next_index => span.length += 1,
                _ => histogram.positive_span.push(Span { offset: index - next_index, length: 1 }),
            }
            histogram.positive_delta.push(count - last_count);
            (next_index, last_count) = (index + 1, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_holds_its_upper_bound_and_gaps_begin_a_span() {
        let mut buckets = NativeBuckets::default();
        for ms in [0, 500, 950, 1000, 1000, 1050] {
            buckets.observe(Duration::from_millis(ms));
        }
        let mut histogram = Histogram::default();
        buckets.add_to(&mut histogram);
        assert_eq!(histogram.zero_count, Some(1));
        assert_eq!(histogram.positive_span, [Span { offset: -8, length: 1 }, Span { offset: 7, length: 2 }]);
        assert_eq!(histogram.positive_delta, [1, 2, -2]);
    }
}
