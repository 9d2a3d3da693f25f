//! Runs a program on both nodes, up to the first difference.

use std::{io, path::Path, time::Duration};

use async_trait::async_trait;
use futures::future::try_join;
use keelstone_chaos_bed::Outcome;
use regex::Regex;
use serde_json::{Value, json};

use super::{
    cluster::{Cluster, OUR_NODE, THEIR_NODE},
    generate,
    intended::REJECTED,
    program::{CONTAINERS, Program, Step},
    run::Run,
    state::State,
};
use crate::{
    alike::Difference,
    generate::remove,
    level::{Finding, Level, Verdict},
    plain::items,
    rest::{Pace, Rest, Seen},
    steps::{self, Runs, picked},
};

const PACE: Pace = Pace {
    poll_interval: Duration::from_millis(500),
    // A probe fails twice in less.
    quiet_time: Duration::from_secs(3),
    // Longer than the first backoff.
    patience: Duration::from_secs(15),
    // Longer than a kubelet's wait for a volume.
    step_time_max: Duration::from_secs(150),
};
/// A difference counts only if this many runs show it.
const RUNS: usize = 2;
/// The fields of a spec and of a container that shrinking keeps.
const REQUIRED: [&str; 7] =
    ["containers", "automountServiceAccountToken", "name", "image", "imagePullPolicy", "command", "args"];
const INVALID: &str = "The API server rejects the pod.";

pub struct Nodes {
    cluster: Cluster,
    runs: Runs,
}

impl Nodes {
    /// Starts both nodes in the empty `directory`. Call it inside [`keelstone_chaos_bed::isolation::enter`].
    ///
    /// # Errors
    /// If a node does not become ready.
    pub async fn start(keelstone: &Path, kubelet: &Path, directory: &Path, ignored: Option<Regex>) -> Outcome<Self> {
        Ok(Self { cluster: Cluster::start(keelstone, kubelet, directory).await?, runs: Runs::new(ignored) })
    }

    /// Waits until both pods are at rest and equal. Returns their last states, and how they differ.
    async fn rest(&self, [ours, theirs]: &[Run<'_>; 2]) -> io::Result<([State; 2], Vec<Difference>)> {
        let mut rest = Rest::new(&PACE);
        loop {
            rest.pause().await;
            let states: [State; 2] = try_join(ours.state(), theirs.state()).await.map_err(steps::failure)?.into();
            let seen = rest.see((!states.iter().any(State::is_busy)).then(|| states.clone()));
            if seen != Seen::NothingToCompare {
                let [ours, theirs] = &states;
                let found = self.runs.differences(&ours.to_value(), &theirs.completed_by(ours).to_value());
                if seen == Seen::Late || found.is_empty() {
                    return Ok((states, found));
                }
            }
        }
    }
}

#[async_trait(?Send)]
impl Level for Nodes {
    type Program = Program;
    const EXTENSION: &str = "yaml";

    fn program(&self, seed: u64) -> Program {
        generate::program(seed)
    }

    /// First without a step, then without a part of the spec, then without a part of a container.
    fn smaller(program: &Program) -> impl Iterator<Item = Program> {
        let without_step = (0..program.steps.len()).map(|index| {
            let mut program = program.clone();
            program.steps.remove(index);
            program
        });
        let without_part = parts(&program.spec).into_iter().map(|pointer| {
            let mut program = program.clone();
            remove(&mut program.spec, &pointer);
            program.without_dangling_mounts()
        });
        without_step.chain(without_part)
    }

    async fn run(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        let name = self.runs.name(name);
        let begin = |node| Run::begin(&self.cluster, node, program, &name);
        let (Some(ours), Some(theirs)) = try_join(begin(OUR_NODE), begin(THEIR_NODE)).await? else {
            return Ok(Verdict::Ended(INVALID));
        };
        let mut runs = [ours, theirs];
        let (mut taken, mut last) = (0, None);
        let ([ours, theirs], differences) = loop {
            let (states, differences) = self.rest(&runs).await?;
            let Some(step) = program.steps.get(taken).filter(|_| differences.is_empty() && !states[1].is_rejected())
            else {
                break (states, differences);
            };
            let [ours, theirs] = &mut runs;
            try_join(ours.take(step, &states[0]), theirs.take(step, &states[1])).await?;
            taken += 1;
            last = Some((step, states));
        };
        try_join(runs[0].end(), runs[1].end()).await.map_err(steps::failure)?;
        let Some(first) = differences.first() else {
            if theirs.is_rejected() {
                return Ok(Verdict::Ended(REJECTED));
            }
            let reasons = theirs.events.iter().filter_map(|event| event.split(' ').nth(1));
            return Ok(Verdict::Same(reasons.chain(theirs.pod["status"]["phase"].as_str()).map(Into::into).collect()));
        };
        if let Some(sentence) = last.and_then(|(step, [before, _])| excuse_for(step, &before, &ours, &theirs)) {
            return Ok(Verdict::Ended(sentence));
        }
        let program = Program { steps: program.steps[..taken].to_vec(), ..program.clone() };
        let recorded = json!({"program": program, "state": theirs.to_value()});
        let recorded = serde_yaml_ng::to_string(&recorded).map_err(io::Error::other)?;
        Ok(Verdict::Different(Finding { program, signature: first.summary(), recorded, differences }))
    }

    async fn check(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        steps::check(self, program, name, RUNS).await
    }
}

/// The intended difference that explains why this step has led to different states.
fn excuse_for(step: &Step, before: &State, ours: &State, theirs: &State) -> Option<&'static str> {
    let Step::FailProbes(pick) = step else { return None };
    before.excuse_for_stop(picked(before.running(), *pick)?.1["name"].as_str()?, ours, theirs)
}

/// The pointers to the optional parts of a spec, the larger ones first.
fn parts(spec: &Value) -> Vec<String> {
    let fields = |pointer: &str| {
        let names = spec.pointer(pointer).and_then(Value::as_object).into_iter().flat_map(|fields| fields.keys());
        names.filter(|name| !REQUIRED.contains(&name.as_str())).map(|name| format!("{pointer}/{name}")).collect()
    };
    let listed = |field: &'static str| (0..items(&spec[field]).count()).map(move |index| format!("/{field}/{index}"));
    let containers: Vec<String> = CONTAINERS.into_iter().flat_map(|(field, _)| listed(field)).collect();
    let within: Vec<Vec<String>> = containers.iter().map(|container| fields(container)).collect();
    [fields(""), containers, listed("volumes").collect(), within.concat()].concat()
}
