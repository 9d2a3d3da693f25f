//! The tables of all families, kept together and at a pace that the machine bears.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use keelstone_env::{Backoff, Env};
use tokio::time::{Instant, sleep_until};

use crate::{
    constants::{CHECK_INTERVAL_MS, COLLECT_MS, PARTS_AT_A_TIME, RETRY_MS_MAX, RETRY_MS_MIN},
    family::Family,
    nft::PacketFilter,
    table::{Frame, Keeper, Part},
};

/// Knows the owners and the items that each wants in the tables. It has no state of its own: it gives the same answers
/// until something has changed.
pub trait Plan: Sync {
    fn owners(&self) -> Vec<String>;

    /// Nothing, if there is no such owner.
    fn part(&self, owner: &str, family: Family) -> Part;
}

/// The owners whose parts may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    pub everything: bool,
    pub owners: BTreeSet<String>,
}

impl Changed {
    pub fn is_empty(&self) -> bool {
        !self.everything && self.owners.is_empty()
    }
}

/// The next task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Changes are to be written.
    Write,
    /// Chains that are out of use are to be deleted.
    Tidy,
    /// The proxy must check whether the tables still exist.
    Look,
}

/// How the write of one table went.
pub struct Written {
    pub family: Family,
    /// All of it was planned, not only what has changed.
    pub whole: bool,
    pub begun: Instant,
    pub is_written: bool,
}

pub struct Tables {
    env: Env,
    filter: Arc<dyn PacketFilter>,
    frame: fn(Family) -> Frame,
    keepers: Vec<(Family, Keeper)>,
    write_at: Instant,
    check_at: Instant,
    /// Writes that failed since the last that did not.
    failures: u32,
    /// Why the last write failed.
    error: Option<String>,
}

impl Tables {
    pub fn new(env: &Env, filter: &Arc<dyn PacketFilter>, frame: fn(Family) -> Frame) -> Self {
        let now = env.now();
        let (env, filter) = (env.clone(), filter.clone());
        Self { env, filter, frame, keepers: Vec::new(), write_at: now, check_at: now, failures: 0, error: None }
    }

    /// Keeps a table of this family from now on.
    pub fn serve(&mut self, family: Family) {
        if !self.families().any(|served| served == family) {
            self.keepers.push((family, Keeper::new((self.frame)(family))));
        }
    }

    pub fn families(&self) -> impl Iterator<Item = Family> + '_ {
        self.keepers.iter().map(|(family, _)| *family)
    }

    /// A table is not known, and so to be written even if nothing has changed.
    pub fn is_behind(&self) -> bool {
        self.keepers.iter().any(|(_, keeper)| keeper.is_unknown())
    }

    /// Why the last write failed, if it did.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Lets the next change go out at once: somebody waits for it.
    pub fn hurry(&mut self) {
        if self.failures == 0 {
            self.write_at = self.env.now();
        }
    }

    /// Waits until something is to be done. Cancel safe.
    pub async fn turn(&self, has_changes: bool) -> Turn {
        let tidy_at = self.keepers.iter().filter_map(|(_, keeper)| keeper.tidy_at()).min();
        let write_at = (has_changes || self.is_behind()).then_some(self.write_at);
        let turns = [(write_at, Turn::Write), (tidy_at, Turn::Tidy), (Some(self.check_at), Turn::Look)];
        let turns = turns.into_iter().filter_map(|(at, turn)| Some((at?, turn)));
        let (at, turn) = turns.min_by_key(|(at, _)| *at).unwrap_or((self.check_at, Turn::Look));
        sleep_until(at).await;
        turn
    }

    /// Brings all tables up to date. One that fails is planned anew, and all of it, at the next turn.
    pub async fn write(&mut self, plan: &dyn Plan, changed: &Changed) -> Vec<Written> {
        let mut all = Vec::new();
        self.error = None;
        for (family, keeper) in &mut self.keepers {
            let begun = self.env.now();
            let whole = changed.everything || keeper.is_unknown();
            let written = bring(plan, changed, *family, keeper, &*self.filter, begun).await;
            if let Err(error) = &written {
                tracing::warn!(table = keeper.name(), %error, "a table could not be written");
                self.error.get_or_insert_with(|| error.to_string());
            }
            all.push(Written { family: *family, whole, begun, is_written: written.is_ok() });
        }
        self.failures = if all.iter().all(|written| written.is_written) { 0 } else { self.failures + 1 };
        self.write_at = self.env.now() + pause(self.failures);
        all
    }

    /// Deletes chains that are out of use. Returns the families where that failed.
    pub async fn tidy(&mut self) -> Vec<Family> {
        let mut failed = Vec::new();
        for (family, keeper) in &mut self.keepers {
            if let Err(error) = keeper.tidy(&*self.filter, self.env.now()).await {
                tracing::info!(table = keeper.name(), %error, "unused chains could not be deleted yet");
                failed.push(*family);
            }
        }
        failed
    }

    /// Checks that the tables are still there.
    pub async fn check_presence(&mut self) {
        for (_, keeper) in &mut self.keepers {
            if let Err(error) = keeper.check_presence(&*self.filter).await {
                tracing::warn!(table = keeper.name(), %error, "an nftables table could not be listed");
            }
        }
        self.check_at = self.env.now() + Duration::from_millis(CHECK_INTERVAL_MS);
    }

    #[deprecated(since = "0.2.0", note = "use `check_presence`")]
    pub async fn look(&mut self) {
        self.check_presence().await;
    }
}

fn pause(failures: u32) -> Duration {
    match failures.checked_sub(1) {
        None => Duration::from_millis(COLLECT_MS),
        Some(doublings) => Backoff::from_millis(RETRY_MS_MIN, RETRY_MS_MAX).nth(doublings),
    }
}

async fn bring(
    plan: &dyn Plan,
    changed: &Changed,
    family: Family,
    keeper: &mut Keeper,
    filter: &dyn PacketFilter,
    now: Instant,
) -> io::Result<()> {
    let owners = match changed.everything || keeper.is_unknown() {
        true => plan.owners().into_iter().chain(keeper.owners()).collect(),
        false => changed.owners.clone(),
    };
    if keeper.is_unknown() {
        keeper.read(filter).await?;
    }
    for (count, owner) in owners.iter().enumerate() {
        keeper.put(owner, plan.part(owner, family));
        if count % PARTS_AT_A_TIME == PARTS_AT_A_TIME - 1 {
            tokio::task::yield_now().await;
        }
    }
    keeper.write(filter, now).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_fails_is_tried_less_and_less_often() {
        let pauses: Vec<u64> = (0..8).map(|failures| pause(failures).as_secs()).collect();
        assert_eq!(pauses, [1, 1, 2, 4, 8, 16, 30, 30]);
    }
}
