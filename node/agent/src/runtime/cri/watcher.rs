//! The cache behind the polls of the runtime: the lists are cheap, and a status is requested only where
//! something changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use super::{messages::IMAGE, pb};
use crate::runtime::{ContainerPhase, ContainerState};

/// The runtime may report an OOM kill only a moment after the container's exit.
const SETTLED_NS: i64 = 10_000_000_000;

/// A container of a pod, before the runtime has given it an id.
pub type ContainerKey = (String, String, u32);

/// The cached details of sandboxes and containers, as far as they no longer change.
#[derive(Default)]
pub struct StatusCache {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Sandbox id to pod address.
    addresses: BTreeMap<String, (String, Option<String>)>,
    /// Container id to the state in the list for which the details were asked, and the details.
    details: BTreeMap<String, (i32, ContainerState)>,
    /// Containers that this agent is starting at this moment.
    starting: BTreeSet<ContainerKey>,
}

impl StatusCache {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("no panic under this lock")
    }

    pub fn addresses(&self, sandbox: &str) -> Option<(String, Option<String>)> {
        self.state().addresses.get(sandbox).cloned()
    }

    pub fn keep_addresses(&self, sandbox: &str, first: &str, second: Option<String>) {
        self.state().addresses.insert(sandbox.to_owned(), (first.to_owned(), second));
    }

    pub fn details(&self, id: &str, listed: i32) -> Option<ContainerState> {
        self.state().details.get(id).filter(|(at, _)| *at == listed).map(|(_, details)| details.clone())
    }

    /// Keeps details that will not change while the list shows the container in the same state.
    pub fn keep_details(&self, id: &str, listed: i32, details: &ContainerState, now_unix_ns: i64) {
        let settled = match &details.phase {
            ContainerPhase::Running => true,
            ContainerPhase::Exited { finished_unix_ns, .. } => now_unix_ns - finished_unix_ns > SETTLED_NS,
            _ => false,
        };
        if settled {
            self.state().details.insert(id.to_owned(), (listed, details.clone()));
        }
    }

    /// Forgets what is not listed any more.
    pub fn retain(&self, sandboxes: &BTreeSet<&str>, containers: &BTreeSet<&str>) {
        let mut state = self.state();
        state.addresses.retain(|id, _| sandboxes.contains(id.as_str()));
        state.details.retain(|id, _| containers.contains(id.as_str()));
    }

    pub fn is_starting(&self, key: &ContainerKey) -> bool {
        self.state().starting.contains(key)
    }

    /// Marks a container as being started until the guard is dropped.
    pub fn starting(&self, key: ContainerKey) -> Starting<'_> {
        self.state().starting.insert(key.clone());
        Starting { cache: self, key }
    }
}

pub struct Starting<'a> {
    cache: &'a StatusCache,
    key: ContainerKey,
}

impl Drop for Starting<'_> {
    fn drop(&mut self) {
        self.cache.state().starting.remove(&self.key);
    }
}

/// A container of which only the list is known. Until its end is told in full it counts as running: nothing is started
/// in its place.
pub fn listed_state(scheme: &str, listed: &pb::Container) -> ContainerState {
    let metadata = listed.metadata.clone().unwrap_or_default();
    ContainerState {
        id: format!("{scheme}{}", listed.id),
        name: metadata.name,
        attempt: metadata.attempt,
        phase: match listed.state() {
            pb::ContainerState::ContainerCreated => ContainerPhase::Created,
            _ => ContainerPhase::Running,
        },
        created_unix_ns: listed.created_at,
        started_unix_ns: listed.created_at,
        image: String::new(),
        image_id: String::new(),
        image_asked: String::new(),
    }
}

/// A container's status in the agent's terms.
pub fn container_state(scheme: &str, status: pb::ContainerStatus) -> ContainerState {
    let metadata = status.metadata.unwrap_or_default();
    let phase = match pb::ContainerState::try_from(status.state) {
        Ok(pb::ContainerState::ContainerCreated) => ContainerPhase::Created,
        Ok(pb::ContainerState::ContainerRunning) => ContainerPhase::Running,
        Ok(pb::ContainerState::ContainerExited) => ContainerPhase::Exited {
            code: status.exit_code,
            finished_unix_ns: status.finished_at,
            reason: match (status.reason.as_str(), status.exit_code) {
                ("", 0) => "Completed".into(),
                ("", _) => "Error".into(),
                (reason, _) => reason.to_owned(),
            },
            message: status.message,
        },
        _ => ContainerPhase::Unknown,
    };
    ContainerState {
        id: format!("{scheme}{}", status.id),
        name: metadata.name,
        attempt: metadata.attempt,
        phase,
        created_unix_ns: status.created_at,
        started_unix_ns: status.started_at,
        image: status.image.unwrap_or_default().image,
        image_id: status.image_ref,
        image_asked: status.annotations.get(IMAGE).cloned().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exited(reason: &str, code: i32) -> ContainerState {
        let status = pb::ContainerStatus {
            id: "c1".into(),
            state: pb::ContainerState::ContainerExited as i32,
            finished_at: 100,
            exit_code: code,
            reason: reason.into(),
            ..Default::default()
        };
        container_state("containerd://", status)
    }

    #[test]
    fn an_end_has_a_reason() {
        let reason = |state: ContainerState| match state.phase {
            ContainerPhase::Exited { reason, .. } => reason,
            other => panic!("{other:?}"),
        };
        assert_eq!(reason(exited("", 0)), "Completed");
        assert_eq!(reason(exited("", 3)), "Error");
        assert_eq!(reason(exited("OOMKilled", 137)), "OOMKilled");
    }

    #[test]
    fn only_settled_details_are_kept() {
        let cache = StatusCache::default();
        let state = exited("", 1);
        cache.keep_details("c1", 2, &state, 100 + SETTLED_NS);
        assert_eq!(cache.details("c1", 2), None);
        cache.keep_details("c1", 2, &state, 101 + SETTLED_NS);
        assert_eq!(cache.details("c1", 2), Some(state));
        assert_eq!(cache.details("c1", 1), None);
        cache.retain(&BTreeSet::new(), &BTreeSet::new());
        assert_eq!(cache.details("c1", 2), None);
    }

    #[test]
    fn a_start_is_marked_while_it_lasts() {
        let cache = StatusCache::default();
        let key: ContainerKey = ("s".into(), "c".into(), 0);
        let guard = cache.starting(key.clone());
        assert!(cache.is_starting(&key));
        drop(guard);
        assert!(!cache.is_starting(&key));
    }
}
