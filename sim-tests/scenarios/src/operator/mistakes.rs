//! Members that are started with an empty, an old or a foreign folder, with stale flags, or twice.

use std::{path::Path, sync::Arc, time::Duration};

use keelstone_checkers::Violation;
use keelstone_engine::MemEngine;
use keelstone_env::{Disk, Random};
use keelstone_store_server::StoreServer;
use keelstone_world::FolderCopy;

use super::{
    OUTSIDER, POLL_INTERVAL,
    admin::{Admin, flags},
    machines::{DATA, Flags, RECORD},
};

/// Long enough for an election, or for a lone founder's wait, and for some calls of clients.
pub const HARM_TIME: Duration = Duration::from_millis(2_500);
/// Members that are stopped for so long lack acknowledged writes.
const LAG_TIME: Duration = Duration::from_millis(600);
const LOG: &str = "/data/store/wal";

/// The other faults while a mistake lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Faults {
    GoOn,
    /// Only the answers or the calls of the other members reveal the mistake.
    Pause,
}

impl Admin {
    /// A member loses its log, its data folder, or its whole machine.
    pub async fn empty_folder(&mut self) {
        let host = self.victim();
        let disk = self.machines.disk(&host).clone();
        let lost: &[&str] = [&[LOG][..], &[DATA], &[DATA], &[DATA, RECORD]][self.random.below(4) as usize];
        let starts = [self.draw_flags(&host, 80), self.draw_flags(&host, 40)];
        let has_record = disk.exists(Path::new(RECORD)) && !lost.contains(&RECORD);
        let founds_alone = starts.iter().any(|flags| flags.is_new && flags.founders.len() == 1);
        let faults = if founds_alone && !has_record { Faults::Pause } else { Faults::GoOn };
        self.mistreat(&host, faults, &starts, async |_| lost.iter().for_each(|path| disk.erase(Path::new(path)))).await;
    }

    /// A member gets an earlier copy of its folder back. If the members are still the same, it has to catch up by itself.
    pub async fn old_folder(&mut self) {
        let host = self.victim();
        let copies: Vec<_> = self.old_folders.iter().rev().filter(|old| old.host == host).collect();
        let age = if self.random.chance(50) { 0 } else { self.random.below(copies.len() as u64) as usize };
        let (folder, has_same_members) = (copies[age].folder.clone(), copies[age].ids == copies[0].ids);
        self.put_folder(&host, &folder, Faults::GoOn).await;
        if has_same_members {
            self.trusted.insert(host.clone());
            self.machines.expect_member(&host);
            self.start_all(&[host]).await;
        }
    }

    /// A member gets the folder of another member, or that of a cluster whose only member may have the same name.
    pub async fn foreign_folder(&mut self) {
        let hosts = self.shuffled(&self.wanted);
        let (source, faults) = match self.random.chance(50) {
            true => (hosts[1].as_str(), Faults::GoOn),
            false => {
                self.run_foreign_cluster(&hosts[self.random.below(2) as usize]).await;
                (OUTSIDER, Faults::Pause)
            }
        };
        let folder = self.machines.disk(source).copy_folder(Path::new(DATA));
        self.put_folder(&hosts[0], &folder, faults).await;
    }

    /// A member with a whole folder starts with any flags.
    pub async fn stale_flags(&self) {
        for host in &self.shuffled(&self.wanted)[self.random.below(self.wanted.len() as u64) as usize..] {
            self.machines.start(host, self.draw_flags(host, 50)).await;
        }
    }

    /// A second process starts on a member's folder, or on a clone of its machine.
    pub async fn start_twice(&mut self) {
        let host = self.victim();
        if self.random.chance(50) {
            let folder = self.machines.disk(&host).copy_folder(Path::new(DATA));
            self.machines.disk(OUTSIDER).put_folder(Path::new(DATA), &folder);
            self.machines.allow_refusal(OUTSIDER);
            self.machines.start(OUTSIDER, self.machines.flags(&host)).await;
            tokio::time::sleep(self.pause + HARM_TIME).await;
            return self.machines.stop(OUTSIDER).await;
        }
        let mut config = self.machines.config(&self.machines.flags(&host));
        // With the first one's ports, or RocksDB's own lock, the second would end before it comes to the folder's lock.
        (config.listen_client, config.listen_peer) = (format!("{host}:0"), format!("{host}:0"));
        let second = async move |env| StoreServer::start(env, config, Arc::new(MemEngine::volatile())).await.map(drop);
        let result = self.machines.command(&host, second).await;
        if self.outcome(result).is_some() {
            let story = format!("a second process has started on the folder of {host}");
            self.machines.shared.violated(Violation::new("refused with a reason", story));
        }
    }

    async fn put_folder(&mut self, host: &str, folder: &FolderCopy, faults: Faults) {
        let starts: Vec<Flags> = (0..=self.random.below(2)).map(|_| self.draw_flags(host, 50)).collect();
        self.mistreat(host, faults, &starts, async |admin| {
            admin.machines.disk(host).put_folder(Path::new(DATA), folder)
        })
        .await;
    }

    async fn run_foreign_cluster(&self, name: &str) {
        self.machines.disk(OUTSIDER).erase(Path::new(DATA));
        self.machines.start(OUTSIDER, Flags { is_foreign: true, ..flags(name, &[name.to_owned()], true) }).await;
        while self.clients.cluster_at(OUTSIDER).await.is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.machines.stop(OUTSIDER).await;
    }

    /// Stops `host`, lets `spoil` its folder, starts it with each of `starts`, and leaves it stopped and no longer trusted.
    ///
    /// Mostly that happens during maintenance of the others, at the worst moment: a minority is stopped before, so that it
    /// lacks writes, and at the last start it is all that runs beside `host`.
    pub async fn mistreat(&mut self, host: &str, faults: Faults, starts: &[Flags], spoil: impl AsyncFnOnce(&mut Self)) {
        let mut others = self.shuffled(&self.wanted);
        others.retain(|other| other != host);
        let in_maintenance = faults == Faults::GoOn && self.random.chance(70);
        let (behind, ahead) = if in_maintenance { others.split_at(others.len() / 2) } else { (&[][..], &[][..]) };
        self.stop_all(behind).await;
        tokio::time::sleep(LAG_TIME).await;
        self.machines.stop(host).await;
        self.trusted.remove(host);
        if faults == Faults::Pause {
            self.pause_faults().await;
        }
        spoil(self).await;
        self.machines.allow_refusal(host);
        for (number, flags) in (1..).zip(starts) {
            let is_last = number == starts.len();
            if is_last {
                self.stop_all(ahead).await;
                self.start_all(behind).await;
            }
            self.machines.start(host, flags.clone()).await;
            tokio::time::sleep(if is_last { self.pause.max(HARM_TIME) } else { self.pause }).await;
        }
        self.start_all(ahead).await;
        tokio::time::sleep(self.pause / 2).await;
        self.machines.stop(host).await;
        self.resume_faults();
    }
}
