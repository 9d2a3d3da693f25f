//! Standing watches: one stream on each member, which stays open through the faults and is opened again only when it
//! ends. After healing each must tell a last write. Followers leave a silent stream, so they cannot notice one.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_chaos_bed::Outcome;
use keelstone_checkers::Violation;
use keelstone_etcd_api::pb;
use keelstone_workloads::requests::{get, put, revision};
use serde::{Deserialize, Serialize};
use tokio::{task::JoinHandle, time::Instant};

use super::{Actor, typed};
use crate::{
    cluster::Cluster,
    constants::HEAL_TIME_MAX,
    etcd_client::{EtcdClient, Reply},
    record::{Class, Line},
    retry::Retry,
};

/// The kind of their lines.
const KIND: &str = "standing";
/// The watched key. Only the last write changes it, so the streams add no load.
const KEY: &str = "watch/last";
/// Before a stream that ended is opened again.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

/// The state of one member's standing watch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    member: String,
    /// How many streams were opened.
    streams: u32,
    /// Why the last stream ended or was not opened; `None` while it is open.
    ended: Option<String>,
    /// The revision of the last write, once a stream has told it.
    told: Option<i64>,
}

type Shared = Arc<Mutex<State>>;

#[derive(Debug, Default)]
pub struct StandingWatches {
    watches: Mutex<Vec<(Shared, JoinHandle<()>)>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StandingWatches {
    /// Opens a watch on each member.
    pub fn open(&self, cluster: &Cluster) -> Outcome<()> {
        for member in cluster.names() {
            // Without pings, a connection that died unnoticed would look like a silent stream.
            let client = cluster.observer_of(&member)?.with_pings();
            let state = Arc::new(Mutex::new(State { member, ..State::default() }));
            let task = tokio::spawn(stand(client, state.clone()));
            locked(&self.watches).push((state, task));
        }
        Ok(())
    }

    /// Makes the last write, waits for the watches, and records the state of each.
    pub async fn finish(&self, actor: &mut Actor) -> Outcome<()> {
        let retry = Retry::begin();
        while let Reply::Failed(error) | Reply::Unknown(error) = actor.client.put(put(KEY, "")).await {
            retry.again(&format!("{} takes no write: {error}", actor.host)).await?;
        }
        let (start_us, deadline) = (actor.now_us(), Instant::now() + HEAL_TIME_MAX);
        let watches = std::mem::take(&mut *locked(&self.watches));
        for (state, mut task) in watches {
            if tokio::time::timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
            }
            let state = locked(&state).clone();
            actor.record(start_us, KIND, Class::Info, false, &state);
        }
        Ok(())
    }
}

/// Histories of earlier releases have no such lines, and pass.
pub fn check(lines: &[&Line]) -> Result<(), Violation> {
    let states = typed::<State>(lines, &[KIND])?;
    let Some(silent) = states.iter().find(|state| state.told.is_none()) else { return Ok(()) };
    let how = silent.ended.as_deref().unwrap_or("the stream is open and silent");
    let story =
        format!("the watch on {} did not tell the last write (stream {}): {how}", silent.member, silent.streams);
    Err(Violation::new("watch (5)", story))
}

/// Opens stream after stream, until one tells the last write.
async fn stand(mut client: EtcdClient, state: Shared) {
    while let Err(why) = one_stream(&mut client, &state).await {
        locked(&state).ended = Some(why);
        tokio::time::sleep(REOPEN_PAUSE).await;
    }
}

/// Waits without a limit for the last write. The error says why the stream ended before it.
async fn one_stream(client: &mut EtcdClient, state: &Mutex<State>) -> Result<(), String> {
    // The last write may have come while no stream was open. A read tells a revision that does not skip it.
    let answer = match client.range(pb::RangeRequest { serializable: true, ..get(KEY) }).await {
        Reply::Ok(answer) => answer,
        Reply::Failed(error) | Reply::Unknown(error) => return Err(error),
    };
    let start_revision = answer.kvs.first().map_or(revision(&answer.header) + 1, |kv| kv.mod_revision);
    let create = pb::WatchCreateRequest { key: KEY.into(), start_revision, ..Default::default() };
    let mut stream = client.watch(create).await?;
    locked(state).streams += 1;
    locked(state).ended = None;
    while let Some(answer) = stream.message().await.map_err(|status| status.to_string())? {
        if answer.canceled {
            return Err(format!("the watch was cancelled: {}", answer.cancel_reason));
        }
        if let Some(event) = answer.events.first() {
            locked(state).told = Some(super::watch_event(event).revision);
            return Ok(());
        }
    }
    Err("the stream ended".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standing_watch_must_tell_the_last_write() {
        let holds = |told| {
            let what = serde_json::to_value(State { told, ..State::default() }).unwrap();
            check(&[&Line { what, ..crate::record::line("watch", KIND, 0, 1) }]).is_ok()
        };
        assert!(holds(Some(7)) && !holds(None));
        assert_eq!(check(&[]), Ok(()));
    }
}
