//! Carries out the planted bug [`Bug::OutlivedTerm`].

use std::{
    future::{Future, pending, poll_fn},
    pin::{Pin, pin},
    sync::{Mutex, PoisonError},
};

use keelstone_env::bug::{self, Bug};

/// The futures that [`Bug::OutlivedTerm`] keeps running.
pub(crate) struct Outlived<F>(Mutex<Vec<Pin<Box<F>>>>);

impl<F: Future<Output = ()>> Outlived<F> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Does the work. With the bug it goes on when nobody waits for this any more.
    pub(crate) async fn run(&self, work: Pin<Box<F>>) {
        if !bug::planted(Bug::OutlivedTerm) {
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
