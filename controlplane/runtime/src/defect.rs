//! Defects of scheduler and controllers that are easily overlooked, put in one at a time so that the simulation can prove that
//! it finds them; [`keelstone_env::bug`] has the known bugs of other systems.
//!
//! As there, only the simulation puts one in, on its own thread, and builds without debug assertions have none.

use std::{
    cell::Cell,
    future::{pending, poll_fn, Future},
    pin::{pin, Pin},
    sync::{Mutex, PoisonError},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defect {
    /// Work goes on, and writes, when its leadership has ended (kthena 1793).
    OutlivedTerm,
    /// The scheduler does not count the memory that pods ask for.
    UncountedMemory,
    /// A taint comes and goes for ever.
    RestlessTaint,
    /// A Job counts a pod that succeeded before the pod has lost its finalizer, and so counts it again.
    DoubleCount,
    /// A CronJob forgets the time of its last run.
    RepeatedRun,
    /// A DaemonSet acts on a cache that does not show its own pods yet.
    HastyDaemon,
    /// A disruption budget counts pods whose eviction is on its way.
    ForgottenEviction,
    /// The controller of quotas takes objects that it has counted before for gone.
    UncountedObjects,
    /// An EndpointSlice keeps its first endpoints for ever.
    LingeringEndpoint,
    /// A volume for one node is attached to the next before the last has let it go.
    SecondAttachment,
    /// Each node gets the first range for pods.
    ReusedRange,
    /// The collector of pods takes a node that is not ready for one that does not exist.
    SilentForGone,
}

impl Defect {
    pub const ALL: &[Self] = &[
        Self::OutlivedTerm,
        Self::UncountedMemory,
        Self::RestlessTaint,
        Self::DoubleCount,
        Self::RepeatedRun,
        Self::HastyDaemon,
        Self::ForgottenEviction,
        Self::UncountedObjects,
        Self::LingeringEndpoint,
        Self::SecondAttachment,
        Self::ReusedRange,
        Self::SilentForGone,
    ];

    pub fn id(self) -> &'static str {
        match self {
            Self::OutlivedTerm => "outlived-term",
            Self::UncountedMemory => "uncounted-memory",
            Self::RestlessTaint => "restless-taint",
            Self::DoubleCount => "double-count",
            Self::RepeatedRun => "repeated-run",
            Self::HastyDaemon => "hasty-daemon",
            Self::ForgottenEviction => "forgotten-eviction",
            Self::UncountedObjects => "uncounted-objects",
            Self::LingeringEndpoint => "lingering-endpoint",
            Self::SecondAttachment => "second-attachment",
            Self::ReusedRange => "reused-range",
            Self::SilentForGone => "silent-for-gone",
        }
    }

    /// Whether the simulation has put it in on this thread; never true outside of the simulation.
    #[inline(always)]
    pub fn is_in(self) -> bool {
        // A thread that is ending has no thread-local values any more.
        cfg!(debug_assertions) && PUT_IN.try_with(Cell::get) == Ok(Some(self))
    }

    /// From now on this thread runs with it, until the guard is dropped.
    pub fn put_in(self) -> PutIn {
        PUT_IN.set(Some(self));
        PutIn(())
    }
}

thread_local! {
    static PUT_IN: Cell<Option<Defect>> = const { Cell::new(None) };
}

/// See [`Defect::put_in`].
pub struct PutIn(());

impl Drop for PutIn {
    fn drop(&mut self) {
        PUT_IN.set(None);
    }
}

/// The futures that [`Defect::OutlivedTerm`] keeps running.
pub(crate) struct Outlived<F>(Mutex<Vec<Pin<Box<F>>>>);

impl<F: Future<Output = ()>> Outlived<F> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Does the work. With the defect it goes on when nobody waits for this any more.
    pub(crate) async fn run(&self, work: Pin<Box<F>>) {
        if !Defect::OutlivedTerm.is_in() {
            return work.await;
        }
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(work);
        pending().await
    }

    /// Waits for `main`; the kept futures go on beside it.
    pub(crate) async fn beside<T>(&self, main: impl Future<Output = T>) -> T {
        let mut main = pin!(main);
        poll_fn(|context| {
            let ended = main.as_mut().poll(context);
            let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            kept.retain_mut(|work| work.as_mut().poll(context).is_pending());
            ended
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_defect_is_there_only_while_it_is_put_in_and_alone() {
        assert!(Defect::ALL.iter().all(|defect| !defect.is_in()));
        let guard = Defect::OutlivedTerm.put_in();
        assert!(Defect::OutlivedTerm.is_in() && !Defect::RestlessTaint.is_in());
        drop(guard);
        assert!(!Defect::OutlivedTerm.is_in());
    }
}
