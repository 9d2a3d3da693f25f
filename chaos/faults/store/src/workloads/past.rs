//! Reads that may be old: a member's own state, and the states before it. Stale is right, torn is not: each answer must be
//! the log at its revision.

use keelstone_checkers::{
    Event, Violation,
    reads::{self, Look},
};
use keelstone_etcd_api::{mvccpb::KeyValue, pb};
use keelstone_workloads::{
    looks,
    requests::{prefix, revision, text},
};
use rand::Rng;
use serde::{Deserialize, Serialize};

use super::Actor;
use crate::{
    etcd_client::Reply,
    record::{Class, Line},
};

/// The kind of their lines.
const KIND: &str = "past";
/// A read goes back so many revisions at most.
const REVISIONS_BACK_MAX: i64 = 200;

/// An answered read of all keys with a prefix.
#[derive(Debug, Serialize, Deserialize)]
struct Past {
    prefix: String,
    serializable: bool,
    /// The revision that the client asked for; 0 for the member's newest.
    asked: i64,
    /// The revision in the answer's header.
    newest: i64,
    /// The key, value and modification revision of each key.
    found: Vec<(String, String, i64)>,
}

/// Reads the keys that start with `keys`: the member's newest state without a quorum, or a state before revision `known`.
pub async fn read(actor: &mut Actor, keys: &str, known: i64) {
    let asked = match actor.rng.random_bool(0.5) {
        true => (known - actor.rng.random_range(0..=REVISIONS_BACK_MAX)).max(1),
        false => 0,
    };
    let serializable = asked == 0 || actor.rng.random_bool(0.5);
    let start_us = actor.now_us();
    match actor.client.range(pb::RangeRequest { serializable, revision: asked, ..prefix(keys) }).await {
        Reply::Ok(answer) => {
            let found = answer.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value), kv.mod_revision)).collect();
            let past = Past { prefix: keys.to_owned(), serializable, asked, newest: revision(&answer.header), found };
            actor.record(start_us, KIND, Class::Ok, false, &past);
        }
        // A member that lags may refuse a revision that it does not have yet.
        Reply::Failed(error) | Reply::Unknown(error) => actor.record(start_us, KIND, Class::Failed, false, &error),
    }
}

/// `log` has every change of the keys that were read.
pub fn check(lines: &[&Line], log: &[Event]) -> Result<(), Violation> {
    let answered = lines.iter().filter(|line| line.kind == KIND && line.class == Class::Ok);
    let looks = answered.map(|line| look(line)).collect::<Result<Vec<Look>, Violation>>()?;
    reads::check(&looks, log)
}

fn look(line: &Line) -> Result<Look, Violation> {
    let past: Past = line.read().map_err(|e| Violation::new("history", e))?;
    let request = pb::RangeRequest { serializable: past.serializable, revision: past.asked, ..prefix(&past.prefix) };
    let kv = |(key, value, mod_revision): (String, String, i64)| KeyValue {
        key: key.into(),
        value: value.into(),
        mod_revision,
        ..KeyValue::default()
    };
    let header = Some(pb::ResponseHeader { revision: past.newest, ..Default::default() });
    let answer = pb::RangeResponse { header, kvs: past.found.into_iter().map(kv).collect(), ..Default::default() };
    // The report finds the read by its start.
    Ok(looks::of_range(&format!("{} (start_us: {})", line.host, line.start_us), &request, &answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_read_shows_the_revision_that_it_asked_for_or_else_that_of_its_header() {
        let event = |revision, key: &str| Event { revision, key: key.into(), value: Some("v".into()) };
        let log = [event(2, "r/a"), event(3, "r/b"), event(4, "s")];
        let holds = |asked: i64, newest: i64, shown: &[Event]| {
            let found = shown.iter().map(|e| (e.key.clone(), "v".to_owned(), e.revision)).collect();
            let past = Past { prefix: "r/".into(), serializable: true, asked, newest, found };
            let what = serde_json::to_value(past).unwrap();
            check(&[&Line { what, ..crate::record::line("register", KIND, 0, 1) }], &log).is_ok()
        };
        assert!(holds(0, 2, &log[..1]) && holds(0, 4, &log[..2]) && holds(2, 4, &log[..1]));
        assert!(!holds(0, 4, &log[..1]) && !holds(2, 4, &log[..2]));
    }
}
