//! Pure: which releases may run beside each other, and when a start is refused for it.

use std::fmt;

use keelstone_lifecycle::Role;

/// The masters of a cluster are at most this many minor releases apart.
const MASTER_SKEW_MAX: u32 = 1;
/// A worker is at most this many minor releases behind each master.
const WORKER_LAG_MAX: u32 = 2;
/// Without this many other masters, one that is refused would take the quorum with it.
const OTHER_MASTERS_MIN: usize = 2;
/// The API servers of the releases 0.1.0 do not tell their version.
const UNTOLD: Release = Release { major: 0, minor: 1, patch: 0 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    major: u32,
    minor: u32,
    patch: u32,
}

impl Release {
    /// Reads `0.2.1`; a suffix such as `-rc.1` does not count.
    pub fn parse(text: &str) -> Option<Self> {
        let numbers = text.trim().split(['-', '+']).next()?.split('.').map(|number| number.parse().ok());
        let [major, minor, patch] = numbers.collect::<Option<Vec<u32>>>()?.try_into().ok()?;
        Some(Self { major, minor, patch })
    }

    /// Reads an API server's `gitVersion` or a node's `kubeletVersion`. Kubernetes' own programs have no release.
    pub fn in_kubernetes_version(text: &str) -> Option<Self> {
        match text.split_once("keelstone")?.1 {
            "" => Some(UNTOLD),
            rest => Self::parse(rest.strip_prefix('.')?),
        }
    }

    /// Patch releases do not count.
    pub(super) fn is_downgrade_from(self, last: Self) -> bool {
        last.ahead_of(self) > 0
    }

