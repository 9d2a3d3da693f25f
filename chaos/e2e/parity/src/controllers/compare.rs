//! Runs a program in both clusters, up to the first difference.

use std::io;

use async_trait::async_trait;
use futures::future::try_join;
use keelstone_client::ClientResult;
use keelstone_machinery::meta;
use regex::Regex;

use super::{
    cluster::Cluster,
    generate,
    intended::{Mismatch, explain},
    program::Program,
    recorded::Recorded,
    rest::rest,
    run::Run,
};
use crate::{
    generate::{pointers, remove},
    level::{Finding, Level, Verdict},
    steps::{self, Runs},
};

/// Controllers race with one another and make random choices, so a difference counts only if this many runs show it.
const RUNS: usize = 5;
/// Kubernetes picks a DaemonSet's next nodes at random, and with three nodes makes our choice only in one run of three.
const DAEMON_SET_RUNS: usize = 20;

pub struct Clusters {
    ours: Cluster,
    theirs: Cluster,
    runs: Runs,
}

impl Clusters {
    pub fn new(ours: Cluster, theirs: Cluster, ignored: Option<Regex>) -> Self {
        Self { ours, theirs, runs: Runs::new(ignored) }
    }

    async fn compare(&self, program: &Program, namespace: &str) -> ClientResult<Verdict<Program>> {
        let begin = |cluster| Run::begin(cluster, program, namespace);
        let (ours, theirs) = try_join(begin(&self.ours), begin(&self.theirs)).await?;
        let mut runs = [ours, theirs.with_pokes()];
        let (mut taken, mut before) = (0, runs[1].state());
        let differences = loop {
            let compare = |[ours, theirs]: &mut [Run<'_>; 2]| {
                let [mut ours, mut theirs] = [ours.state(), theirs.state()];
                ours.share_races(&mut theirs);
                self.runs.differences(&ours.to_value(), &theirs.to_value())
            };
            let differences = rest(&mut runs, compare).await;
            if !differences.is_empty() || taken == program.steps.len() {
                break differences;
            }
            let [ours, theirs] = &mut runs;
            before = theirs.state();
            try_join(ours.take(taken), theirs.take(taken)).await?;
            taken += 1;
        };
        let [ours, mut theirs] = runs;
        let state = theirs.state();
        try_join(ours.end(), theirs.end()).await?;
        let Some(first) = differences.first() else { return Ok(Verdict::Same(state.events.into_iter().collect())) };
        let program = Program { steps: program.steps[..taken].to_vec(), ..program.clone() };
        let mismatch = Mismatch { program: &program, before: &before, theirs: &state, differences: &differences };
        if let Some(intended) = explain(&mismatch) {
            return Ok(Verdict::Ended(intended));
        }
        let signature = format!("{}: {}", meta::kind(&program.workload), first.summary());
        let recorded = Recorded { program: program.clone(), state: state.to_value() }.to_string();
        Ok(Verdict::Different(Finding { program, signature, recorded, differences }))
    }
}

#[async_trait(?Send)]
impl Level for Clusters {
    type Program = Program;
    const EXTENSION: &str = "yaml";

    fn program(&self, seed: u64) -> Program {
        generate::program(seed)
    }

    /// First without a step, then without a part of the workload's spec.
    fn smaller(program: &Program) -> impl Iterator<Item = Program> {
        let without_step = (0..program.steps.len()).map(|index| {
            let mut program = program.clone();
            program.steps.remove(index);
            program
        });
        let is_option = |pointer: &String| {
            pointer.strip_prefix("/spec/").is_some_and(|key| !key.contains('/') && !generate::REQUIRED.contains(&key))
        };
        let without_option = pointers(&program.workload).into_iter().filter(is_option).map(|pointer| {
            let mut program = program.clone();
            remove(&mut program.workload, &pointer);
            program
        });
        without_step.chain(without_option)
    }

    async fn run(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        let namespace = self.runs.name(name);
        self.compare(program, &namespace).await.map_err(steps::failure)
    }

    async fn check(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        let runs = if meta::kind(&program.workload) == "DaemonSet" { DAEMON_SET_RUNS } else { RUNS };
        steps::check(self, program, name, runs).await
    }
}
