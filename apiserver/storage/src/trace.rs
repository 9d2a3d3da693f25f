//! Where the time of one request goes. The request's task carries the sums, so that no function has to pass them on.

use std::{cell::Cell, future::Future, time::Duration};

use keelstone_env::Env;
use tokio::time::Instant;

tokio::task_local! {
    static SPENT: Cell<Spent>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The wait for a seat in priority and fairness.
    Queue,
    Admission,
    Webhook,
    /// Calls to the store, without the time of `Disk`.
    Quorum,
    /// Syncs of this master's log during the request's writes.
    Disk,
}

/// The time of each phase, without that of the phases inside it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent([Duration; 5]);

impl Spent {
    /// Runs a request, in which [`Spent::so_far`] has its own sums.
    pub fn scope<F: Future>(request: F) -> impl Future<Output = F::Output> {
        SPENT.scope(Cell::default(), request)
    }

    /// Nothing outside of a request.
    pub fn so_far() -> Self {
        SPENT.try_with(Cell::get).unwrap_or_default()
    }

    pub fn on(&self, phase: Phase) -> Duration {
        self.0[phase as usize]
    }

    pub fn total(&self) -> Duration {
        self.0.iter().sum()
    }
}

impl Phase {
    /// Counts the time until the timer is dropped, so also if the request runs into its time-out.
    pub fn timer(self, env: &Env) -> PhaseTimer<'_> {
        PhaseTimer { phase: self, env, begun: env.now(), spent_before: Spent::so_far().total() }
    }

    pub(crate) fn add(self, time: Duration) {
        let mut spent = Spent::so_far();
        spent.0[self as usize] += time;
        // Background tasks call the store too.
        let _ = SPENT.try_with(|cell| cell.set(spent));
    }
}

#[must_use]
pub struct PhaseTimer<'a> {
    phase: Phase,
    env: &'a Env,
    begun: Instant,
    spent_before: Duration,
}

impl PhaseTimer<'_> {
    pub(crate) fn elapsed(&self) -> Duration {
        self.env.now() - self.begun
    }
}

impl Drop for PhaseTimer<'_> {
    fn drop(&mut self) {
        let inside = Spent::so_far().total().saturating_sub(self.spent_before);
        self.phase.add(self.elapsed().saturating_sub(inside));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn inner_phases_are_not_counted_twice_and_a_time_out_loses_nothing() {
        let (env, second) = (Env::os(), Duration::from_secs(1));
        let admission = async {
            let _admission = Phase::Admission.timer(&env);
            sleep(second).await;
            let _webhook = Phase::Webhook.timer(&env);
            std::future::pending::<()>().await;
        };
        let request = async { timeout(5 * second, admission).await.map_err(|_| Spent::so_far()) };
        let spent = Spent::scope(request).await.unwrap_err();
        assert_eq!([spent.on(Phase::Admission), spent.on(Phase::Webhook)], [second, 4 * second]);
        assert_eq!(Spent::so_far(), Spent::default());
    }
}
