//! Counters under CoreDNS's names, which dashboards for cluster DNS use.

use std::{
    fmt::Write,
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use domain::base::{iana::Rcode, Rtype};

/// The types that are counted by their names.
const TYPES: [(&str, Rtype); 11] = [
    ("A", Rtype::A),
    ("AAAA", Rtype::AAAA),
    ("SRV", Rtype::SRV),
    ("PTR", Rtype::PTR),
    ("CNAME", Rtype::CNAME),
    ("TXT", Rtype::TXT),
    ("SOA", Rtype::SOA),
    ("NS", Rtype::NS),
    ("MX", Rtype::MX),
    ("ANY", Rtype::ANY),
    ("other", Rtype::NULL),
];
const RCODES: [(&str, Rcode); 7] = [
    ("NOERROR", Rcode::NOERROR),
    ("FORMERR", Rcode::FORMERR),
    ("SERVFAIL", Rcode::SERVFAIL),
    ("NXDOMAIN", Rcode::NXDOMAIN),
    ("NOTIMP", Rcode::NOTIMP),
    ("REFUSED", Rcode::REFUSED),
    ("other", Rcode::YXDOMAIN),
];
const PROTOCOLS: [&str; 2] = ["udp", "tcp"];
const FAMILIES: [&str; 2] = ["1", "2"];
/// Upper bounds: from 250 µs, each twice the one before.
const DURATIONS: usize = 16;
const SIZES_BYTES: [u64; 14] = [0, 100, 200, 300, 400, 511, 1_023, 2_047, 4_095, 8_291, 16_000, 32_000, 48_000, 64_000];

type Count = AtomicU64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Udp,
    Tcp,
}

/// A question and its answer, as far as metrics count them.
pub struct Exchange {
    pub protocol: Protocol,
    pub peer: SocketAddr,
    pub in_zone: bool,
    pub rtype: Rtype,
    pub rcode: Rcode,
    pub question_bytes: usize,
    pub answer_bytes: usize,
    pub took: Duration,
}

#[derive(Default)]
pub struct Metrics {
    requests: [[[[Count; TYPES.len()]; 2]; 2]; 2],
    responses: [[Count; RCODES.len()]; 2],
    durations: [Histogram<DURATIONS>; 2],
    question_sizes: [Histogram<{ SIZES_BYTES.len() }>; 2],
    answer_sizes: [Histogram<{ SIZES_BYTES.len() }>; 2],
    pub cache_hits: Count,
    pub cache_misses: Count,
    pub panics: Count,
}

/// Counts by upper bound. The sum has the unit of the amounts.
struct Histogram<const N: usize> {
    buckets: [Count; N],
    /// Amounts above the last bound.
    above: Count,
    sum: Count,
}

impl<const N: usize> Default for Histogram<N> {
    fn default() -> Self {
        Self { buckets: std::array::from_fn(|_| Count::default()), above: Count::default(), sum: Count::default() }
    }
}

impl<const N: usize> Histogram<N> {
    fn add(&self, bucket: usize, amount: u64) {
        self.buckets.get(bucket).unwrap_or(&self.above).fetch_add(1, Relaxed);
        self.sum.fetch_add(amount, Relaxed);
    }

    fn render(&self, out: &mut String, name: &str, labels: &str, bound: impl Fn(usize) -> f64, sum_units: f64) {
        let mut count = 0;
        // Writing to a String cannot fail.
        for (n, bucket) in self.buckets.iter().enumerate() {
            count += bucket.load(Relaxed);
            let _ = writeln!(out, "{name}_bucket{{{labels},le=\"{}\"}} {count}", bound(n));
        }
        count += self.above.load(Relaxed);
        let _ = writeln!(out, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}");
        let _ = writeln!(out, "{name}_sum{{{labels}}} {}", self.sum.load(Relaxed) as f64 / sum_units);
        let _ = writeln!(out, "{name}_count{{{labels}}} {count}");
    }
}

fn duration_bound_s(bucket: usize) -> f64 {
    0.000_25 * (1_u64 << bucket) as f64
}

fn index_of<T: PartialEq>(table: &[(&str, T)], wanted: &T) -> usize {
    table.iter().position(|(_, entry)| entry == wanted).unwrap_or(table.len() - 1)
}

impl Metrics {
    pub fn record(&self, seen: &Exchange) {
        let (protocol, zone) = (seen.protocol as usize, usize::from(seen.in_zone));
        let family = usize::from(seen.peer.is_ipv6());
        self.requests[zone][protocol][family][index_of(&TYPES, &seen.rtype)].fetch_add(1, Relaxed);
        self.responses[zone][index_of(&RCODES, &seen.rcode)].fetch_add(1, Relaxed);
        let micros = u64::try_from(seen.took.as_micros()).unwrap_or(u64::MAX);
        // 250 µs, 500 µs, ...: the first bound that is not below.
        let bucket = micros.div_ceil(250).max(1).next_power_of_two().trailing_zeros() as usize;
        self.durations[zone].add(bucket, micros);
        for (sizes, bytes) in [(&self.question_sizes, seen.question_bytes), (&self.answer_sizes, seen.answer_bytes)] {
            let bytes = bytes as u64;
            sizes[protocol].add(SIZES_BYTES.partition_point(|bound| *bound < bytes), bytes);
        }
    }

