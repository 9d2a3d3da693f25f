use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_metrics::{Histogram, Scrape};

use super::etcd_histogram;

/// How another member is reached.
#[derive(Debug)]
struct Link {
    round_trips: Histogram,
    failures: u64,
}

/// How the other members are reached, by id.
#[derive(Debug, Default)]
pub(crate) struct Links(Mutex<BTreeMap<u64, Link>>);

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Link>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes how long `member` took to answer; `None` if it did not.
    pub fn note(&self, member: u64, took: Option<Duration>) {
        let mut links = self.lock();
        let link = links.entry(member).or_insert_with(|| Link { round_trips: etcd_histogram(), failures: 0 });
        match took {
            Some(took) => link.round_trips.observe(took),
            None => link.failures += 1,
        }
    }

    /// Adds the metrics of the links, under etcd's names. Former members are forgotten.
    pub fn collect(&self, scrape: &mut Scrape, is_member: impl Fn(u64) -> bool) {
        let mut links = self.lock();
        links.retain(|id, _| is_member(*id));
        let failures =
            scrape.counter("etcd_network_peer_sent_failures_total", "Probes that another member did not answer.");
        links.iter().for_each(|(id, link)| failures.sample(&[("To", &format!("{id:x}"))], link.failures));
        let round_trips = scrape
            .histogram("etcd_network_peer_round_trip_time_seconds", "How long another member takes to answer a probe.");
        links.iter().for_each(|(id, link)| round_trips.sample(&[("To", &format!("{id:x}"))], &link.round_trips));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_has_its_own_samples_while_it_is_one() {
        let links = Links::default();
        links.note(10, Some(Duration::from_millis(3)));
        links.note(11, None);
        let text = |is_member: fn(u64) -> bool| {
            let mut scrape = Scrape::default();
            links.collect(&mut scrape, is_member);
            scrape.finish()
        };
        let (text, later) = (text(|_| true), text(|id| id == 10));
        for line in [
            "etcd_network_peer_sent_failures_total{To=\"a\"} 0",
            "etcd_network_peer_sent_failures_total{To=\"b\"} 1",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"a\",le=\"0.002\"} 0",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"a\",le=\"0.004\"} 1",
            "etcd_network_peer_round_trip_time_seconds_count{To=\"b\"} 0",
        ] {
            assert!(text.contains(&format!("{line}\n")), "{line}: {text}");
        }
        assert!(later.contains("To=\"a\"") && !later.contains("To=\"b\""), "{later}");
    }
}
