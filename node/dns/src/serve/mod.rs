//! Answers to packets, for both transports.

pub mod tcp;
pub mod udp;

use std::{
    net::SocketAddr,
    sync::{PoisonError, RwLock, atomic::Ordering::Relaxed},
};

use domain::base::{Message, Name, iana::Rcode};
use keelstone_env::{Env, contain};
use rand::{SeedableRng, rngs::SmallRng};
use tokio::time::Instant;

use crate::{
    constants::{UDP_BYTES_MAX, UDP_BYTES_MIN},
    forward::{Forwarder, Query, Reply},
    index::Index,
    metrics::{Exchange, Metrics, Protocol},
    question::{Question, Rejection},
    writer::{Writer, refuse_unread},
    zone::{Answer, Resolution, Zone},
};

/// The state that all sockets share.
pub struct Server {
    pub env: Env,
    pub zone: Zone,
    /// `None` until the cluster is known.
    pub index: RwLock<Option<Index>>,
    pub forwarder: Forwarder,
    pub metrics: Metrics,
}

/// Where a packet came from, and when.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub protocol: Protocol,
    pub peer: SocketAddr,
    pub since: Instant,
}

#[derive(Debug)]
pub enum Outcome {
    /// The answer is in the buffer.
    Answered,
    /// The packet gets no answer.
    Ignored,
    /// The answer needs a resolver's reply that is not in the cache.
    Unresolved(Box<Query>),
}

/// The reply to a query that this question needed.
type Outside<'t> = Option<(&'t Query, &'t Reply)>;

impl Server {
    pub fn random(&self) -> SmallRng {
        SmallRng::seed_from_u64(self.env.random().next_u64())
    }

    /// The cluster is known.
    pub fn is_ready(&self) -> bool {
        self.index.read().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Answers from the index and the cache.
    pub fn answer_now(&self, packet: &[u8], request: Request, random: &mut SmallRng, buffer: &mut Vec<u8>) -> Outcome {
        self.guarded(packet, request, None, random, buffer)
    }

    /// Answers, and queries a resolver first if needed. The result is empty if the packet gets no answer.
    pub async fn answer(&self, packet: &[u8], request: Request) -> Vec<u8> {
        let (mut random, mut buffer) = (self.random(), Vec::new());
        if let Outcome::Unresolved(query) = self.answer_now(packet, request, &mut random, &mut buffer) {
            let reply = self.forwarder.resolve(&query).await;
            self.guarded(packet, request, Some((&query, &reply)), &mut random, &mut buffer);
        }
        buffer
    }

    /// Answers SERVFAIL without a lookup.
    pub fn give_up(&self, packet: &[u8], buffer: &mut Vec<u8>) {
        refuse_unread(packet, Rcode::SERVFAIL, buffer);
    }

    /// Turns a panic into SERVFAIL, so that no packet can end the service.
    fn guarded(
        &self,
        packet: &[u8],
        request: Request,
        outside: Outside<'_>,
        random: &mut SmallRng,
        buffer: &mut Vec<u8>,
    ) -> Outcome {
        buffer.clear();
        contain(|| self.step(packet, request, outside, random, buffer)).unwrap_or_else(|error| {
            tracing::error!(%error, "failed to answer a DNS query");
            self.metrics.panics.fetch_add(1, Relaxed);
            refuse_unread(packet, Rcode::SERVFAIL, buffer);
            Outcome::Answered
        })
    }

    fn step(
        &self,
        packet: &[u8],
        request: Request,
        outside: Outside<'_>,
        random: &mut SmallRng,
        buffer: &mut Vec<u8>,
    ) -> Outcome {
        let question = match Question::read(packet) {
            Ok(question) => question,
            Err(Rejection::Ignored) => return Outcome::Ignored,
            Err(Rejection::Refused(rcode)) => {
                refuse_unread(packet, rcode, buffer);
                return Outcome::Answered;
            }
        };
        let step = self.answer_question(&question, request, outside, random, buffer);
        if matches!(step, Outcome::Answered) {
            self.metrics.record(&Exchange {
                protocol: request.protocol,
                peer: request.peer,
                in_zone: question.name.ends_with(self.zone.name()),
                rtype: question.rtype,
                rcode: Message::from_slice(buffer).map_or(Rcode::SERVFAIL, |answer| answer.header().rcode()),
                question_bytes: packet.len(),
                answer_bytes: buffer.len(),
                took: self.env.now().saturating_duration_since(request.since),
            });
        }
        step
    }

    fn answer_question(
        &self,
        question: &Question<'_>,
        request: Request,
        outside: Outside<'_>,
        random: &mut SmallRng,
        buffer: &mut Vec<u8>,
    ) -> Outcome {
        let writer = Writer { question, bytes_max: bytes_max(question, request.protocol), random, buffer };
        if question.has_unknown_edns() {
            writer.refuse(Rcode::NOERROR);
            return Outcome::Answered;
        }
        if let Some(rcode) = question.refusal() {
            writer.refuse(rcode);
            return Outcome::Answered;
        }
        let index = self.index.read().unwrap_or_else(PoisonError::into_inner);
        let serial = index.as_ref().map_or(0, |index| index.version() as u32);
        let Answer { aliases, found } = self.zone.answer(index.as_ref(), &question.name, question.rtype);
        match found {
            Resolution::Records(records) => writer.cluster(&self.zone, serial, &aliases, Some(records)),
            Resolution::NoSuchName => writer.cluster(&self.zone, serial, &aliases, None),
            Resolution::Unavailable => writer.refuse(Rcode::SERVFAIL),
            Resolution::Outside => {
                drop(index);
                return self.relay(writer, &aliases, outside);
            }
        }
        Outcome::Answered
    }

    /// Answers with a resolver's reply, given or from the cache.
    fn relay(&self, writer: Writer<'_>, aliases: &[Name<Vec<u8>>], outside: Outside<'_>) -> Outcome {
        let query = match aliases.last() {
            Some(alias) => Query::new(alias, writer.question),
            None => Query::new(&writer.question.name, writer.question),
        };
        let now = self.env.now();
        match outside {
            Some((asked, reply)) if *asked == query => writer.relay(aliases, reply.message(), reply.age_s(now)),
            // The ExternalName changed during the query. A repeated question gets the new one.
            Some(_) => writer.refuse(Rcode::SERVFAIL),
            None => match self.forwarder.cached(&query) {
                Some(reply) => {
                    self.metrics.cache_hits.fetch_add(1, Relaxed);
                    writer.relay(aliases, reply.message(), reply.age_s(now));
                }
                None => {
                    self.metrics.cache_misses.fetch_add(1, Relaxed);
                    return Outcome::Unresolved(Box::new(query));
                }
            },
        }
        Outcome::Answered
    }
}

/// The largest answer that the client accepts.
fn bytes_max(question: &Question<'_>, protocol: Protocol) -> usize {
    match (protocol, question.edns) {
        (Protocol::Tcp, _) => usize::from(u16::MAX),
        (Protocol::Udp, None) => UDP_BYTES_MIN,
        (Protocol::Udp, Some(edns)) => usize::from(edns.udp_bytes_max).clamp(UDP_BYTES_MIN, UDP_BYTES_MAX),
    }
}
