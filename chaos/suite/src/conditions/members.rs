//! The three members of a run: who leads, and their restarts.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use keelstone_chaos_bed::Host;
use keelstone_chaos_store::{Cluster, Recorder, constants::POLL};
use nix::sys::signal::Signal;
use tokio::time::sleep;

use super::rows::Who;
use crate::failure::Outcome;

pub const NAMES: [&str; 3] = ["m1", "m2", "m3"];
/// A member that has ended is started again after this time, as by a service manager.
pub const RESTART_DELAY: Duration = Duration::from_secs(2);
/// How often each member is asked whether it leads.
const STATUS_INTERVAL: Duration = Duration::from_millis(400);

/// A member is known by its index in [`NAMES`].
pub struct Members {
    pub cluster: Cluster,
    /// The leader of each term that was seen to have one.
    leaders: Mutex<BTreeMap<u64, usize>>,
    is_kept_down: [AtomicBool; NAMES.len()],
    exits: AtomicUsize,
}

/// All members but one.
pub fn others(member: usize) -> Vec<usize> {
    (0..NAMES.len()).filter(|other| *other != member).collect()
}

impl Members {
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, leaders: Mutex::default(), is_kept_down: Default::default(), exits: AtomicUsize::new(0) }
    }

    pub fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.cluster.bed.hosts.iter().map(|host| &**host)
    }

    pub fn host(&self, member: usize) -> &Host {
        &self.cluster.bed.hosts[member]
    }

    fn leaders(&self) -> MutexGuard<'_, BTreeMap<u64, usize>> {
        self.leaders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The member that was last seen to lead.
    pub fn leader(&self) -> usize {
        self.leaders().last_key_value().map_or(0, |(_, member)| *member)
    }

    pub fn follower(&self) -> usize {
        others(self.leader())[0]
    }

    pub fn chosen(&self, who: Who) -> Vec<&Host> {
        match who {
            Who::Leader => vec![self.host(self.leader())],
            Who::Follower => vec![self.host(self.follower())],
            Who::All => self.hosts().collect(),
        }
    }

    /// The elections that were won so far.
    pub fn elections(&self) -> usize {
        self.leaders().len()
    }

    pub fn exits(&self) -> usize {
        self.exits.load(Ordering::Relaxed)
    }

    /// Sends SIGKILL. The member stays down until [`Members::restart`].
    pub fn kill(&self, member: usize) -> Outcome<()> {
        self.is_kept_down[member].store(true, Ordering::SeqCst);
        self.host(member).signal(Signal::SIGKILL)
    }

    /// Starts a member again, if it was killed.
    pub async fn restart(&self, member: usize) -> Outcome<()> {
        if self.is_kept_down[member].load(Ordering::SeqCst) {
            // A killed process lives on until its sync has returned.
            self.host(member).kill().await?;
            self.cluster.start(NAMES[member])?;
            self.is_kept_down[member].store(false, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Starts the member whenever it has ended without being killed. Returns only with an error.
    pub async fn supervise(&self, member: usize, clock: &Recorder) -> Outcome<()> {
        let is_kept_down = || self.is_kept_down[member].load(Ordering::SeqCst);
        loop {
            sleep(POLL).await;
            let Some(status) = self.host(member).ended().filter(|_| !is_kept_down()) else { continue };
            log(clock, &format!("{} has ended with {status}", NAMES[member]));
            self.exits.fetch_add(1, Ordering::Relaxed);
            sleep(RESTART_DELAY).await;
            if !is_kept_down() {
                self.cluster.start(NAMES[member])?;
            }
        }
    }

    /// Notes the terms in which the member leads. Returns only with an error.
    pub async fn observe(&self, member: usize, clock: &Recorder) -> Outcome<()> {
        let mut client = self.cluster.observer_of(NAMES[member])?;
        loop {
            if let Some(status) = client.status().await.ok() {
                let leads = status.leader != 0 && status.header.is_some_and(|own| own.member_id == status.leader);
                if leads && self.leaders().insert(status.raft_term, member).is_none() {
                    log(clock, &format!("{} leads in term {}", NAMES[member], status.raft_term));
                }
            }
            sleep(STATUS_INTERVAL).await;
        }
    }
}

/// Prints an event with its time in the history.
pub fn log(clock: &Recorder, event: &str) {
    println!("{:8.3} s  {event}", clock.now_us() as f64 / 1e6);
}
