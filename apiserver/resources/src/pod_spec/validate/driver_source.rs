//! The rules of volumes that a driver of their own serves, in pods and as persistent volumes. Hardly anybody makes new ones,
//! but what is in a chart must be judged as elsewhere.

use std::sync::LazyLock;

use keelstone_machinery::field::Causes;
use regex::Regex;
use serde_json::Value;

use crate::check::{self, Child};
use crate::json::{at, entries, flag, has, int, is_empty, items, text};

/// The largest number of a partition or of a logical unit.
const NUMBER_MAX: i64 = 255;
const TENANT_BYTES_MAX: usize = 64;
const INITIATOR_BYTES_MAX: usize = 64;

/// `iqn.2001-04.com.example:storage`, `eui.` and 16 digits, or `naa.` and 32 of them.
static ISCSI_NAME: LazyLock<Regex> = LazyLock::new(|| {
    let qualified = r"(iqn.*)?iqn\.[0-9]{4}-[0-9]{2}\.[[:alnum:].-]+:[^,;*&$|[:space:]]+";
    Regex::new(&format!("^({qualified}|eui.[[:alnum:]]{{16}}|naa.[[:alnum:]]{{32}})$")).expect("a constant pattern")
});

/// The fields that a source must have.
fn required(kind: &str) -> &'static [&'static str] {
    match kind {
        "awsElasticBlockStore" | "cinder" | "portworxVolume" => &["volumeID"],
        "azureDisk" => &["diskName", "diskURI"],
        "azureFile" => &["secretName", "shareName"],
        "cephfs" => &["monitors"],
        "flexVolume" => &["driver"],
        "gcePersistentDisk" => &["pdName"],
        "glusterfs" => &["endpoints", "path"],
        "iscsi" => &["targetPortal", "iqn"],
        "nfs" => &["server", "path"],
        "photonPersistentDisk" => &["pdID"],
        "quobyte" => &["registry", "volume"],
        "rbd" => &["monitors", "image"],
        "scaleIO" => &["gateway", "system", "volumeName"],
        "storageos" => &["volumeName"],
        "vsphereVolume" => &["volumePath"],
        _ => &[],
    }
}

pub fn check(kind: &str, source: &Value, path: &str, causes: &mut Causes) {
    // Messages call this one by an older name.
    let renamed = path.strip_suffix("gcePersistentDisk").map(|owner| format!("{owner}persistentDisk"));
    let path = renamed.as_deref().unwrap_or(path);
    for field in required(kind).iter().filter(|field| is_empty(source, field)) {
        check::required(causes, &path.child(field), "");
    }
    match kind {
        "awsElasticBlockStore" | "gcePersistentDisk" => number(source, "partition", path, causes),
        "azureDisk" => azure_disk(source, path, causes),
        "cinder" | "storageos" => {
            for field in ["volumeName", "volumeNamespace"].iter().filter(|field| !is_empty(source, field)) {
                check::dns_label(causes, &path.child(field), text(source, field));
            }
            if has(source, "secretRef") && is_empty(source, "secretRef.name") {
                check::required(causes, &path.child("secretRef.name"), "");
            }
        }
        "fc" => fibre_channel(source, path, causes),
        "flexVolume" => {
            for (key, _) in entries(source, "options") {
                let owner = format!(".{}", key.split('/').next().unwrap_or(key).to_lowercase());
                if owner.ends_with(".kubernetes.io") || owner.ends_with(".k8s.io") {
                    let detail = "kubernetes.io and k8s.io namespaces are reserved";
                    check::invalid(causes, &format!("{path}.options[{key}]"), &key.as_str().into(), detail);
                }
            }
        }
        "flocker" => flocker(source, path, causes),
        "iscsi" => iscsi(source, path, causes),
        "nfs" if !text(source, "path").starts_with('/') => {
            check::invalid(causes, &path.child("path"), at(source, "path"), "must be an absolute path");
        }
        "quobyte" if !is_empty(source, "registry") => {
            let detail = "must be a host:port pair or multiple pairs separated by commas";
            let registry = text(source, "registry");
            if text(source, "tenant").len() > TENANT_BYTES_MAX {
                let detail = "must be a UUID and may not exceed a length of 64 characters";
                check::required(causes, &path.child("tenant"), detail);
            } else if !registry.split(',').all(is_host_and_port) {
                check::invalid(causes, &path.child("registry"), &registry.into(), detail);
            }
        }
        _ => {}
    }
}

fn is_host_and_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, _)| !host.contains(':') || (host.starts_with('[') && host.ends_with(']')))
}

fn number(source: &Value, field: &str, path: &str, causes: &mut Causes) {
    check::in_range(causes, &path.child(field), int(source, field), 0, NUMBER_MAX);
}

