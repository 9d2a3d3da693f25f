//! The NOSPACE alarm: raised by a member at its quota, ended when space is back.

use std::sync::Arc;

use keelstone_env::bug::{self, Bug};
use keelstone_etcd_api::pb::{self, alarm_request::AlarmAction, AlarmType};
use keelstone_mvcc::Op;

use crate::{
    constants::{NOSPACE_CLEAR_PERCENT, SPACE_POLL_INTERVAL},
    member::Member,
};

/// Checks the space in use at intervals, until the member stops.
pub(crate) async fn watch(member: Arc<Member>) {
    loop {
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            () = member.env.next_tick(SPACE_POLL_INTERVAL) => {}
        }
        let mvcc = Arc::clone(&member.mvcc);
        let in_use = match member.env.offload(move || mvcc.refresh_in_use_bytes()).await {
            Ok(in_use) => in_use,
            Err(error) => {
                tracing::error!(%error, "the space in use cannot be read");
                continue;
            }
        };
        let on: Vec<u64> = member.mvcc.alarms().iter().filter(is_nospace).map(|alarm| alarm.member_id).collect();
        let misses = |id| member.raft.misses(id) && !bug::planted(Bug::LastingAlarm);
        for (id, action) in changes(in_use, member.limits.quota_bytes, &on, member.member_id, misses) {
            let alarm = AlarmType::Nospace as i32;
            let request = pb::AlarmRequest { action: action as i32, member_id: id, alarm };
            let of = format!("{id:x}");
            match member.propose(Op::Alarm(request)).await {
                Ok(_) => {
                    tracing::warn!(of, in_use, quota = member.limits.quota_bytes, ?action, "the NOSPACE alarm changed")
                }
                Err(error) => {
                    tracing::info!(of, %error, "the NOSPACE alarm could not be changed; it will be tried again");
                }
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
