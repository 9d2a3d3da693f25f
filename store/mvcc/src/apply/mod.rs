//! Applies committed entries: commands become writes of one engine batch, replies and events.

mod auth;
mod command;
mod txn;
mod working;

use std::sync::atomic::Ordering;

use bytes::Bytes;
use keelstone_engine::{Batch, Column};
use keelstone_env::bug::{self, Bug};
use keelstone_etcd_api::ApiError;

use crate::{
    Entry, MvccError, Payload, Reply, Response,
    constants::{RESTORED_FIRST_INDEX, RESTORED_TERM_MIN, REVISIONS_PER_TERM},
    read::ReadError,
    record::{self, STATE_KEY, StateRecord},
    shared::{Shared, Writer},
    view::View,
};

use working::Working;

/// Why a command did not apply.
pub enum ApplyError {
    /// The command is refused, and has changed nothing.
    Refused(ApiError),
    /// The state machine cannot go on; nothing of the whole batch is kept.
    Failed(MvccError),
}

impl From<ApiError> for ApplyError {
    fn from(error: ApiError) -> Self {
        Self::Refused(error)
    }
}

impl From<ReadError> for ApplyError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Api(error) => Self::Refused(error),
            ReadError::Failed(error) => Self::Failed(error),
        }
    }
}

impl From<MvccError> for ApplyError {
    fn from(error: MvccError) -> Self {
        Self::Failed(error)
    }
}

pub fn apply(shared: &Shared, entries: Vec<Entry>) -> Result<Vec<Reply>, MvccError> {
    let mut writer = shared.writer();
    let mut view = View::clone(&shared.view());
    view.format = view.format.max(shared.format.load(Ordering::Relaxed));
    let mut working = Working::new(view);
    let mut replies = Vec::with_capacity(entries.len());
    let (mut changed, mut skipped) = (false, false);
    for entry in entries {
        match position(&working.view, entry.index)? {
            Position::AlreadyApplied => replies.push(Ok(Response::None)),
            Position::Next => {
                skipped |= first_revision(&entry).is_some_and(|revision| working.skip_to(revision));
                replies.push(apply_entry(&mut working, entry)?);
                changed = true;
            }
        }
    }
    if !changed {
        return Ok(replies);
    }
    if shared.hub.wants_prev_kv() {
        working.fill_prev_kvs()?;
    }
    let Working { mut view, mut staged, events, lease_events, .. } = working;
    if bug::planted(Bug::AppliedIndexApart) {
        write_index_apart(shared, &mut writer, &view)?;
    }
    staged.put(Column::Meta, Bytes::from_static(STATE_KEY), record::encode(&view.record()));
    staged.note(&view.recent);
    if let Err(error) = shared.write(&mut writer, staged.into_batch()) {
        view.recent.forget();
        return Err(error.into());
    }
    view.snapshot = shared.engine.snapshot()?;
    let revision = view.revision;
    let before = shared.view();
    debug_assert!(before.revision <= revision && before.compacted <= view.compacted, "revisions only grow");
    debug_assert!(before.applied_next < view.applied_next, "the applied index only grows");
    shared.publish(view);
    match skipped {
        true => shared.hub.reset(revision),
        false => shared.hub.publish(events, revision),
    }
    shared.notify_leases(lease_events);
    Ok(replies)
}

/// The revision at which a restored cluster starts, if `entry` is its first. Its members were restored at different times,
/// and each starts in the term of its own. Raft makes the first leader's term higher than those of a majority.
fn first_revision(entry: &Entry) -> Option<i64> {
    let is_first = entry.index == RESTORED_FIRST_INDEX && entry.term >= RESTORED_TERM_MIN;
    i64::try_from(entry.term).ok().filter(|_| is_first)?.checked_mul(REVISIONS_PER_TERM).filter(|at| *at < i64::MAX / 2)
}

/// etcd 13766 put back: the applied index is durable before what was applied.
fn write_index_apart(shared: &Shared, writer: &mut Writer, view: &View) -> Result<(), MvccError> {
    let ahead = view.record();
    let record = StateRecord { applied_next: ahead.applied_next, log_id: ahead.log_id, ..shared.view().record() };
    let mut batch = Batch::default();
    batch.put(Column::Meta, STATE_KEY, record::encode(&record));
    shared.write(writer, batch)?;
    Ok(shared.engine.flush()?)
}

enum Position {
    AlreadyApplied,
    Next,
}

fn position(view: &View, index: u64) -> Result<Position, MvccError> {
    if index < view.applied_next {
        return Ok(Position::AlreadyApplied);
    }
    if index > view.applied_next && view.applied_next > 0 {
        return Err(MvccError::OutOfOrder { applied: view.applied_next - 1, got: index });
    }
    Ok(Position::Next)
}

fn apply_entry(working: &mut Working, entry: Entry) -> Result<Reply, MvccError> {
    let reply = match entry.payload {
        Payload::Blank => Ok(Response::None),
        Payload::Membership(membership) => {
            // A copy: the slice would keep the whole message that it came in.
            working.view.membership = membership.to_vec().into();
            Ok(Response::None)
        }
        Payload::Command(command) => match command::apply(working, command, entry.term) {
            Ok(response) => Ok(response),
            Err(ApplyError::Refused(error)) => Err(error),
            Err(ApplyError::Failed(error)) => return Err(error),
        },
    };
    working.view.applied_next = entry.index + 1;
    working.view.log_id = entry.log_id.to_vec().into();
    Ok(reply)
}
