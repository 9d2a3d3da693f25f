//! What the operator knows of the cluster, and the documented steps that make it whole again.

use std::{collections::BTreeSet, path::Path, time::Duration};

use keelstone_env::Random;
use keelstone_etcd_api::pb;
use keelstone_store_server::{MemberAdmin, StoreError};
use keelstone_world::{FolderCopy, SeededRandom};

use super::{
    HOSTS, POLL_INTERVAL,
    clients::Clients,
    disasters::Snapshot,
    machines::{DATA, Flags, Machines},
};
use crate::{constants::STORE_CLIENT_PORT, member::peer_url, simulation::Wish};

/// The operator waits so long for a command, and then breaks it off.
pub const COMMAND_TIME_MAX: Duration = Duration::from_secs(2);
/// A leader that has a quorum finishes a change of the membership within this time.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// The smallest cluster that survives the loss of a folder.
pub const MEMBERS_MIN: usize = 3;

/// A copy of a host's data folder, from a time when the cluster was whole.
pub struct OldFolder {
    pub host: String,
    pub folder: FolderCopy,
    /// The ids of the cluster and its members then.
    pub ids: Vec<u64>,
}

pub struct Admin {
    pub machines: Machines,
    pub clients: Clients,
    /// Decides the victims and the variant of the present act.
    pub random: SeededRandom,
    /// How long the present act leaves things as they are, between two of its steps.
    pub pause: Duration,
    /// The hosts that are to have a voter.
    pub wanted: Vec<String>,
    /// The hosts whose folder the operator takes for that of a member.
    pub trusted: BTreeSet<String>,
    /// Oldest first.
    pub old_folders: Vec<OldFolder>,
    /// The snapshot that the present cluster was restored from.
    pub origin: Option<Snapshot>,
    /// The last error of a command.
    pub error: String,
    /// The added members for which a unit was started.
    started: BTreeSet<u64>,
}

impl Admin {
    pub fn new(clients: Clients) -> Self {
        let machines = clients.machines.clone();
        let size = (machines.plan.knobs.members as usize).max(MEMBERS_MIN);
        Self {
            random: SeededRandom::derive(machines.plan.seed, "operator"),
            machines,
            clients,
            pause: Duration::ZERO,
            wanted: HOSTS.iter().take(size).map(|host| (*host).to_owned()).collect(),
            trusted: BTreeSet::new(),
            old_folders: Vec::new(),
            origin: None,
            error: String::new(),
            started: BTreeSet::new(),
        }
    }

    /// Starts all members together, or one to which the others are added.
    pub async fn found(&mut self) {
        let count = if self.machines.plan.knobs.lone_founder > 0 { 1 } else { self.wanted.len() };
        let founders = self.wanted[..count].to_vec();
        for host in &founders {
            self.trusted.insert(host.clone());
            self.machines.expect_founder(host);
            self.machines.start(host, flags(host, &founders, true)).await;
        }
        self.repair().await;
    }

    /// Returns when each wanted host has a voter that serves, and no other host has a member.
    pub async fn repair(&mut self) {
        let listed = loop {
            let listed = self.repair_once().await;
            let before = self.membership();
            tokio::time::sleep(if listed.is_some() { SETTLE_TIME } else { POLL_INTERVAL }).await;
            // `member list` shows a voter from the first of the two entries that promote it, and until the second one the
            // loss of another member costs the quorum.
            if let Some(listed) = listed.filter(|_| before.is_some() && before == self.membership())
                && self.repair_once().await.is_some()
            {
                break listed;
            }
        };
        let ids: Vec<u64> =
            self.machines.cluster_id().into_iter().chain(listed.iter().map(|member| member.id)).collect();
        self.trusted = self.wanted.iter().cloned().collect();
        for host in HOSTS {
            if !self.trusted.contains(host) {
                self.machines.stop(host).await;
                continue;
            }
            self.machines.expect_member(host);
            let folder = self.machines.disk(host).copy_folder(Path::new(DATA));
            self.old_folders.push(OldFolder { host: host.to_owned(), folder, ids: ids.clone() });
        }
    }

    /// The leader's term and the index of its membership, if that is committed.
    fn membership(&self) -> Option<(u64, u64)> {
        self.machines.members.leaders_view().map(|status| (status.term, status.membership_index))
    }

    /// Takes each step that is possible now. The members, if no step was left.
    async fn repair_once(&mut self) -> Option<Vec<pb::Member>> {
        self.trusted.retain(|host| self.machines.refusal(host).is_none());
        let listed = self.ask(COMMAND_TIME_MAX, async |admin| admin.list().await).await?;
        let hosts: Vec<String> = listed.iter().map(host_of).collect();
        let mut is_whole = true;
        for member in &listed {
            is_whole &= self.repair_member(member, &hosts).await;
        }
        for host in self.wanted.clone().iter().filter(|host| !hosts.contains(host)) {
            is_whole = false;
            self.trusted.remove(host);
            self.machines.stop(host).await;
            self.ask(COMMAND_TIME_MAX, async |admin| admin.add(host, &peer_url(host), false).await).await;
        }
        is_whole.then_some(listed)
    }

