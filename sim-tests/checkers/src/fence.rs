//! (22) No write of a term lands after the write that ends the term, or after the barrier that follows it: at the
//! revision of each fenced write, the store's log shows the writer's token in its Lease.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

use crate::{
    Event, Violation,
    objects::{Change, text},
};

pub const INVARIANT: &str = "fenced writes (22)";

/// A write that an API server has sent to the store for the holder of a Lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencedWrite {
    /// `namespace/name`
    pub lease: String,
    /// Epoch, barrier, member and holder.
    pub token: String,
    pub trace: Trace,
}

/// What a write is found by in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    /// The [`hash`] of a put's value, which no other put has. The put may never have been committed.
    Value(u64),
    /// The revision of a deletion.
    Revision(i64),
}

pub fn hash(value: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// The writes that are in the log, each with its event.
pub fn committed<'a>(writes: &'a [FencedWrite], log: &'a [Event]) -> Vec<(&'a FencedWrite, &'a Event)> {
    // A value's first put: whoever writes an object again marks it.
    let puts: BTreeMap<u64, &Event> = log.iter().rev().filter_map(|e| Some((hash(e.value.as_ref()?), e))).collect();
    let event = |write: &FencedWrite| match write.trace {
        Trace::Value(hash) => puts.get(&hash).copied(),
        Trace::Revision(revision) => log.iter().find(|event| event.revision == revision),
    };
    writes.iter().filter_map(|write| Some((write, event(write)?))).collect()
}

/// Returns how many of the writes are in the log; `changes` are the log's.
///
/// # Errors
/// The first write that was committed while its Lease had another token.
pub fn check(writes: &[FencedWrite], log: &[Event], changes: &[Change]) -> Result<usize, Violation> {
    let leases: Vec<&Change> = changes.iter().filter(|change| change.resource == "leases").collect();
    let committed = committed(writes, log);
    for (write, Event { revision, key, .. }) in &committed {
        let before = &leases[..leases.partition_point(|change| change.revision < *revision)];
        let held = before.iter().rfind(|change| change.name == write.lease).and_then(|change| valid_token(change));
        if held != Some(&write.token) {
            let story = format!("{key} was written at revision {revision} by {write:?}, but the Lease had {held:?}");
            return Err(Violation::new(INVARIANT, story));
        }
    }
    Ok(committed.len())
}

/// The Lease's token, if it is of the term that the spec shows.
fn valid_token(change: &Change) -> Option<&str> {
    let lease = change.object.as_ref()?;
    let token = text(&lease["metadata"]["annotations"]["keelstone.io/fence"]);
    let (epoch, holder) = (lease["spec"]["leaseTransitions"].as_i64().unwrap_or(0), &lease["spec"]["holderIdentity"]);
    let words: Vec<&str> = token.splitn(4, ' ').collect();
    (words.len() == 4 && words[0] == epoch.to_string() && words[3] == text(holder)).then_some(token)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_write_lies_within_its_term_and_before_its_barrier() {
        let lease = |revision, holder: &str, epoch: i64, token: &str| {
            let metadata = json!({"annotations": {"keelstone.io/fence": token}});
            let object = json!({"metadata": metadata, "spec": {"holderIdentity": holder, "leaseTransitions": epoch}});
            Change { revision, resource: "leases".into(), name: "n/l".into(), object: Some(object) }
        };
        let leases = [lease(10, "a", 0, "0 0 1 a"), lease(20, "a", 0, "0 1 1 a"), lease(30, "b", 1, "0 1 1 a")];
        let verdict = |revision, token: &str, trace| {
            let log = [Event { revision, key: "k".into(), value: Some("v".into()) }];
            check(&[FencedWrite { lease: "n/l".into(), token: token.into(), trace }], &log, &leases).ok()
        };
        let put = Trace::Value(hash("v"));
        assert_eq!((verdict(15, "0 0 1 a", put), verdict(25, "0 1 1 a", Trace::Revision(25))), (Some(1), Some(1)));
        assert_eq!(verdict(25, "0 0 1 a", put), None, "after its barrier");
        assert_eq!(verdict(35, "0 1 1 a", put), None, "the successor has left the annotation");
        assert_eq!(verdict(5, "0 0 1 a", put), None, "before its term");
        assert_eq!(verdict(35, "0 1 1 a", Trace::Value(hash("w"))), Some(0), "never committed");
    }
}
