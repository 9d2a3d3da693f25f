//! Carries out a plan, stage by stage.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use keelstone_env::{Env, eventually};
use keelstone_machinery::meta;

use crate::{
    Cluster, Id, Plan, Step,
    constants::{ADDRESS_WAIT_MAX, REQUESTS_MAX, RETRY_PAUSE, RETRY_TIME_MAX},
    inventory::{CLAIM, NAMESPACE},
    plan::Stage,
    write::{Setback, Write},
};

/// What an undo tells while it runs.
#[derive(Debug)]
#[non_exhaustive]
pub enum Progress<'a> {
    Done(&'a Step),
    /// So many steps are retried; the reason is that of the first one.
    Waiting(usize, &'a Step, &'a str),
}

#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outcome {
    pub failures: Vec<(Id, String)>,
    pub warnings: Vec<String>,
}

impl Cluster {
    /// Takes the steps of a plan. One that fails stops only those that must not be taken without it.
    pub async fn apply(&self, plan: &Plan, tell: &dyn Fn(Progress)) -> Outcome {
        let (mut run, mut written) = (Run { env: self.present.env(), tell, outcome: Outcome::default() }, Vec::new());
        let mut uids = plan.uids.clone();
        for steps in plan.steps.chunk_by(|one, next| Stage::of(one) == Stage::of(next)) {
            let writes =
                steps.iter().filter(|step| run.may_take(step)).map(|step| Write::new(&self.present, step)).collect();
            let done = run.retry(writes, &uids, Part::Attempt).await;
            for write in done.into_iter().filter(|write| !write.step.after.is_null()) {
                uids.insert(write.step.id.clone(), meta::uid(&write.live).to_owned());
                written.push(write);
            }
        }
        run.wait_for_addresses(&written).await;
        let done = run.retry(written, &uids, Part::Complete).await;
        run.outcome.warnings.extend(done.into_iter().flat_map(|write| write.warnings));
        run.outcome
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Attempt,
    Complete,
}

struct Run<'a> {
    env: &'a Env,
    tell: &'a dyn Fn(Progress),
    outcome: Outcome,
}

impl Run<'_> {
    /// Nothing can be created without its namespace. Without its claim, a workload or an operator may create an empty one.
    /// The deletion of an owner cascades to the objects that still refer to it.
    fn may_take(&mut self, step: &Step) -> bool {
        let is_needed = |failed: &&Id| match failed.group_kind() {
            _ if !step.before.is_null() => step.dependents.contains(failed),
            NAMESPACE => failed.name == step.id.namespace,
            CLAIM => failed.namespace == step.id.namespace && Stage::of(step) >= Stage::Workloads,
            _ => false,
        };
        let needed = self.outcome.failures.iter().map(|(id, _)| id).find(is_needed);
        let Some(why) = needed.map(|needed| format!("not attempted, because {needed} has failed")) else { return true };
        self.outcome.failures.push((step.id.clone(), why));
        false
    }

    /// Returns the writes that have succeeded. All have their first attempt before any has its second, so a Service that
    /// needs another address does not take the old one of another Service.
    async fn retry<'a>(&mut self, mut open: Vec<Write<'a>>, uids: &BTreeMap<Id, String>, part: Part) -> Vec<Write<'a>> {
        let (mut done, mut deadline, mut told) = (Vec::new(), None, String::new());
        while !open.is_empty() {
            let attempts = std::mem::take(&mut open).into_iter().map(async |mut write| match part {
                Part::Attempt => (write.attempt(uids).await, write),
                Part::Complete => (write.complete(uids).await, write),
            });
            let (mut results, mut first_reason) = (stream::iter(attempts).buffer_unordered(REQUESTS_MAX), None);
            while let Some((result, write)) = results.next().await {
                match result {
                    Ok(()) => {
                        if part == Part::Attempt {
                            (self.tell)(Progress::Done(write.step));
                        }
                        done.push(write);
                    }
                    Err(Setback::Again(why)) if deadline.is_none_or(|deadline| self.env.now() < deadline) => {
                        first_reason.get_or_insert(why);
                        open.push(write);
                    }
                    Err(Setback::Again(why) | Setback::Failed(why)) => {
                        self.outcome.failures.push((write.step.id.clone(), why))
                    }
                }
            }
            let Some(why) = first_reason else { break };
            // One retry is usual, and not worth a line.
            if deadline.is_some() && why != told {
                (self.tell)(Progress::Waiting(open.len(), open[0].step, &why));
                told = why;
            }
            deadline.get_or_insert(self.env.now() + RETRY_TIME_MAX);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        done
    }

    async fn wait_for_addresses(&mut self, written: &[Write<'_>]) {
        let deadline = self.env.now() + ADDRESS_WAIT_MAX;
        for (write, wish) in written.iter().filter_map(|write| Some((write, write.wish()?))) {
            if !eventually(deadline - self.env.now(), RETRY_PAUSE / 5, || write.has_wish()).await {
                self.outcome
                    .warnings
                    .push(format!("{} did not get its old load balancer address {wish}", write.step.id));
            }
        }
    }
}
