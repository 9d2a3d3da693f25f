//! Resources that a running pod is given, and kept on disk: what its spec asks for is granted once there is room.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{EventType, Object, ObjectRef};

use crate::{
    admit::{self, AdmitContext},
    pod::{asked, container, lock, with_given, Allocation, Refusal},
    runtime::RuntimeError,
    worker::{PodSnapshot, Worker},
};

/// In the pod's own folder.
const FILE: &str = "allocation.json";

impl Worker {
    /// The pod as if it asked for what it was given. What it asks for is given if the node has it.
    pub(crate) fn given(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        let wanted = asked(pod);
        let allocation = lock(&self.memory).allocation.clone();
        // Nothing was given to a pod that is refused.
        let Some(allocation) = allocation else { return pod.clone() };
        let is_granted = allocation.given == wanted;
        let refusal = if is_granted || pod.is_terminating() { None } else { self.resize_refusal(pod) };
        let mut memory = lock(&self.memory);
        if memory.resize_refused != refusal {
            if let Some(refusal) = &refusal {
                let reason = if refusal.is_final { "ResizeInfeasible" } else { "ResizeDeferred" };
                let said = refusal.message.clone();
                self.shared.events.event(&ObjectRef::of(&**pod), EventType::Warning, reason, said);
            }
            memory.resize_refused.clone_from(&refusal);
        }
        if is_granted {
            return pod.clone();
        }
        if refusal.is_some() || pod.is_terminating() {
            return Arc::new(with_given(pod, &allocation.given));
        }
        memory.resize_error = None;
        memory.allocation = Some(Allocation { given: wanted, ..allocation });
        pod.clone()
    }

    fn resize_refusal(&self, pod: &Pod) -> Option<Refusal> {
        let _one = self.shared.admitting();
        let context = self.shared.admit_context(&self.uid);
        // All but the resources was checked at the pod's admission.
        let lacks_room = |context: &AdmitContext| {
            admit::refusal(pod, context).filter(|(reason, _)| reason.starts_with("OutOf")).map(|(_, message)| message)
        };
        let message = lacks_room(&context)?;
        let empty = AdmitContext { others: Vec::new(), ..context };
        Some(Refusal { is_final: lacks_room(&empty).is_some(), message })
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
        memory.resize_error = resized.as_ref().err().map(ToString::to_string);
        if let (Ok(()), Some(allocation)) = (&resized, &mut memory.allocation) {
            allocation.actual.insert(id.to_owned(), container.resources.unwrap_or_default());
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
            Err(error) => tracing::warn!(uid = %self.uid, %error, "what a pod was given of the node is not kept"),
        }
    }
}
