use domain::{
    base::{MessageBuilder, Name, Rtype, iana::Class, name::ToName},
    dep::octseq::{Array, OctetsBuilder},
};

use crate::{constants::UDP_BYTES_MAX, question::Question};

/// A query for a resolver: name in lower case, type, and the flags that change the reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The name in wire format, then type and flags. The cache uses it as its key.
    key: Array<258>,
}

const DNSSEC_OK: u8 = 1;
const CHECKING_DISABLED: u8 = 2;

impl Query {
    /// The query that answers `question`, for its own name or the end of its CNAMEs.
    pub fn new(name: &Name<impl AsRef<[u8]>>, question: &Question<'_>) -> Self {
        let mut flags = 0;
        if question.edns.is_some_and(|edns| edns.dnssec_ok) {
            flags |= DNSSEC_OK;
        }
        if question.message.header().cd() {
            flags |= CHECKING_DISABLED;
        }
        let [high, low] = question.rtype.to_int().to_be_bytes();
        let mut key = Array::new();
        key.append_slice(name.as_slice()).expect("a name has at most 255 bytes");
        key.append_slice(&[high, low, flags]).expect("there is room for three more");
        Self { key }
    }

    pub fn key(&self) -> &[u8] {
        self.key.as_slice()
    }

    pub fn name(&self) -> &Name<[u8]> {
        Name::from_slice(&self.key()[..self.key().len() - 3]).expect("the key begins with a name")
    }

    fn rtype(&self) -> Rtype {
        let key = self.key();
        Rtype::from_int(u16::from_be_bytes([key[key.len() - 3], key[key.len() - 2]]))
    }

    fn has(&self, flag: u8) -> bool {
        self.key().last().is_some_and(|flags| flags & flag != 0)
    }

    /// The query in wire format.
    pub fn message(&self, id: u16) -> Vec<u8> {
        let mut message = MessageBuilder::new_vec();
        message.header_mut().set_id(id);
        message.header_mut().set_rd(true);
        message.header_mut().set_cd(self.has(CHECKING_DISABLED));
        let mut question = message.question();
        question.push((self.name().to_vec(), self.rtype(), Class::IN)).expect("it is short");
        let mut additional = question.additional();
        let opt = additional.opt(|opt| {
            opt.set_udp_payload_size(UDP_BYTES_MAX as u16);
            opt.set_dnssec_ok(self.has(DNSSEC_OK));
            Ok(())
        });
        opt.expect("it is short");
        additional.finish()
    }
}
