//! Goes through the user's steps, lets the operator come to rest after each, and ends the faults that last.

use std::time::Duration;

use tokio::time::sleep;

use super::{
    Run, Stop,
    expression::Expression,
    journal::Journal,
    objects::describe,
    operator::{Command, last_words},
};
use crate::{
    Kind, Violation,
    constants::POLL_INTERVAL,
    recording::{Lane, objects},
    spec::{Action, Step},
};

impl Run {
    /// # Errors
    /// A mistake in the test, or an operator that does not start.
    pub(super) async fn go_through_steps(&self) -> Result<(), Stop> {
        self.wait_for_start().await?;
        let mut plurals = self.plurals().await.map_err(|error| Stop::Mistake(error.to_string()))?;
        plurals.retain(|plural| !self.job.spec.ignores(plural));
        let compile = |text: &String| {
            Expression::compile(text, &plurals).map_err(|error| Stop::Mistake(format!("invariants: {error}")))
        };
        let invariants = self.job.spec.invariants.iter().map(compile).collect::<Result<Vec<_>, _>>()?;
        let mut violations = match self.take_steps(&plurals).await {
            Ok(()) => Vec::new(),
            Err(Stop::Violation(violation)) => vec![violation],
            Err(mistake) => return Err(mistake),
        };
        let revision = self.cluster.revision();
        let is_recorded = self.poll(|journal| journal.revision >= revision || journal.gap.is_some()).await;
        let mut journal = self.journal();
        if !is_recorded {
            journal.gap = Some("the store did not report its last changes".into());
        }
        for invariant in invariants {
            if let Some((change, why)) = invariant.first_breach(&journal.recording.changes) {
                let detail = format!("{why} after the change of {} @{}", change.key, change.revision);
                violations.push(Violation::new(format!("the invariant `{}` is broken", invariant.text), detail));
            }
        }
        journal.recording.violations = violations;
        Ok(())
    }

    async fn wait_for_start(&self) -> Result<(), Stop> {
        // A slow operator may be silent for long between its discovery and its first watch.
        let works = |journal: &Journal| !journal.watching.is_empty() || !journal.recording.writes.is_empty();
        let has_started = |journal: &Journal| match self.job.baseline {
            Some(_) => self.is_up(journal) || self.gate.borrow().is_closed(),
            None => works(journal) && journal.quiet() >= self.job.spec.rest,
        };
        // Any other delay is judged with the first step.
        if !self.poll(has_started).await && self.job.baseline.is_none() && !self.journal().is_connected {
            let subject = format!("the operator has made no request within {:?}", self.job.spec.timeout);
            return Err(Stop::Violation(Violation::new(
                subject,
                format!("it must read $KUBECONFIG; {}", last_words()),
            )));
        }
        let mut journal = self.journal();
        journal.recording.watched = journal.watching.clone();
        Ok(())
    }

    async fn take_steps(&self, plurals: &[String]) -> Result<(), Stop> {
        let steps = &self.job.spec.steps;
        for (place, step) in steps.iter().enumerate() {
            self.take_step(step, plurals).await?;
            self.settle(step.number).await?;
            if self.can_heal(step.number) {
                self.heal();
                self.settle(step.number).await?;
            }
            self.inject_scheduled(step.number).await?;
            if place + 1 == steps.len() {
                self.end(step.number).await?;
            }
            self.check_outside(step.number, plurals).await?;
            let recording = &mut self.journal().recording;
            recording.steps.insert(step.number, recording.changes.len());
        }
        Ok(())
    }

