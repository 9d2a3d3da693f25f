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
    let earlier = pods::condition(pod, CONDITION).filter(|_| is_marked(pod));
    if earlier.is_none_or(|condition| condition.reason.as_deref() != Some(reason)) {
        let since = earlier.and_then(|condition| condition.last_transition_time.as_ref());
        let mut marked = pod.clone();
        mark(&mut marked, reason, message, since.map_or_else(|| clock::now(client.env()), |time| time.0));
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
    pods::condition(pod, CONDITION).is_some_and(|condition| condition.status == "True")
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

/// Says why the pod has to go.
pub fn mark(pod: &mut Pod, reason: &str, message: &str, now: Timestamp) {
    let conditions = pod.status.get_or_insert_default().conditions.get_or_insert_default();
    conditions.retain(|condition| condition.type_ != CONDITION);
    conditions.push(PodCondition {
        type_: CONDITION.to_owned(),
        status: "True".to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(message.to_owned()),
        last_transition_time: Some(Time(now)),
        ..PodCondition::default()
    });
}
