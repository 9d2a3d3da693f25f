use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::check;
use crate::columns::{self, column, wide};
use crate::equal;
use crate::json::{
    at, child, copy, default_if_absent, default_if_zero, entries, has, is_empty, items, items_mut, set, text,
};
use crate::kind::Kind;
use crate::pod_spec::{defaults, validate};
use crate::strategy;
use crate::warnings;

static INFO: ResourceInfo = ResourceInfo {
    kind: "PersistentVolume",
    plural: "persistentvolumes",
    singular: "persistentvolume",
    short_names: &["pv"],
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("", "v1", "PersistentVolume")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Capacity", "string", "The size of the volume."),
    column("Access Modes", "string", "How the volume can be mounted."),
    column("Reclaim Policy", "string", "What happens to the volume when its claim is deleted."),
    column("Status", "string", "Whether the volume is available, bound, released or failed."),
    column("Claim", "string", "The claim that the volume is bound to."),
    column("StorageClass", "string", "StorageClass of the pv"),
    column("VolumeAttributesClass", "string", "VolumeAttributesClass of the pv"),
    column("Reason", "string", "Why the volume is in its status."),
    columns::AGE,
    wide("VolumeMode", "string", "Whether pods get a file system or a block device."),
];

/// The sources that a volume can have; exactly one is set.
const SOURCES: [&str; 22] = [
    "hostPath",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "flocker",
    "nfs",
    "rbd",
    "quobyte",
    "cephfs",
    "iscsi",
    "cinder",
    "fc",
    "flexVolume",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "scaleIO",
    "local",
    "storageos",
    "csi",
];

/// The secrets that a driver can be given for its calls.
const SECRETS: [&str; 4] =
    ["controllerPublishSecretRef", "nodePublishSecretRef", "controllerExpandSecretRef", "nodeExpandSecretRef"];

/// The modes in the order in which they are shown, with their short forms.
const ACCESS_MODES: [(&str, &str); 4] =
    [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];

/// The annotation by which a class was named before there was a field for it.
pub const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

/// Labels of nodes that have a newer name, with that name.
const RENAMED_LABELS: [(&str, &str); 5] = [
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"),
];

/// PersistentVolume, v1.
pub static PERSISTENT_VOLUMES: Kind = Kind {
    has_status: true,
    default: |object| {
        if let Some(status) = child(object, "status") {
            default_if_zero(status, "phase", "Pending");
        }
        let Some(spec) = child(object, "spec") else { return };
        default_if_zero(spec, "persistentVolumeReclaimPolicy", "Retain");
        default_if_absent(spec, "volumeMode", "Filesystem");
        defaults::driver_source(spec);
        if let Some(path) = spec.get_mut("hostPath").filter(|path| path.is_object()) {
            default_if_absent(path, "type", "");
        }
    },
    prepare: |context, object| {
        let now = meta::rfc3339_from_unix(context.now_unix_s);
        set(object, "status", json!({"phase": "Pending", "lastPhaseTransitionTime": now}));
    },
    prepare_update: |context, new, old| {
        let (phase, time) = ("status.phase", "status.lastPhaseTransitionTime");
        if context.subresource != "status" || has(new, time) && at(new, time) != at(old, time) {
            return;
        }
        let is_same = text(new, phase) == text(old, phase);
        let since = if is_same { at(old, time).clone() } else { meta::rfc3339_from_unix(context.now_unix_s).into() };
        if let Some(status) = child(new, "status").filter(|_| !since.is_null()) {
            set(status, "lastPhaseTransitionTime", since);
        }
    },
    check,
    check_update,
    warn: |new, _| warnings::volume(new),
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let claim = at(object, "spec.claimRef");
        let claim = match claim.is_null() {
            true => String::new(),
            false => format!("{}/{}", text(claim, "namespace"), text(claim, "name")),
        };
        let is_going = has(object, "metadata.deletionTimestamp");
        vec![
            columns::name(object),
            columns::cell(object, "spec.capacity.storage"),
            access_modes(object, "spec.accessModes"),
            columns::cell(object, "spec.persistentVolumeReclaimPolicy"),
            if is_going { "Terminating".into() } else { columns::cell(object, "status.phase") },
            claim.into(),
            class(object),
            columns::or_unset(object, "spec.volumeAttributesClassName"),
            columns::cell(object, "status.reason"),
            columns::age(object, now),
            columns::or_unset(object, "spec.volumeMode"),
        ]
    })
};

