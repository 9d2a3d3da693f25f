//! A cache of the resolvers' replies, bounded by their number and their bytes.

use std::{collections::BTreeMap, sync::Arc};

use domain::{
    base::{Message, ParsedName, Rtype, iana::Rcode},
    rdata::{AllRecordData, Soa},
};
use tokio::time::Instant;

use super::Query;
use crate::constants::{
    CACHE_BYTES_MAX, CACHE_FAILURE_TTL_S, CACHE_NEGATIVE_TTL_S_MAX, CACHE_REPLIES_MAX, CACHE_TTL_S_MAX,
};

/// A resolver's reply.
#[derive(Debug)]
pub struct Reply {
    message: Box<[u8]>,
    at: Instant,
    ttl_s: u32,
}

impl Reply {
    /// Reads a resolver's message; `None` if the message is malformed.
    pub fn read(message: Vec<u8>, at: Instant) -> Option<Self> {
        let ttl_s = ttl_s(Message::from_slice(&message).ok()?)?;
        Some(Self { message: message.into(), at, ttl_s })
    }

    /// Makes the SERVFAIL reply that a client gets when no resolver answers.
    pub fn failure(query: &Query, at: Instant) -> Self {
        let mut message = query.message(0);
        let header = domain::base::Header::for_message_slice_mut(&mut message);
        header.set_qr(true);
        header.set_rcode(Rcode::SERVFAIL);
        Self { message: message.into(), at, ttl_s: CACHE_FAILURE_TTL_S }
    }

    pub fn message(&self) -> &Message<[u8]> {
        Message::from_slice(&self.message).expect("it was read when it arrived")
    }

    pub fn age_s(&self, now: Instant) -> u32 {
        now.saturating_duration_since(self.at).as_secs().try_into().unwrap_or(u32::MAX)
    }

    /// True if the resolver did not fail, so that asking another resolver is of no use.
    pub fn is_success(&self) -> bool {
        [Rcode::NOERROR, Rcode::NXDOMAIN].contains(&self.message().header().rcode())
    }

    fn is_fresh(&self, now: Instant) -> bool {
        self.age_s(now) < self.ttl_s
    }

    fn has_answer(&self) -> bool {
        self.message().header_counts().ancount() > 0
    }
}

/// The seconds for which a message may be cached; `None` if the message is malformed.
fn ttl_s(message: &Message<[u8]>) -> Option<u32> {
    let rcode = message.header().rcode();
    if rcode != Rcode::NOERROR && rcode != Rcode::NXDOMAIN {
        return Some(CACHE_FAILURE_TTL_S);
    }
    let mut shortest = CACHE_TTL_S_MAX;
    let mut negative = None;
    for (section, records) in [message.answer(), message.authority(), message.additional()].into_iter().enumerate() {
        for record in records.ok()? {
            let record = record.ok()?;
            if record.rtype() == Rtype::OPT {
                continue;
            }
            let (rtype, ttl_s) = (record.rtype(), record.ttl().as_secs());
            let data: AllRecordData<_, ParsedName<_>> = record.into_any_record().ok()?.into_data();
            shortest = shortest.min(ttl_s);
            if let (1, Rtype::SOA, AllRecordData::Soa(soa)) = (section, rtype, data) {
                let soa: Soa<_> = soa;
                negative = Some(ttl_s.min(soa.minimum().as_secs()));
            }
        }
    }
    if message.header_counts().ancount() > 0 {
        return Some(shortest);
    }
    // A negative reply without an SOA says nothing about its lifetime.
    Some(negative.unwrap_or(CACHE_FAILURE_TTL_S).min(CACHE_NEGATIVE_TTL_S_MAX))
}

/// The cache has two generations. A hit moves a reply into the young generation. When the young generation is full,
/// it replaces the old generation, whose replies are dropped.
#[derive(Default)]
pub struct Cache {
    young: Generation,
    old: Generation,
}

#[derive(Default)]
struct Generation {
    answers: BTreeMap<Box<[u8]>, Arc<Reply>>,
    bytes: usize,
}

impl Cache {
    pub fn get(&mut self, key: &[u8], now: Instant) -> Option<Arc<Reply>> {
        if let Some(reply) = self.young.answers.get(key) {
            return reply.is_fresh(now).then(|| Arc::clone(reply));
        }
        let reply = self.old.answers.get(key).filter(|reply| reply.is_fresh(now)).cloned()?;
        self.put(key, Arc::clone(&reply));
        Some(reply)
    }

    pub fn put(&mut self, key: &[u8], reply: Arc<Reply>) {
        let bytes = |reply: &Reply| key.len() + reply.message.len();
        self.young.bytes += bytes(&reply);
        if let Some(replaced) = self.young.answers.insert(key.into(), reply) {
            self.young.bytes -= bytes(&replaced);
        }
        if self.young.answers.len() >= CACHE_REPLIES_MAX / 2 || self.young.bytes >= CACHE_BYTES_MAX / 2 {
            self.old = std::mem::take(&mut self.young);
        }
    }

    pub fn counts(&self) -> (usize, usize) {
        let all = || self.young.answers.values().chain(self.old.answers.values());
        let positive = all().filter(|reply| reply.has_answer()).count();
        (positive, all().count() - positive)
    }
}