fn azure_disk(source: &Value, path: &str, causes: &mut Causes) {
    let (kind, uri) = (text(source, "kind"), text(source, "diskURI"));
    let modes = ["None", "ReadOnly", "ReadWrite"];
    check::one_of(causes, &path.child("cachingMode"), text(source, "cachingMode"), &modes);
    check::one_of(causes, &path.child("kind"), kind, &["Dedicated", "Managed", "Shared"]);
    let (start, form) = match kind {
        "Managed" => (
            "/subscriptions/",
            "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
        ),
        _ => ("https://", "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"),
    };
    if !uri.starts_with(start) {
        check::not_supported(causes, &path.child("diskURI"), &uri.into(), &[form]);
    }
}

fn fibre_channel(source: &Value, path: &str, causes: &mut Causes) {
    let (names, targets) = (path.child("targetWWNs"), items(source, "targetWWNs"));
    match (targets.is_empty(), is_empty(source, "wwids")) {
        (true, true) => check::required(causes, &names, "must specify either targetWWNs or wwids, but not both"),
        (false, false) => {
            let detail = "targetWWNs and wwids can not be specified simultaneously";
            check::invalid(causes, &names, at(source, "targetWWNs"), detail);
        }
        _ => {}
    }
    if !targets.is_empty() && !has(source, "lun") {
        check::required(causes, &path.child("lun"), "lun is required if targetWWNs is specified");
    } else if !targets.is_empty() {
        number(source, "lun", path, causes);
    }
}

fn flocker(source: &Value, path: &str, causes: &mut Causes) {
    match (is_empty(source, "datasetName"), is_empty(source, "datasetUUID")) {
        (true, true) => check::required(causes, path, "one of datasetName and datasetUUID is required"),
        (false, false) => {
            let detail = "datasetName and datasetUUID can not be specified simultaneously";
            check::invalid(causes, path, &"resource".into(), detail);
        }
        _ => {}
    }
    if text(source, "datasetName").contains('/') {
        check::invalid(causes, &path.child("datasetName"), at(source, "datasetName"), "must not contain '/'");
    }
}

fn iscsi(source: &Value, path: &str, causes: &mut Causes) {
    number(source, "lun", path, causes);
    for (field, shown) in [("iqn", "iqn"), ("initiatorName", "initiatorname")] {
        let is_given = if field == "iqn" { !is_empty(source, field) } else { has(source, field) };
        if is_given && !ISCSI_NAME.is_match(text(source, field)) {
            let detail = "must be valid format starting with iqn, eui, or naa";
            check::invalid(causes, &path.child(shown), at(source, field), detail);
        }
    }
    if (flag(source, "chapAuthDiscovery") || flag(source, "chapAuthSession")) && !has(source, "secretRef") {
        check::required(causes, &path.child("secretRef"), "");
    }
}

/// With an initiator of its own, the names of a volume and its portal together name an interface. Returns the fault of that name.
pub fn iscsi_interface_fault(volume: &str, iscsi: &Value) -> Option<&'static str> {
    let is_long =
        has(iscsi, "initiatorName") && volume.len() + 1 + text(iscsi, "targetPortal").len() > INITIATOR_BYTES_MAX;
    is_long.then_some("Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(kind: &str, source: Value) -> Vec<String> {
        let mut causes = Causes::new();
        check(kind, &source, "v", &mut causes);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    #[test]
    fn names_of_targets() {
        let is_qualified = |name: &str| ISCSI_NAME.is_match(name);
        for good in ["iqn.2001-04.com.example:storage", "eui.0123456789ABCDEF", &format!("naa.{}", "6".repeat(32))] {
            assert!(is_qualified(good), "{good}");
        }
        for bad in ["", "iqn", "iqn.2001.com.example", "eui.01", "nas.01"] {
            assert!(!is_qualified(bad), "{bad}");
        }
    }

    #[test]
    fn sources() {
        assert!(errors("nfs", json!({"server": "s", "path": "/p"})).is_empty());
        assert_eq!(errors("nfs", json!({"server": "s", "path": "p"})).len(), 1);
        assert_eq!(errors("fc", json!({})).len(), 1);
        assert!(errors("fc", json!({"targetWWNs": ["a"], "lun": 255})).is_empty());
        assert_eq!(errors("fc", json!({"targetWWNs": ["a"], "lun": 256})).len(), 1);
        assert!(errors("quobyte", json!({"registry": "a:1,b:2", "volume": "v"})).is_empty());
        assert_eq!(errors("quobyte", json!({"registry": "a", "volume": "v"})).len(), 1);
        assert_eq!(errors("flexVolume", json!({"driver": "d", "options": {"x.k8s.io/a": "b"}})).len(), 1);
    }
}