    /// The Prometheus text format. `cached` are the numbers of cached replies with and without an answer.
    pub fn render(&self, zone: &str, cached: (usize, usize), forwarded: u64) -> String {
        let mut out = String::with_capacity(16 << 10);
        let server = "server=\"dns://:53\"";
        let zones = [".".to_owned(), format!("{zone}.")];
        let mut family = |name: &str, kind: &str| {
            let _ = writeln!(out, "# TYPE {name} {kind}");
        };
        family("coredns_dns_requests_total", "counter");
        for (zone, protocols) in zones.iter().zip(&self.requests) {
            for (protocol, families) in PROTOCOLS.iter().zip(protocols) {
                for (family, types) in FAMILIES.iter().zip(families) {
                    for ((rtype, _), count) in TYPES.iter().zip(types) {
                        let count = count.load(Relaxed);
                        if count > 0 {
                            let labels =
                                format!("{server},zone={zone:?},view=\"\",proto={protocol:?},family={family:?}");
                            let _ = writeln!(out, "coredns_dns_requests_total{{{labels},type={rtype:?}}} {count}");
                        }
                    }
                }
            }
        }
        let _ = writeln!(out, "# TYPE coredns_dns_responses_total counter");
        for (zone, rcodes) in zones.iter().zip(&self.responses) {
            for ((rcode, _), count) in RCODES.iter().zip(rcodes) {
                let labels = format!("{server},zone={zone:?},view=\"\",rcode={rcode:?}");
                let _ = writeln!(out, "coredns_dns_responses_total{{{labels}}} {}", count.load(Relaxed));
            }
        }
        let name = "coredns_dns_request_duration_seconds";
        let _ = writeln!(out, "# TYPE {name} histogram");
        for (zone, durations) in zones.iter().zip(&self.durations) {
            let labels = format!("{server},zone={zone:?},view=\"\"");
            durations.render(&mut out, name, &labels, duration_bound_s, 1e6);
        }
        for (what, sizes) in [("request", &self.question_sizes), ("response", &self.answer_sizes)] {
            let name = format!("coredns_dns_{what}_size_bytes");
            let _ = writeln!(out, "# TYPE {name} histogram");
            for (protocol, sizes) in PROTOCOLS.iter().zip(sizes) {
                let labels = format!("{server},zone=\".\",view=\"\",proto={protocol:?}");
                sizes.render(&mut out, &name, &labels, |bucket| SIZES_BYTES[bucket] as f64, 1.0);
            }
        }
        let cache = format!("{server},zones=\".\",view=\"\"");
        let _ = writeln!(out, "# TYPE coredns_cache_entries gauge");
        for (kind, count) in [("success", cached.0), ("denial", cached.1)] {
            let _ = writeln!(out, "coredns_cache_entries{{{cache},type={kind:?}}} {count}");
        }
        for (name, labels, count) in [
            ("coredns_cache_hits_total", cache.as_str(), self.cache_hits.load(Relaxed)),
            ("coredns_cache_misses_total", cache.as_str(), self.cache_misses.load(Relaxed)),
            ("coredns_forward_requests_total", "to=\"resolvers\"", forwarded),
            ("coredns_panics_total", "", self.panics.load(Relaxed)),
        ] {
            let _ = writeln!(out, "# TYPE {name} counter\n{name}{{{labels}}} {count}");
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_are_counted_where_dashboards_look() {
        let metrics = Metrics::default();
        let seen = Exchange {
            protocol: Protocol::Udp,
            peer: "127.0.0.1:1".parse().unwrap(),
            in_zone: true,
            rtype: Rtype::AAAA,
            rcode: Rcode::NXDOMAIN,
            question_bytes: 100,
            answer_bytes: 101,
            took: Duration::from_micros(251),
        };
        metrics.record(&seen);
        metrics.record(&Exchange { took: Duration::from_micros(250), ..seen });
        let text = metrics.render("cluster.local", (3, 1), 7);
        let one = "server=\"dns://:53\",zone=\"cluster.local.\",view=\"\"";
        for line in [
            format!("coredns_dns_requests_total{{{one},proto=\"udp\",family=\"1\",type=\"AAAA\"}} 2"),
            format!("coredns_dns_responses_total{{{one},rcode=\"NXDOMAIN\"}} 2"),
            format!("coredns_dns_request_duration_seconds_bucket{{{one},le=\"0.00025\"}} 1"),
            format!("coredns_dns_request_duration_seconds_bucket{{{one},le=\"0.0005\"}} 2"),
            format!("coredns_dns_request_duration_seconds_sum{{{one}}} 0.000501"),
            "coredns_dns_request_size_bytes_bucket{server=\"dns://:53\",zone=\".\",view=\"\",proto=\"udp\",le=\"100\"} 2"
                .into(),
            "coredns_dns_response_size_bytes_bucket{server=\"dns://:53\",zone=\".\",view=\"\",proto=\"udp\",le=\"100\"} 0"
                .into(),
            "coredns_cache_entries{server=\"dns://:53\",zones=\".\",view=\"\",type=\"denial\"} 1".into(),
            "coredns_forward_requests_total{to=\"resolvers\"} 7".into(),
            "coredns_panics_total{} 0".into(),
        ] {
            assert!(text.lines().any(|written| written == line), "{line}\nis not in\n{text}");
        }
    }
}
