use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use keelstone_env::{Env, Net, Offload, Random, Tls};

use crate::{
    Lan, SeededRandom, SimClock, SimDisk, SyncTime, clock::elapsed, connections::Connections, net::SimNet, tls::SimTls,
    x509_tls::X509Tls,
};

/// The longest seeded delay of offloaded work on a healthy host, in microseconds.
pub const OFFLOAD_DELAY_US_MAX: u64 = 1_500;

/// How often frozen work looks whether it may go on.
const FROZEN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How often fast timers gain.
const FAST_TIMERS_INTERVAL: Duration = Duration::from_millis(200);

/// The parts of a host that outlive its crashes: its disk, its clock, its randomness.
#[derive(Clone)]
pub struct Host {
    pub name: String,
    pub disk: SimDisk,
    pub clock: SimClock,
    pub connections: Connections,
    random: Arc<SeededRandom>,
    work: Arc<Work>,
}

/// How blocking work and timers behave.
struct Work {
    delay_us_min: AtomicU64,
    delay_us_max: AtomicU64,
    sync_time: Mutex<SyncTime>,
    frozen: AtomicBool,
    fast_timers_ms: AtomicU64,
    /// What the timers have yet to skip.
    skipped_s: AtomicU64,
}

impl Host {
    /// A host whose clock is off by up to `skew_ms_max` either way.
    pub fn new(seed: u64, name: &str, skew_ms_max: u64) -> Self {
        let random = SeededRandom::derive(seed, name);
        let skew_us = random.below(2_000 * skew_ms_max + 1) as i64 - 1_000 * skew_ms_max as i64;
        let work = Work {
            delay_us_min: AtomicU64::new(0),
            delay_us_max: AtomicU64::new(OFFLOAD_DELAY_US_MAX),
            sync_time: Mutex::default(),
            frozen: AtomicBool::new(false),
            fast_timers_ms: AtomicU64::new(0),
            skipped_s: AtomicU64::new(0),
        };
        Self {
            name: name.to_owned(),
            disk: SimDisk::new(seed, name),
            clock: SimClock::new(skew_us),
            connections: Connections::default(),
            random: Arc::new(random),
            work: Arc::new(work),
        }
    }

    /// From now on offloaded work, which is what reaches the disk, is delayed by up to so many microseconds.
    pub fn set_offload_delay_us_max(&self, delay_us_max: u64) {
        self.work.delay_us_max.store(delay_us_max, Relaxed);
    }

    /// From now on offloaded work is delayed by so many microseconds at least.
    pub fn set_offload_delay_us_min(&self, delay_us_min: u64) {
        self.work.delay_us_min.store(delay_us_min, Relaxed);
    }

    /// From now on offloaded work ends later by this time for each of its syncs. Other work and tasks go on meanwhile.
    pub fn set_sync_time(&self, sync_time: SyncTime) {
        *self.work.sync_time.lock().expect("no panic while locked") = sync_time;
    }

    /// While frozen, offloaded work does not go on.
    pub fn set_frozen(&self, frozen: bool) {
        self.work.frozen.store(frozen, Relaxed);
    }

    /// From now on the host's timers gain so many milliseconds in each 200 ms, and up to a step of the simulation
    /// more. Whole ones: between them tokio's timers would round each step up. It takes [`Host::keep_time`] to run.
    pub fn set_fast_timers_ms(&self, gain_ms: u64) {
        self.work.fast_timers_ms.store(gain_ms, Relaxed);
    }

    /// Time passes in which the host does nothing: its wall clock moves at once, and its timers soon after. It takes
    /// [`Host::keep_time`] to run.
    pub fn skip(&self, seconds: u32) {
        self.clock.jump(i64::from(seconds) * 1_000_000);
        self.work.skipped_s.fetch_add(seconds.into(), Relaxed);
    }

    /// Runs for ever on the host and moves its timers ahead while they are fast. `tick` is the simulation's
    /// step: an advance gains only what goes beyond it.
    pub async fn keep_time(&self, tick: Duration) {
        // A new process has no timers that have missed anything.
        self.work.skipped_s.store(0, Relaxed);
        self.clock.hold(false);
        loop {
            tokio::time::sleep(FAST_TIMERS_INTERVAL).await;
            let skipped_s = self.work.skipped_s.swap(0, Relaxed);
            if skipped_s > 0 {
                self.clock.hold(true);
                tokio::time::advance(Duration::from_secs(skipped_s)).await;
                tokio::time::sleep(2 * tick).await;
                self.clock.hold(false);
            }
            let gain_ms = self.work.fast_timers_ms.load(Relaxed);
            if gain_ms > 0 {
                tokio::time::advance(tick + Duration::from_millis(gain_ms)).await;
            }
        }
    }

    /// The world as a process on this host sees it.
    pub fn env(&self) -> Env {
        self.env_with(Arc::new(SimNet(self.connections.clone())), Arc::new(SimTls))
    }

    /// The same on `lan`, with real certificates. The simulation runs the process on `runs_on`: this host, or another
    /// one for a second process, which can then end alone.
    pub fn env_on(&self, lan: &Lan, runs_on: &Self) -> Env {
        let net = lan.net(&self.name, &runs_on.name, SimNet(runs_on.connections.clone()));
        self.env_with(Arc::new(net), Arc::new(X509Tls(self.clock.clone())))
    }

    fn env_with(&self, net: Arc<dyn Net>, tls: Arc<dyn Tls>) -> Env {
        Env::from_parts(
            Arc::new(self.clock.clone()),
            Arc::new(Shared(self.random.clone())),
            net,
            Arc::new(self.disk.clone()),
            tls,
            Arc::new(SimOffload { random: self.random.clone(), work: self.work.clone(), disk: self.disk.clone() }),
        )
    }
}

struct Shared(Arc<SeededRandom>);

impl Random for Shared {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.fill(bytes);
    }
}

/// Runs work in place, after a delay that stands for the thread pool and the device.
struct SimOffload {
    random: Arc<SeededRandom>,
    work: Arc<Work>,
    disk: SimDisk,
}

impl Work {
    async fn wait(&self, time: Duration) {
        tokio::time::sleep(time).await;
        while self.frozen.load(Relaxed) {
            tokio::time::sleep(FROZEN_POLL_INTERVAL).await;
        }
    }
}

impl Offload for SimOffload {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let drawn_us = self.random.below(self.work.delay_us_max.load(Relaxed));
        let delay = Duration::from_micros(drawn_us.max(self.work.delay_us_min.load(Relaxed)));
        let (state, disk, random) = (self.work.clone(), self.disk.clone(), self.random.clone());
        Box::pin(async move {
            state.wait(delay).await;
            let before = disk.device_syncs();
            work();
            // Blocking work cannot wait in its middle, so its syncs take their time afterwards.
            let sync_time = *state.sync_time.lock().expect("no panic while locked");
            if sync_time != SyncTime::default() {
                for _ in before..disk.device_syncs() {
                    state.wait(sync_time.draw(elapsed(), &*random)).await;
                }
            }
        })
    }
}
