//! Pods: a node makes mirror pods, and reports on, deletes and evicts the pods that are bound to it.

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::Value;

use super::{Operation, Write, same};
use crate::authz::node::references::{self, items, text};

/// Types of volumes that refer to nothing in the API.
const PLAIN_VOLUMES: [&str; 22] = [
    "awsElasticBlockStore",
    "azureDisk",
    "cephfs",
    "cinder",
    "downwardAPI",
    "emptyDir",
    "fc",
    "flexVolume",
    "flocker",
    "gcePersistentDisk",
    "gitRepo",
    "hostPath",
    "image",
    "iscsi",
    "nfs",
    "photonPersistentDisk",
    "portworxVolume",
    "quobyte",
    "rbd",
    "scaleIO",
    "storageos",
    "vsphereVolume",
];
/// Parts of a pod's status that name resource claims, which the node may then read.
const CLAIMS_IN_STATUS: [&str; 3] =
    ["resourceClaimStatuses", "extendedResourceClaimStatus", "nodeAllocatableResourceClaimStatuses"];

impl Write<'_> {
    pub(super) async fn check_pod(&self) -> ApiResult<()> {
        let node = self.node;
        match (self.request.subresource.as_str(), self.request.operation) {
            ("", Operation::Create) => self.check_new_pod().await,
            ("" | "eviction", Operation::Delete) if self.is_here(self.old) => Ok(()),
            ("" | "eviction", Operation::Delete) => {
                self.refuse(&format!("node {node:?} can only delete pods with spec.nodeName set to itself"))
            }
            ("eviction", Operation::Create) => {
                let pod = self.stored("pods", &self.request.namespace, &self.request.name).await?;
                if self.is_here(&pod) {
                    return Ok(());
                }
                self.refuse(&format!("node {node:?} can only evict pods with spec.nodeName set to itself"))
            }
            ("status", Operation::Update) => self.check_pod_status(),
            ("", _) => self.refuse(&format!("node {node:?} can only create and delete mirror pods")),
            (other, _) => {
                let text = format!("unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed");
                self.refuse(&text)
            }
        }
    }

    pub(super) fn is_here(&self, pod: &Value) -> bool {
        text(pod, "/spec/nodeName") == Some(self.node)
    }

    async fn check_new_pod(&self) -> ApiResult<()> {
        let (pod, node) = (self.object, self.node);
        if !references::is_mirror(pod) {
            return self.refuse(&format!(
                "pod does not have \"kubernetes.io/config.mirror\" annotation, node {node:?} can only create mirror pods"
            ));
        }
        if !self.is_here(pod) {
            return self.refuse(&format!("node {node:?} can only create pods with spec.nodeName set to itself"));
        }
        let [owner] = meta::owner_references(pod) else {
            let text = format!("node {node:?} can only create pods with a single owner reference set to itself");
            return self.refuse(&text);
        };
        if owner["apiVersion"] != "v1" || owner["kind"] != "Node" || owner["name"] != node {
            return self.refuse(&format!("node {node:?} can only create pods with an owner reference set to itself"));
        }
        if owner["controller"] != true {
            let text = format!("node {node:?} can only create pods with a controller owner reference set to itself");
            return self.refuse(&text);
        }
        if owner["blockOwnerDeletion"] == true {
            return self.refuse(&format!("node {node:?} must not set blockOwnerDeletion on an owner reference"));
        }
        let stored = self.stored("nodes", "", node).await?;
        if owner["uid"] != meta::uid(&stored) {
            let given = owner["uid"].as_str().unwrap_or_default();
            return self.refuse(&format!("node {node} UID mismatch: expected {given} got {}", meta::uid(&stored)));
        }
        match reference_of(pod) {
            Some(what) => self.refuse(&format!("node {node:?} can not create pods that reference {what}")),
            None => Ok(()),
        }
    }

    fn check_pod_status(&self) -> ApiResult<()> {
        let node = self.node;
        if !self.is_here(self.old) {
            let text = format!("node {node:?} can only update pod status for pods with spec.nodeName set to itself");
            return self.refuse(&text);
        }
        // A label would draw the traffic of a Service to the pod, or its ReplicaSet's place.
        let labels = "/metadata/labels";
        if !same(self.object.pointer(labels), self.old.pointer(labels)) {
            return self.refuse(&format!("node {node:?} cannot update labels through pod status"));
        }
        let (new, old) = (&self.object["status"], &self.old["status"]);
        match CLAIMS_IN_STATUS.iter().find(|key| !same(new.get(**key), old.get(**key))) {
            Some(key) => self.refuse(&format!("node {node:?} cannot update status.{key}")),
            None => Ok(()),
        }
    }
}

