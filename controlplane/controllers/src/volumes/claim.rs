use std::{cmp::Reverse, sync::Arc};

use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim},
    storage::v1::StorageClass,
};
use keelstone_client::Object;
use keelstone_machinery::quantity::Quantity;
use keelstone_runtime::claims::{
    FOLDER_PROVISIONER, NO_PROVISIONER, OLD_CLASS, SELECTED_NODE, best, capacity, class_of, fits_a_folder, is_bound,
    is_reserved_for, serves, volume_of, waits_for_pod, wanted,
};
use serde_json::{Value, json};

/// The binder has tied the claim to its volume once; if the volume goes, its data is lost.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// A resizer has grown the volume from this size, and its file system has not grown yet.
const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";
const DEFAULT_MARKS: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// The next step for a claim.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Tie the claim and this volume to each other.
    Bind(Arc<PersistentVolume>),
    /// Make a folder on the node of this name.
    MakeFolder(String),
    /// Somebody else's program makes the volume.
    Ask(String),
    /// The claim's data is gone, for this reason.
    Lose(&'static str),
    Wait(Reason),
}

/// The reason that users read for a claim that has no volume yet. Empty: there is nothing to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reason {
    pub is_fault: bool,
    pub reason: &'static str,
    pub message: String,
}

impl Reason {
    fn normal(reason: &'static str, message: &str) -> Self {
        Self { is_fault: false, reason, message: message.to_owned() }
    }

    pub fn fault(reason: &'static str, message: impl Into<String>) -> Self {
        Self { is_fault: true, reason, message: message.into() }
    }
}

/// `class` is the one that the claim names, if it exists.
pub fn plan(claim: &PersistentVolumeClaim, volumes: &[Arc<PersistentVolume>], class: Option<&StorageClass>) -> Step {
    let named = volume_of(claim);
    if !named.is_empty() {
        return keep(claim, volumes.iter().find(|volume| volume.name() == named));
    }
    let node = claim.annotation(SELECTED_NODE);
    // Only the scheduler knows which volumes the pod's node can reach.
    let is_schedulers = class.is_some_and(waits_for_pod);
    match best(claim, volumes.iter()) {
        Some(volume) if !is_schedulers || is_reserved_for(volume, claim) => return Step::Bind(volume.clone()),
        _ => {}
    }
    if class.is_some_and(|class| class.provisioner == FOLDER_PROVISIONER) && !fits_a_folder(claim) {
        let message = "a local volume is an empty directory: it supports neither a data source nor volumeMode Block";
        return Step::Wait(Reason::fault("ProvisioningFailed", message));
    }
    if is_schedulers && node.is_none() {
        let message = "waiting for first consumer to be created before binding";
        return Step::Wait(Reason::normal("WaitForFirstConsumer", message));
    }
    let Some(class) = class else {
        return Step::Wait(match class_of(claim) {
            "" => {
                let message = "no persistent volumes available for this claim and no storage class is set";
                Reason::normal("FailedBinding", message)
            }
            name => Reason::fault("ProvisioningFailed", format!("storageclass.storage.k8s.io \"{name}\" not found")),
        });
    };
    match (class.provisioner.as_str(), node) {
        (NO_PROVISIONER, _) => {
            let message = "no persistent volume matches this claim, and its storage class does not provision volumes";
            Step::Wait(Reason::normal("FailedBinding", message))
        }
        (FOLDER_PROVISIONER, Some(node)) => Step::MakeFolder(node.to_owned()),
        (FOLDER_PROVISIONER, None) => {
            let message = "a local volume is created on its pod's node: the storage class needs volumeBindingMode \
                 WaitForFirstConsumer";
            Step::Wait(Reason::fault("ProvisioningFailed", message))
        }
        (other, _) => Step::Ask(other.to_owned()),
    }
}

/// The status of a claim that has just got this volume.
pub(super) fn bound_status(volume: &PersistentVolume) -> Value {
    let has = volume.spec.clone().unwrap_or_default();
    let mut status = json!({
        "phase": "Bound", "accessModes": has.access_modes, "capacity": has.capacity,
        "currentVolumeAttributesClassName": has.volume_attributes_class_name,
    });
    // The difference from the volume's size tells the node to grow the file system.
    if let Some(size) = volume.annotation(PRE_RESIZE_CAPACITY).filter(|size| Quantity::parse(size).is_ok()) {
        status["capacity"]["storage"] = size.into();
    }
    status
}

