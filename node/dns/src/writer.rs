//! Answers in wire format.

use std::net::IpAddr;

use domain::{
    base::{
        CharStr, Message, Name, ParsedName, Record, Rtype, Serial, Ttl,
        iana::{Class, OptRcode, Rcode},
        message_builder::{AnswerBuilder, MessageBuilder, StaticCompressor},
        name::ToName,
        record::ComposeRecord,
    },
    rdata::{A, Aaaa, AllRecordData, Cname, Hinfo, Ns, Ptr, Soa, Srv, Txt},
};
use rand::{rngs::SmallRng, seq::SliceRandom};

use crate::{
    constants::{TTL_S, UDP_BYTES_MAX},
    question::{Question, ShortName},
    zone::{Data, Host, Records, Zone},
};

const TTL: Ttl = Ttl::from_secs(TTL_S);
/// The bytes of an OPT record without options.
const OPT_BYTES: usize = 11;
/// Priority and weight of all SRV records.
const PRIORITY: u16 = 0;
const WEIGHT: u16 = 100;

type Buffer = StaticCompressor<Vec<u8>>;
type Answer = AnswerBuilder<Buffer>;

/// A record from a resolver's reply.
type Foreign<'m> = Record<ParsedName<&'m [u8]>, ForeignData<'m>>;
type ForeignData<'m> = AllRecordData<&'m [u8], ParsedName<&'m [u8]>>;

/// Writes the answer to one question. An answer over `bytes_max` is truncated and has the TC bit.
pub struct Writer<'a> {
    pub question: &'a Question<'a>,
    pub bytes_max: usize,
    pub random: &'a mut SmallRng,
    /// The answer replaces its content.
    pub buffer: &'a mut Vec<u8>,
}

impl Writer<'_> {
    /// An answer without records.
    pub fn refuse(mut self, rcode: Rcode) {
        let answer = self.begin(rcode);
        self.end(answer);
    }

    /// Writes records of the cluster; `None`: the name does not exist.
    pub fn cluster(mut self, zone: &Zone, serial: u32, aliases: &[Name<Vec<u8>>], records: Option<Records<'_>>) {
        let mut answer = self.begin(if records.is_some() { Rcode::NOERROR } else { Rcode::NXDOMAIN });
        answer.header_mut().set_aa(true);
        let mut whole = self.push_aliases(&mut answer, aliases);
        let mut records = records.unwrap_or_default();
        records.answer.shuffle(self.random);
        for data in &records.answer {
            whole = whole && self.push(&mut answer, aliases.last(), data, zone, serial);
        }
        if !whole {
            answer.header_mut().set_tc(true);
        }
        let answered = !records.answer.is_empty() || !aliases.is_empty() && self.question.rtype == Rtype::CNAME;
        if answered || !whole {
            let mut additional = answer.additional();
            for (host, address) in &records.additional {
                let Some(name) = host.name(zone) else { continue };
                // Additional records are optional: a record that does not fit is left out without the TC bit.
                let pushed = match address {
                    IpAddr::V4(address) => additional.push((name, Class::IN, TTL, A::new(*address))),
                    IpAddr::V6(address) => additional.push((name, Class::IN, TTL, Aaaa::new(*address))),
                };
                if pushed.is_err() {
                    break;
                }
            }
            return self.end_additional(additional);
        }
        let last = aliases.last().map(|name| name.try_to_name()).transpose().ok().flatten();
        let around = zone.around(last.as_ref().unwrap_or(&self.question.name));
        let mut authority = answer.authority();
        // Only a long chain of CNAMEs leaves no room for the SOA. The answer is valid without it.
        let _ = authority.push((around, Class::IN, TTL, authority_data(zone, serial)));
        self.end_additional(authority.additional());
    }

    /// Writes the reply that a resolver gave `age_s` ago about the last of `aliases`, or about the name in the question.
    pub fn relay(mut self, aliases: &[Name<Vec<u8>>], message: &Message<[u8]>, age_s: u32) {
        let mut answer = self.begin(message.header().rcode());
        answer.header_mut().set_ad(message.header().ad());
        let mut whole = self.push_aliases(&mut answer, aliases);
        let mut records: Vec<Foreign<'_>> = section(message.answer()).collect();
        let is_address = |record: &Foreign<'_>| matches!(record.data(), AllRecordData::A(_) | AllRecordData::Aaaa(_));
        // Only the addresses are shuffled. The CNAMEs before them keep their order.
        let addresses = records.iter().position(is_address).unwrap_or(records.len());
        if records[addresses..].iter().all(is_address) {
            records[addresses..].shuffle(self.random);
        }
        for record in &records {
            whole = whole && answer.push(aged(record, age_s)).is_ok();
        }
        let mut authority = answer.authority();
        for record in section(message.authority()) {
            whole = whole && authority.push(aged(&record, age_s)).is_ok();
        }
        authority.header_mut().set_tc(!whole);
        let mut additional = authority.additional();
        for record in section(message.additional()) {
            if !whole
                || !matches!(record.data(), AllRecordData::Opt(_)) && additional.push(aged(&record, age_s)).is_err()
            {
                break;
            }
        }
        self.end_additional(additional);
    }

    fn begin(&mut self, rcode: Rcode) -> Answer {
        let buffer = StaticCompressor::new(std::mem::take(self.buffer));
        let mut message = MessageBuilder::from_target(buffer).unwrap_or_else(|never| match never {});
        // The builder refuses a record that reaches the limit.
        let opt_bytes = if self.question.edns.is_some() { OPT_BYTES } else { 0 };
        message.set_push_limit(self.bytes_max - opt_bytes + 1);
        let mut answer = message.start_error(self.question.message, rcode);
        answer.header_mut().set_ra(true);
        answer.header_mut().set_cd(self.question.message.header().cd());
        answer
    }

    fn end(self, answer: Answer) {
        self.end_additional(answer.additional());
    }

    fn end_additional(self, mut additional: domain::base::message_builder::AdditionalBuilder<Buffer>) {
        if let Some(edns) = self.question.edns {
            additional.as_builder_mut().clear_push_limit();
            // It cannot fail: the buffer grows, and the limit is cleared.
            let _ = additional.opt(|opt| {
                opt.set_udp_payload_size(UDP_BYTES_MAX as u16);
                opt.set_dnssec_ok(edns.dnssec_ok);
                if self.question.has_unknown_edns() {
                    opt.set_rcode(OptRcode::BADVERS);
                }
                Ok(())
            });
        }
        *self.buffer = additional.finish().into_target();
    }

    /// False if they do not fit.
    fn push_aliases(&self, answer: &mut Answer, aliases: &[Name<Vec<u8>>]) -> bool {
        let mut owner = None;
        aliases.iter().all(|alias| {
            let pushed = self.push_owned(answer, owner, Cname::new(alias));
            owner = Some(alias);
            pushed
        })
    }

    fn push(
        &self,
        answer: &mut Answer,
        owner: Option<&Name<Vec<u8>>>,
        data: &Data<'_>,
        zone: &Zone,
        serial: u32,
    ) -> bool {
        let text = |text: &'static str| CharStr::from_octets(text.as_bytes()).expect("it is short");
        let name = |host: &Host<'_>| host.name(zone);
        match data {
            Data::Address(IpAddr::V4(address)) => self.push_owned(answer, owner, A::new(*address)),
            Data::Address(IpAddr::V6(address)) => self.push_owned(answer, owner, Aaaa::new(*address)),
            // A host whose name would be too long for DNS is left out.
            Data::Srv(port, host) => {
                name(host).is_none_or(|name| self.push_owned(answer, owner, Srv::new(PRIORITY, WEIGHT, *port, name)))
            }
            Data::Ptr(host) => name(host).is_none_or(|name| self.push_owned(answer, owner, Ptr::new(name))),
            Data::Version => {
                let version = Txt::<Vec<u8>>::build_from_slice(b"1.1.0").expect("it is short");
                self.push_owned(answer, owner, version)
            }
            Data::Soa => self.push_owned(answer, owner, authority_data(zone, serial)),
            Data::Ns => self.push_owned(answer, owner, Ns::new(below(zone, &["ns", "dns"]))),
            Data::Hinfo => self.push_owned(answer, owner, Hinfo::new(text("RFC8482"), text(""))),
        }
    }

    /// Pushes a record of `owner`, or of the name that was asked for.
    fn push_owned<D>(&self, answer: &mut Answer, owner: Option<&Name<Vec<u8>>>, data: D) -> bool
    where
        for<'d> (&'d ParsedName<&'d [u8]>, Class, Ttl, D): ComposeRecord,
        for<'d> (&'d Name<Vec<u8>>, Class, Ttl, D): ComposeRecord,
    {
        match owner {
            None => answer.push((&self.question.asked, Class::IN, TTL, data)).is_ok(),
            Some(owner) => answer.push((owner, Class::IN, TTL, data)).is_ok(),
        }
    }
}

