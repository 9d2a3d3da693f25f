//! Volumes that have become larger: the driver lets what is on them grow, and the claim shows the new size.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use keelstone_client::{ClientResult, Object, Patch, PatchOptions};
use serde_json::{json, Value};
use tonic::Code;

use super::{request, wish::Growth, Csi, Driver, Wish};

/// Conditions of a claim that speak of its growth.
const CONDITIONS: [&str; 4] = ["Resizing", "FileSystemResizePending", "ControllerResizeError", "NodeResizeError"];

/// The driver says that such a growth will never be possible.
fn is_infeasible(code: Code) -> bool {
    matches!(code, Code::InvalidArgument | Code::OutOfRange | Code::NotFound)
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

impl Csi {
    /// Expands a volume that is due. A failure is reported, and leaves the pod as it is: the next poll retries.
    pub(super) async fn grow(&self, pod: &Arc<Pod>, wish: &Wish, driver: &Driver) {
        let Some(growth) = wish.growth.as_ref().filter(|_| driver.can.expands) else { return };
        match self.try_to_grow(pod, wish, driver, growth).await {
            Ok(()) => {
                let said = format!("MountVolume.NodeExpandVolume succeeded for volume \"{}\"", wish.volume);
                self.events.normal(&**pod, "FileSystemResizeSuccessful", said);
            }
            Err(said) => {
                let said = format!("MountVolume.NodeExpandVolume failed for volume \"{}\" : {said}", wish.volume);
                self.events.warning(&**pod, "VolumeResizeFailed", said);
            }
        }
    }

    async fn try_to_grow(&self, pod: &Pod, wish: &Wish, driver: &Driver, growth: &Growth) -> Result<(), String> {
        let claims = self.client.namespaced::<PersistentVolumeClaim>(&growth.namespace);
        let claim = claims.get(&growth.claim).await.map_err(|error| error.to_string())?;
        let begun = json!({"allocatedResourceStatuses": {"storage": "NodeResizeInProgress"}});
        let claim = self.show(&claim, begun).await.map_err(|error| error.to_string())?;
        let secrets = self.secrets(wish.expand_secret.as_ref()).await?;
        let grown = driver.expand(request::expand(wish, driver.can, pod.uid(), growth.bytes, secrets)).await;
        let status = match &grown {
            Ok(()) => json!({
                "capacity": {"storage": growth.size}, "allocatedResourceStatuses": {"storage": null},
                "conditions": conditions(&claim, None),
            }),
            Err(error) => {
                let at = k8s_openapi::jiff::Timestamp::from_second(self.env.unix_time_s()).unwrap_or_default();
                let fault = (at.to_string(), format!("failed to expand pvc with {error}"));
                let mut status = json!({"conditions": conditions(&claim, Some((&fault.0, fault.1.clone())))});
                if is_infeasible(error.code()) {
                    status["allocatedResourceStatuses"] = json!({"storage": "NodeResizeInfeasible"});
                }
                status
            }
        };
        let shown = self.show(&claim, status).await;
        grown.map_err(|error| error.to_string())?;
        shown.map(drop).map_err(|error| format!("the claim does not show the new size: {error}"))
    }

    async fn show(&self, claim: &PersistentVolumeClaim, status: Value) -> ClientResult<PersistentVolumeClaim> {
        let claims = self.client.namespaced::<PersistentVolumeClaim>(claim.namespace());
        let change = json!({"metadata": {"resourceVersion": claim.resource_version()}, "status": status});
        claims.patch_status(claim.name(), &Patch::Merge(change), &PatchOptions::default()).await
    }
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
}
