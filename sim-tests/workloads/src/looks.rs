//! Answered reads in the form in which the checker of reads compares them with the log.

use keelstone_checkers::reads::{Found, Look};
use keelstone_etcd_api::{mvccpb, pb};

use crate::requests::{revision, text};

/// No key of a workload is behind this.
const LAST_KEY: &str = "\u{10ffff}";

/// What `client` saw by a range request.
pub fn of_range(client: &str, request: &pb::RangeRequest, answer: &pb::RangeResponse) -> Look {
    let kind = if request.serializable { "serializable" } else { "linearizable" };
    let end = match &*request.range_end {
        [] => None,
        [0] => Some(LAST_KEY.to_owned()),
        end => Some(text(end)),
    };
    Look {
        who: format!("a {kind} range of {client} at {}", request.revision),
        first: text(&request.key),
        end,
        revision: if request.revision > 0 { request.revision } else { revision(&answer.header) },
        found: found(&answer.kvs),
    }
}

pub fn found(kvs: &[mvccpb::KeyValue]) -> Vec<Found> {
    kvs.iter().map(|kv| Found { key: text(&kv.key), value: text(&kv.value), mod_revision: kv.mod_revision }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::{get, prefix};

    #[test]
    fn a_look_has_the_keys_and_the_revision_that_were_read() {
        let header = Some(pb::ResponseHeader { revision: 9, ..Default::default() });
        let seen = |request| {
            let look = of_range("c", &request, &pb::RangeResponse { header, ..Default::default() });
            (look.end, look.revision)
        };
        assert_eq!(seen(get("a")), (None, 9));
        assert_eq!(seen(pb::RangeRequest { revision: 4, ..prefix("a") }), (Some("b".into()), 4));
        assert_eq!(seen(prefix("")), (Some(LAST_KEY.into()), 9));
    }
}
