//! The rules of volumes.

use std::collections::BTreeSet;

use keelstone_machinery::{field::Causes, validation};
use serde_json::Value;

use super::volume_source;
use crate::check;
use crate::json::{at, has, items, text};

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

/// Checks all volumes. Returns the names that can be mounted: the names of the volumes without a fault.
pub fn check_all<'a>(volumes: &'a [Value], path: &str, causes: &mut Causes) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for (index, volume) in volumes.iter().enumerate() {
        let path = format!("{path}[{index}]");
        let name = text(volume, "name");
        let faults = causes.len();
        if name.is_empty() {
            check::required(causes, &format!("{path}.name"), "");
        } else {
            check::dns_label(causes, &format!("{path}.name"), name);
            if names.contains(name) {
                check::duplicate(causes, &format!("{path}.name"), name);
            }
        }
        check_sources(volume, &path, causes);
        if causes.len() == faults {
            names.insert(name);
        }
    }
    names
}

/// The claim of an ephemeral volume is named after the pod and the volume.
pub fn check_claim_names(pod: &Value, causes: &mut Causes) {
    for (index, volume) in items(pod, "spec.volumes").iter().enumerate().filter(|(_, volume)| has(volume, "ephemeral"))
    {
        let (owner, name) = (text(pod, "metadata.name"), text(volume, "name"));
        if owner.is_empty() || name.is_empty() {
            continue;
        }
        let claim = format!("{owner}-{name}");
        for message in validation::dns1123_subdomain(&claim) {
            let detail = format!("PVC name {claim:?}: {message}");
            check::invalid(causes, &format!("spec.volumes[{index}].name"), &name.into(), &detail);
        }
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
            check::forbidden(causes, &format!("{path}.{shown}"), "may not specify more than 1 volume type");
        } else {
            volume_source::check(kind, at(volume, kind), &format!("{path}.{kind}"), causes);
        }
    }
    if found == 0 {
        check::required(causes, path, "must specify a volume type");
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::errors;
    use serde_json::{json, Value};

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
