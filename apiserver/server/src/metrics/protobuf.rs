//! Prometheus' protobuf form of metrics (`io.prometheus.client`), made from its text form. Only protobuf can hold native
//! histograms, for which the `prometheus` crate has no fields.

use prost::Message;

const COUNTER: i32 = 0;
const GAUGE: i32 = 1;
const UNTYPED: i32 = 3;
const HISTOGRAM: i32 = 4;

#[derive(Clone, PartialEq, Message)]
pub struct Family {
    #[prost(string, required, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    help: String,
    #[prost(int32, required, tag = "3")]
    kind: i32,
    #[prost(message, repeated, tag = "4")]
    pub metric: Vec<Metric>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Metric {
    #[prost(message, repeated, tag = "1")]
    label: Vec<Label>,
    #[prost(message, optional, tag = "2")]
    gauge: Option<Number>,
    #[prost(message, optional, tag = "3")]
    counter: Option<Number>,
    #[prost(message, optional, tag = "5")]
    untyped: Option<Number>,
    #[prost(int64, optional, tag = "6")]
    timestamp_ms: Option<i64>,
    #[prost(message, optional, tag = "7")]
    pub histogram: Option<Histogram>,
}

#[derive(Clone, PartialEq, Message)]
struct Label {
    #[prost(string, required, tag = "1")]
    name: String,
    #[prost(string, required, tag = "2")]
    value: String,
}

#[derive(Clone, PartialEq, Message)]
struct Number {
    #[prost(double, required, tag = "1")]
    value: f64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Histogram {
    #[prost(uint64, required, tag = "1")]
    sample_count: u64,
    #[prost(double, required, tag = "2")]
    sample_sum: f64,
    #[prost(message, repeated, tag = "3")]
    bucket: Vec<Bucket>,
    #[prost(sint32, optional, tag = "5")]
    pub schema: Option<i32>,
    #[prost(double, optional, tag = "6")]
    pub zero_threshold: Option<f64>,
    #[prost(uint64, optional, tag = "7")]
    pub zero_count: Option<u64>,
    #[prost(message, repeated, tag = "12")]
    pub positive_span: Vec<Span>,
    #[prost(sint64, repeated, packed = "false", tag = "13")]
    pub positive_delta: Vec<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct Bucket {
    #[prost(uint64, required, tag = "1")]
    cumulative_count: u64,
    #[prost(double, required, tag = "2")]
    upper_bound: f64,
}

/// Neighbouring native buckets. The first span's offset is an index, the others' the gap before them.
#[derive(Clone, PartialEq, Message)]
pub struct Span {
    #[prost(sint32, required, tag = "1")]
    pub offset: i32,
    #[prost(uint32, required, tag = "2")]
    pub length: u32,
}

/// Each family after its length.
pub fn encode(families: &[Family]) -> Vec<u8> {
    families.iter().flat_map(Message::encode_length_delimited_to_vec).collect()
}

/// The families of a text that have samples. A line that is neither a comment nor a sample is left out.
pub fn families(text: &str) -> Vec<Family> {
    let mut all = Vec::new();
    for line in text.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            named(&mut all, name).help = unescape(help, None).0;
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            named(&mut all, name).kind = match kind {
                "counter" => COUNTER,
                "gauge" => GAUGE,
                "histogram" => HISTOGRAM,
                _ => UNTYPED,
            };
        } else if !line.starts_with('#') {
            add_sample(&mut all, line);
        }
    }
    all.retain(|family| !family.metric.is_empty());
    all
}

/// The last family if it has this name, or else a new one.
fn named<'a>(all: &'a mut Vec<Family>, name: &str) -> &'a mut Family {
    if all.last().is_none_or(|last| last.name != name) {
        all.push(Family { name: name.to_owned(), kind: UNTYPED, ..Family::default() });
    }
    let last = all.len() - 1;
    &mut all[last]
}

fn add_sample(all: &mut Vec<Family>, line: &str) -> Option<()> {
    let (name, rest) = line.split_at(line.find(['{', ' '])?);
    let (label, rest) = labels(rest)?;
    let mut words = rest.split_whitespace();
    let value = words.next()?;
    let mut metric = Metric { label, timestamp_ms: words.next().and_then(|ms| ms.parse().ok()), ..Metric::default() };
    if let Some(family) = all.last_mut().filter(|family| family.kind == HISTOGRAM)
        && let Some(part @ ("_bucket" | "_sum" | "_count")) = name.strip_prefix(&family.name)
    {
        return add_to_histogram(family, metric, part, value);
    }
    let (number, family) = (Some(Number { value: value.parse().ok()? }), named(all, name));
    match family.kind {
        COUNTER => metric.counter = number,
        GAUGE => metric.gauge = number,
        _ => metric.untyped = number,
    }
    family.metric.push(metric);
    Some(())
}

