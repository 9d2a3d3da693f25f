//! One term of a leader.

use std::{sync::Arc, time::Duration};

use keelstone_env::Env;
use keelstone_machinery::fence::FencingToken;
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use super::FailureDetector;
use crate::{
    client::WriteGuard,
    error::{ClientError, ClientResult},
};

/// The proof of leadership that work is done under. Cheap to clone.
///
/// Without a fence it ends by itself at its deadline, measured on the local monotonic clock from the moment BEFORE the
/// last successful renewal was sent: a deposed leader stops before another candidate may have waited the lease out.
/// A fenced term lasts until the Lease is seen to be another's: the store refuses its writes from the moment it is.
#[derive(Clone)]
pub struct Leadership(Arc<Term>);

struct Term {
    env: Env,
    /// `namespace/name`
    lease: String,
    identity: String,
    epoch: u64,
    /// The member that the tokens of a fenced term name.
    member: Option<u64>,
    detector: Option<Arc<dyn FailureDetector>>,
    /// The version at which the term began.
    first_version: u64,
    state: watch::Sender<State>,
    ended: CancellationToken,
}

#[derive(Clone, Copy)]
struct State {
    renewal: Renewal,
    /// The end of the last gap in the renewals.
    stable_since: Instant,
    /// The barrier that the next renewal writes.
    next_barrier: u64,
}

/// The last write of the lease that took effect.
#[derive(Clone, Copy)]
pub(super) struct Renewal {
    /// Before it was sent.
    pub began: Instant,
    /// The version that it led to.
    pub version: u64,
    /// No other candidate has waited the lease out until then.
    pub deadline: Instant,
    pub barrier: u64,
}

impl Leadership {
    pub(super) fn new(
        env: &Env,
        lease: String,
        identity: &str,
        epoch: u64,
        detector: Option<Arc<dyn FailureDetector>>,
        renewal: Renewal,
    ) -> Self {
        Self(Arc::new(Term {
            env: env.clone(),
            lease,
            identity: identity.to_owned(),
            epoch,
            member: detector.as_ref().map(|detector| detector.member()),
            detector,
            first_version: renewal.version,
            state: watch::Sender::new(State { renewal, stable_since: env.now(), next_barrier: renewal.barrier }),
            ended: CancellationToken::new(),
        }))
    }

    /// The lease's `leaseTransitions`: grows with each change of leader.
    pub fn epoch(&self) -> u64 {
        self.0.epoch
    }

    pub fn identity(&self) -> &str {
        &self.0.identity
    }

    /// The resourceVersion at which this term began. A cache of that version shows all writes of fenced predecessors.
    pub fn first_version(&self) -> u64 {
        self.0.first_version
    }

    /// No other candidate has waited the lease out until then. A term without a fence ends there unless it is renewed.
    pub fn deadline(&self) -> Instant {
        self.renewal().deadline
    }

    pub fn is_fenced(&self) -> bool {
        self.0.member.is_some()
    }

    pub fn is_leader(&self) -> bool {
        !self.0.ended.is_cancelled() && (self.is_fenced() || self.0.env.now() < self.deadline())
    }

    /// Cancelled when leadership is lost or given up.
    pub fn ended(&self) -> &CancellationToken {
        &self.0.ended
    }

    pub(super) fn renewal(&self) -> Renewal {
        self.0.state.borrow().renewal
    }

    pub(super) fn renewed(&self, renewal: Renewal) {
        let stable_since = self.stable_since().unwrap_or(renewal.began);
        self.0.state.send_modify(|state| *state = State { renewal, stable_since, ..*state });
    }

    /// The barrier that writes carry now, and their value of [`keelstone_machinery::fence::FENCE_HEADER`].
    pub(crate) fn fence_header(&self) -> Option<(u64, String)> {
        let (term, barrier) = (&self.0, self.renewal().barrier);
        let token = FencingToken { epoch: term.epoch, barrier, member: term.member?, holder: term.identity.clone() };
        Some((barrier, format!("{} {token}", term.lease)))
    }

    /// Waits until no write that carries `barrier` can be committed any more: the Lease has a later one, or is lost.
    pub(crate) async fn pass_barrier(&self, barrier: u64) {
        self.0.state.send_modify(|state| state.next_barrier = state.next_barrier.max(barrier + 1));
        self.0.ended.run_until_cancelled(self.wait_for(|state| state.renewal.barrier > barrier)).await;
    }

    pub(super) fn next_barrier(&self) -> u64 {
        self.0.state.borrow().next_barrier
    }

    /// Waits until a write waits in [`Leadership::pass_barrier`].
    pub(super) async fn barrier_requested(&self) {
        self.wait_for(|state| state.next_barrier > state.renewal.barrier).await;
    }

    async fn wait_for(&self, holds: impl FnMut(&State) -> bool) {
        // The sender lives as long as the term, so this cannot fail.
        let _ = self.0.state.subscribe().wait_for(holds).await;
    }
}

impl WriteGuard for Leadership {
    fn check(&self) -> ClientResult<()> {
        if self.is_leader() {
            Ok(())
        } else {
            Err(ClientError::NotLeader(format!("{} is no longer the leader", self.identity())))
        }
    }

    fn deadline(&self) -> Option<Instant> {
        (!self.is_fenced()).then(|| Leadership::deadline(self))
    }

    fn written_since(&self, since: Instant) -> Option<u64> {
        let renewal = self.renewal();
        (renewal.began >= since).then_some(renewal.version)
    }

    fn stable_since(&self) -> Option<Instant> {
        let (state, now) = (*self.0.state.borrow(), self.0.env.now());
        self.is_fenced().then_some(if now < state.renewal.deadline { state.stable_since } else { now })
    }

    fn slack(&self) -> Duration {
        self.0.detector.as_ref().map_or(Duration::ZERO, |detector| detector.slack())
    }

    fn fenced_term(&self) -> Option<&Leadership> {
        self.is_fenced().then_some(self)
    }
}