    /// True if `member` is a wanted voter that serves.
    async fn repair_member(&mut self, member: &pb::Member, hosts: &[String]) -> bool {
        let (host, id) = (&host_of(member), member.id);
        let is_wanted = self.wanted.contains(host);
        if is_wanted && member.name.is_empty() && self.started.insert(id) {
            self.machines.stop(host).await;
            self.machines.disk(host).erase(Path::new(DATA));
            self.trusted.insert(host.clone());
            // It gives up if faults hide the leader for long.
            self.machines.allow_refusal(host);
            self.machines.start(host, flags(host, hosts, false)).await;
        } else if !is_wanted || !self.trusted.contains(host) {
            self.machines.allow_refusal(host);
            self.ask(COMMAND_TIME_MAX, async |admin| admin.remove(id).await).await;
        } else if member.is_learner && !member.name.is_empty() {
            self.ask(COMMAND_TIME_MAX, async |admin| admin.promote(id).await).await;
        } else if !member.is_learner && !member.client_ur_ls.is_empty() {
            return self.serves(host).await;
        }
        false
    }

    /// Runs a `member` command against one of the trusted hosts, and breaks it off after `time_max`.
    pub async fn ask<T>(
        &mut self,
        time_max: Duration,
        command: impl AsyncFnOnce(MemberAdmin) -> Result<T, StoreError>,
    ) -> Option<T> {
        let trusted: Vec<String> = self.trusted.iter().cloned().collect();
        let endpoint = format!("{}:{STORE_CLIENT_PORT}", self.shuffled(&trusted).first()?);
        let admin = MemberAdmin::new(&self.clients.env, &[endpoint], None, None).expect("a valid endpoint");
        let result = tokio::time::timeout(time_max, command(admin)).await.ok();
        self.outcome(result)
    }

    /// The result of a command that has succeeded; `result` is `None` if the command was broken off.
    pub fn outcome<T>(&mut self, result: Option<Result<T, impl ToString>>) -> Option<T> {
        self.error = match result {
            Some(Ok(value)) => return Some(value),
            Some(Err(error)) => error.to_string(),
            None => "broken off".to_owned(),
        };
        self.machines.shared.hash(&format!("a command ends in: {}", self.error));
        None
    }

    async fn serves(&self, host: &str) -> bool {
        self.clients.cluster_at(host).await.is_some_and(|id| Some(id) == self.machines.cluster_id())
    }

    /// Makes all other faults pause, and waits until the trusted hosts serve.
    pub async fn pause_faults(&self) {
        self.machines.shared.wish(Wish::Pause(true));
        tokio::time::sleep(POLL_INTERVAL).await;
        for host in &self.trusted {
            while !self.serves(host).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }

    pub fn resume_faults(&self) {
        self.machines.shared.wish(Wish::Pause(false));
    }

    /// Starts these hosts' units as they are.
    pub async fn start_all(&self, hosts: &[String]) {
        for host in hosts {
            self.machines.start(host, self.machines.flags(host)).await;
        }
    }

    pub async fn stop_all(&self, hosts: &[String]) {
        for host in hosts {
            self.machines.stop(host).await;
        }
    }

    /// Flags that a unit of `host` may have from earlier times: `new` in `new_percent` of 100 draws.
    pub fn draw_flags(&self, host: &str, new_percent: u64) -> Flags {
        let mut founders = self.wanted.clone();
        match self.random.below(6) {
            0 | 1 => founders.retain(|founder| founder == host),
            2 => founders.retain(|founder| founder == host || self.random.chance(50)),
            _ => {}
        }
        let masters = if self.random.chance(70) { &self.wanted } else { &founders };
        Flags { masters: masters.clone(), ..flags(host, &founders, self.random.chance(new_percent)) }
    }

    /// One of the wanted hosts.
    pub fn victim(&self) -> String {
        self.shuffled(&self.wanted).swap_remove(0)
    }

    pub fn shuffled(&self, hosts: &[String]) -> Vec<String> {
        let mut hosts = hosts.to_vec();
        for i in (1..hosts.len()).rev() {
            hosts.swap(i, self.random.below(i as u64 + 1) as usize);
        }
        hosts
    }

    pub fn describe(&self) -> String {
        let refusals: Vec<_> =
            self.wanted.iter().filter_map(|host| Some((host, self.machines.refusal(host)?))).collect();
        format!(
            "wanted {:?}, trusted {:?}, refused {refusals:?}, last error: {}",
            self.wanted, self.trusted, self.error
        )
    }
}

pub fn flags(host: &str, founders: &[String], is_new: bool) -> Flags {
    Flags { name: host.to_owned(), founders: founders.to_vec(), is_new, masters: founders.to_vec(), is_foreign: false }
}

fn host_of(member: &pb::Member) -> String {
    HOSTS.into_iter().find(|host| member.peer_ur_ls.contains(&peer_url(host))).unwrap_or_default().to_owned()
}
