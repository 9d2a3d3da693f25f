//! The NOSPACE alarm: raised by a member at its quota, ended when space is back.

use std::sync::Arc;

use keelstone_env::bug::{self, Bug};
use keelstone_etcd_api::pb::{self, AlarmType, alarm_request::AlarmAction};
use keelstone_mvcc::Op;
use tokio::time::Instant;

use crate::{
    constants::{DISARM_GRACE, NOSPACE_CLEAR_PERCENT, SPACE_POLL_INTERVAL},
    member::Member,
};

/// What keeps this member from changing its alarm under the hands of an operator who works as on etcd.
#[derive(Default)]
pub(crate) struct OwnAlarm {
    /// The revision at which it was last on. Once it is disarmed, it stays off until somebody writes or tries to.
    on_at: Option<i64>,
    /// Until then it is not cleared automatically. Set once for each alarm, so that repeated defragmentations do not keep it on.
    kept_until: Option<Instant>,
}

/// Scripts for etcd disarm the alarm after a defragmentation, and expect to find it.
pub(crate) async fn expect_disarm(member: &Member) {
    member.own_alarm.lock().await.kept_until.get_or_insert(member.env.now() + DISARM_GRACE);
}

/// Checks the space in use at intervals, until the member stops.
pub(crate) async fn watch(member: Arc<Member>) {
    loop {
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            () = member.env.next_tick(SPACE_POLL_INTERVAL) => {}
        }
        check(&member).await;
    }
}

/// Raises the alarm for a write that was refused at the quota: its client may look for the alarm next, as etcd's tests do.
pub(crate) async fn after_refusal(member: &Member) {
    if member.mvcc.exceeds_quota(1) && !member.mvcc.alarms().iter().any(|alarm| is_nospace(&alarm)) {
        let raised = async {
            member.own_alarm.lock().await.on_at = None;
            check(member).await;
        };
        // Without a quorum the refusal must not wait; the next check raises the alarm then.
        let _ = tokio::time::timeout(SPACE_POLL_INTERVAL, raised).await;
    }
}

/// Measures the space in use, and raises or clears alarms accordingly.
async fn check(member: &Member) {
    let mut own = member.own_alarm.lock().await;
    let mvcc = Arc::clone(&member.mvcc);
    let in_use = match member.env.offload(move || mvcc.refresh_in_use_bytes()).await {
        Ok(in_use) => in_use,
        Err(error) => {
            tracing::error!(%error, "the space in use cannot be read");
            return;
        }
    };
    let on: Vec<u64> = member.mvcc.alarms().iter().filter(is_nospace).map(|alarm| alarm.member_id).collect();
    let misses = |id| member.raft.misses(id) && !bug::planted(Bug::LastingAlarm);
    let revision = Some(member.mvcc.revision());
    if on.contains(&member.member_id) {
        own.on_at = revision;
    } else {
        own.kept_until = None;
    }
    for (id, action) in changes(in_use, member.limits.quota_bytes, &on, member.member_id, misses) {
        let is_left_to_operator = match action {
            AlarmAction::Activate => own.on_at == revision,
            _ => id == member.member_id && own.kept_until.is_some_and(|until| member.env.now() < until),
        };
        if is_left_to_operator {
            continue;
        }
        let alarm = AlarmType::Nospace as i32;
        let request = pb::AlarmRequest { action: action as i32, member_id: id, alarm };
        let of = format!("{id:x}");
        match member.propose(Op::Alarm(request)).await {
            Ok(_) => {
                if id == member.member_id {
                    own.on_at = revision.filter(|_| action == AlarmAction::Activate);
                }
                tracing::warn!(of, in_use, quota = member.limits.quota_bytes, ?action, "the NOSPACE alarm changed")
            }
            Err(error) => {
                tracing::info!(of, %error, "the NOSPACE alarm could not be changed; it will be tried again");
            }
        }
    }
}

fn is_nospace(alarm: &&pb::AlarmMember) -> bool {
    alarm.alarm == AlarmType::Nospace as i32
}

/// The changes that members' alarms need, where the members in `on` have theirs raised. A member looks after its own.
/// The leader ends the alarms of the members that it `misses`, once it has space itself: they cannot, and no write of
/// the cluster would be accepted before they are back. An alarm ends a little below the quota, so that it does not
/// flap.
fn changes(in_use: u64, quota: u64, on: &[u64], own: u64, misses: impl Fn(u64) -> bool) -> Vec<(u64, AlarmAction)> {
    if quota > 0 && in_use >= quota {
        return if on.contains(&own) { Vec::new() } else { vec![(own, AlarmAction::Activate)] };
    }
    if quota > 0 && u128::from(in_use) >= u128::from(quota) * NOSPACE_CLEAR_PERCENT / 100 {
        return Vec::new();
    }
    on.iter().filter(|id| **id == own || misses(**id)).map(|id| (*id, AlarmAction::Deactivate)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raised_at_the_quota_and_ended_below_it() {
        let own = |in_use, quota, on: &[u64]| changes(in_use, quota, on, 1, |_| false);
        assert_eq!(own(999, 1000, &[]), []);
        assert_eq!(own(1000, 1000, &[]), [(1, AlarmAction::Activate)]);
        assert_eq!(own(1000, 1000, &[1]), []);
        assert_eq!(own(950, 1000, &[1]), []);
        assert_eq!(own(949, 1000, &[1]), [(1, AlarmAction::Deactivate)]);
        assert_eq!(own(u64::MAX, 0, &[]), []);
        assert_eq!(own(0, 0, &[1]), [(1, AlarmAction::Deactivate)]);
    }

    #[test]
    fn ended_for_members_that_are_away() {
        let leader = |in_use| changes(in_use, 1000, &[2, 3], 1, |id| id == 3);
        assert_eq!(leader(10), [(3, AlarmAction::Deactivate)]);
        assert_eq!(leader(960), []);
        assert_eq!(leader(1000), [(1, AlarmAction::Activate)]);
    }
}
