//! The steps of a run without faults and load. Before them a member leads. After them all members agree on the same data, no
//! lease is left, every open watch tells a last write, and the whole log can be read.

use std::time::Duration;

use keelstone_checkers::Violation;
use keelstone_mvcc::Op;
use keelstone_workloads::requests::{op, put, txn};
use tokio::time::{Instant, sleep, timeout};

use super::World;
use crate::{constants::*, workloads};

/// The key of the write after the load.
const LAST_KEY: &str = "last";
/// A member that serves confirms a read within this.
const READ_TIME_MAX: Duration = Duration::from_secs(1);

impl World {
    pub(super) async fn until_one_leads(&mut self) -> Result<(), Violation> {
        self.until(|world| {
            let lives = world.lives();
            let leads = lives.iter().all(|(_, life)| life.node.status().leader.is_some());
            match leads && lives.len() as u64 == world.load.founders {
                true => Ok(()),
                false => Err(Violation::new("liveness", "nobody leads after the start")),
            }
        })
        .await
    }

    /// Writes the keys in one transaction, at any member that takes it; returns the revision.
    pub(super) async fn write(&mut self, keys: &[&str]) -> Result<i64, Violation> {
        let (client, end) = (self.load.client(0), Instant::now() + LIVENESS_TIME_MAX);
        loop {
            self.look()?;
            let puts = keys.iter().map(|key| op::put(put(key, "written"))).collect();
            let error = match workloads::write(&client, Op::Txn(txn(Vec::new(), puts))).await {
                Ok((revision, _)) => return Ok(revision),
                Err(error) => error.text,
            };
            client.go_on();
            wait(end, Violation::new("liveness", format!("without faults a write ends in: {error}"))).await?;
        }
    }

    pub(super) async fn settle(&mut self) -> Result<(), Violation> {
        let end = Instant::now() + LIVENESS_TIME_MAX;
        loop {
            self.look()?;
            let Err(violation) = self.check_rest().await else { break };
            wait(end, violation).await?;
        }
        // Nothing was awaited since the states were compared: the members are still at one index.
        self.check_data()?;
        let revision = self.write(&[LAST_KEY]).await?;
        self.until(|world| {
            let lives = world.lives();
            lives.into_iter().try_for_each(|(name, _)| world.watched.check_told(name, revision))
        })
        .await?;
        match self.lives().first() {
            Some((_, life)) => self.log.read(&life.mvcc).await,
            None => Err(Violation::new("liveness", "no member is there")),
        }
    }

    /// The members serve and have one state; all leases have ended, as nobody keeps one alive.
    async fn check_rest(&self) -> Result<(), Violation> {
        let lives = self.lives();
        let leads = lives.iter().all(|(_, life)| life.node.status().leader.is_some());
        let served = match lives.first() {
            Some((_, life)) if leads => matches!(timeout(READ_TIME_MAX, life.node.read_index()).await, Ok(Ok(()))),
            _ => false,
        };
        let states: Vec<_> = lives.iter().map(|(_, life)| life.mvcc.state_hash()).collect();
        if !served || states.windows(2).any(|pair| pair[0] != pair[1]) {
            let story = format!("after {LIVENESS_TIME_MAX:?}: states {states:?}, leads {leads}, served {served}");
            return Err(Violation::new("liveness", story));
        }
        match lives.iter().map(|(_, life)| life.node.leases().len()).max().unwrap_or(0) {
            0 => Ok(()),
            leases => Err(Violation::new("leases end (6)", format!("{leases} leases without a holder are left"))),
        }
    }

    /// The state hash travels with a snapshot, so it does not show that rows are missing; the hash of the data does.
    fn check_data(&self) -> Result<(), Violation> {
        let lives = self.lives();
        let data: Vec<_> =
            lives.iter().map(|(name, life)| (*name, life.mvcc.hash_kv(0).map_err(|error| error.to_string()))).collect();
        match data.iter().all(|(_, hash)| hash.is_ok() && *hash == data[0].1) {
            true => Ok(()),
            false => {
                Err(Violation::new("equal state (4)", format!("members of one state hash have other data: {data:?}")))
            }
        }
    }

    /// Looks at the members until `check` holds.
    async fn until(&mut self, check: impl Fn(&World) -> Result<(), Violation>) -> Result<(), Violation> {
        let end = Instant::now() + LIVENESS_TIME_MAX;
        loop {
            self.look()?;
            let Err(violation) = check(&*self) else { return Ok(()) };
            wait(end, violation).await?;
        }
    }
}

/// Pauses before the next try; after `end`, the violation is the run's result.
async fn wait(end: Instant, violation: Violation) -> Result<(), Violation> {
    if Instant::now() > end {
        return Err(violation);
    }
    sleep(LOOK_INTERVAL).await;
    Ok(())
}
