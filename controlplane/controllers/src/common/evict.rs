use k8s_openapi::{
    api::core::v1::{Pod, PodCondition},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use keelstone_client::{Client, ClientResult, DeleteOptions, Object, Patch, PatchOptions};
use serde_json::json;

use super::{clock, pods};

pub(crate) const CONDITION: &str = "DisruptionTarget";

/// Deletes a pod, with the condition that says why it has to go. One that is gone already is as good.
///
/// # Errors
/// If the API fails: some of it may be done.
pub async fn evict(client: &Client, pod: &Pod, reason: &str, message: &str) -> ClientResult<()> {
    let api = client.namespaced::<Pod>(pod.namespace());
    if mark_of(pod).is_none_or(|condition| condition.reason.as_deref() != Some(reason)) {
        let mut marked = pod.clone();
        mark(&mut marked, reason, message, clock::now(client.env()));
        match patch_conditions(client, &marked).await {
            Err(error) if error.is_not_found() => return Ok(()),
            marked => marked?,
        }
    }
    match api.delete(pod.name(), &DeleteOptions::uid(pod.uid())).await {
        Err(error) if error.is_not_found() => Ok(()),
        deleted => deleted.map(drop),
    }
}

pub(crate) fn is_marked(pod: &Pod) -> bool {
    mark_of(pod).is_some()
}

fn mark_of(pod: &Pod) -> Option<&PodCondition> {
    pods::condition(pod, CONDITION).filter(|condition| condition.status == "True")
}

/// Writes a pod's conditions and phase, unless the pod has changed. A cached pod lacks other parts of its status.
pub(crate) async fn patch_conditions(client: &Client, pod: &Pod) -> ClientResult<()> {
    let Some(status) = &pod.status else { return Ok(()) };
    let patch = Patch::Merge(json!({
        "metadata": {"uid": pod.uid(), "resourceVersion": pod.resource_version()},
        "status": {"conditions": status.conditions, "phase": status.phase},
    }));
    client.namespaced::<Pod>(pod.namespace()).patch_status(pod.name(), &patch, &PatchOptions::default()).await.map(drop)
}

/// Says why the pod has to go. Another reason is no transition.
pub fn mark(pod: &mut Pod, reason: &str, message: &str, now: Timestamp) {
    let since = mark_of(pod).and_then(|condition| condition.last_transition_time.clone());
    let conditions = pod.status.get_or_insert_default().conditions.get_or_insert_default();
    conditions.retain(|condition| condition.type_ != CONDITION);
    conditions.push(PodCondition {
        type_: CONDITION.to_owned(),
        status: "True".to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(message.to_owned()),
        last_transition_time: since.or(Some(Time(now))),
        ..PodCondition::default()
    });
}
