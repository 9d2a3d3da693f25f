//! Turns the store's log into steps of the model of fenced terms.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_checkers::{
    Event, Violation,
    fence::{self, FencedWrite},
    objects::{Change, text},
};
use keelstone_machinery::fence::{FENCE_ANNOTATION, FencingToken};

use super::Replay;
use crate::fence::{Fence, Step, Token};

/// Validates the changes of each Lease that fences a write, and returns the number of steps. `changes` are those of
/// `log`. `taken_early` names each Lease and holder that a candidate has decided not to wait for.
///
/// # Errors
/// The first step that the model does not allow, or that breaks an invariant.
pub fn check_leases(
    writes: &[FencedWrite],
    log: &[Event],
    changes: &[Change],
    taken_early: &BTreeSet<(String, String)>,
) -> Result<u64, Violation> {
    let committed = fence::committed(writes, log).into_iter();
    let writes: BTreeMap<i64, &FencedWrite> = committed.map(|(write, event)| (event.revision, write)).collect();
    let mut steps = 0;
    for lease in BTreeSet::from_iter(writes.values().map(|write| &write.lease)) {
        let early = taken_early.iter().filter(|(name, _)| lease.rsplit('/').next() == Some(name));
        let mut terms = Terms { early: early.map(|(_, holder)| holder.clone()).collect(), ..Terms::default() };
        let mut writes = writes.iter().filter(|(_, write)| write.lease == *lease).peekable();
        for change in changes.iter().filter(|change| change.resource == "leases" && change.name == *lease) {
            while let Some((_, write)) = writes.next_if(|(revision, _)| **revision <= change.revision) {
                terms.write(&write.token)?;
            }
            terms.change(change)?;
        }
        writes.try_for_each(|(_, write)| terms.write(&write.token))?;
        steps += terms.replay.steps;
    }
    Ok(steps)
}

/// The terms of one Lease.
#[derive(Default)]
struct Terms {
    replay: Replay<Fence>,
    /// The model names a holder by its position here.
    holders: Vec<String>,
    early: BTreeSet<String>,
}

impl Terms {
    fn number(&mut self, holder: &str) -> u64 {
        let known = self.holders.iter().position(|known| known == holder);
        known.unwrap_or_else(|| {
            self.holders.push(holder.to_owned());
            self.holders.len() - 1
        }) as u64
    }

    fn change(&mut self, change: &Change) -> Result<(), Violation> {
        let Some(lease) = &change.object else {
            self.replay.state = Default::default();
            return Ok(());
        };
        let (name, epoch) = (text(&lease["spec"]["holderIdentity"]), lease["spec"]["leaseTransitions"].as_u64());
        if name.is_empty() {
            return self.replay.take(Step::Release);
        }
        let (holder, epoch, old) = (self.number(name), epoch.unwrap_or(0), self.replay.state.lease());
        let token = FencingToken::parse(text(&lease["metadata"]["annotations"][FENCE_ANNOTATION]));
        let token = token.filter(|token| token.is_of(name, epoch));
        if (old.holder, old.epoch) == (Some(holder), epoch) {
            return self.replay.take(Step::Renew { barrier: token.map_or(0, |token| token.barrier) });
        }
        let is_early = old.holder.is_some_and(|old| self.early.contains(&self.holders[old as usize]));
        self.replay.take(Step::Acquire { holder, epoch, is_fenced: token.is_some(), is_early })
    }

    /// The log shows only the commit. The steps before it are put where the model is most likely to allow them.
    fn write(&mut self, token: &str) -> Result<(), Violation> {
        let Some(FencingToken { epoch, barrier, holder, .. }) = FencingToken::parse(token) else {
            return Err(Violation::new(super::INVARIANT, format!("a write was committed with the token {token:?}")));
        };
        let (holder, revision) = (self.number(&holder), self.replay.state.history.len().saturating_sub(1));
        let send = Step::Send(Token { holder, epoch, barrier });
        let steps = [Step::CatchUp(holder), send, Step::Check { write: 0, revision }, Step::Commit(0)];
        steps.into_iter().try_for_each(|step| self.replay.take(step))
    }
}
