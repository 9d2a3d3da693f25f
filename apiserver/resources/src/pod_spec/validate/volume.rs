//! The rules of volumes.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::{field::Causes, validation};
use serde_json::Value;

use super::{iscsi_interface_fault, volume_source};
use crate::check::{self, Child};
use crate::json::{at, has, text};

const NAME_BYTES_MAX: usize = 253;

/// The sources that a volume can be made from, in the order in which they are looked for: of two sources, the second is
/// reported as one too many.
const KINDS: [&str; 30] = [
    "emptyDir",
    "hostPath",
    "gitRepo",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "secret",
    "nfs",
    "iscsi",
    "glusterfs",
    "flocker",
    "persistentVolumeClaim",
    "rbd",
    "cinder",
    "cephfs",
    "quobyte",
    "downwardAPI",
    "fc",
    "flexVolume",
    "configMap",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "storageos",
    "projected",
    "scaleIO",
    "csi",
    "ephemeral",
    "image",
];

/// Volumes by their names.
pub type Volumes<'a> = BTreeMap<&'a str, &'a Value>;

/// Checks all volumes of the pod with this name, which is empty for a template. Returns those without a fault: they can be mounted.
pub fn check_all<'a>(volumes: &'a [Value], pod: &str, path: &str, causes: &mut Causes) -> Volumes<'a> {
    let ephemeral = volumes.iter().filter(|volume| has(volume, "ephemeral") && !pod.is_empty());
    let ephemeral: BTreeSet<&str> = ephemeral.map(|volume| text(volume, "name")).collect();
    let mut valid = Volumes::new();
    for (index, volume) in volumes.iter().enumerate() {
        let (path, faults) = (format!("{path}[{index}]"), causes.len());
        let (name, of_name) = (text(volume, "name"), path.child("name"));
        if name.is_empty() {
            check::required(causes, &of_name, "");
        } else {
            check::dns_label(causes, &of_name, name);
        }
        if valid.contains_key(name) {
            check::duplicate(causes, &of_name, name);
        }
        check_sources(volume, &path, causes);
        if let Some(detail) = iscsi_interface_fault(name, at(volume, "iscsi")) {
            check::invalid(causes, &of_name, &name.into(), detail);
        }
        if !name.is_empty() && ephemeral.contains(name) {
            check_claim_name(pod, name, &of_name, causes);
        }
        if causes.len() == faults {
            valid.insert(name, volume);
        }
        let claim = text(volume, "persistentVolumeClaim.claimName");
        if claim.strip_prefix(pod).and_then(|rest| rest.strip_prefix('-')).is_some_and(|name| ephemeral.contains(name))
        {
            let detail = "must not reference a PVC that gets created for an ephemeral volume";
            check::invalid(causes, &path.child("persistentVolumeClaim.claimName"), &claim.into(), detail);
        }
    }
    valid
}

/// The claim of an ephemeral volume is named after the pod and the volume.
fn check_claim_name(pod: &str, volume: &str, path: &str, causes: &mut Causes) {
    // A pod's name that is too long has an error of its own, and is not repeated for each volume.
    let claim = format!("{pod:.NAME_BYTES_MAX$}-{volume}");
    for message in validation::dns1123_subdomain(&claim) {
        check::invalid(causes, path, &volume.into(), &format!("PVC name {claim:?}: {message}"));
    }
}

fn check_sources(volume: &Value, path: &str, causes: &mut Causes) {
    let mut found = 0;
    for kind in KINDS.iter().filter(|kind| has(volume, kind)) {
        found += 1;
        if found > 1 {
            let shown = match *kind {
                "cephfs" => "cephFS",
                "downwardAPI" => "downwarAPI",
                kind => kind,
            };
            check::forbidden(causes, &path.child(shown), "may not specify more than 1 volume type");
        } else {
            volume_source::check(kind, at(volume, kind), &path.child(kind), causes);
        }
    }
    if found == 0 {
        check::required(causes, path, "must specify a volume type");
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::errors;
    use serde_json::{Value, json};

    fn volumes(list: Value) -> Vec<String> {
        errors(|s| s["volumes"] = list)
    }

    #[test]
    fn names_and_types() {
        assert_eq!(
            volumes(json!([{"name": "a"}, {"name": "a"}, {}])),
            vec!["spec.volumes[1].name: Duplicate value: \"a\"", "spec.volumes[2].name: Required value"]
        );
        assert_eq!(
            volumes(json!([{"name": "a", "emptyDir": {}, "hostPath": {"path": "/a"}}])),
            vec!["spec.volumes[0].hostPath: Forbidden: may not specify more than 1 volume type"]
        );
    }
}
