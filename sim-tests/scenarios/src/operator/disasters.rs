//! Recoveries and restores: as docs/guides/members.md says, with the power going half way and old members that return;
//! and of one member while the cluster lives.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use keelstone_backup::{
    archive::{GrpcSource, GrpcSourceOptions},
    constants::EPOCH_REVISIONS,
    etcd::{self, Epoch, EtcdFile, ImportPlace},
};
use keelstone_checkers::lineage::Inherits;
use keelstone_engine::{MemEngine, MemOptions};
use keelstone_env::{Env, Random};
use keelstone_mvcc::{Applied, Mvcc, MvccError};
use keelstone_store_server::{Recovery, StoreError, plan_recovery, recover, restore_member};
use keelstone_world::PowerCut;

use super::{
    POLL_INTERVAL,
    admin::{Admin, COMMAND_TIME_MAX, flags},
    machines::{DATA, RECORD},
    mistakes::{Faults, HARM_TIME},
    now,
};
use crate::{constants::STORE_CLIENT_PORT, member};

/// A recovery or a restore has about so many syncs and renames.
const BOUNDARIES_MAX: u64 = 10;

/// A snapshot file on the operator's own disk.
#[derive(Clone)]
pub struct Snapshot {
    path: PathBuf,
    revision: i64,
    /// The `--initial-cluster` with which it is restored.
    founders: Vec<String>,
}

/// Whether `store recover` has `--yes`.
#[derive(Clone, Copy)]
enum Run {
    Dry,
    Real,
}

impl Admin {
    /// The members fail one after the other, and the best of those that are left goes on alone.
    pub async fn recover(&mut self) {
        for host in self.shuffled(&self.wanted) {
            self.machines.stop(&host).await;
            tokio::time::sleep(self.pause / 4).await;
        }
        let mut left = Vec::new();
        for host in &self.shuffled(&self.wanted)[self.random.below(self.wanted.len() as u64) as usize..] {
            let found = self.repeat_recovery(host, Run::Dry).await;
            left.push((found.last_term, found.last_index, host.clone()));
        }
        let Some((term, index, host)) = left.into_iter().max() else { return };
        self.machines.expect_inheritance(Inherits::Log { term, index });
        self.machines.expect_founder(&host);
        (self.trusted, self.origin) = ([host.clone()].into(), None);
        if self.random.chance(50) {
            self.arm_power_cut(&host);
            self.try_recovery(&host, Run::Real).await;
            self.machines.start(&host, self.machines.flags(&host)).await;
            tokio::time::sleep(self.pause).await;
            self.machines.stop(&host).await;
        }
        self.repeat_recovery(&host, Run::Real).await;
        self.machines.start(&host, self.draw_flags(&host, 50)).await;
        let old: Vec<String> = self.shuffled(&self.wanted).into_iter().filter(|other| *other != host).collect();
        if self.random.chance(50) {
            return self.bring_back(&old[..1]).await;
        }
        // These are a quorum among themselves.
        self.pause_faults().await;
        self.bring_back(&old).await;
        self.resume_faults();
    }

    /// All members are restored from one snapshot, but one may be forgotten at first, or for good.
    pub async fn restore(&mut self) {
        let snapshot = self.save_snapshot().await;
        tokio::time::sleep(self.pause).await;
        let mut hosts = self.shuffled(&self.wanted);
        self.stop_all(&hosts).await;
        self.trusted.clear();
        self.machines.expect_inheritance(Inherits::Revision(snapshot.revision));
        let forgotten = hosts.split_off(hosts.len() - self.random.below(2) as usize);
        for host in &hosts {
            self.restore_and_start(host, &snapshot).await;
        }
        self.bring_back(&forgotten).await;
        for host in forgotten.iter().filter(|_| self.random.chance(50)).collect::<Vec<_>>() {
            self.restore_and_start(host, &snapshot).await;
        }
        self.origin = Some(snapshot);
    }

    /// One member is recovered although the others are well.
    pub async fn needless_recover(&mut self) {
        let host = &self.victim();
        let starts = [self.draw_flags(host, 50)];
        self.mistreat(host, Faults::Pause, &starts, async |admin| drop(admin.repeat_recovery(host, Run::Real).await))
            .await;
    }

