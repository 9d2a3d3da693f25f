//! Leader election over a Lease.

mod leadership;
mod lease;
mod periods;
mod vacancy;

use std::{
    future::{Future, pending},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, MicroTime, ObjectMeta},
    jiff::Timestamp,
};
use keelstone_env::fault::{self, Point, Sight};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{api::Api, client::Client, constants::LEASE_WRITE_PAUSE_MS, error::ClientResult, object::object_key};
pub use leadership::Leadership;
use leadership::Renewal;
use lease::{epoch_of, holder_of, set_token, token_of, version};
use periods::{Periods, lease_s_min};
pub use vacancy::FailureDetector;
use vacancy::Vacancy;

const LEASE_WRITE_PAUSE: Duration = Duration::from_millis(LEASE_WRITE_PAUSE_MS);

/// The lease, the identity that holds it, and its times. The defaults are those of Kubernetes' components.
#[derive(Clone, Debug)]
pub struct LeaderConfig {
    pub namespace: String,
    pub name: String,
    /// Unique for each candidate, also across its restarts.
    pub identity: String,
    /// A candidate takes the lease over once it has seen no renewal for this long.
    pub lease_s: u32,
    /// A leader that could not renew for this long stops, unless it is fenced. Less than `lease_s`.
    pub renew_deadline: Duration,
    /// The pause between two tries to take or renew.
    pub retry_period: Duration,
    /// Give the lease back at a graceful stop, so that another takes it at once.
    pub release_on_stop: bool,
}

impl LeaderConfig {
    pub fn new(namespace: &str, name: &str, identity: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            identity: identity.to_owned(),
            lease_s: 15,
            renew_deadline: Duration::from_secs(10),
            retry_period: Duration::from_secs(2),
            release_on_stop: true,
        }
    }
}

/// The last state of the lease that was seen, and when.
#[derive(Clone, Default)]
struct Observed {
    lease: Option<Lease>,
    at: Option<Instant>,
}

/// Takes part in the election of one leader through a `coordination.k8s.io/v1` Lease, with the rules of
/// client-go's leaderelection: a foreign lease is dead when this process has seen no change of it for its
/// duration; clocks of different machines are never compared.
///
/// Where client-go ends the process when leadership is lost, this stands for election again, as another candidate
/// would: the lease of its own old term is waited out like a foreign one, and taken with a new epoch.
#[derive(Clone)]
pub struct LeaderElector {
    client: Client,
    config: LeaderConfig,
    /// As of the latest try to take or renew the lease.
    periods: Periods,
    observed: Observed,
    /// The last epoch that something may have been done under.
    led: Option<u64>,
    /// Set if this candidate's terms are fenced.
    detector: Option<Arc<dyn FailureDetector>>,
}

impl LeaderElector {
    pub fn new(client: &Client, config: LeaderConfig) -> Self {
        let periods = Periods::new(&config, Duration::ZERO);
        Self { client: client.unguarded(), config, periods, observed: Observed::default(), led: None, detector: None }
    }

    /// The same candidate with fenced terms, for a process with a member of the store and an API server that enforces
    /// fences. It takes a lease that was given back at once, and that of a fenced holder once `detector` finds the
    /// holder gone. Any other holder is waited out.
    pub fn fenced(self, detector: Arc<dyn FailureDetector>) -> Self {
        Self { detector: Some(detector), ..self }
    }

    /// The name of the lease.
    pub fn name(&self) -> &str {
        &self.config.name
    }

    pub fn retry_period(&self) -> Duration {
        self.config.retry_period
    }

