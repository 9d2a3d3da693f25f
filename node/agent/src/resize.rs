//! Resources that a running pod is given, and kept on disk: what its spec asks for is granted once there is room.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{EventType, Object, ObjectRef};
use serde_json::{Value, json};

use crate::{
    admit::{self, AdmitContext},
    pod::{Allocation, Refusal, asks_for, container, lock, with_given},
    runtime::RuntimeError,
    worker::{PodSnapshot, Worker},
};

/// In the pod's own folder.
const FILE: &str = "allocation.json";

impl Worker {
    /// The pod as if it asked for what it was given. What it asks for is given if the node has it.
    pub(crate) fn given(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        let allocation = lock(&self.memory).allocation.clone();
        // Nothing was given to a pod that is refused.
        let Some(allocation) = allocation else { return pod.clone() };
        let is_granted = asks_for(pod, &allocation.given);
        let refusal = if is_granted || pod.is_terminating() { None } else { self.resize_refusal(pod) };
        let mut memory = lock(&self.memory);
        if memory.resize_refused != refusal {
            if let Some(refusal) = &refusal {
                let what = if refusal.is_final { "Infeasible" } else { "Deferred" };
                self.tell_of_resize(pod, &format!("Resize{what}"), what, Some(&refusal.message));
            }
            memory.resize_refused.clone_from(&refusal);
        }
        if is_granted {
            let is_changing = allocation.is_changing(memory.seen.as_deref().unwrap_or_default());
            if !is_changing && self.is_resizing.swap(false, Relaxed) {
                self.tell_of_resize(pod, "ResizeCompleted", "completed", None);
            }
            return pod.clone();
        }
        if refusal.is_some() || pod.is_terminating() {
            return Arc::new(with_given(pod, &allocation.given));
        }
        memory.resize_error = None;
        self.is_resizing.store(true, Relaxed);
        self.tell_of_resize(pod, "ResizeStarted", "started", None);
        memory.allocation.iter_mut().for_each(|allocation| allocation.grant(pod));
        pod.clone()
    }

    /// Records an event with the resources that the pod asks for, as JSON in the kubelet's form.
    fn tell_of_resize(&self, pod: &Pod, reason: &str, what: &str, error: Option<&str>) {
        let mut summary = json!({"generation": pod.metadata.generation.unwrap_or(0)});
        let spec = pod.spec.clone().unwrap_or_default();
        for (field, all) in [("initContainers", spec.init_containers), ("containers", Some(spec.containers))] {
            if let Some(all) = all {
                let shown =
                    all.into_iter().map(|c| json!({"name": c.name, "resources": c.resources.unwrap_or_default()}));
                summary[field] = shown.collect::<Value>();
            }
        }
        if let Some(error) = error {
            summary["error"] = error.into();
        }
        let kind = if error.is_some() { EventType::Warning } else { EventType::Normal };
        self.shared.events.event(&ObjectRef::of(pod), kind, reason, format!("Pod resize {what}: {summary}"));
    }

    fn resize_refusal(&self, pod: &Pod) -> Option<Refusal> {
        let _one = self.shared.admitting();
        let context = self.shared.admit_context(&self.uid);
        // All but the resources was checked at the pod's admission.
        let lacks_room = |context: &AdmitContext| admit::no_room(pod, context).map(|(_, message)| message);
        let message = lacks_room(&context)?;
        let empty = AdmitContext { others: Vec::new(), ..context };
        Some(Refusal { is_final: lacks_room(&empty).is_some(), message })
    }

    /// For the start of a container: a resize that no running container took in place has not reached the pod's cgroup.
    pub(crate) async fn resize_pod(&self, snapshot: &PodSnapshot) {
        let may_be_resized = snapshot.pod.metadata.generation > Some(1);
        // The pod must not shrink before a running container, whose own resize or restart sets the cgroup later. While
        // that resize is refused, the pod keeps its old limits, as with a kubelet.
        let is_changing = |allocation: &Allocation| allocation.is_changing(&snapshot.sandboxes);
        if !may_be_resized || lock(&self.memory).allocation.as_ref().is_some_and(is_changing) {
            return;
        }
        if let Err(error) = self.shared.runtime.resize_pod(&snapshot.pod).await {
            tracing::warn!(%error, "failed to set pod-level cgroup limits");
        }
    }

    pub(crate) async fn resize_container(
        &self,
        snapshot: &PodSnapshot,
        id: &str,
        name: &str,
    ) -> Result<(), RuntimeError> {
        let Some(container) = container(&snapshot.pod, name) else { return Ok(()) };
        let resized = self.shared.runtime.resize_container(id, &snapshot.pod, &container).await;
        let mut memory = lock(&self.memory);
        let error = resized.as_ref().err().map(ToString::to_string);
        if error.is_some() && memory.resize_error.is_none() {
            self.tell_of_resize(&snapshot.pod, "ResizeError", "error", error.as_deref());
        }
        memory.resize_error = error;
        if let (Ok(()), Some(allocation)) = (&resized, &mut memory.allocation) {
            allocation.actuate(id, &snapshot.pod, &container);
        }
        resized
    }

    /// The resources that an earlier agent has given to the pod.
    pub(crate) async fn kept_allocation(&self) -> Option<Allocation> {
        let shared = &self.shared;
        if !shared.runtime.has_files() {
            return None;
        }
        let (env, path) = (shared.env.clone(), shared.volumes.own_path(&self.uid, FILE.as_ref()));
        let text = shared.env.offload(move || env.disk().read(&path)).await.ok()?;
        serde_json::from_slice(&text).ok()
    }

    /// Keeps what the pod was given, if that is new.
    pub(crate) async fn keep_allocation(&self) {
        let shared = &self.shared;
        let allocation = lock(&self.memory).allocation.clone();
        let kept = self.kept.lock().expect("no panic under this lock").clone();
        if allocation == kept || !shared.runtime.has_files() {
            return;
        }
        let (env, path) = (shared.env.clone(), shared.volumes.own_path(&self.uid, FILE.as_ref()));
        let text = serde_json::to_vec(&allocation).unwrap_or_default();
        let write = move || {
            env.disk().create_dir_all(path.parent().unwrap_or(&path))?;
            env.disk().write_atomically(&path, &text)
        };
        match shared.env.offload(write).await {
            Ok(()) => *self.kept.lock().expect("no panic under this lock") = allocation,
            Err(error) => tracing::warn!(uid = %self.uid, %error, "failed to save a pod's resource allocation"),
        }
    }
}
