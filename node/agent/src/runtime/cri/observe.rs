//! Polls the runtime for its sandboxes and containers.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    CriRuntime,
    calls::{QUICK_CALL, gone_is_fine, listed},
    messages, pb,
    watcher::{self, ContainerKey},
};
use crate::runtime::{ContainerPhase, ContainerState, PodIdentity, Runtime, RuntimeError, SandboxState};

impl CriRuntime {
    pub(super) async fn sandbox_states(&self) -> Result<Vec<SandboxState>, RuntimeError> {
        // Pods are admitted after the first poll: by then it is known what the runtime lacks.
        self.machine().await?;
        let sandboxes = self.list_sandboxes(messages::own(&self.options.node)).await?;
        // All containers: a filter by sandbox would be a call for each.
        let listed = self.list_containers("").await?;
        let ids: BTreeSet<&str> = sandboxes.iter().map(|s| s.id.as_str()).collect();
        let containers: BTreeSet<&str> = listed.iter().map(|c| c.id.as_str()).collect();
        self.cache.retain(&ids, &containers);
        let mut by_sandbox: BTreeMap<&str, Vec<ContainerState>> = BTreeMap::new();
        let scheme = self.scheme().await?;
        let mut answers = true;
        for container in listed.iter().filter(|c| ids.contains(c.pod_sandbox_id.as_str())) {
            let details = match answers {
                true => self.details(container).await,
                false => Err(RuntimeError::Unavailable("not asked".into())),
            };
            // One container about which the runtime cannot speak hides no other.
            let state = details.unwrap_or_else(|error| {
                tracing::debug!(container = %container.id, %error, "no details of a container");
                answers &= !matches!(error, RuntimeError::Unavailable(_));
                Some(watcher::listed_state(scheme, container))
            });
            by_sandbox.entry(&container.pod_sandbox_id).or_default().extend(state);
        }
        let mut seen = Vec::new();
        for sandbox in &sandboxes {
            let metadata = sandbox.metadata.clone().unwrap_or_default();
            let ready = sandbox.state == pb::PodSandboxState::SandboxReady as i32;
            let ip = match ready {
                true => match gone_is_fine(self.address(&sandbox.id).await) {
                    Err(error @ RuntimeError::Unavailable(_)) => return Err(error),
                    answered => answered.unwrap_or_default(),
                },
                false => String::new(),
            };
            let mut containers = by_sandbox.remove(sandbox.id.as_str()).unwrap_or_default();
            containers.sort_by(|a, b| (&a.name, a.attempt).cmp(&(&b.name, b.attempt)));
            seen.push(SandboxState {
                id: sandbox.id.clone(),
                pod: PodIdentity { uid: metadata.uid, namespace: metadata.namespace, name: metadata.name },
                attempt: metadata.attempt,
                ready,
                ip,
                created_unix_ns: sandbox.created_at,
                containers,
            });
        }
        seen.sort_by(|a, b| (&a.pod, a.attempt).cmp(&(&b.pod, b.attempt)));
        Ok(seen)
    }

    pub(super) async fn list_sandboxes(
        &self,
        labels: BTreeMap<String, String>,
    ) -> Result<Vec<pb::PodSandbox>, RuntimeError> {
        let filter = pb::PodSandboxFilter { id: String::new(), label_selector: labels };
        let request = pb::ListPodSandboxRequest { filter: Some(filter) };
        Ok(listed(self.call("list_podsandbox", QUICK_CALL, self.runtime().list_pod_sandbox(request)).await)?.items)
    }

    pub(super) async fn list_containers(&self, sandbox: &str) -> Result<Vec<pb::Container>, RuntimeError> {
        let filter = pb::ContainerFilter { pod_sandbox_id: sandbox.to_owned(), ..Default::default() };
        let request = pb::ListContainersRequest { filter: Some(filter) };
        Ok(listed(self.call("list_containers", QUICK_CALL, self.runtime().list_containers(request)).await)?.containers)
    }

    pub(super) async fn sandbox_status(&self, id: &str) -> Result<pb::PodSandboxStatus, RuntimeError> {
        let request = pb::PodSandboxStatusRequest { pod_sandbox_id: id.to_owned(), verbose: false };
        Ok(self
            .call("podsandbox_status", QUICK_CALL, self.runtime().pod_sandbox_status(request))
            .await?
            .status
            .unwrap_or_default())
    }

    pub(super) async fn container_stats(&self) -> Result<Vec<pb::ContainerStats>, RuntimeError> {
        let request = pb::ListContainerStatsRequest {};
        Ok(self.call("list_container_stats", QUICK_CALL, self.runtime().list_container_stats(request)).await?.stats)
    }

    async fn address(&self, id: &str) -> Result<String, RuntimeError> {
        if let Some((address, _)) = self.cache.addresses(id) {
            return Ok(address);
        }
        let pb::PodSandboxNetworkStatus { ip, additional_ips } =
            self.sandbox_status(id).await?.network.unwrap_or_default();
        let second =
            additional_ips.into_iter().map(|other| other.ip).find(|other| other.contains(':') != ip.contains(':'));
        self.cache.keep_addresses(id, &ip, second);
        Ok(ip)
    }

    /// The details of a listed container; `None` if it is gone, or was a leftover that has been removed.
    async fn details(&self, listed: &pb::Container) -> Result<Option<ContainerState>, RuntimeError> {
        if let Some(details) = self.cache.details(&listed.id, listed.state) {
            return Ok(Some(details));
        }
        let metadata = listed.metadata.clone().unwrap_or_default();
        let key: ContainerKey = (listed.pod_sandbox_id.clone(), metadata.name, metadata.attempt);
        // Asked before the status: a start that has ended by now has left the state `created` behind.
        let starting = self.cache.is_starting(&key);
        let request = pb::ContainerStatusRequest { container_id: listed.id.clone(), verbose: false };
        let status = match self.call("container_status", QUICK_CALL, self.runtime().container_status(request)).await {
            Err(RuntimeError::NotFound(_)) => return Ok(None),
            answered => answered?.status.unwrap_or_default(),
        };
        let scheme = self.scheme().await?;
        let state = watcher::container_state(scheme, status);
        if state.phase == ContainerPhase::Created && !starting {
            tracing::info!(container = %state.id, name = %state.name, "a container that was never started is removed");
            self.remove_container(&listed.id).await?;
            return Ok(None);
        }
        self.cache.keep_details(&listed.id, listed.state, &state, self.now_unix_ns());
        Ok(Some(state))
    }

    fn now_unix_ns(&self) -> i64 {
        let since = self.env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
    }
}