    async fn take_step(&self, step: &Step, plurals: &[String]) -> Result<(), Stop> {
        self.journal().step = step.number;
        for (action, object) in &step.actions {
            let name = format!("step {}, {},", step.number, describe(*action, object));
            self.journal().note(Lane::Step, name.trim_end_matches(',').to_owned());
            let key = self.act_with_retries(*action, object).await;
            let key =
                key.map_err(|error| Stop::Violation(Violation::new(format!("{name} fails"), error.to_string())))?;
            let revision = self.cluster.revision();
            self.poll(|journal| journal.revision >= revision).await;
            if *action == Action::Delete {
                let (deleted, detail) = (key.as_str(), "the object still exists; check its finalizers");
                // The operator may make another of that name at once.
                let is_gone = |journal: &Journal| {
                    let mut since =
                        journal.recording.changes.iter().rev().take_while(|change| change.revision >= revision);
                    !objects(&journal.recording.changes).contains_key(deleted)
                        || since.any(|change| change.key == deleted && change.object.is_none())
                };
                self.wait(&name, |journal| is_gone(journal).then_some(()).ok_or_else(|| detail.to_owned())).await?;
            }
        }
        for (number, text) in &step.waits {
            let condition =
                Expression::compile(text, plurals).map_err(|error| Stop::Mistake(format!("step {number}: {error}")))?;
            let name = format!("step {number}, wait for `{}`,", condition.text);
            self.wait(&name, |journal| condition.check(&journal.recording.changes)).await?;
        }
        Ok(())
    }

    /// A fault that keeps the user waiting ends.
    async fn wait(&self, name: &str, check: impl Fn(&Journal) -> Result<(), String>) -> Result<(), Stop> {
        let begun = self.journal().clock.now();
        let is_blocked = |journal: &Journal| self.gate.borrow().is_closed() && self.has_reacted(journal, begun);
        loop {
            let in_time = self.poll(|journal| check(journal).is_ok() || is_blocked(journal)).await;
            let checked = check(&self.journal());
            match checked {
                Ok(()) => return Ok(()),
                Err(_) if in_time => self.heal(),
                Err(why) => {
                    let detail = format!("after {:?}, {why}", self.job.spec.timeout);
                    return Err(Stop::Violation(Violation::new(format!("{name} timed out"), detail)));
                }
            }
        }
    }

    /// Waits until the operator has done what it will do about a step.
    async fn settle(&self, step: usize) -> Result<(), Stop> {
        let (rest, begun) = (self.job.spec.rest, self.journal().clock.now());
        let is_settled = |journal: &Journal| match &self.job.baseline {
            None => journal.quiet() >= rest && (self.is_up(journal) || !self.job.spec.operator.restart_when_idle),
            Some(_) if self.gate.borrow().is_closed() => self.has_reacted(journal, begun),
            Some(_) if !self.is_up(journal) => false,
            Some(baseline) => {
                let writes = journal.recording.writes.iter().filter(|write| write.point.step == step).count();
                let may_be_done = writes >= baseline.writes(step) || journal.quiet() >= self.reaction_time();
                // Only the end has to be the undisturbed one.
                journal.quiet() >= self.reaction_time_max()
                    || (may_be_done && baseline.differences(step, &journal.recording.changes).is_empty())
            }
        };
        self.rest_until(is_settled).await
    }

    async fn end(&self, step: usize) -> Result<(), Stop> {
        let Some(baseline) = &self.job.baseline else { return Ok(()) };
        self.heal();
        self.rest_until(|journal| {
            self.is_up(journal)
                && journal.quiet() >= self.reaction_time()
                && baseline.differences(step, &journal.recording.changes).is_empty()
        })
        .await
    }

    async fn rest_until(&self, condition: impl Fn(&Journal) -> bool) -> Result<(), Stop> {
        let in_time = self.poll(|journal| journal.is_full() || condition(journal)).await;
        let journal = self.journal();
        if !journal.is_full() && (in_time || journal.quiet() >= self.job.spec.rest) {
            return Ok(());
        }
        let last = journal.recording.timeline.iter().rfind(|entry| matches!(entry.lane, Lane::Truth | Lane::Fault));
        let last = last.map_or("", |entry| &entry.text);
        let detail =
            format!("in step {}, last {last}; list a resource that changes by design under ignore", journal.step);
        Err(Stop::Violation(Violation::new("the operator does not stop writing", detail)))
    }

