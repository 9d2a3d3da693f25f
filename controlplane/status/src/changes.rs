//! Turns a series of statuses into events and log lines.

use std::collections::BTreeMap;

use crate::{ClusterStatus, Problem, Reason};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The reason of the event, such as `MasterLost`.
    pub reason: String,
    pub master: String,
    pub message: String,
    pub is_warning: bool,
}

/// What has been told so far. A problem begins and ends only when two statuses in a row say so, so that one slow answer
/// is no event.
#[derive(Debug, Default)]
pub struct Changes {
    last: Option<Problems>,
    told: Problems,
    /// The masters that were down when this one first reached a quorum: most likely they were starting too.
    starting: Vec<String>,
    leaders: [Option<String>; 3],
}

type Problems = BTreeMap<(Reason, String), Problem>;

impl Changes {
    pub fn next(&mut self, status: &ClusterStatus) -> Vec<Change> {
        let leaders = [&status.store_leader, &status.scheduler_leader, &status.controllers_leader];
        let down = || status.masters.iter().filter(|master| !master.answers()).map(|master| master.name.clone());
        if self.last.is_none() {
            if status.store_leader.is_none() {
                return Vec::new();
            }
            self.starting = down().collect();
        }
        self.starting.retain(|name| down().any(|down| down == *name));
        let counts = |problem: &&Problem| !self.starting.contains(&problem.master);
        let now: Problems =
            status.problems.iter().filter(counts).map(|p| ((p.reason, p.master.clone()), p.clone())).collect();
        let last = self.last.replace(now.clone()).unwrap_or_default();
        let mut changes = Vec::new();
        self.told.retain(|key @ (reason, name), _| {
            // Nothing is known of the backup or the disk of a master that is down.
            let lasts = now.contains_key(key) || last.contains_key(key) || down().any(|down| down == *name);
            let is_removed = !name.is_empty() && status.masters.iter().all(|master| master.name != *name);
            if !lasts && !is_removed {
                changes.push(ended(*reason, name, status));
            }
            lasts
        });
        for (key, problem) in now.into_iter().filter(|(key, _)| last.contains_key(key)) {
            self.told.entry(key).or_insert_with(|| {
                changes.push(begun(&problem, status));
                problem
            });
        }
        for ((part, known), leader) in ["store", "scheduler", "controllers"].iter().zip(&mut self.leaders).zip(leaders)
        {
            let Some(leader) = leader else { continue };
            if let Some(old) = known.replace(leader.clone()).filter(|old| old != leader) {
                let message = format!("{leader} has taken over the {part} from {old}");
                changes.push(Change {
                    reason: "LeaderChanged".into(),
                    master: leader.clone(),
                    message,
                    is_warning: false,
                });
            }
        }
        changes
    }
}

fn begun(problem: &Problem, status: &ClusterStatus) -> Change {
    Change {
        reason: format!("{:?}", problem.reason),
        master: subject(&problem.master, status),
        message: format!("{}. {}", problem.message, problem.advice),
        is_warning: true,
    }
}

fn ended(reason: Reason, name: &str, status: &ClusterStatus) -> Change {
    let (reason, message) = match reason {
        Reason::MasterLost => ("MasterReturned".to_owned(), format!("{name} answers again")),
        Reason::QuorumLost => ("QuorumRestored".to_owned(), "the cluster has a quorum again".to_owned()),
        Reason::FaultInjected => ("FaultsHealed".to_owned(), "the injected faults were removed".to_owned()),
        reason => {
            (format!("{reason:?}Ended"), format!("the problem {reason:?} of {} is resolved", subject(name, status)))
        }
    };
    Change { reason, master: subject(name, status), message, is_warning: false }
}

/// A problem of the whole cluster is told of the master that sees it.
fn subject(name: &str, status: &ClusterStatus) -> String {
    if name.is_empty() { &status.observer } else { name }.to_owned()
}
