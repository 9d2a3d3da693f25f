//! Starts and removes sandboxes, and the cgroups of their pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;

use super::{
    CriRuntime, Earlier,
    calls::{CALL, gone_is_fine},
    messages, pb,
};
use crate::{
    cgroups::{self, PodCgroup},
    runtime::{Runtime, RuntimeError, SandboxSpec},
};

impl CriRuntime {
    pub(super) async fn ensure_sandbox(&self, pod: &Pod, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        let (env, log_dir) = (self.env.clone(), spec.log_dir.clone());
        let made = self.env.offload(move || env.disk().create_dir_all(&log_dir)).await;
        made.map_err(|e| RuntimeError::Failed(format!("log directory: {e}")))?;
        let first_user = self.promise_users(spec).await?;
        let mut config = self.sandbox_config(spec, first_user).await?;
        if let (Some(linux), Some(pod)) = (&mut config.linux, &pod.spec) {
            linux.resources = Some(messages::resources(&cgroups::of_containers(pod)));
            linux.overhead = Some(cgroups::of_overhead(pod).as_ref().map(messages::resources).unwrap_or_default());
        }
        if let Err(error) = self.set_cgroup(&spec.pod.uid, &spec.cgroup).await {
            tracing::warn!(%error, "failed to set pod-level cgroup limits");
        }
        if let Some(pids_max) = self.pod_pids_max {
            let driver = self.driver().await?;
            let path = driver.of_pod(&self.options.cgroup_parent, spec.cgroup.class, &spec.pod.uid);
            // As with the other limits, a machine that cannot set it still runs pods.
            if let Err(error) = self.change_cgroup("update", move || cgroups::limit_pids(driver, &path, pids_max)).await
            {
                tracing::error!(pod = %spec.pod.name, %error, "the pod runs without --pod-max-pids");
            }
        }
        let id = match self.run_sandbox(&config, &spec.handler).await {
            Err(error @ RuntimeError::Failed(_)) => match self.earlier_sandbox(spec).await? {
                Earlier::Whole(id) => id,
                Earlier::Removed => self.run_sandbox(&config, &spec.handler).await?,
                Earlier::Nothing => return Err(error),
            },
            answered => answered?,
        };
        self.users_are_listed(spec).await;
        Ok(id)
    }

    pub(super) async fn sandbox_config(
        &self,
        spec: &SandboxSpec,
        first_user: Option<u32>,
    ) -> Result<pb::PodSandboxConfig, RuntimeError> {
        let cgroup = self.driver().await?.of_pod(&self.options.cgroup_parent, spec.cgroup.class, &spec.pod.uid);
        Ok(messages::sandbox(spec, &self.options.node, &cgroup, first_user))
    }

    async fn run_sandbox(&self, config: &pb::PodSandboxConfig, handler: &str) -> Result<String, RuntimeError> {
        let request = pb::RunPodSandboxRequest { config: Some(config.clone()), runtime_handler: handler.to_owned() };
        Ok(self.call("run_podsandbox", CALL, self.runtime().run_pod_sandbox(request)).await?.pod_sandbox_id)
    }

    /// The earlier sandbox that may hold the name of the one that did not start. Runtimes report a name conflict in
    /// different words, so the sandbox is looked for.
    async fn earlier_sandbox(&self, spec: &SandboxSpec) -> Result<Earlier, RuntimeError> {
        let mut found = Earlier::Nothing;
        let labels = BTreeMap::from([(messages::POD_UID.to_owned(), spec.pod.uid.clone())]);
        for left in self.list_sandboxes(labels).await? {
            if left.metadata.as_ref().is_some_and(|m| m.attempt == spec.attempt) {
                if left.state == pb::PodSandboxState::SandboxReady as i32 {
                    return Ok(Earlier::Whole(left.id));
                }
                self.remove_sandbox_alone(&left.id).await?;
                found = Earlier::Removed;
            }
        }
        Ok(found)
    }

    pub(super) async fn remove_sandbox_with_cgroup(&self, id: &str) -> Result<(), RuntimeError> {
        let uid = gone_is_fine(self.sandbox_status(id).await)?.metadata.unwrap_or_default().uid;
        let mut of_pod = messages::own(&self.options.node);
        of_pod.insert(messages::POD_UID.to_owned(), uid.clone());
        // All sandboxes of a pod share its cgroup, and systemd ends what runs in a slice that is removed.
        let is_last = self.list_sandboxes(of_pod).await?.iter().all(|sandbox| sandbox.id == id);
        self.remove_sandbox_alone(id).await?;
        match is_last {
            true => self.remove_cgroup(&uid).await,
            false => Ok(()),
        }
    }

    /// Removes a sandbox, and leaves its pod's cgroup.
    async fn remove_sandbox_alone(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_sandbox(id).await?;
        let request = pb::RemovePodSandboxRequest { pod_sandbox_id: id.to_owned() };
        gone_is_fine(self.call("remove_podsandbox", CALL, self.runtime().remove_pod_sandbox(request)).await).map(drop)
    }

    /// Sets what the pod as a whole may use. Its containers have their own limits, so it runs without too.
    pub(super) async fn set_cgroup(&self, uid: &str, cgroup: &PodCgroup) -> Result<(), RuntimeError> {
        let (driver, parent) = (self.driver().await?, self.options.cgroup_parent.clone());
        let (pod, cgroup) = (uid.to_owned(), cgroup.clone());
        let set = self.change_cgroup("update", move || cgroups::set(driver, &parent, &pod, &cgroup)).await;
        set.map_err(|error| RuntimeError::Failed(format!("the cgroup of pod {uid}: {error}")))
    }

    /// The runtime leaves a pod's own cgroup behind: it belongs to the agent.
    async fn remove_cgroup(&self, uid: &str) -> Result<(), RuntimeError> {
        let (driver, parent, uid) = (self.driver().await?, self.options.cgroup_parent.clone(), uid.to_owned());
        if !uid.is_empty() {
            self.change_cgroup("destroy", move || cgroups::remove(driver, &parent, &uid)).await;
        }
        Ok(())
    }

    pub(super) async fn change_cgroup<T: Send + 'static>(
        &self,
        operation: &'static str,
        change: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let begun = self.env.now();
        let outcome = self.env.offload(change).await;
        self.calls.cgroups.observe([operation], self.env.now() - begun);
        outcome
    }
}
