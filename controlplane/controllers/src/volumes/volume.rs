use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolume, PersistentVolumeClaim};
use keelstone_client::{Object, object_key};
use keelstone_runtime::claims::volume_of;
use serde_json::{Value, json};

use super::{binder::BOUND_BY_CONTROLLER, folder::PROVISIONED_BY};

/// The key of the claim that the volume is reserved for or tied to.
pub(super) fn claim_key(volume: &PersistentVolume) -> Option<String> {
    let claim = volume.spec.as_ref()?.claim_ref.as_ref()?;
    Some(object_key(claim.namespace.as_deref().unwrap_or_default(), claim.name.as_deref().unwrap_or_default()))
}

/// The claim that the volume is tied to; `None` before the binder has written its uid.
pub fn tied_to(volume: &PersistentVolume) -> Option<&ObjectReference> {
    let claim = volume.spec.as_ref()?.claim_ref.as_ref()?;
    claim.uid.as_deref().is_some_and(|uid| !uid.is_empty()).then_some(claim)
}

/// How a volume is to be shown. `claim` is the one that it is tied to, if that exists. `None`: the binder is at work on it.
pub fn phase(volume: &PersistentVolume, claim: Option<&PersistentVolumeClaim>) -> Option<&'static str> {
    match (tied_to(volume), claim) {
        (None, _) => Some("Available"),
        (Some(_), None) => Some("Released"),
        (Some(_), Some(claim)) => (volume_of(claim) == volume.name()).then_some("Bound"),
    }
}

/// Nobody is to use the data any more, and nobody wants to keep it.
pub fn is_to_be_deleted(volume: &PersistentVolume) -> bool {
    volume.spec.as_ref().and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref()) == Some("Delete")
}

/// The patch that frees a volume whose claim has got another volume. A user's reservation stays. `None` if the volume was
/// provisioned for that claim and is to be deleted instead.
pub(super) fn unbinding(volume: &PersistentVolume) -> Option<Value> {
    if volume.annotation(PROVISIONED_BY).is_some() && is_to_be_deleted(volume) {
        return None;
    }
    let reservation = volume.annotation(BOUND_BY_CONTROLLER).is_none().then(|| json!({"uid": null}));
    let metadata = json!({"resourceVersion": volume.resource_version(), "annotations": {BOUND_BY_CONTROLLER: null}});
    Some(json!({"metadata": metadata, "spec": {"claimRef": reservation}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases() {
        let volume = |claim: Value| -> PersistentVolume {
            serde_json::from_value(json!({"metadata": {"name": "pv"}, "spec": {"claimRef": claim}})).unwrap()
        };
        let claim = |volume: &str| -> PersistentVolumeClaim {
            serde_json::from_value(json!({"metadata": {"name": "c"}, "spec": {"volumeName": volume}})).unwrap()
        };
        assert_eq!(phase(&volume(Value::Null), None), Some("Available"));
        assert_eq!(phase(&volume(json!({"name": "c"})), None), Some("Available"), "it is kept for a claim to come");
        let tied = volume(json!({"name": "c", "uid": "u"}));
        assert_eq!(phase(&tied, None), Some("Released"));
        assert_eq!(phase(&tied, Some(&claim("pv"))), Some("Bound"));
        assert_eq!(phase(&tied, Some(&claim(""))), None);
    }
}