    /// One member is restored although the others are well: from a new snapshot, or once more from the cluster's origin.
    pub async fn needless_restore(&mut self) {
        let host = &self.victim();
        let (snapshot, faults) = match self.origin.clone().filter(|origin| origin.founders.contains(host)) {
            Some(origin) => (origin, Faults::GoOn),
            None => (self.save_snapshot().await, Faults::Pause),
        };
        let starts = [self.draw_flags(host, 50)];
        self.mistreat(host, faults, &starts, async |admin| admin.repeat_restore(host, &snapshot).await).await;
    }

    /// Members of the old cluster run for a while.
    async fn bring_back(&self, hosts: &[String]) {
        hosts.iter().for_each(|host| self.machines.allow_refusal(host));
        self.start_all(hosts).await;
        tokio::time::sleep(self.pause.max(HARM_TIME)).await;
        self.stop_all(hosts).await;
    }

    fn arm_power_cut(&self, host: &str) {
        let cut = PowerCut { boundaries: self.random.below(BOUNDARIES_MAX), before: self.random.chance(50) };
        self.machines.disk(host).change_faults(|faults| faults.power_cut = Some(cut));
    }

    async fn repeat_recovery(&mut self, host: &str, run: Run) -> Recovery {
        loop {
            if let Some(recovery) = self.try_recovery(host, run).await {
                return recovery;
            }
        }
    }

    async fn try_recovery(&mut self, host: &str, run: Run) -> Option<Recovery> {
        let (config, plan) = (self.machines.config(&self.machines.flags(host)), Arc::clone(&self.machines.plan));
        let command = async move |env: Env| {
            let (_, engine) = member::open_state(&env, &config, &plan.knobs).await?;
            match run {
                Run::Dry => plan_recovery(&env, &config.data_dir, engine).await,
                Run::Real => recover(&env, &config.data_dir, engine).await,
            }
        };
        let result = self.machines.command(host, command).await;
        self.outcome(result)
    }

    async fn save_snapshot(&mut self) -> Snapshot {
        loop {
            let endpoints = vec![format!("{}:{STORE_CLIENT_PORT}", self.victim())];
            let env = self.clients.env.clone();
            let source = GrpcSource::new(&env, GrpcSourceOptions { endpoints, tls: None, token: None });
            let (source, path) = (source.expect("a valid endpoint"), format!("/snapshot-{}.db", now().as_millis()));
            let saved = tokio::time::timeout(COMMAND_TIME_MAX, etcd::save(&env, &source, Path::new(&path))).await;
            if let Some(status) = self.outcome(saved.ok()) {
                return Snapshot { path: path.into(), revision: status.revision, founders: self.wanted.clone() };
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The host may be a new machine.
    async fn restore_and_start(&mut self, host: &str, snapshot: &Snapshot) {
        if self.random.chance(30) {
            self.machines.disk(host).erase(Path::new(RECORD));
        }
        if self.random.chance(30) {
            self.arm_power_cut(host);
        }
        self.repeat_restore(host, snapshot).await;
        self.trusted.insert(host.to_owned());
        self.machines.expect_founder(host);
        self.machines.start(host, self.draw_flags(host, 50)).await;
    }

    /// `store restore` gives a folder its name once it is whole, so each try begins with nothing.
    async fn repeat_restore(&mut self, host: &str, snapshot: &Snapshot) {
        loop {
            self.machines.disk(host).erase(Path::new(DATA));
            let config = self.machines.config(&flags(host, &snapshot.founders, true));
            let (disk, path) = (Arc::clone(self.clients.env.disk()), snapshot.path.clone());
            let epoch = Epoch { bump_revisions: EPOCH_REVISIONS, mark_compacted: true };
            let fill = move |mvcc: &Mvcc, applied: Applied| {
                etcd::import(&EtcdFile::open(&*disk, &path, false)?, mvcc, ImportPlace { applied, epoch })
            };
            let command = async move |env: Env| -> Result<i64, StoreError> {
                let engine = MemEngine::open(env.clone(), member::STATE, MemOptions::default());
                restore_member(&env, &config, Arc::new(engine.map_err(MvccError::from)?), fill).await
            };
            let result = self.machines.command(host, command).await;
            if self.outcome(result).is_some() {
                return;
            }
        }
    }
}