    /// By how many minor releases this one is newer; 0 if it is not. Nobody knows the last minor release of an earlier
    /// major one, so `other` is taken for that.
    fn ahead_of(self, other: Self) -> u32 {
        match self.major.checked_sub(other.major) {
            None => 0,
            Some(0) => self.minor.saturating_sub(other.minor),
            Some(1) => self.minor.saturating_add(1),
            Some(_) => u32::MAX,
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

/// A program that is about to start, and what it finds.
#[derive(Clone, Debug)]
pub struct Start {
    pub role: Role,
    pub own: Release,
    /// The release that ran on this machine's data last, if it left a note.
    pub last: Option<Release>,
    /// The masters but this one, by address; `None` for one that does not tell its release.
    pub masters: Vec<(String, Option<Release>)>,
}

/// A rule that a start would break.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    /// Both releases, and the next step.
    pub text: String,
    /// The process does not start. Any other breach stops only an installation, before which the old program still runs.
    pub refuses_start: bool,
}

impl Start {
    /// Whether this machine has run this minor release before. Whatever the others have done since, it may come back.
    pub fn is_restart(&self) -> bool {
        self.last.is_some_and(|last| (last.major, last.minor) == (self.own.major, self.own.minor))
    }

    pub fn breach(&self) -> Option<Breach> {
        let own = self.own;
        if let Some(last) = self.last.filter(|last| own.is_downgrade_from(*last)) {
            let text = format!("this machine has run {last}, and cannot be downgraded to {own}: install {last} again");
            return Some(Breach { text, refuses_start: true });
        }
        let misfits: Vec<String> = self.masters.iter().filter_map(|(at, runs)| self.misfit(at, (*runs)?)).collect();
        // A master that is silent may be one that fits, and one that fits shows that the upgrade is under way.
        let none_fits = misfits.len() == self.masters.len();
        let is_spare = self.role == Role::Worker || self.masters.len() >= OTHER_MASTERS_MIN;
        let text = misfits.into_iter().next()?;
        Some(Breach { text, refuses_start: none_fits && is_spare && !self.is_restart() })
    }

    /// Why this program does not fit the master at an address.
    fn misfit(&self, at: &str, theirs: Release) -> Option<String> {
        let own = self.own;
        let (ahead, behind) = (own.ahead_of(theirs), theirs.ahead_of(own));
        let all_are_ahead = self.masters.iter().all(|(_, runs)| runs.is_some_and(|runs| runs.ahead_of(own) > 0));
        let rule = match self.role {
            Role::Worker if ahead > 0 => "a worker is never newer than a master: upgrade all masters first".into(),
            Role::Worker if behind > WORKER_LAG_MAX => {
                format!("a worker is at most {WORKER_LAG_MAX} minor releases behind: install {theirs} here")
            }
            Role::Master if ahead > MASTER_SKEW_MAX => format!(
                "masters are at most {MASTER_SKEW_MAX} minor release apart: upgrade all of them one minor \
                 release at a time"
            ),
            Role::Master if behind > MASTER_SKEW_MAX || all_are_ahead => {
                format!("{own} is too old for the masters: install {theirs} here")
            }
            _ => return None,
        };
        Some(format!("this program is {own} and the master {at} runs {theirs}, but {rule}"))
    }
}

/// Why a master of the release `own` would be too new for some of these workers.
pub fn workers_left_behind(own: Release, workers: &[(String, Release)]) -> Option<String> {
    let mut behind = workers.iter().filter(|(_, runs)| own.ahead_of(*runs) > WORKER_LAG_MAX);
    let (name, runs) = behind.next()?;
    Some(format!(
        "this program is {own} and the worker {name} runs {runs}, but a worker is at most {WORKER_LAG_MAX} minor releases \
         behind: upgrade such workers first ({} in all; `kubectl get nodes` shows their versions)",
        behind.count() + 1
    ))
}

#[cfg(test)]
mod tests {
    use super::{Role::*, *};

    fn release(minor: &str) -> Option<Release> {
        Release::parse(&format!("{minor}.0"))
    }

    /// `-` is a master that is silent, or a machine without a note.
    fn start(role: Role, own: &str, last: &str, masters: &str) -> Start {
        let masters = masters.split_whitespace().zip(1..).map(|(runs, n)| (format!("m{n}:6443"), release(runs)));
        Start { role, own: release(own).unwrap(), last: release(last), masters: masters.collect() }
    }

    #[test]
    fn what_each_release_tells_is_read() {
        for (told, read) in [
            ("v1.37.0+keelstone", Some("0.1.0")),
            ("v1.37.0-keelstone.0.1.0", Some("0.1.0")),
            ("v1.37.0+keelstone.0.2.0", Some("0.2.0")),
            ("v1.40.2+keelstone.1.12.3-rc.1", Some("1.12.3")),
            ("v1.37.3", None),
            ("v1.37.0-keelstone.0", None),
            ("v1.37.0-keelstone.0.1.0.0", None),
            ("v1.37.0-keelstone.0.99999999999.0", None),
        ] {
            assert_eq!(Release::in_kubernetes_version(told).map(|it| it.to_string()).as_deref(), read, "{told}");
        }
    }

    #[test]
    fn a_start_is_allowed_or_warned_of_or_refused() {
        let (allowed, warned, refused) = (None, Some(false), Some(true));
        for (role, own, last, masters, verdict) in [
            // An upgrade in its order, and a new machine in the middle of it.
            (Master, "0.2", "-", "0.1 0.1", allowed),
            (Master, "0.3", "0.2", "0.3 0.2", allowed),
            (Master, "0.2", "-", "0.3 0.2", allowed),
            (Master, "1.0", "0.9", "0.9 0.9", allowed),
            (Worker, "0.2", "0.2", "0.3 0.2 0.2", allowed),
            (Worker, "0.3", "0.1", "0.3 0.3 0.3", allowed),
            (Worker, "0.2", "-", "0.4 0.4 0.4", allowed),
            // Out of order.
            (Master, "0.4", "0.2", "0.2 0.2", refused),
            (Master, "1.1", "0.9", "0.9 0.9", refused),
            (Master, "2.0", "0.9", "0.9 0.9", refused),
            (Master, "0.2", "-", "0.3 0.3", refused),
            (Worker, "0.2", "-", "0.1 0.1 0.1", refused),
            (Worker, "0.2", "-", "0.1", refused),
            (Worker, "0.2", "-", "0.5 0.5 0.5", refused),
            // Downgrades.
            (Master, "0.2", "0.3", "- -", refused),
            (Worker, "0.9", "1.0", "1.0 1.0 1.0", refused),
            // Nobody is locked out: not by silence, not in the middle of an upgrade, not at a restart.
            (Master, "0.4", "0.2", "- -", allowed),
            (Master, "0.4", "0.2", "", allowed),
            (Master, "0.2", "-", "0.3 -", allowed),
            (Worker, "0.3", "0.2", "- - -", allowed),
            (Master, "0.4", "0.2", "0.2 -", warned),
            (Master, "0.4", "0.2", "0.2", warned),
            (Master, "0.2", "-", "0.4 0.3 0.2", warned),
            (Master, "0.2", "0.2", "0.3 0.3", warned),
            (Worker, "0.3", "0.2", "0.2 0.2 -", warned),
            (Worker, "0.3", "0.2", "0.3 0.2 0.2", warned),
            (Worker, "0.3", "0.3", "0.2 0.2 0.2", warned),
            (Worker, "0.2", "0.2", "0.5 0.5 0.5", warned),
        ] {
            let breach = start(role, own, last, masters).breach();
            assert_eq!(breach.map(|it| it.refuses_start), verdict, "{role:?} {last} to {own} beside {masters}");
        }
    }

    #[test]
    fn patch_releases_mix_freely() {
        for (role, own, others) in [(Worker, "0.2.5", "0.2.1"), (Master, "0.2.1", "0.2.5")] {
            let [own, others] = [own, others].map(Release::parse);
            let start = Start { role, own: own.unwrap(), last: others, masters: vec![("m".into(), others); 2] };
            assert!(start.is_restart() && start.breach().is_none());
        }
    }

    #[test]
    fn a_breach_names_both_releases_and_the_next_step() {
        assert_eq!(
            start(Worker, "0.2", "-", "0.2 0.1").breach().unwrap().text,
            "this program is 0.2.0 and the master m2:6443 runs 0.1.0, but a worker is never newer than a master: \
             upgrade all masters first"
        );
    }

    #[test]
    fn a_master_leaves_no_worker_more_than_two_releases_behind() {
        let workers = [("w1", "0.3"), ("w2", "0.2"), ("w3", "0.2")].map(|(w, runs)| (w.into(), release(runs).unwrap()));
        assert_eq!(workers_left_behind(release("0.4").unwrap(), &workers), None);
        let text = workers_left_behind(release("0.5").unwrap(), &workers).unwrap();
        assert!(text.contains("the worker w2 runs 0.2.0") && text.contains("(2 in all"), "{text}");
    }
}
