use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
};

use prometheus::{
    TextEncoder,
    proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType},
};

/// One answer to `/metrics` in the making. Samples may come in any order.
#[derive(Default)]
pub struct Scrape(BTreeMap<&'static str, Family>);

/// The samples of one metric name.
pub struct Family(MetricFamily);

/// The value of a sample: a number for a counter or a gauge, a [`crate::Histogram`] for a histogram.
pub trait Value {
    #[doc(hidden)]
    fn into_metric(self) -> Metric;
}

impl Scrape {
    pub fn counter(&mut self, name: &'static str, help: &str) -> &mut Family {
        self.family(MetricType::COUNTER, name, help)
    }

    pub fn gauge(&mut self, name: &'static str, help: &str) -> &mut Family {
        self.family(MetricType::GAUGE, name, help)
    }

    pub fn histogram(&mut self, name: &'static str, help: &str) -> &mut Family {
        self.family(MetricType::HISTOGRAM, name, help)
    }

    fn family(&mut self, kind: MetricType, name: &'static str, help: &str) -> &mut Family {
        self.0.entry(name).or_insert_with(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(help.to_owned());
            family.set_field_type(kind);
            Family(family)
        })
    }

    /// Adds the usual metrics of a process, if the kernel reports them.
    #[cfg(not(madsim))]
    pub fn process(&mut self) -> Option<keelstone_env::ProcessStats> {
        let stats = keelstone_env::process_stats()?;
        self.counter("process_cpu_seconds_total", "CPU time spent.").value(stats.cpu_s);
        self.gauge("process_start_time_seconds", "Start time since 1970.").value(stats.start_time_s);
        self.gauge("process_resident_memory_bytes", "Resident memory.").value(stats.resident_bytes);
        self.gauge("process_virtual_memory_bytes", "Virtual memory.").value(stats.virtual_bytes);
        self.gauge("process_open_fds", "Open file descriptors.").value(stats.open_files);
        self.gauge("process_max_fds", "Limit of open file descriptors.").value(stats.open_files_max);
        Some(stats)
    }

    /// Prometheus' text format.
    pub fn finish(self) -> String {
        let mut text = String::new();
        for (name, Family(family)) in self.0 {
            let kind = family.get_field_type();
            // The encoder refuses only a family without samples. Its name still tells an operator that the metric exists.
            if TextEncoder.encode_utf8(&[family], &mut text).is_err() {
                text += &format!("# TYPE {name} {}\n", format!("{kind:?}").to_lowercase());
            }
        }
        text
    }
}

impl Family {
    /// Adds the sample of a metric without labels.
    pub fn value(&mut self, value: impl Value) {
        self.sample(&[], value);
    }

    /// Adds a sample. Label values may be any text.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Value) {
        self.sample_at(labels, value, 0);
    }

    /// Adds a sample with the time of its measurement, in milliseconds since 1970; 0 leaves the time out.
    pub fn sample_at(&mut self, labels: &[(&str, &str)], value: impl Value, unix_ms: i64) {
        let pair = |&(name, value): &(&str, &str)| {
            let mut pair = LabelPair::default();
            pair.set_name(name.to_owned());
            pair.set_value(value.to_owned());
            pair
        };
        let mut metric = value.into_metric();
        metric.set_label(labels.iter().map(pair).collect());
        metric.set_timestamp_ms(unix_ms);
        self.0.mut_metric().push(metric);
    }
}

impl Value for f64 {
    fn into_metric(self) -> Metric {
        // The family's type decides which of the two the encoder reads.
        let (mut counter, mut gauge) = (Counter::default(), Gauge::default());
        counter.set_value(self);
        gauge.set_value(self);
        let mut metric = Metric::from_gauge(gauge);
        metric.set_counter(counter);
        metric
    }
}

macro_rules! numbers {
    ($($number:ty => $convert:expr,)*) => {$(
        impl Value for $number {
            fn into_metric(self) -> Metric {
                let convert: fn(Self) -> f64 = $convert;
                convert(self).into_metric()
            }
        }
    )*};
}

numbers! {
    bool => f64::from,
    u32 => f64::from,
    u64 => |number| number as f64,
    i64 => |number| number as f64,
    usize => |number| number as f64,
    &AtomicU64 => |number| number.load(Relaxed) as f64,
    &AtomicI64 => |number| number.load(Relaxed) as f64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_a_name_stand_together_and_labels_are_escaped() {
        let mut scrape = Scrape::default();
        scrape.gauge("b", "Second.").value(1.5);
        scrape.counter("a_total", "First.").sample_at(&[("pod", "x\"\\\ny"), ("c", "é")], 2_u64, 7);
        scrape.gauge("b", "Second.").sample(&[("c", "d")], false);
        scrape.gauge("c", "Empty.");
        let expected = r#"# HELP a_total First.
# TYPE a_total counter
a_total{pod="x\"\\\ny",c="é"} 2 7
# HELP b Second.
# TYPE b gauge
b 1.5
b{c="d"} 0
# TYPE c gauge
"#;
        assert_eq!(scrape.finish(), expected);
    }
}
