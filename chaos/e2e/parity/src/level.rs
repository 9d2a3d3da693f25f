//! What the levels of the comparison have in common.

use std::io;

use async_trait::async_trait;

use crate::alike::Difference;

/// Generates programs, and runs each on Keelstone and on Kubernetes up to the first difference.
#[async_trait(?Send)]
pub trait Level {
    type Program: Clone;
    /// The extension of the file for a [`Finding::recorded`].
    const EXTENSION: &str;

    /// The same seed gives the same program, until the generator changes.
    fn program(&self, seed: u64) -> Self::Program;

    /// The programs with one part less, in the order in which shrinking tries them.
    fn smaller(program: &Self::Program) -> impl Iterator<Item = Self::Program>;

    /// Runs the program once, in a new namespace that begins with `name`.
    ///
    /// # Errors
    /// If a server does not respond, or refuses the setup.
    async fn run(&self, program: &Self::Program, name: &str) -> io::Result<Verdict<Self::Program>>;

    /// Runs the program, and repeats it to rule out a difference that is due to timing.
    ///
    /// # Errors
    /// As [`Level::run`].
    async fn check(&self, program: &Self::Program, name: &str) -> io::Result<Verdict<Self::Program>>;
}

#[non_exhaustive]
pub enum Verdict<P> {
    /// With what the program has reached: status codes, or the reasons of events.
    Same(Vec<String>),
    /// The program ended early for this reason, such as an intended difference that makes the stored objects differ.
    Ended(&'static str),
    Different(Finding<P>),
}

#[non_exhaustive]
pub struct Finding<P> {
    /// Up to the step that differs.
    pub program: P,
    /// Findings with one signature often have one cause.
    pub signature: String,
    /// The program with Kubernetes' results, as a file that the tests replay.
    pub recorded: String,
    /// Never empty.
    pub differences: Vec<Difference>,
}