/// The access modes at `path` in their short forms.
pub fn access_modes(object: &Value, path: &str) -> Value {
    let modes = items(object, path);
    let shown = ACCESS_MODES.iter().filter(|(mode, _)| modes.iter().any(|m| m == mode)).map(|(_, short)| *short);
    shown.collect::<Vec<_>>().join(",").into()
}

/// The storage class of a volume or claim.
pub fn class(object: &Value) -> Value {
    match at(object, "metadata.annotations").get(CLASS_ANNOTATION) {
        Some(class) => class.clone(),
        None => columns::cell(object, "spec.storageClassName"),
    }
}

/// Each mode must be known, and a volume for one pod has no other mode.
pub fn check_access_modes(spec: &Value, path: &str, causes: &mut Causes) {
    let path = format!("{path}.accessModes");
    let modes = items(spec, "accessModes");
    for mode in modes {
        let known = ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];
        check::one_of(causes, &path, mode.as_str().unwrap_or(""), &known);
    }
    let has_mode = |wanted: &str| modes.iter().any(|mode| mode == wanted);
    if has_mode("ReadWriteOncePod") && ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce"].into_iter().any(has_mode) {
        check::forbidden(causes, &path, "may not use ReadWriteOncePod with other access modes");
    }
}

fn check_mount_options(object: &Value, causes: &mut Causes) {
    const ANNOTATION: &str = "volume.beta.kubernetes.io/mount-options";
    let unaware = ["csi", "fc", "flexVolume", "flocker", "hostPath", "local", "portworxVolume", "scaleIO", "storageos"];
    if at(object, "metadata.annotations").get(ANNOTATION).is_some()
        && unaware.iter().any(|source| has(at(object, "spec"), source))
    {
        let detail = "may not specify mount options for this volume type";
        check::forbidden(causes, &format!("metadata.annotations.{ANNOTATION}"), detail);
    }
}

fn check(object: &Value, causes: &mut Causes) {
    check_mount_options(object, causes);
    let spec = at(object, "spec");
    if is_empty(spec, "accessModes") {
        check::required(causes, "spec.accessModes", "");
    }
    check_access_modes(spec, "spec", causes);
    if is_empty(spec, "capacity") {
        check::required(causes, "spec.capacity", "");
    }
    if entries(spec, "capacity").map(|(name, _)| name.as_str()).ne(["storage"]) {
        check::not_supported(causes, "spec.capacity", at(spec, "capacity"), &["storage"]);
    }
    for (name, size) in entries(spec, "capacity") {
        check::positive_quantity(causes, &format!("spec.capacity[{name}]"), size);
    }
    let policy = text(spec, "persistentVolumeReclaimPolicy");
    check::one_of(causes, "spec.persistentVolumeReclaimPolicy", policy, &["Delete", "Recycle", "Retain"]);
    if has(spec, "nodeAffinity") {
        let path = "spec.nodeAffinity.required";
        match at(spec, "nodeAffinity.required") {
            Value::Null => check::required(causes, path, "must specify required node constraints"),
            selector => validate::node_selector(selector, path, causes),
        }
    }
    check_source(spec, text(object, "metadata.name"), "spec", causes);
    if !is_empty(spec, "storageClassName") {
        check::dns_subdomain(causes, "spec.storageClassName", text(spec, "storageClassName"));
    }
    check_attributes_class(spec, causes);
    check::one_of(causes, "spec.volumeMode", text(spec, "volumeMode"), &["Block", "Filesystem"]);
    let host_path = text(spec, "hostPath.path");
    if policy == "Recycle" && host_path.starts_with('/') && host_path.split('/').all(|part| ["", "."].contains(&part)) {
        let detail = "may not be 'recycle' for a hostPath mount of '/'";
        check::forbidden(causes, "spec.persistentVolumeReclaimPolicy", detail);
    }
}