    /// Until `stop` is cancelled: waits for leadership, then runs `work` under it. `work` is dropped when
    /// leadership ends, and `run` then stands for election again; it returns when `work` returns by itself, or
    /// after `stop` (the lease is then given back).
    pub async fn run<W, F>(&mut self, stop: &CancellationToken, mut work: W)
    where
        W: FnMut(Leadership) -> F,
        F: Future<Output = ()>,
    {
        while !stop.is_cancelled() {
            let leadership = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                leadership = self.acquire() => leadership,
            };
            let finished = tokio::select! {
                biased;
                () = stop.cancelled() => true,
                () = self.hold_in_task(&leadership) => false,
                () = work(leadership.clone()) => true,
            };
            leadership.ended().cancel();
            let (lease, identity, epoch) = (&self.config.name, &self.config.identity, leadership.epoch());
            if finished {
                tracing::info!(%lease, %identity, epoch, "leadership given up");
                self.release(&leadership).await;
                return;
            }
            fault::sight(Sight::LeaderDeposed);
            tracing::info!(%lease, %identity, epoch, "leadership lost");
        }
    }

    /// Waits until this candidate holds the lease.
    pub async fn acquire(&mut self) -> Leadership {
        let watch = |detector| Vacancy::watch(self.api(), self.key(), &self.config.name, detector);
        let vacancy = self.detector.clone().map(watch);
        let vacant = |pause| {
            let vacancy = &vacancy;
            async move {
                let Some(vacancy) = vacancy else { return pending().await };
                sleep(pause).await;
                vacancy.wait().await
            }
        };
        let mut next_vacancy = pin!(vacant(Duration::ZERO));
        let mut gone = None;
        loop {
            fault::pause(Point::LeaderAcquire).await;
            let began = self.client.env().now();
            self.periods = self.current_periods();
            let cached = vacancy.as_ref().filter(|_| gone.is_none()).and_then(Vacancy::lease);
            let attempt = match cached.is_some_and(|lease| self.is_renewed_by_another(&lease)) {
                true => Ok(Ok(None)),
                false => timeout(self.periods.renew_deadline, self.try_take(gone.take())).await,
            };
            match attempt {
                Ok(Ok(Some(lease))) => {
                    let leadership = self.leadership(&lease, began);
                    if leadership.is_leader() {
                        self.led = Some(leadership.epoch());
                        tracing::info!(lease = %self.config.name, identity = %self.config.identity,
                            epoch = leadership.epoch(), fenced = leadership.is_fenced(), "leading");
                        return leadership;
                    }
                }
                Ok(Ok(None)) => {}
                Ok(Err(error)) => {
                    tracing::debug!(lease = %self.config.name, %error, "failed to acquire the lease")
                }
                Err(_) => tracing::debug!(lease = %self.config.name, "timed out acquiring the lease"),
            }
            tokio::select! {
                biased;
                member = &mut next_vacancy => {
                    gone = member;
                    next_vacancy.set(vacant(LEASE_WRITE_PAUSE));
                }
                () = self.pause() => {}
            }
        }
    }

    /// Whether a watch shows that another member keeps renewing the lease, so that no quorum needs to be asked.
    fn is_renewed_by_another(&mut self, lease: &Lease) -> bool {
        let is_foreign = token_of(lease).is_some_and(|token| Some(token.member) != self.member());
        if !is_foreign || self.observed.lease.as_ref().is_some_and(|seen| version(seen) > version(lease)) {
            return false;
        }
        let now = self.client.env().now();
        self.observe(lease, now);
        self.observed.at.is_some_and(|at| now < at + self.config.renew_deadline)
    }

    fn leadership(&self, lease: &Lease, began: Instant) -> Leadership {
        let (env, renewal) = (self.client.env(), self.renewal(lease, began, 0));
        Leadership::new(env, self.key(), &self.config.identity, epoch_of(lease), self.detector.clone(), renewal)
    }

    fn renewal(&self, lease: &Lease, began: Instant, barrier: u64) -> Renewal {
        Renewal { began, version: version(lease), deadline: began + self.periods.renew_deadline, barrier }
    }

    /// [`LeaderElector::hold`] in a task of its own, so that no renewal waits behind the work.
    async fn hold_in_task(&mut self, leadership: &Leadership) {
        let (mut holder, leadership) = (self.clone(), leadership.clone());
        let holding = self.client.env().spawn(async move {
            holder.hold(&leadership).await;
            holder.observed
        });
        self.observed = AbortOnDropHandle::new(holding).await.unwrap_or_default();
    }

    /// Renews until another candidate has the lease; without a fence also until no renewal has succeeded within the renew
    /// deadline.
    pub async fn hold(&mut self, leadership: &Leadership) {
        let (mut began, mut pause) = (leadership.renewal().began, self.renewal_pause());
        loop {
            self.wait_for_renewal(leadership, began, pause).await;
            fault::pause(Point::LeaderRenew).await;
            began = self.client.env().now();
            if !leadership.is_leader() {
                break;
            }
            let barrier = leadership.next_barrier();
            (self.periods, pause) = (self.current_periods(), self.config.retry_period);
            match timeout_at(self.write_deadline(leadership), self.try_renew(leadership.epoch(), barrier)).await {
                Ok(Ok(Some(lease))) => {
                    leadership.renewed(self.renewal(&lease, began, barrier));
                    // Only now does the lease have a duration that covers this pause.
                    pause = self.renewal_pause();
                }
                Ok(Ok(None)) => break,
                Ok(Err(error)) => {
                    tracing::info!(lease = %self.config.name, %error, "failed to renew the lease")
                }
                Err(_) => tracing::info!(lease = %self.config.name, "timed out renewing the lease"),
            }
        }
        leadership.ended().cancel();
    }

    /// The pause after a fenced renewal. Evidence of a holder's death moves its lease, so it renews half as often as it
    /// retries, and together with the cluster's other leases: an idle cluster's syncs are mostly these writes.
    fn renewal_pause(&self) -> Duration {
        let LeaderConfig { retry_period, renew_deadline, .. } = self.config;
        let usual = (2 * retry_period).min(renew_deadline / 2).max(retry_period);
        self.client.env().aligned(usual, usual).max(self.periods.pause)
    }

    /// Waits until the renewal after the one that `began` is due; in a fenced term, that is after `pause`.
    async fn wait_for_renewal(&self, leadership: &Leadership, began: Instant, pause: Duration) {
        if !leadership.is_fenced() {
            // The period counts from the start of the last try, as the deadline does: a slow renewal has used it up.
            return sleep_until(leadership.deadline().min(began + self.config.retry_period)).await;
        }
        // Here it counts from the end: each renewal makes the fenced writes in flight try again, and with slow renewals
        // back to back none of them would ever succeed.
        let requested = async {
            sleep(LEASE_WRITE_PAUSE).await;
            leadership.barrier_requested().await;
        };
        let _ = timeout(pause, requested).await;
    }

    /// When a write of the held lease is given up.
    fn write_deadline(&self, leadership: &Leadership) -> Instant {
        match leadership.is_fenced() {
            true => self.client.env().now() + self.current_periods().renew_deadline,
            false => leadership.deadline(),
        }
    }

    /// Gives the lease back, if it is still held.
    pub async fn release(&self, leadership: &Leadership) {
        leadership.ended().cancel();
        let deadline = self.write_deadline(leadership);
        if !self.config.release_on_stop || self.client.env().now() >= deadline {
            return;
        }
        let api = self.api();
        let given_back = async {
            loop {
                let mut lease = api.get(&self.config.name).await?;
                if holder_of(&lease) != self.config.identity {
                    return Ok(());
                }
                let spec = lease.spec.get_or_insert_default();
                spec.holder_identity = Some(String::new());
                spec.lease_duration_seconds = Some(1);
                spec.renew_time = Some(self.wall());
                match api.update(&lease).await {
                    // The last renewal was still on its way.
                    Err(error) if error.is_conflict() => {}
                    written => return written.map(drop),
                }
            }
        };
        match timeout_at(deadline, given_back).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::info!(lease = %self.config.name, %error, "failed to release the lease")
            }
            Err(_) => tracing::info!(lease = %self.config.name, "timed out releasing the lease"),
        }
    }

    async fn pause(&self) {
        // client-go's jitter factor for acquiring is 1.2.
        let period_ms = u64::try_from(self.config.retry_period.as_millis()).unwrap_or(u64::MAX);
        let jitter_ms = self.client.env().random().below(period_ms + period_ms / 5);
        sleep(Duration::from_millis(period_ms + jitter_ms)).await;
    }

    fn api(&self) -> Api<Lease> {
        self.client.namespaced(&self.config.namespace)
    }

    fn key(&self) -> String {
        object_key(&self.config.namespace, &self.config.name)
    }

    fn member(&self) -> Option<u64> {
        self.detector.as_ref().map(|detector| detector.member())
    }

    fn slack(&self) -> Duration {
        self.detector.as_ref().map_or(Duration::ZERO, |detector| detector.slack())
    }

    fn current_periods(&self) -> Periods {
        Periods::new(&self.config, self.slack())
    }

    fn wall(&self) -> MicroTime {
        let since = self.client.env().wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        let micros = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
        MicroTime(Timestamp::from_microsecond(micros).unwrap_or_default())
    }

    /// One try to take the lease; `gone` is a member that the detector has found gone. `None`: another candidate holds the
    /// lease, or this candidate's last term is not yet waited out.
    async fn try_take(&mut self, gone: Option<u64>) -> ClientResult<Option<Lease>> {
        let Some(lease) = self.api().get_opt(&self.config.name).await? else {
            let metadata = ObjectMeta {
                name: Some(self.config.name.clone()),
                namespace: Some(self.config.namespace.clone()),
                ..ObjectMeta::default()
            };
            // If the lease was removed, its successor must not repeat an epoch in which work was done.
            let transitions = self.led.map_or(0, |led| i32::try_from(led + 1).unwrap_or(i32::MAX));
            let lease = Lease { metadata, spec: Some(self.spec(self.wall(), transitions)) };
            let created = self.api().create(&self.with_token(lease, 0)).await?;
            self.observe(&created, self.client.env().now());
            return Ok(Some(created));
        };
        let now = self.client.env().now();
        self.observe(&lease, now);
        let (old, holder) = (lease.spec.clone().unwrap_or_default(), holder_of(&lease));
        // Taken by an earlier try whose answer got lost: nothing was done under it.
        let taken_before = holder == self.config.identity && self.led.is_none_or(|led| epoch_of(&lease) > led);
        let duration_s = u64::try_from(old.lease_duration_seconds.unwrap_or(0)).unwrap_or(0);
        let duration_s = duration_s.max(lease_s_min(self.slack()).into());
        let waited_out = self.observed.at.is_some_and(|at| at + Duration::from_secs(duration_s) <= now);
        if !taken_before && !holder.is_empty() && !waited_out {
            if !self.is_holder_gone(&lease, gone) {
                return Ok(None);
            }
            fault::sight(Sight::LeaseTakenEarly);
            tracing::info!(
                lease = %self.config.name,
                holder,
                "the lease holder is gone: acquiring the lease before it expires"
            );
        }
        let transitions = old.lease_transitions.unwrap_or(0).saturating_add(i32::from(!taken_before));
        let spec = self.spec(self.wall(), transitions);
        self.write(lease, spec, 0, now).await.map(Some)
    }

    /// Whether the holder is fenced and known to have ended.
    fn is_holder_gone(&self, lease: &Lease, gone: Option<u64>) -> bool {
        let Some(token) = token_of(lease).filter(|_| self.detector.is_some()) else { return false };
        // A member runs in one process, so that holder was this master before its restart. Believed only until the first
        // term: two processes with one member's id must not take the lease from each other for ever.
        let is_predecessor = Some(token.member) == self.member() && self.led.is_none();
        is_predecessor || token.holder == self.config.identity || gone == Some(token.member)
    }

    /// One try to renew the lease. `None`: another candidate has it by now, or the cluster has gone back.
    async fn try_renew(&mut self, epoch: u64, barrier: u64) -> ClientResult<Option<Lease>> {
        let last = self.observed.lease.as_ref().map_or(0, version);
        // The write is a compare-and-set, so the lease as last seen will do. A read takes seconds on a busy master.
        if let Some(seen) = self.observed.lease.clone()
            && let Ok(Some(renewed)) = self.renew(seen, epoch, barrier).await
        {
            return Ok(Some(renewed));
        }
        let Some(lease) = self.api().get_opt(&self.config.name).await? else { return Ok(None) };
        if version(&lease) < last {
            // A restore has undone writes of this term, so what its work remembers of them is wrong.
            return Ok(None);
        }
        self.renew(lease, epoch, barrier).await
    }

    async fn renew(&mut self, lease: Lease, epoch: u64, barrier: u64) -> ClientResult<Option<Lease>> {
        let now = self.client.env().now();
        self.observe(&lease, now);
        if holder_of(&lease) != self.config.identity || epoch_of(&lease) != epoch {
            return Ok(None);
        }
        let old = lease.spec.clone().unwrap_or_default();
        let spec = self.spec(self.wall(), old.lease_transitions.unwrap_or(0));
        self.write(lease, LeaseSpec { acquire_time: old.acquire_time, ..spec }, barrier, now).await.map(Some)
    }

    fn with_token(&self, mut lease: Lease, barrier: u64) -> Lease {
        if let Some(member) = self.member() {
            set_token(&mut lease, member, barrier);
        }
        lease
    }

    fn observe(&mut self, lease: &Lease, now: Instant) {
        // An informer's copy lacks some of the metadata.
        if self.observed.lease.as_ref().is_none_or(|seen| version(seen) != version(lease) || seen.spec != lease.spec) {
            self.observed = Observed { lease: Some(lease.clone()), at: Some(now) };
        }
    }

    async fn write(
        &mut self,
        mut lease: Lease,
        mut spec: LeaseSpec,
        barrier: u64,
        now: Instant,
    ) -> ClientResult<Lease> {
        if let Some(old) = &lease.spec {
            spec.strategy.clone_from(&old.strategy);
            spec.preferred_holder.clone_from(&old.preferred_holder);
        }
        // One empty entry removes them all. They would be over a third of each write.
        lease.metadata.managed_fields = Some(vec![ManagedFieldsEntry::default()]);
        let written = self.api().update(&self.with_token(Lease { spec: Some(spec), ..lease }, barrier)).await?;
        self.observe(&written, now);
        Ok(written)
    }

    fn spec(&self, now: MicroTime, transitions: i32) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(self.config.identity.clone()),
            lease_duration_seconds: i32::try_from(self.periods.lease_s).ok(),
            acquire_time: Some(now.clone()),
            renew_time: Some(now),
            lease_transitions: Some(transitions),
            ..LeaseSpec::default()
        }
    }
}
