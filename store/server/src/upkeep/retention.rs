//! Keeps history for a fixed time. The leader notes the newest revision and the time at intervals. A compaction then
//! removes only the revisions that are older than the retention.

use std::{sync::Arc, time::Duration};

use keelstone_env::bug::{self, Bug};
use keelstone_etcd_api::{ApiError, pb};
use keelstone_mvcc::{Moment, MvccError, Op};
use keelstone_raft::RaftError;

use crate::{
    constants::{MOMENT_INTERVAL_MAX, MOMENT_INTERVAL_MIN, MOMENTS_PER_RETENTION},
    member::Member,
};

/// Notes times while this member leads, until it stops.
pub(crate) async fn note_moments(member: Arc<Member>, retention: Duration) {
    let interval = (retention / MOMENTS_PER_RETENTION).clamp(MOMENT_INTERVAL_MIN, MOMENT_INTERVAL_MAX);
    loop {
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            () = tokio::time::sleep(interval) => {}
        }
        if !member.raft.status().is_leader() {
            continue;
        }
        match member.mvcc.revision_at(i64::MAX - 1) {
            // Nothing was written since: the last ones say it all.
            Ok(Some(revision)) if revision == member.mvcc.revision() => continue,
            Ok(_) => {}
            Err(error) => tracing::error!(%error, "the recorded revision times cannot be read"),
        }
        let moment = Moment { unix_ms: member.env.unix_time_ms().cast_signed() };
        if let Err(error) = member.propose(Op::Moment(moment)).await {
            tracing::info!(%error, "failed to record the time of a revision");
        }
    }
}

/// The part of a compaction that may be done now; `None` if all revisions that it would remove have to be kept.
pub(crate) async fn allowed(
    member: &Member,
    request: pb::CompactionRequest,
) -> Result<Option<pb::CompactionRequest>, RaftError> {
    let Some(retention) = member.limits.history_retention else { return Ok(Some(request)) };
    if request.revision > member.mvcc.revision() {
        // This member may lag, and has to know the revision before it can hold the request back.
        member.read_index().await?;
    }
    // By the time that the request is applied the revision may be there, and nothing would hold it back then.
    if request.revision > member.mvcc.revision() {
        return Err(ApiError::FutureRevision.into());
    }
    let retention_ms = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
    let unreadable = |error: MvccError| {
        tracing::error!(%error, "the recorded revision times cannot be read");
        ApiError::Corrupt
    };
    let old_ms = member.env.unix_time_ms().cast_signed().saturating_sub(retention_ms);
    let kept_from = member.mvcc.revision_at(old_ms).map_err(unreadable)?;
    if bug::planted(Bug::QuietForOld) {
        let last = member.mvcc.last_moment().map_err(unreadable)?;
        if last.is_some_and(|(noted_ms, _)| noted_ms <= old_ms) {
            return Ok(Some(request));
        }
    }
    Ok(cut(request, kept_from.unwrap_or(0), member.mvcc.compacted_revision()))
}

/// Holds `request` back to `kept_from`. One that is refused anyway goes its way to be refused.
fn cut(request: pb::CompactionRequest, kept_from: i64, compacted: i64) -> Option<pb::CompactionRequest> {
    let wanted = request.revision;
    if wanted <= compacted || wanted <= kept_from {
        return Some(request);
    }
    (kept_from > compacted && kept_from > 0).then_some(pb::CompactionRequest { revision: kept_from, ..request })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compactions_take_only_what_is_older() {
        let cut = |wanted, kept_from, compacted| {
            let request = pb::CompactionRequest { revision: wanted, physical: true };
            super::cut(request, kept_from, compacted).map(|request| request.revision)
        };
        assert_eq!(cut(50, 80, -1), Some(50));
        assert_eq!(cut(80, 80, -1), Some(80));
        assert_eq!(cut(90, 80, -1), Some(80));
        assert_eq!(cut(90, 80, 80), None);
        assert_eq!(cut(90, 0, -1), None);
        // Refused by the state machine, as without a retention.
        assert_eq!(cut(70, 80, 75), Some(70));
    }
}
