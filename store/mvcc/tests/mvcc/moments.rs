//! The mapping from noted times to revisions.

use keelstone_mvcc::{Moment, Op};

use crate::support::*;

/// The clock is read before the time is proposed: a write that comes between is younger than the time.
#[test]
fn a_time_speaks_for_what_was_written_before_it_was_read() {
    let store = Store::new();
    let before = store.mvcc.revision();
    let note = |unix_ms| drop(store.apply(Op::Moment(Moment { unix_ms })));
    let known = |unix_ms| store.mvcc.revision_at(unix_ms).unwrap();
    note(1_000);
    let written = store.put("k", "v");
    note(2_000);
    assert_eq!((known(1_999), known(2_000)), (None, Some(before)));
    note(3_000);
    assert_eq!((known(2_999), known(3_000)), (Some(before), Some(written)));
    assert_eq!(store.mvcc.last_moment().unwrap(), Some((3_000, written)));
}