/// The lines of one histogram stand together.
fn add_to_histogram(family: &mut Family, mut metric: Metric, part: &str, value: &str) -> Option<()> {
    let bound = metric.label.iter().position(|label| label.name == "le").map(|at| metric.label.remove(at).value);
    if family.metric.last().is_none_or(|last| last.label != metric.label) {
        family.metric.push(metric);
    }
    let histogram = family.metric.last_mut()?.histogram.get_or_insert_default();
    match part {
        "_sum" => histogram.sample_sum = value.parse().ok()?,
        "_count" => histogram.sample_count = value.parse().ok()?,
        _ => {
            // The count stands for the bucket without a bound.
            let upper_bound = bound?.parse().ok().filter(|bound: &f64| bound.is_finite())?;
            histogram.bucket.push(Bucket { cumulative_count: value.parse().ok()?, upper_bound });
        }
    }
    Some(())
}

/// The labels with which `text` begins, and what follows them.
fn labels(text: &str) -> Option<(Vec<Label>, &str)> {
    let mut all = Vec::new();
    let Some(mut rest) = text.strip_prefix('{') else { return Some((all, text)) };
    loop {
        if let Some(rest) = rest.strip_prefix('}') {
            return Some((all, rest));
        }
        let (name, quoted) = rest.split_once("=\"")?;
        let (value, after) = unescape(quoted, Some('"'));
        all.push(Label { name: name.to_owned(), value });
        rest = after.trim_start_matches(',');
    }
}

/// The text up to `end` without its escapes, and what follows `end`.
fn unescape(text: &str, end: Option<char>) -> (String, &str) {
    let (mut plain, mut chars) = (String::new(), text.chars());
    while let Some(next) = chars.next().filter(|next| Some(*next) != end) {
        match next {
            '\\' => plain.extend(chars.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })),
            other => plain.push(other),
        }
    }
    (plain, chars.as_str())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use keelstone_metrics::Scrape;

    use super::*;

    #[test]
    fn every_sample_of_a_text_is_kept() {
        let odd = "x\"},\\n\né";
        let durations = keelstone_metrics::Histogram::new(&[0.25, 0.5]);
        [125, 375, 750].into_iter().for_each(|ms| durations.observe(Duration::from_millis(ms)));
        let mut scrape = Scrape::default();
        scrape.counter("a_total", "Two\nlines.").sample_at(&[("pod", odd), ("empty", "")], 0_u64, 7);
        scrape.gauge("b", "").value(f64::INFINITY);
        scrape.gauge("c", "No samples.");
        for verb in ["GET", "PUT"] {
            scrape.histogram("h", "Help.").sample(&[("verb", verb)], &durations);
        }
        let found = families(&(scrape.finish() + "broken{a=\"b 1\n\nh_other 2\n"));
        let kinds: Vec<_> =
            found.iter().map(|family| (family.name.as_str(), family.kind, family.metric.len())).collect();
        assert_eq!(kinds, [("a_total", COUNTER, 1), ("b", GAUGE, 1), ("h", HISTOGRAM, 2), ("h_other", UNTYPED, 1)]);

        let counted = &found[0].metric[0];
        let values: Vec<&str> = counted.label.iter().map(|label| label.value.as_str()).collect();
        assert_eq!((found[0].help.as_str(), values, counted.timestamp_ms), ("Two\nlines.", vec![odd, ""], Some(7)));
        assert_eq!(found[1].metric[0].gauge, Some(Number { value: f64::INFINITY }));
        let bucket =
            [(1, 0.25), (2, 0.5)].map(|(cumulative_count, upper_bound)| Bucket { cumulative_count, upper_bound });
        let wanted = Histogram { sample_count: 3, sample_sum: 1.25, bucket: bucket.into(), ..Histogram::default() };
        assert_eq!(found[2].metric[1].histogram, Some(wanted));
        assert_eq!(Family::decode_length_delimited(&*encode(&found)).unwrap(), found[0]);
    }
}
