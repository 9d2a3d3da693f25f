//! Users that a pod has for itself (`hostUsers: false`): root in the pod is nobody on the node. Each sandbox gets a range
//! of the node's user ids, which its annotation tells.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::Mutex;

use super::{CriRuntime, RuntimeError, messages, pb};
use crate::{
    constants::{USER_IDS_PER_POD, USER_RANGES_MAX},
    runtime::SandboxSpec,
};

/// The first user id of a sandbox's range.
pub const FIRST_USER: &str = "keelstone.io/first-user-id";

/// The ranges of sandboxes that are about to start, by the uid of their pod.
pub type Promised = Mutex<BTreeMap<String, u32>>;

fn first_user(sandbox: &pb::PodSandbox) -> Option<u32> {
    sandbox.annotations.get(FIRST_USER)?.parse().ok()
}

/// The first free range. The one that starts with the node's root is never given away.
fn free_range(taken: &BTreeSet<u32>) -> Option<u32> {
    (1..=USER_RANGES_MAX).map(|range| range * USER_IDS_PER_POD).find(|first| !taken.contains(first))
}

/// The users of a sandbox, and of each of its containers.
pub fn namespace(first_user: u32) -> pb::UserNamespace {
    let ids = pb::IdMapping { host_id: first_user, container_id: 0, length: USER_IDS_PER_POD };
    pb::UserNamespace { mode: pb::NamespaceMode::Pod as i32, uids: vec![ids], gids: vec![ids] }
}

impl CriRuntime {
    /// Promises a sandbox its range; `None` if it runs with the node's users.
    pub(super) async fn promise_users(&self, spec: &SandboxSpec) -> Result<Option<u32>, RuntimeError> {
        if !spec.own_users {
            return Ok(None);
        }
        let mut promised = self.promised_users.lock().await;
        // The list includes the sandboxes of other agents that share the runtime.
        let listed = self.list_sandboxes(BTreeMap::new()).await?;
        let others = promised.iter().filter(|(uid, _)| **uid != spec.pod.uid).map(|(_, first)| *first);
        let taken = listed.iter().filter_map(first_user).chain(others).collect();
        let first = free_range(&taken);
        let first = first.ok_or_else(|| RuntimeError::Failed("no user ids are left for another pod".into()))?;
        promised.insert(spec.pod.uid.clone(), first);
        Ok(Some(first))
    }

    /// From now on the runtime's list tells the range.
    pub(super) async fn users_are_listed(&self, spec: &SandboxSpec) {
        if spec.own_users {
            self.promised_users.lock().await.remove(&spec.pod.uid);
        }
    }

    /// The range of a sandbox that runs.
    pub(super) async fn users_of(&self, id: &str, spec: &SandboxSpec) -> Result<Option<u32>, RuntimeError> {
        if !spec.own_users {
            return Ok(None);
        }
        let of_pod = BTreeMap::from([(messages::POD_UID.to_owned(), spec.pod.uid.clone())]);
        let listed = self.list_sandboxes(of_pod).await?;
        let first = listed.iter().find(|sandbox| sandbox.id == id).and_then(first_user);
        // Never with the node's users in place of its own.
        let unknown = || RuntimeError::Refused(format!("the user ids of sandbox {id} are not known"));
        first.map(Some).ok_or_else(unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_never_meet_and_end_before_the_last_id() {
        assert_eq!(free_range(&BTreeSet::new()), Some(65_536));
        assert_eq!(free_range(&BTreeSet::from([65_536, 196_608])), Some(131_072));
        let all: BTreeSet<u32> = (1..=USER_RANGES_MAX).map(|range| range * USER_IDS_PER_POD).collect();
        assert_eq!(free_range(&all), None);
        // The kernel's last id means "none".
        let last = all.last().unwrap();
        assert!(last.checked_add(USER_IDS_PER_POD).is_some());
    }
}