/// Writes an answer without a question section, for packets whose question cannot be read.
pub fn refuse_unread(packet: &[u8], rcode: Rcode, buffer: &mut Vec<u8>) {
    buffer.clear();
    let Ok(message) = Message::from_slice(packet) else { return };
    let mut answer = MessageBuilder::from_target(std::mem::take(buffer)).unwrap_or_else(|never| match never {});
    let (asked, header) = (message.header(), answer.header_mut());
    header.set_id(asked.id());
    header.set_qr(true);
    header.set_opcode(asked.opcode());
    header.set_rd(asked.rd());
    header.set_rcode(rcode);
    *buffer = answer.finish();
}

/// The readable records of a section.
fn section<'m>(
    section: Result<domain::base::message::RecordSection<'m, [u8]>, domain::base::wire::ParseError>,
) -> impl Iterator<Item = Foreign<'m>> {
    section.into_iter().flatten().filter_map(|record| record.ok()?.into_any_record().ok())
}

/// The record with its remaining TTL.
fn aged<'r, 'm>(record: &'r Foreign<'m>, age_s: u32) -> (&'r ParsedName<&'m [u8]>, Class, Ttl, &'r ForeignData<'m>) {
    let ttl = Ttl::from_secs(record.ttl().as_secs().saturating_sub(age_s));
    (record.owner(), record.class(), ttl, record.data())
}

fn below(zone: &Zone, labels: &[&str]) -> ShortName {
    let mut name = domain::base::name::NameBuilder::<domain::dep::octseq::Array<255>>::new();
    for label in labels {
        name.append_label(label.as_bytes()).expect("it is short");
    }
    name.append_origin(zone.name()).expect("the zone's name has room for names")
}

fn authority_data(zone: &Zone, serial: u32) -> Soa<ShortName> {
    let (server, person) = (below(zone, &["ns", "dns"]), below(zone, &["hostmaster"]));
    let [refresh, retry, expire] = [7_200, 1_800, 86_400].map(Ttl::from_secs);
    Soa::new(server, person, Serial(serial), refresh, retry, expire, TTL)
}