    async fn inject_scheduled(&self, step: usize) -> Result<(), Stop> {
        loop {
            let next = self.journal().scheduled.extract_if(.., |(fault, _)| fault.until <= Some(step)).next();
            let Some((fault, revision)) = next else { return Ok(()) };
            self.heal();
            if fault.kind == Kind::Pause {
                // Work that the leader still has in its queue would repair the damage by chance.
                self.wait_for_queue().await;
                self.journal().note(Lane::Fault, "the paused copy resumes, and its write arrives".into());
                self.gate.send_modify(|gate| gate.resumed += 1);
                self.command(Command::Resume);
            } else {
                self.journal().note(Lane::Fault, format!("{fault} (@{revision})"));
                self.journal().watching.clear();
                self.gate.send_modify(|gate| {
                    gate.stale = Some(revision);
                    gate.lagging = (fault.kind == Kind::Lag).then(|| fault.at.main_resource().into());
                    gate.failovers += usize::from(fault.kind == Kind::Failover);
                });
                if fault.kind != Kind::Failover {
                    self.command(Command::Restart);
                }
            }
            // An operator that rests only on a fresh state is no worse for that.
            self.poll(|journal| self.is_up(journal) && journal.quiet() >= self.reaction_time()).await;
            self.wait_for_queue().await;
            if !self.journal().scheduled.iter().any(|(fault, _)| fault.kind == Kind::Pause) {
                self.command(Command::Retire);
            }
            self.heal();
            // The operator catches up before the next step, to which its deletions would else be counted.
            self.poll(|journal| journal.quiet() >= self.reaction_time()).await;
            self.settle(step).await?;
        }
    }

    /// Waits for the rest of the operator's work, which can be many requests that change nothing. The wait has its own
    /// limit, because an operator that polls is never silent.
    async fn wait_for_queue(&self) {
        let deadline = self.journal().clock.now() + self.reaction_time_max();
        self.poll(|journal| journal.silent() >= self.reaction_time() || journal.clock.now() >= deadline).await;
    }

    /// Whether a cut has lasted into another step, or a missed state has passed.
    fn can_heal(&self, step: usize) -> bool {
        let gate = self.gate.borrow().clone();
        gate.cut.is_some_and(|began| began < step)
            || gate.missed.is_some_and(|missed| self.journal().changed_at(&missed.key) > missed.revision)
    }

    pub fn heal(&self) {
        let mut journal = self.journal();
        self.gate.send_if_modified(|gate| {
            if !gate.is_closed() {
                return false;
            }
            if gate.cut.take().is_some() {
                journal.watching.clear();
            }
            if let Some(missed) = gate.missed.take() {
                journal.watching.remove(&missed.resource);
            }
            gate.stale = None;
            journal.note(Lane::Fault, "the fault ends".into());
            true
        });
    }

    fn is_up(&self, journal: &Journal) -> bool {
        let watched = self.job.baseline.as_ref().map_or(&journal.recording.watched, |baseline| &baseline.watched);
        journal.is_connected && journal.watching.is_superset(watched)
    }

    /// An operator that is kept from the truth need not come to rest: it may fight the garbage collector.
    fn has_reacted(&self, journal: &Journal, begun: Duration) -> bool {
        journal.quiet() >= self.reaction_time() || journal.clock.now() - begun >= self.reaction_time_max()
    }

    /// The silence after which an operator that is up has reacted to what it has seen.
    fn reaction_time(&self) -> Duration {
        self.job.spec.rest / 3
    }

    /// The longest wait for a reaction that may never come, or never end.
    fn reaction_time_max(&self) -> Duration {
        self.job.spec.rest * 3
    }

    /// A start makes an operator look at every object, as its next periodic resync would.
    fn restart_if_idle(&self) {
        let mut journal = self.journal();
        let is_idle = self.is_up(&journal) && journal.quiet() >= self.job.spec.rest / 2;
        if is_idle && journal.has_news && journal.step > 0 && !self.gate.borrow().is_closed() {
            journal.note(Lane::Read, "the idle operator is restarted in place of its next resync".into());
            journal.touch();
            drop(journal);
            self.command(Command::Restart);
        }
    }

    /// False at the time-out.
    pub(super) async fn poll(&self, condition: impl Fn(&Journal) -> bool) -> bool {
        let deadline = self.journal().clock.now() + self.job.spec.timeout;
        while !condition(&self.journal()) {
            if self.journal().clock.now() > deadline {
                return false;
            }
            if self.job.spec.operator.restart_when_idle {
                self.restart_if_idle();
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }
}
