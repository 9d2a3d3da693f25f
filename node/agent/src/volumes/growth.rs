//! Volumes that have become larger: when a node has to let their file system follow, and what the claim shows of it.

use std::future::Future;

use k8s_openapi::{
    api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
    jiff::Timestamp,
};
use keelstone_client::{Client, ClientResult, EventRecorder, Object, Patch, PatchOptions};
use keelstone_machinery::quantity::Quantity;
use serde_json::{Value, json};

/// Conditions of a claim that speak of its growth.
const CONDITIONS: [&str; 4] = ["Resizing", "FileSystemResizePending", "ControllerResizeError", "NodeResizeError"];

/// A volume has become larger, and what is on it is to follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    volume: String,
    claim: String,
    /// As the volume says it.
    size: String,
    pub bytes: i64,
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The growth may still be under way.
    #[error("{0}")]
    Unclear(String),
    #[error("{0}")]
    Final(String),
    /// This size will never be possible.
    #[error("{0}")]
    Infeasible(String),
}

fn bytes(size: &str) -> Option<i64> {
    Some(Quantity::parse(size).ok()?.milli() / 1000)
}

/// The claim's new conditions. Without a `fault` the resize conditions go; with one, only
/// `NodeResizeError` is set anew.
fn conditions(claim: &PersistentVolumeClaim, fault: Option<(&str, String)>) -> Value {
    let old = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let kept = old.filter(|condition| fault.is_some() || !CONDITIONS.contains(&condition.type_.as_str()));
    let kept = kept.filter(|condition| fault.is_none() || condition.type_ != "NodeResizeError");
    let mut all: Vec<Value> = kept.map(|condition| json!(condition)).collect();
    all.extend(fault.map(
        |(at, said)| json!({"type": "NodeResizeError", "status": "True", "lastTransitionTime": at, "message": said}),
    ));
    all.into()
}

