//! Counters under CoreDNS's names, which dashboards for cluster DNS use.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use domain::base::{Rtype, iana::Rcode};
use keelstone_metrics::{Histogram, Scrape};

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
const SIZES_BYTES: [f64; 14] =
    [0., 100., 200., 300., 400., 511., 1_023., 2_047., 4_095., 8_291., 16_000., 32_000., 48_000., 64_000.];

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

pub struct Metrics {
    requests: [[[[Count; TYPES.len()]; 2]; 2]; 2],
    responses: [[Count; RCODES.len()]; 2],
    durations: [Histogram; 2],
    question_sizes: [Histogram; 2],
    answer_sizes: [Histogram; 2],
    pub cache_hits: Count,
    pub cache_misses: Count,
    pub panics: Count,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            requests: Default::default(),
            responses: Default::default(),
            durations: std::array::from_fn(|_| Histogram::doubling(0.000_25, 16)),
            question_sizes: PROTOCOLS.map(|_| Histogram::new(&SIZES_BYTES)),
            answer_sizes: PROTOCOLS.map(|_| Histogram::new(&SIZES_BYTES)),
            cache_hits: Count::default(),
            cache_misses: Count::default(),
            panics: Count::default(),
        }
    }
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
        self.durations[zone].observe(seen.took);
        self.question_sizes[protocol].observe_bytes(seen.question_bytes);
        self.answer_sizes[protocol].observe_bytes(seen.answer_bytes);
    }

    /// The Prometheus text format. `cached` are the numbers of cached replies with and without an answer.
    pub fn render(&self, zone: &str, cached: (usize, usize), forwarded: u64) -> String {
        let mut scrape = Scrape::default();
        let (server, view) = (("server", "dns://:53"), ("view", ""));
        for (index, zone) in [".", &format!("{zone}.")].into_iter().enumerate() {
            let zone = ("zone", zone);
            let requests = scrape.counter("coredns_dns_requests_total", "Questions.");
            for (protocol, families) in PROTOCOLS.into_iter().zip(&self.requests[index]) {
                for (family, types) in FAMILIES.into_iter().zip(families) {
                    for ((rtype, _), count) in TYPES.iter().zip(types).filter(|(_, count)| count.load(Relaxed) > 0) {
                        let labels = [server, zone, view, ("proto", protocol), ("family", family), ("type", rtype)];
                        requests.sample(&labels, count);
                    }
                }
            }
            let responses = scrape.counter("coredns_dns_responses_total", "DNS responses by response code.");
            for ((rcode, _), count) in RCODES.iter().zip(&self.responses[index]) {
                responses.sample(&[server, zone, view, ("rcode", rcode)], count);
            }
            let durations = scrape.histogram("coredns_dns_request_duration_seconds", "How long DNS requests took.");
            durations.sample(&[server, zone, view], &self.durations[index]);
        }
        for (name, help, sizes) in [
            ("coredns_dns_request_size_bytes", "Sizes of DNS requests.", &self.question_sizes),
            ("coredns_dns_response_size_bytes", "Sizes of DNS responses.", &self.answer_sizes),
        ] {
            for (protocol, sizes) in PROTOCOLS.into_iter().zip(sizes) {
                scrape.histogram(name, help).sample(&[server, ("zone", "."), view, ("proto", protocol)], sizes);
            }
        }
        let zones = ("zones", ".");
        for (kind, count) in [("success", cached.0), ("denial", cached.1)] {
            let entries = scrape.gauge("coredns_cache_entries", "Entries in the cache.");
            entries.sample(&[server, zones, view, ("type", kind)], count);
        }
        scrape.counter("coredns_cache_hits_total", "Cache hits.").sample(&[server, zones, view], &self.cache_hits);
        scrape
            .counter("coredns_cache_misses_total", "Cache misses.")
            .sample(&[server, zones, view], &self.cache_misses);
        scrape
            .counter("coredns_forward_requests_total", "Forwarded requests.")
            .sample(&[("to", "resolvers")], forwarded);
        scrape.counter("coredns_panics_total", "Requests that caused a panic.").value(&self.panics);
        scrape.finish()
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
            format!("coredns_dns_request_duration_seconds_count{{{one}}} 2"),
            "coredns_dns_request_size_bytes_bucket{server=\"dns://:53\",zone=\".\",view=\"\",proto=\"udp\",le=\"100\"} 2"
                .into(),
            "coredns_dns_response_size_bytes_bucket{server=\"dns://:53\",zone=\".\",view=\"\",proto=\"udp\",le=\"100\"} 0"
                .into(),
            "coredns_cache_entries{server=\"dns://:53\",zones=\".\",view=\"\",type=\"denial\"} 1".into(),
            "coredns_forward_requests_total{to=\"resolvers\"} 7".into(),
            "coredns_panics_total 0".into(),
        ] {
            assert!(text.lines().any(|written| written == line), "{line}\nis not in\n{text}");
        }
    }
}