/// The first kind of API objects that a pod refers to.
fn reference_of(pod: &Value) -> Option<String> {
    let first = |found: bool, what: &str| found.then(|| what.to_owned());
    first(references::service_account(pod).is_some(), "serviceaccounts")
        .or_else(|| first(references::secrets(pod).next().is_some(), "secrets"))
        .or_else(|| first(references::config_maps(pod).next().is_some(), "configmaps"))
        .or_else(|| first(items(pod, "/spec/resourceClaims").next().is_some(), "resourceclaims"))
        .or_else(|| items(pod, "/spec/volumes").find_map(reference_of_volume))
}

fn reference_of_volume(volume: &Value) -> Option<String> {
    let sources = volume.as_object()?.iter().filter(|(key, value)| *key != "name" && !value.is_null());
    let mut sources = sources.map(|(key, _)| key.as_str());
    let of_the_api = sources.find(|source| !PLAIN_VOLUMES.contains(source))?;
    if of_the_api != "projected" {
        return Some(format!("API objects (via {of_the_api} volumes)"));
    }
    let parts = items(volume, "/projected/sources").filter_map(Value::as_object).flat_map(|part| part.iter());
    let mut parts = parts.filter(|(key, value)| *key != "downwardAPI" && !value.is_null());
    parts.next().map(|(key, _)| format!("API objects (via projected {key})"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_mirror_pod_refers_to_nothing() {
        let of = |spec: Value| reference_of(&json!({"spec": spec}));
        let volume = |source: Value| of(json!({"volumes": [{"name": "v", "hostPath": null}, source]}));
        let projected = |source: Value| volume(json!({"name": "v", "projected": {"sources": [source]}}));
        assert_eq!(of(json!({"containers": [{"name": "a", "image": "b"}]})), None);
        assert_eq!(volume(json!({"name": "v", "hostPath": {"path": "/"}})), None);
        assert_eq!(projected(json!({"downwardAPI": {"items": []}})), None);
        for (found, wanted) in [
            (of(json!({"serviceAccountName": "a"})), "serviceaccounts"),
            (of(json!({"serviceAccount": "a"})), "serviceaccounts"),
            (of(json!({"imagePullSecrets": [{"name": "a"}]})), "secrets"),
            (of(json!({"containers": [{"envFrom": [{"configMapRef": {"name": "a"}}]}]})), "configmaps"),
            (of(json!({"resourceClaims": [{"name": "a", "resourceClaimTemplateName": "t"}]})), "resourceclaims"),
            (volume(json!({"secret": {}})), "secret volumes"),
            (volume(json!({"persistentVolumeClaim": {"claimName": "a"}})), "persistentVolumeClaim volumes"),
            (volume(json!({"ephemeral": {}})), "ephemeral volumes"),
            (volume(json!({"csi": {"driver": "d"}})), "csi volumes"),
            (volume(json!({"glusterfs": {}})), "glusterfs volumes"),
            (volume(json!({"azureFile": {}})), "azureFile volumes"),
            (volume(json!({"newer": {}})), "newer volumes"),
            (projected(json!({"serviceAccountToken": {"path": "t"}})), "projected serviceAccountToken"),
            (projected(json!({"podCertificate": {}})), "projected podCertificate"),
        ] {
            assert!(found.as_deref().is_some_and(|found| found.contains(wanted)), "{wanted}: {found:?}");
        }
    }
}
