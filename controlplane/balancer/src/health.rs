//! A master's health, from its answers to `/readyz` and from how long it has sent nothing; pure.
//!
//! Silence alone cannot tell a frozen master from one that stalls under load. Avoiding a master costs nothing, so new
//! connections do that early. Cutting its connections ends `kubectl exec` sessions and writes that no client repeats,
//! so that waits for longer, by how much the master's machine says.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use keelstone_probe::Answer;

/// A master that has sent nothing for so long while it is checked gets no new connections.
const SILENCE_MS_MAX: u64 = 250;
/// A master is lost after this much silence if its machine takes no connection either, in three attempts. A kernel
/// does that however busy the process is.
const UNREACHABLE_MS_MAX: u64 = 1_200;
/// A master is lost after this much silence if its machine takes connections: it is frozen.
const STALL_MS_MAX: u64 = 3_000;
/// A master is lost after this much silence if its machine refuses connections. A process that has ended has closed
/// its connections anyway, and one that stops is finishing the requests on them, for 3 s at most.
const REFUSING_MS_MAX: u64 = 5_000;
/// The number of failed answers in a row that make a ready master unready. One alone may fall into an election.
const FAILURES_MAX: u32 = 2;
/// The line of `/readyz` by which a master says that it stops.
const SHUTDOWN_LINE: &str = "[-]shutdown ";

/// A master's health; better is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Of another cluster.
    Foreign,
    /// Silent for so long that its connections are given up.
    Lost,
    /// The master does not answer its check.
    Silent,
    /// The master answers, but is not ready.
    Unready,
    /// The master still serves, and ends its connections by itself.
    Stopping,
    Ready,
}

pub type Healths = BTreeMap<String, Health>;

/// How a master's machine took the connection of a check.
#[derive(Clone, Copy, Debug)]
pub enum Contact {
    Unreachable,
    Refused,
    Accepted,
}

/// Follows one master's health.
pub struct Monitor {
    pub health: Health,
    silent_ms: u64,
    failures: u32,
}

impl Monitor {
    pub fn new() -> Self {
        Self { health: Health::Silent, silent_ms: 0, failures: FAILURES_MAX }
    }

    /// The master has sent something.
    pub fn heard(&mut self) {
        self.silent_ms = 0;
        self.health = self.health.max(Health::Silent);
    }

    /// The master has sent nothing for another `ms`, although it was asked.
    pub fn silent_for(&mut self, ms: u64, contact: Contact) {
        self.silent_ms = self.silent_ms.saturating_add(ms);
        let lost_after_ms = match contact {
            Contact::Unreachable => UNREACHABLE_MS_MAX,
            Contact::Refused => REFUSING_MS_MAX,
            Contact::Accepted => STALL_MS_MAX,
        };
        if self.silent_ms >= lost_after_ms {
            self.health = Health::Lost;
        } else if self.silent_ms >= SILENCE_MS_MAX {
            self.health = self.health.min(Health::Silent);
        }
    }

    /// A check has ended without an answer. The next answer may be that of a new process, which is not ready yet.
    pub fn unanswered(&mut self) {
        self.health = self.health.min(Health::Silent);
        self.failures = FAILURES_MAX;
    }

    pub fn answered(&mut self, answer: &Answer) {
        self.silent_ms = 0;
        (self.failures, self.health) = match self.failures + 1 {
            _ if answer.code == 200 => (0, Health::Ready),
            _ if answer.body.contains(SHUTDOWN_LINE) => (FAILURES_MAX, Health::Stopping),
            failures if failures < FAILURES_MAX => (failures, Health::Ready),
            _ => (FAILURES_MAX, Health::Unready),
        };
    }
}

/// The cluster that each master has named last.
pub struct Clusters(Mutex<BTreeMap<String, Option<String>>>);

impl Clusters {
    pub fn new(masters: &[String]) -> Self {
        Self(Mutex::new(masters.iter().map(|master| (master.clone(), None)).collect()))
    }

    /// Notes the cluster that `master` names, if it names one; true if most masters are of another.
    pub fn is_foreign(&self, master: &str, named: Option<&String>) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(named) = named {
            all.insert(master.to_owned(), Some(named.clone()));
        }
        let Some(Some(own)) = all.get(master) else { return false };
        let of_most = |uid: &String| all.values().flatten().filter(|other| *other == uid).count() > all.len() / 2;
        all.values().flatten().any(|uid| uid != own && of_most(uid))
    }
}

/// The masters in the order in which they are tried: the healthiest first, equals in turn.
pub fn order(all: &Healths, turn: usize) -> Vec<String> {
    let mut order: Vec<(&String, Health)> = all.iter().map(|(master, health)| (master, *health)).collect();
    let count = order.len().max(1);
    order.rotate_left(turn % count);
    order.sort_by_key(|(_, health)| std::cmp::Reverse(*health));
    order.into_iter().filter(|(_, health)| *health != Health::Foreign).map(|(master, _)| master.clone()).collect()
}

/// Whether the clients of `master` are better off if their connections are cut.
pub fn is_outlived(all: &Healths, master: &str) -> bool {
    let best = all.values().max();
    match all[master] {
        Health::Foreign => true,
        // While no master answers there is nowhere better to go.
        Health::Lost => best > Some(&Health::Silent),
        Health::Unready => best == Some(&Health::Ready),
        Health::Silent | Health::Stopping | Health::Ready => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healths(of_each: &[Health]) -> Healths {
        ('a'..).zip(of_each).map(|(name, health)| (name.to_string(), *health)).collect()
    }

    #[test]
    fn a_connection_is_cut_only_for_a_better_master() {
        for (own, other, is_cut) in [
            (Health::Lost, Health::Silent, false),
            (Health::Lost, Health::Unready, true),
            (Health::Unready, Health::Stopping, false),
            (Health::Unready, Health::Ready, true),
        ] {
            assert_eq!(is_outlived(&healths(&[own, other]), "a"), is_cut, "{own:?} beside {other:?}");
        }
    }

    #[test]
    fn a_master_of_another_cluster_than_most_gets_no_connection() {
        let clusters = Clusters::new(&["a", "b", "c"].map(str::to_owned));
        let names = |master, uid: &str| clusters.is_foreign(master, Some(&uid.to_owned()));
        assert!(!names("a", "second") && !names("b", "first"), "one word against another");
        assert!(!names("c", "first") && names("a", "second"));
        assert!(clusters.is_foreign("a", None), "while it restarts");
        assert!(!names("a", "first"), "it was replaced");
        assert_eq!(order(&healths(&[Health::Foreign, Health::Lost]), 0), ["b"]);
    }

    #[test]
    fn the_healthiest_come_first_and_equals_take_turns() {
        let all = healths(&[Health::Unready, Health::Ready, Health::Lost, Health::Ready]);
        assert_eq!(order(&all, 0), ["b", "d", "a", "c"]);
        assert_eq!(order(&all, 2), ["d", "b", "a", "c"]);
    }
}