/// The rules of a volume that a VolumeAttachment describes itself, at `path`: it is a driver's, and no claim is bound to it.
pub fn check_inline(spec: &Value, path: &str, causes: &mut Causes) {
    let other_than = |field: &'static str, only: &str| (field, !is_empty(spec, field) && spec[field] != only);
    for (field, is_wrong) in [
        ("claimRef", has(spec, "claimRef")),
        ("nodeAffinity", has(spec, "nodeAffinity")),
        other_than("capacity", ""),
        other_than("storageClassName", ""),
        other_than("persistentVolumeReclaimPolicy", "Retain"),
        ("volumeMode", has(spec, "volumeMode") && spec["volumeMode"] != "Filesystem"),
    ] {
        if is_wrong {
            check::forbidden(
                causes,
                &format!("{path}.{field}"),
                "may not be specified like this in the context of inline volumes",
            );
        }
    }
    if !has(spec, "csi") {
        check::required(causes, &format!("{path}.csi"), "has to be specified in the context of inline volumes");
    }
    if is_empty(spec, "accessModes") {
        check::required(causes, &format!("{path}.accessModes"), "");
    }
    check_access_modes(spec, path, causes);
    check_source(spec, "", path, causes);
}

fn check_attributes_class(spec: &Value, causes: &mut Causes) {
    let path = "spec.volumeAttributesClassName";
    match spec["volumeAttributesClassName"].as_str() {
        None => return,
        Some("") => check::required(causes, path, "an empty string is disallowed"),
        Some(class) => check::dns_subdomain(causes, path, class),
    }
    if !has(spec, "csi") {
        check::required(causes, "spec.csi", "has to be specified when using volumeAttributesClassName");
    }
}

/// `name` is that of the volume.
fn check_source(spec: &Value, name: &str, path: &str, causes: &mut Causes) {
    let mut sources = SOURCES.iter().filter(|source| has(spec, source));
    let Some(kind) = sources.next() else {
        return check::required(causes, path, "must specify a volume type");
    };
    // Upstream takes this one beside another.
    if *kind != "flexVolume" && has(spec, "flexVolume") {
        validate::volume_source("flexVolume", at(spec, "flexVolume"), &format!("{path}.flexVolume"), causes);
    }
    for another in sources.filter(|another| **another != "flexVolume") {
        let another = if *another == "cephfs" { "cephFS" } else { another };
        check::forbidden(causes, &format!("{path}.{another}"), "may not specify more than 1 volume type");
    }
    if *kind == "local" && !has(spec, "nodeAffinity") {
        check::required(causes, &format!("{path}.nodeAffinity"), "Local volume requires node affinity");
    }
    let (source, path) = (at(spec, kind), format!("{path}.{kind}"));
    let require = |field: &str, causes: &mut Causes| {
        if is_empty(source, field) {
            check::required(causes, &format!("{path}.{field}"), "");
        }
    };
    match *kind {
        "csi" => {
            check::driver_name(causes, &format!("{path}.driver"), text(source, "driver"));
            require("volumeHandle", causes);
            for secret in SECRETS.iter().filter(|secret| has(source, secret)) {
                check_secret(at(source, secret), &format!("{path}.{secret}"), causes);
            }
        }
        "local" => {
            require("path", causes);
            check::no_backsteps(causes, &format!("{path}.path"), text(source, "path"));
        }
        _ => validate::volume_source(kind, source, &path, causes),
    }
    if let Some(detail) = validate::iscsi_interface_fault(name, source) {
        check::invalid(causes, &format!("{path}.targetportal"), at(source, "targetPortal"), detail);
    }
    // A persistent volume has no namespace, so its references name one.
    match *kind {
        "cinder" | "storageos" if has(source, "secretRef") => require("secretRef.namespace", causes),
        "iscsi" if has(source, "secretRef") => require("secretRef.name", causes),
        "azureFile" if has(source, "secretNamespace") => require("secretNamespace", causes),
        "glusterfs" if has(source, "endpointsNamespace") => {
            check::dns_label(causes, &format!("{path}.endpointsNamespace"), text(source, "endpointsNamespace"));
        }
        _ => {}
    }
}

fn check_secret(reference: &Value, path: &str, causes: &mut Causes) {
    for field in ["name", "namespace"] {
        let path = format!("{path}.{field}");
        match text(reference, field) {
            "" => check::required(causes, &path, ""),
            name if field == "name" => check::dns_subdomain(causes, &path, name),
            namespace => check::dns_label(causes, &path, namespace),
        }
    }
}

fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    let allowed = with_allowed_changes(new, old);
    let changed = |path: &str| equal::changed(&INFO, path, new, &allowed);
    if SOURCES.iter().any(|source| changed(&format!("spec.{source}"))) {
        let detail = "spec.persistentvolumesource is immutable after creation";
        check::forbidden(causes, "spec.persistentvolumesource", detail);
    }
    if has(old, "spec.nodeAffinity") && changed("spec.nodeAffinity") {
        let detail = "field is immutable, except for updating from beta label to GA";
        check::invalid(causes, "nodeAffinity", at(new, "spec.nodeAffinity"), detail);
    }
    check::immutable(causes, "volumeMode", at(new, "spec.volumeMode"), at(old, "spec.volumeMode"));
    let class = "spec.volumeAttributesClassName";
    if has(old, class) && !has(new, class) {
        check::forbidden(causes, class, "update from non-nil value to nil is forbidden");
    }
}

/// The old volume with what it may gain from the new one: a secret for growing, and the newer names of labels.
fn with_allowed_changes(new: &Value, old: &Value) -> Value {
    let mut allowed = old.clone();
    let secret = "controllerExpandSecretRef";
    if let Some(csi) = allowed.pointer_mut("/spec/csi").filter(|csi| !has(csi, secret)) {
        copy(csi, at(new, "spec.csi"), secret);
    }
    if let Some(selector) = allowed.pointer_mut("/spec/nodeAffinity/required") {
        let terms = items(new, "spec.nodeAffinity.required.nodeSelectorTerms");
        for (before, now) in items_mut(selector, "nodeSelectorTerms").zip(terms) {
            for (before, now) in items_mut(before, "matchExpressions").zip(items(now, "matchExpressions")) {
                // An empty key has an error of its own.
                if is_empty(now, "key") || RENAMED_LABELS.contains(&(text(before, "key"), text(now, "key"))) {
                    copy(before, now, "key");
                }
            }
        }
    }
    allowed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors};

    fn volume(source: Value) -> Value {
        let mut object = json!({
            "metadata": {"name": "pv1"},
            "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]},
        });
        for (kind, value) in source.as_object().unwrap() {
            object["spec"][kind] = value.clone();
        }
        object
    }

    #[test]
    fn a_volume_has_one_source() {
        assert_eq!(errors(&PERSISTENT_VOLUMES, volume(json!({"hostPath": {"path": "/data"}}))), [""; 0]);
        assert_eq!(
            errors(&PERSISTENT_VOLUMES, volume(json!({}))),
            ["spec: Required value: must specify a volume type"]
        );
        let two = json!({"hostPath": {"path": "/data"}, "nfs": {"server": "s", "path": "/p"}});
        assert_eq!(
            errors(&PERSISTENT_VOLUMES, volume(two)),
            ["spec.nfs: Forbidden: may not specify more than 1 volume type"]
        );
        assert_eq!(
            errors(&PERSISTENT_VOLUMES, volume(json!({"local": {"path": "/data"}}))),
            ["spec.nodeAffinity: Required value: Local volume requires node affinity"]
        );
    }

    #[test]
    fn the_source_stays() {
        let (new, old) = (json!({"hostPath": {"path": "/b"}}), json!({"hostPath": {"path": "/a"}}));
        assert_eq!(update_errors(&PERSISTENT_VOLUMES, volume(new), volume(old)).len(), 1);
    }

    #[test]
    fn row() {
        let mut object = volume(json!({"claimRef": {"namespace": "n", "name": "c"}, "storageClassName": "fast"}));
        object["status"] = json!({"phase": "Bound"});
        assert_eq!(
            cells(&PERSISTENT_VOLUMES, &object, 0),
            ["pv1", "1Gi", "RWO", "", "Bound", "n/c", "fast", "<unset>", "", "<unknown>", "<unset>"]
        );
    }

    #[test]
    fn a_volume_can_gain_a_secret_for_growing_and_newer_labels() {
        let with = |secret: Value, label: &str| {
            let term = json!({"matchExpressions": [{"key": label, "operator": "Exists"}]});
            volume(json!({
                "csi": {"driver": "d", "volumeHandle": "h", "controllerExpandSecretRef": secret},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            }))
        };
        let (before, now) = RENAMED_LABELS[0];
        let (new, old) = (with(json!({"name": "s", "namespace": "n"}), now), with(Value::Null, before));
        assert_eq!(update_errors(&PERSISTENT_VOLUMES, new.clone(), old.clone()), [""; 0]);
        assert_eq!(update_errors(&PERSISTENT_VOLUMES, old, new).len(), 2);
    }
}
