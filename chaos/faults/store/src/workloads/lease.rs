//! Lease sessions: a key on a lease that is kept alive for a while, looked at, and then revoked or left to end.
//! After the run nobody keeps a lease alive, so all must end.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use keelstone_chaos_bed::{Failure, Outcome};
use keelstone_checkers::{
    Event, Violation,
    lease::{Session, Step, check},
};
use keelstone_etcd_api::pb;
use keelstone_workloads::requests::{get, put};
use rand::Rng;

use super::{Actor, Workload, typed};
use crate::{
    etcd_client::Reply,
    record::{Class, Line},
    retry::{RETRY_PAUSE, Retry},
};

const TTL_S: i64 = 3;
const STEPS_MAX: u32 = 8;
/// All leases end within this time of one leader's term. Each new leader gives them their whole time to live again.
const END_TIME_MAX: Duration = Duration::from_secs(120);
/// If leaders change for so long, the run says nothing about the end of leases.
const TERMS_TIME_MAX: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub struct Leases;

#[async_trait]
impl Workload for Leases {
    fn name(&self) -> &'static str {
        "lease"
    }

    /// A turn takes seconds.
    fn acknowledged_min(&self) -> usize {
        5
    }

    async fn turn(&self, actor: &mut Actor) {
        let key = format!("lease/{:x}", actor.unique());
        let start_us = actor.now_us();
        let granted = match actor.client.grant(TTL_S).await {
            Reply::Ok(granted) => granted,
            other => return actor.record(start_us, "grant", other.class(), false, &key),
        };
        let ttl_us = u64::try_from(granted.ttl).unwrap_or(0) * 1_000_000;
        let mut session =
            Session { client: actor.number, id: granted.id, ttl_us, steps: vec![Step::Alive { start_us }] };
        let own = pb::PutRequest { lease: granted.id, ..put(&key, "held") };
        if let Reply::Ok(_) = actor.client.put(own).await {
            session.steps.push(Step::Put);
        }
        for _ in 0..actor.rng.random_range(1..=STEPS_MAX) {
            live(actor, &mut session, &key).await;
            tokio::time::sleep(Duration::from_millis(actor.rng.random_range(100..900))).await;
        }
        if actor.rng.random_bool(0.5) {
            revoke(actor, &mut session).await;
        }
        look(actor, &mut session, &key).await;
        // No acknowledged write at its end: it does not count for availability.
        actor.record(start_us, "session", Class::Ok, false, &session);
    }

    /// Waits for the end of all leases, also of the locks' leases, and records the ids of the remaining ones.
    async fn finish(&self, actor: &mut Actor) -> Outcome<()> {
        let (start_us, begun) = (actor.now_us(), Instant::now());
        let (mut term, mut term_begun) = (0, begun);
        while begun.elapsed() < TERMS_TIME_MAX {
            let listed = list(actor).await?;
            let newest_term = listed.header.as_ref().map_or(0, |header| header.raft_term);
            if newest_term != term {
                (term, term_begun) = (newest_term, Instant::now());
            }
            if listed.leases.is_empty() || term_begun.elapsed() > END_TIME_MAX {
                let ids: Vec<i64> = listed.leases.iter().map(|lease| lease.id).collect();
                actor.record(start_us, "left", Class::Info, false, &ids);
                return Ok(());
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(Failure::impossible(format!("leases do not end, because leaders have changed for {TERMS_TIME_MAX:?}")))
    }

    fn check(&self, lines: &[&Line], log: &[Event]) -> Result<(), Violation> {
        check(&typed::<Session>(lines, &["session"])?)?;
        // Earlier releases did not wait for the end of leases, and their histories have no such line.
        typed::<Vec<i64>>(lines, &["left"])?.iter().try_for_each(|left| all_ended(left, log))
    }
}

/// No lease is left, and the log has the deletion of each key that was on one.
fn all_ended(left: &[i64], log: &[Event]) -> Result<(), Violation> {
    let fail = |story: String| Err(Violation::new("leases (6)", story));
    if !left.is_empty() {
        return fail(format!("leases that nobody keeps alive do not end: {left:?}"));
    }
    let mut last: BTreeMap<&str, &Event> = BTreeMap::new();
    for event in log.iter().filter(|event| event.key.starts_with("lease/")) {
        last.insert(&event.key, event);
    }
    match last.values().find(|event| event.value.is_some()) {
        Some(event) => fail(format!("all leases have ended, and a key of one is still there: {event:?}")),
        None => Ok(()),
    }
}

async fn list(actor: &mut Actor) -> Outcome<pb::LeaseLeasesResponse> {
    let retry = Retry::begin();
    loop {
        match actor.client.leases().await {
            Reply::Ok(listed) => return Ok(listed),
            Reply::Failed(error) | Reply::Unknown(error) => {
                retry.again(&format!("the leases cannot be listed: {error}")).await?;
            }
        }
    }
}

/// A keep-alive, most of the time, and a look.
async fn live(actor: &mut Actor, session: &mut Session, key: &str) {
    if actor.rng.random_bool(0.8) {
        let start_us = actor.now_us();
        match actor.client.keep_alive(session.id).await {
            Reply::Ok(ttl) if ttl > 0 => session.steps.push(Step::Alive { start_us }),
            Reply::Ok(_) => session.steps.push(Step::Gone { end_us: actor.now_us() }),
            _ => {}
        }
    }
    look(actor, session, key).await;
}

async fn look(actor: &mut Actor, session: &mut Session, key: &str) {
    let start_us = actor.now_us();
    if let Reply::Ok(answer) = actor.client.range(get(key)).await {
        let end_us = actor.now_us();
        session.steps.push(Step::Read { start_us, end_us, present: !answer.kvs.is_empty() });
    }
}

async fn revoke(actor: &mut Actor, session: &mut Session) {
    let start_us = actor.now_us();
    let step = match actor.client.revoke(session.id).await {
        Reply::Ok(_) => Step::Revoked { start_us, end_us: actor.now_us() },
        // A lease that is not found may have ended, which the steps before and after tell.
        _ => Step::MaybeRevoked { start_us },
    };
    session.steps.push(step);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_the_end_no_lease_is_left_and_no_key_of_one() {
        let put = Event { revision: 2, key: "lease/1".into(), value: Some("held".into()) };
        let log = [put.clone(), Event { revision: 3, value: None, ..put }];
        assert_eq!(all_ended(&[], &log), Ok(()));
        assert!(all_ended(&[7], &log).is_err() && all_ended(&[], &log[..1]).is_err());
        assert_eq!(Leases.check(&[], &log[..1]), Ok(()), "a history of an earlier release");
    }
}