/// The class for a waiting claim that was made while no class was the default. Of several defaults the newest counts.
pub fn late_class(claim: &PersistentVolumeClaim, classes: &[Arc<StorageClass>]) -> Option<String> {
    let is_open = claim.spec.as_ref().is_some_and(|spec| spec.storage_class_name.is_none());
    if !is_open || claim.annotation(OLD_CLASS).is_some() || !volume_of(claim).is_empty() {
        return None;
    }
    let defaults =
        classes.iter().filter(|class| DEFAULT_MARKS.iter().any(|mark| class.annotation(mark) == Some("true")));
    let created = |class: &StorageClass| class.metadata.creation_timestamp.as_ref().map(|time| time.0);
    defaults.map(|class| (Reverse(created(class)), class.name().to_owned())).min().map(|(_, name)| name)
}

/// The event for a bound claim that asks for more than its volume has. Only a storage driver's resizer can grow a volume.
pub fn growth(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Reason {
    if !is_bound(claim) || wanted(claim) <= capacity(volume) {
        return Reason::default();
    }
    let is_of_driver = volume.spec.as_ref().is_some_and(|spec| spec.csi.is_some());
    let waiting = Reason::normal("ExternalExpanding", "waiting for an external controller to expand this PVC");
    Reason { is_fault: !is_of_driver, ..waiting }
}

/// The claim names its volume already.
fn keep(claim: &PersistentVolumeClaim, volume: Option<&Arc<PersistentVolume>>) -> Step {
    let was_bound = claim.annotation(BIND_COMPLETED).is_some();
    let Some(volume) = volume else {
        return if was_bound {
            Step::Lose("Bound claim has lost its PersistentVolume. Data on the volume is lost!")
        } else {
            Step::Wait(Reason::default())
        };
    };
    let is_free = volume.spec.as_ref().is_some_and(|spec| spec.claim_ref.is_none());
    if is_reserved_for(volume, claim) || is_free && (was_bound || serves(volume, claim)) {
        Step::Bind(volume.clone())
    } else if is_free {
        Step::Wait(Reason::fault("VolumeMismatch", "the requested volume does not satisfy the claim"))
    } else if was_bound {
        Step::Lose("Two claims are bound to the same volume, this one is bound incorrectly")
    } else {
        Step::Wait(Reason::fault(
            "FailedBinding",
            format!("volume \"{}\" already bound to a different claim.", volume.name()),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(annotations: Value, volume: &str) -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": {"name": "data", "namespace": "x", "uid": "u1", "annotations": annotations},
            "spec": {
                "accessModes": ["ReadWriteOnce"], "storageClassName": "local", "volumeName": volume,
                "resources": {"requests": {"storage": "1Gi"}},
            },
        }))
        .unwrap()
    }

    fn volume(claim: Value) -> Arc<PersistentVolume> {
        Arc::new(
            serde_json::from_value(json!({"metadata": {"name": "pv"}, "spec": {
                "accessModes": ["ReadWriteOnce"], "storageClassName": "local", "capacity": {"storage": "1Gi"},
                "claimRef": claim,
            }}))
            .unwrap(),
        )
    }

    fn class(provisioner: &str, mode: &str) -> StorageClass {
        let class = json!({"metadata": {"name": "local"}, "provisioner": provisioner, "volumeBindingMode": mode});
        serde_json::from_value(class).unwrap()
    }

    fn said(step: &Step) -> &'static str {
        match step {
            Step::Bind(_) => "bind",
            Step::MakeFolder(_) => "make",
            Step::Ask(_) => "ask",
            Step::Lose(_) => "lose",
            Step::Wait(reason) => reason.reason,
        }
    }

    #[test]
    fn a_claim_without_a_volume() {
        let (new, placed) = (claim(json!({}), ""), claim(json!({SELECTED_NODE: "n1"}), ""));
        let waiting = class(FOLDER_PROVISIONER, "WaitForFirstConsumer");
        let free = [volume(Value::Null)];
        assert_eq!(said(&plan(&new, &free, Some(&waiting))), "WaitForFirstConsumer");
        assert_eq!(plan(&placed, &[], Some(&waiting)), Step::MakeFolder("n1".into()));
        assert_eq!(
            plan(&placed, &free, Some(&waiting)),
            Step::MakeFolder("n1".into()),
            "the scheduler has passed it over"
        );
        assert_eq!(said(&plan(&new, &[], Some(&class(FOLDER_PROVISIONER, "Immediate")))), "ProvisioningFailed");
        assert_eq!(said(&plan(&new, &free, Some(&class("example.com/disk", "Immediate")))), "bind");
        assert_eq!(said(&plan(&new, &[], Some(&class("example.com/disk", "Immediate")))), "ask");
        assert_eq!(said(&plan(&new, &[], Some(&class(NO_PROVISIONER, "Immediate")))), "FailedBinding");
        assert_eq!(said(&plan(&new, &[], None)), "ProvisioningFailed");
        let kept = [volume(json!({"namespace": "x", "name": "data"}))];
        assert_eq!(said(&plan(&new, &kept, Some(&waiting))), "bind", "whoever made the volume has decided");
    }

    #[test]
    fn a_folder_is_no_copy_and_no_device() {
        let waiting = class(FOLDER_PROVISIONER, "WaitForFirstConsumer");
        let source = json!({"kind": "PersistentVolumeClaim", "name": "old"});
        for (field, value) in
            [("dataSource", source.clone()), ("dataSourceRef", source), ("volumeMode", json!("Block"))]
        {
            let mut asked = json!(claim(json!({SELECTED_NODE: "n1"}), ""));
            asked["spec"][field] = value;
            let asked = serde_json::from_value(asked).unwrap();
            assert_eq!(said(&plan(&asked, &[], Some(&waiting))), "ProvisioningFailed", "{field}");
        }
    }

    #[test]
    fn a_claim_gets_a_default_class_that_comes_after_it() {
        let mut default = class("example.com/disk", "Immediate");
        default.metadata.annotations = Some([(DEFAULT_MARKS[0].into(), "true".into())].into());
        let (classes, mut claim) = ([Arc::new(default)], claim(json!({}), ""));
        for (named, late) in [(Some(""), None), (Some("other"), None), (None, Some("local"))] {
            claim.spec.get_or_insert_default().storage_class_name = named.map(str::to_owned);
            assert_eq!(late_class(&claim, &classes).as_deref(), late);
        }
    }

    #[test]
    fn a_claim_that_has_grown_says_what_it_waits_for() {
        let mut volume = (*volume(Value::Null)).clone();
        let mut claim = claim(json!({BIND_COMPLETED: "yes"}), "pv");
        claim.status.get_or_insert_default().phase = Some("Bound".into());
        assert_eq!(growth(&claim, &volume), Reason::default());
        volume.spec = serde_json::from_value(json!({"capacity": {"storage": "1G"}})).unwrap();
        assert!(growth(&claim, &volume).is_fault, "nobody grows a volume without a driver");
        volume.spec.get_or_insert_default().csi = Some(Default::default());
        assert!(matches!(growth(&claim, &volume), Reason { is_fault: false, reason: "ExternalExpanding", .. }));
    }

    #[test]
    fn a_claim_that_names_its_volume() {
        let (new, old) = (claim(json!({}), "pv"), claim(json!({BIND_COMPLETED: "yes"}), "pv"));
        let (ours, other) = (json!({"namespace": "x", "name": "data", "uid": "u1"}), json!({"name": "z"}));
        assert_eq!(said(&plan(&new, &[], None)), "");
        assert_eq!(said(&plan(&old, &[], None)), "lose");
        for claim in [&new, &old] {
            assert_eq!(said(&plan(claim, &[volume(ours.clone())], None)), "bind");
            assert_eq!(said(&plan(claim, &[volume(Value::Null)], None)), "bind");
        }
        assert_eq!(said(&plan(&new, &[volume(other.clone())], None)), "FailedBinding");
        assert_eq!(said(&plan(&old, &[volume(other)], None)), "lose");
    }
}