impl Growth {
    /// The growth that is due, if any.
    pub fn of(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<Self> {
        let size = volume.spec.as_ref()?.capacity.as_ref()?.get("storage")?.0.clone();
        let (new_bytes, status) = (bytes(&size)?, claim.status.as_ref()?);
        let is_due = match status.allocated_resource_statuses.as_ref().and_then(|states| states.get("storage")) {
            Some(state) => matches!(state.as_str(), "NodeResizePending" | "NodeResizeInProgress"),
            // An older resizer, an operator, or a new claim for a volume that grew under an earlier one.
            None => {
                status.allocated_resources.is_none() && bytes(&status.capacity.as_ref()?.get("storage")?.0)? < new_bytes
            }
        };
        is_due.then(|| Self { volume: volume.name().into(), claim: claim.name().into(), size, bytes: new_bytes })
    }

    /// Runs `expand`, and tells the pod and its claim how that went.
    pub async fn carry_out(
        &self,
        client: &Client,
        events: &EventRecorder,
        pod: &Pod,
        expand: impl Future<Output = Result<(), Failure>>,
    ) {
        let said = |what: &str| format!("MountVolume.NodeExpandVolume {what} for volume \"{}\"", self.volume);
        match self.try_to(client, pod, expand).await {
            Ok(()) => events.normal(pod, "FileSystemResizeSuccessful", said("succeeded")),
            Err(why) => events.warning(pod, "VolumeResizeFailed", format!("{} : {why}", said("failed"))),
        }
    }

    async fn try_to(
        &self,
        client: &Client,
        pod: &Pod,
        expand: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), String> {
        let claims = client.namespaced::<PersistentVolumeClaim>(pod.namespace());
        let claim = claims.get(&self.claim).await.map_err(|error| error.to_string())?;
        let begun = json!({"allocatedResourceStatuses": {"storage": "NodeResizeInProgress"}});
        let claim = show(client, &claim, begun).await.map_err(|error| error.to_string())?;
        let grown = expand.await;
        let now = Timestamp::from_second(client.env().unix_time_s()).unwrap_or_default();
        let shown = show(client, &claim, self.outcome(&claim, &grown, now)).await;
        grown.map_err(|failure| failure.to_string())?;
        shown.map(drop).map_err(|error| format!("the claim does not show the new size: {error}"))
    }

    /// The change of the claim's status.
    fn outcome(&self, claim: &PersistentVolumeClaim, grown: &Result<(), Failure>, now: Timestamp) -> Value {
        let Err(failure) = grown else {
            return json!({
                "capacity": {"storage": self.size}, "allocatedResourceStatuses": {"storage": null},
                "conditions": conditions(claim, None),
            });
        };
        let mut old = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let has_failed = old.any(|condition| condition.type_ == "NodeResizeError");
        let wanted = || bytes(&claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?.0);
        // The resizer takes up a smaller request only once the node has given up the larger one.
        let is_given_up = matches!(failure, Failure::Final(_)) && has_failed && wanted() != Some(self.bytes);
        let said = format!("failed to expand pvc with {failure}");
        let mut status = json!({"conditions": conditions(claim, Some((&now.to_string(), said)))});
        if is_given_up || matches!(failure, Failure::Infeasible(_)) {
            status["allocatedResourceStatuses"] = json!({"storage": "NodeResizeInfeasible"});
        }
        status
    }
}

/// Changes the status of a claim, unless the claim has changed.
pub(super) async fn show(
    client: &Client,
    claim: &PersistentVolumeClaim,
    status: Value,
) -> ClientResult<PersistentVolumeClaim> {
    let claims = client.namespaced::<PersistentVolumeClaim>(claim.namespace());
    let change = json!({"metadata": {"resourceVersion": claim.resource_version()}, "status": status});
    claims.patch_status(claim.name(), &Patch::Merge(change), &PatchOptions::default()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_that_has_grown_says_no_more_of_it() {
        let condition = |kind: &str| json!({"type": kind, "status": "True"});
        let claim = json!({"status": {"conditions": [condition("FileSystemResizePending"), condition("Other")]}});
        let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
        let kinds = |conditions: Value| -> Vec<String> {
            conditions.as_array().unwrap().iter().map(|c| c["type"].as_str().unwrap().to_owned()).collect()
        };
        assert_eq!(kinds(conditions(&claim, None)), ["Other"]);
        let failed = conditions(&claim, Some(("2026-01-01T00:00:00Z", "no room".into())));
        assert_eq!(kinds(failed), ["FileSystemResizePending", "Other", "NodeResizeError"]);
    }

    fn growth(status: Value) -> Option<Growth> {
        let volume = serde_json::from_value(json!({"spec": {"capacity": {"storage": "2Gi"}}})).unwrap();
        Growth::of(&volume, &serde_json::from_value(json!({"status": status})).unwrap())
    }

    #[test]
    fn a_volume_grows_when_its_claim_says_so_or_shows_less() {
        let (less, all) = (json!({"storage": "1Gi"}), json!({"storage": "2Gi"}));
        for (status, is_due) in [
            (json!({"allocatedResourceStatuses": {"storage": "NodeResizePending"}}), true),
            (json!({"capacity": less, "allocatedResourceStatuses": {"storage": "ControllerResizeInProgress"}}), false),
            (json!({"capacity": less}), true),
            (json!({"capacity": less, "allocatedResources": all}), false),
            (json!({"capacity": all}), false),
        ] {
            assert_eq!(growth(status.clone()).map(|growth| growth.bytes), is_due.then_some(2 << 30), "{status}");
        }
    }

    #[test]
    fn a_size_that_fails_again_is_given_up_once_the_claim_asks_for_another() {
        let growth = growth(json!({"capacity": {"storage": "1Gi"}})).unwrap();
        for (request, condition, failure, is_given_up) in [
            ("1500Mi", "NodeResizeError", Failure::Final(String::new()), true),
            ("1500Mi", "NodeResizeError", Failure::Unclear(String::new()), false),
            ("1500Mi", "Resizing", Failure::Final(String::new()), false),
            ("2Gi", "NodeResizeError", Failure::Final(String::new()), false),
            ("2Gi", "Resizing", Failure::Infeasible(String::new()), true),
        ] {
            let claim = json!({"spec": {"resources": {"requests": {"storage": request}}},
                "status": {"conditions": [{"type": condition, "status": "True"}]}});
            let status = growth.outcome(&serde_json::from_value(claim).unwrap(), &Err(failure), Timestamp::UNIX_EPOCH);
            assert_eq!(status.get("allocatedResourceStatuses").is_some(), is_given_up, "{request} {condition}");
        }
    }
}
