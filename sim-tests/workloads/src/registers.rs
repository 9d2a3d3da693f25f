//! Registers: reads, writes, deletions and compare-and-sets of single keys.

pub use keelstone_checkers::RegisterClient;
use keelstone_checkers::{Call, Outcome};
use keelstone_etcd_api::pb;

use crate::requests::{delete, get, guarded, put, revision, text};

/// A call as a request of the etcd contract.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Range(pb::RangeRequest),
    Put(pb::PutRequest),
    Delete(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
}

pub fn request(call: &Call) -> Request {
    match call {
        Call::Read { key } => Request::Range(get(key)),
        Call::Write { key, value } => Request::Put(put(key, value)),
        Call::CompareAndSet { key, expected, value } => Request::Txn(guarded([(key, *expected)], [put(key, value)])),
        Call::Delete { key } => Request::Delete(delete(key)),
    }
}

/// How a read ended that was answered so.
pub fn read(answer: &pb::RangeResponse) -> Outcome {
    let found = answer.kvs.first();
    Outcome::Read {
        value: found.map(|kv| text(&kv.value)),
        mod_revision: found.map_or(0, |kv| kv.mod_revision),
        revision: revision(&answer.header),
    }
}

/// How a write or a deletion ended that was answered with this header.
pub fn written(header: &Option<pb::ResponseHeader>) -> Outcome {
    Outcome::Written { revision: revision(header) }
}

/// How a compare-and-set ended that was answered so.
pub fn compared(answer: &pb::TxnResponse) -> Outcome {
    let revision = revision(&answer.header);
    if answer.succeeded { Outcome::Written { revision } } else { Outcome::Refused { revision } }
}
