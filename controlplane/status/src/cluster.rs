//! The status of a cluster, as `/statusz/cluster` and `keelstone status -o json` have it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{NodeFacts, Problem, Reason, Report, agreement, constants::NODES_NAMED_MAX, nodes, problems};

/// What one master has found out by asking all members of the store.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub observer: String,
    pub installation: Installation,
    /// The store's leader as far as the observer knows, whether or not it still answers.
    pub leader: Option<String>,
    /// [`ClusterStatus::of`] works out their lag, and which of them is the leader.
    pub masters: Vec<Master>,
}

/// What has made the cluster, which decides the commands that fix it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Installation {
    /// `keelstone up`, with its folder.
    Up(String),
    /// `keelstone init` and `join`.
    Init,
    #[default]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The master whose view this is.
    pub observer: String,
    pub health: Health,
    /// How many more voting masters may fail without the loss of the quorum; negative if so many must return.
    pub spare_failures: i64,
    pub store_leader: Option<String>,
    pub scheduler_leader: Option<String>,
    pub controllers_leader: Option<String>,
    pub masters: Vec<Master>,
    /// Added by `keelstone status`, if its user may list nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Nodes>,
    /// The worst first.
    pub problems: Vec<Problem>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Health {
    Healthy,
    /// Writes are accepted, but there is a problem.
    Degraded,
    /// Writes are not accepted.
    #[default]
    Unavailable,
}

impl Health {
    /// The exit code of `keelstone status`.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::Degraded => 3,
            Self::Unavailable => 4,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Master {
    pub name: String,
    pub role: Role,
    /// False for a learner, whether or not it answers.
    pub votes: bool,
    pub term: u64,
    /// The index of the last entry that it has applied, and how many entries another master is ahead of it.
    pub applied: u64,
    pub lag: u64,
    /// The store's alarms about it: `NOSPACE`, `CORRUPT`.
    pub alarms: Vec<String>,
    /// `None` if it does not answer, or is of a release without reports.
    pub report: Option<Report>,
    /// How far its clock is ahead of the observer's, at least; negative if it is behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_offset_ms: Option<i64>,
    /// Why the observer's call to it failed, unless by a time-out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The id of another cluster, one of whose members answers at its address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_cluster: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Learner,
    /// It does not answer the observer.
    #[default]
    Down,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Nodes {
    pub count: usize,
    pub ready: usize,
    /// At most [`NODES_NAMED_MAX`].
    pub not_ready: Vec<String>,
}

impl ClusterStatus {
    pub fn of(observation: Observation) -> Self {
        let Observation { observer, installation, leader, mut masters } = observation;
        masters.sort_by(|a, b| a.name.cmp(&b.name));
        let applied_max = masters.iter().map(|master| master.applied).max().unwrap_or(0);
        let voters = || masters.iter().filter(|master| master.votes);
        let spare_failures =
            voters().filter(|master| master.answers()).count() as i64 - (voters().count() / 2 + 1) as i64;
        // A leader without a quorum learns of its end only by a time-out.
        let leader = leader.filter(|_| spare_failures >= 0);
        for master in masters.iter_mut().filter(|master| master.answers()) {
            master.lag = applied_max - master.applied;
            if leader.as_ref() == Some(&master.name) {
                master.role = Role::Leader;
            }
        }
        let name_of = |leads: &dyn Fn(&Master) -> bool| masters.iter().find(|m| leads(m)).map(|m| m.name.clone());
        let store_leader = name_of(&|master| master.role == Role::Leader);
        // Without a store nobody can act on a lease.
        let holder = |leads: fn(&Report) -> bool| {
            name_of(&|master| store_leader.is_some() && master.report.as_ref().is_some_and(leads))
        };
        let (scheduler_leader, controllers_leader) = (holder(|r| r.leads_scheduler), holder(|r| r.leads_controllers));
        let mut status = Self {
            observer,
            health: Health::Healthy,
            spare_failures,
            store_leader,
            scheduler_leader,
            controllers_leader,
            masters,
            ..Self::default()
        };
        status.add(problems::of_masters(&status, &installation));
        status.add(agreement::problems(&status));
        status
    }

    /// Chooses among the views of several servers, and returns the index of the chosen one with its status. That has the
    /// problem `TwoClusters` if the views are not all of one cluster.
    pub fn best_of(views: &[Self]) -> Option<(usize, Self)> {
        // Of equal views the worse one knows more: only a master's own write test is current.
        let (index, best) = views.iter().enumerate().max_by_key(|(_, view)| (view.rank(), view.health))?;
        let mut best = best.clone();
        if best.problems.iter().all(|problem| problem.reason != Reason::TwoClusters) {
            best.add(agreement::of_views(views));
        }
        Some((index, best))
    }

    fn add(&mut self, problems: impl IntoIterator<Item = Problem>) {
        self.problems.extend(problems);
        self.problems.sort_by_key(|problem| problem.reason);
        // The health may come from a newer release, by a problem that this one does not know.
        self.health = self.problems.iter().map(|problem| problem.reason.health()).fold(self.health, Health::max);
    }

    /// Adds the problems of Nodes other than their readiness. `recorded` has the machines of the cluster's record, if it
    /// has one.
    pub fn check_nodes(&mut self, all: &[NodeFacts], recorded: Option<&BTreeSet<String>>) {
        self.add(nodes::problems(all, recorded));
    }

    /// Adds the nodes, each by its name and whether it is ready.
    pub fn add_nodes<'a>(&mut self, all: impl Iterator<Item = (&'a str, bool)>) {
        let mut nodes = Nodes::default();
        for (name, is_ready) in all {
            nodes.count += 1;
            nodes.ready += usize::from(is_ready);
            if !is_ready && nodes.not_ready.len() < NODES_NAMED_MAX {
                nodes.not_ready.push(name.to_owned());
            }
        }
        self.add(nodes::not_ready(&nodes));
        self.nodes = Some(nodes);
    }

    /// Adds the faults that `keelstone fault` has injected.
    pub fn add_faults(&mut self, faults: &[impl ToString], installation: &Installation) {
        let faults: Vec<_> = faults.iter().map(ToString::to_string).collect();
        let Some(injected) = problems::of_faults(&faults, installation) else { return };
        for lost in self.problems.iter_mut().filter(|problem| problem.reason == Reason::MasterLost) {
            lost.advice.insert_str(0, "If it still does not answer without the faults: ");
        }
        self.add([injected]);
    }

    /// Of the views of several masters, the one with the greatest rank is the nearest to the truth: it is from the side of
    /// a partition that has the quorum.
    pub fn rank(&self) -> (bool, usize) {
        (self.store_leader.is_some(), self.masters.iter().filter(|master| master.answers()).count())
    }
}

impl Master {
    pub fn answers(&self) -> bool {
        self.role != Role::Down
    }
}
