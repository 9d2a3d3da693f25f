//! Questions, read from packets.

use domain::{
    base::{
        Message, Name, ParsedName, Rtype,
        iana::{Class, Opcode, Rcode},
        name::ToName,
        opt::{Opt, OptRecord},
    },
    dep::octseq::Array,
};

/// A name that needs no allocation.
pub type ShortName = Name<Array<255>>;

#[derive(Debug)]
pub struct Question<'p> {
    pub message: &'p Message<[u8]>,
    /// The name in its original case. Answers repeat it exactly, because clients may check that.
    pub asked: ParsedName<&'p [u8]>,
    /// In lower case.
    pub name: ShortName,
    pub rtype: Rtype,
    class: Class,
    pub edns: Option<Edns>,
}

/// The OPT record of a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edns {
    pub udp_bytes_max: u16,
    pub version: u8,
    pub dnssec_ok: bool,
}

/// Why a packet is not read as a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The packet is an answer, or no DNS message. An answer to it could start a loop between two servers.
    Ignored,
    Refused(Rcode),
}

impl<'p> Question<'p> {
    /// Reads a packet.
    ///
    /// # Errors
    /// If it is not exactly one complete question.
    pub fn read(packet: &'p [u8]) -> Result<Self, Rejection> {
        let message = Message::from_slice(packet).map_err(|_| Rejection::Ignored)?;
        if message.header().qr() {
            return Err(Rejection::Ignored);
        }
        if message.header().opcode() != Opcode::QUERY {
            return Err(Rejection::Refused(Rcode::NOTIMP));
        }
        Self::parse(message).ok_or(Rejection::Refused(Rcode::FORMERR))
    }

    fn parse(message: &'p Message<[u8]>) -> Option<Self> {
        let question = message.sole_question().ok()?;
        let mut edns = None;
        for record in message.additional().ok()? {
            let record = record.ok()?;
            if record.rtype() == Rtype::OPT {
                let opt = OptRecord::from(record.into_record::<Opt<_>>().ok()??);
                let found =
                    Edns { udp_bytes_max: opt.udp_payload_size(), version: opt.version(), dnssec_ok: opt.dnssec_ok() };
                if edns.replace(found).is_some() {
                    return None;
                }
            }
        }
        let (rtype, class) = (question.qtype(), question.qclass());
        let asked = question.into_qname();
        Some(Self { message, name: asked.try_to_canonical_name().ok()?, asked, rtype, class, edns })
    }

    /// The reason to refuse a complete question without a lookup.
    pub fn refusal(&self) -> Option<Rcode> {
        // Zone transfers are not offered.
        let refused = [Rtype::AXFR, Rtype::IXFR, Rtype::MAILA, Rtype::MAILB].contains(&self.rtype);
        (refused || self.class != Class::IN).then_some(Rcode::REFUSED)
    }

    /// The question needs a version of EDNS that is not supported.
    pub fn has_unknown_edns(&self) -> bool {
        self.edns.is_some_and(|edns| edns.version > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: [u8; 12] = [7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];

    fn read(change: impl FnOnce(&mut Vec<u8>)) -> Result<(String, u16), Rejection> {
        let mut packet = HEADER.to_vec();
        packet.extend(b"\x01A\x02bC\x00\x00\x01\x00\x01");
        change(&mut packet);
        Question::read(&packet).map(|question| (question.name.to_string(), question.rtype.to_int()))
    }

    #[test]
    fn packets_are_questions_or_refused() {
        let refused = |rcode| Err(Rejection::Refused(rcode));
        assert_eq!(read(|_| ()), Ok(("a.bc".into(), 1)));
        assert_eq!(read(|packet| packet.truncate(11)), Err(Rejection::Ignored));
        assert_eq!(read(|packet| packet[2] |= 0x80), Err(Rejection::Ignored), "an answer");
        assert_eq!(read(|packet| packet[2] |= 0x28), refused(Rcode::NOTIMP), "an update");
        assert_eq!(read(|packet| packet.truncate(20)), refused(Rcode::FORMERR), "cut off");
        assert_eq!(read(|packet| packet[5] = 0), refused(Rcode::FORMERR), "no question");
        assert_eq!(read(|packet| packet[5] = 2), refused(Rcode::FORMERR), "two questions");
        assert_eq!(read(|packet| packet[12] = 0xc0), refused(Rcode::FORMERR), "a name that leads to itself");
        let opt = [0, 0, 41, 4, 208, 0, 0, 0, 0, 0, 0];
        let with = |count: u8| {
            read(move |packet| {
                packet[11] = count;
                (0..count).for_each(|_| packet.extend(opt));
            })
        };
        assert!(with(1).is_ok());
        assert_eq!(with(2), refused(Rcode::FORMERR), "EDNS0 twice");
    }
}
