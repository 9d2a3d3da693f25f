use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, quantity::Quantity};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::check;
use crate::columns::{self, column, wide};
use crate::core::persistent_volume::{CLASS_ANNOTATION, access_modes, check_access_modes, class};
use crate::equal;
use crate::json::{at, child, default_if_absent, default_if_zero, entries, get_mut, has, is_empty, remove, set, text};
use crate::kind::Kind;
use crate::strategy;
use crate::warnings;

static INFO: ResourceInfo = ResourceInfo {
    kind: "PersistentVolumeClaim",
    plural: "persistentvolumeclaims",
    singular: "persistentvolumeclaim",
    short_names: &["pvc"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("", "v1", "PersistentVolumeClaim")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Status", "string", "Whether the claim has a volume: Pending, Bound or Lost."),
    column("Volume", "string", "The volume that the claim is bound to."),
    column("Capacity", "string", "The size of that volume."),
    column("Access Modes", "string", "How that volume can be mounted."),
    column("StorageClass", "string", "StorageClass of the pvc"),
    column("VolumeAttributesClass", "string", "VolumeAttributesClass of the pvc"),
    columns::AGE,
    wide("VolumeMode", "string", "Whether pods get a file system or a block device."),
];

const STORAGE: &str = "storage";
const RESIZE_STATES: [&str; 5] = [
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
];

/// PersistentVolumeClaim, v1.
pub static PERSISTENT_VOLUME_CLAIMS: Kind = Kind {
    has_status: true,
    default,
    prepare: |_, object| {
        set(object, "status", json!({"phase": "Pending"}));
        if let Some(spec) = get_mut(object, "spec") {
            drop_data_sources(spec);
            join_data_sources(spec);
        }
    },
    prepare_update: |context, new, old| {
        // Sources that stay as they were stored are left alone: filling one in would count as a change of the spec.
        let is_changed =
            ["spec.dataSource", "spec.dataSourceRef"].iter().any(|path| equal::changed(&INFO, path, new, old));
        if let Some(spec) = get_mut(new, "spec").filter(|_| is_changed && context.subresource.is_empty()) {
            if !has(old, "spec.dataSource") && !has(old, "spec.dataSourceRef") {
                drop_data_sources(spec);
            }
            join_data_sources(spec);
        }
    },
    check: |object, causes| check_spec(at(object, "spec"), "spec", causes),
    check_update,
    check_update_of: |context, new, old, causes| {
        if context.subresource == "status" {
            check_status(new, old, causes);
        }
    },
    warn: |new, _| {
        let old = CLASS_ANNOTATION;
        let is_old = at(new, "metadata.annotations").get(old).is_some();
        let why = "deprecated since v1.8; use \"storageClassName\" attribute instead";
        let mut out: Vec<String> = is_old.then(|| format!("metadata.annotations[{old}]: {why}")).into_iter().collect();
        warnings::claim(at(new, "spec"), "spec", &mut out);
        out
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let bound = !is_empty(object, "spec.volumeName");
        let when_bound = |cell: Value| if bound { cell } else { "".into() };
        let is_going = has(object, "metadata.deletionTimestamp");
        vec![
            columns::name(object),
            if is_going { "Terminating".into() } else { columns::cell(object, "status.phase") },
            columns::cell(object, "spec.volumeName"),
            when_bound(match text(object, "status.capacity.storage") {
                "" => "0".into(),
                size => size.into(),
            }),
            when_bound(access_modes(object, "status.accessModes")),
            class(object),
            columns::or_unset(object, "spec.volumeAttributesClassName"),
            columns::age(object, now),
            columns::or_unset(object, "spec.volumeMode"),
        ]
    })
};

/// Fills the defaults of a claim, also of one in a template.
pub fn default(object: &mut Value) {
    if let Some(status) = child(object, "status") {
        default_if_zero(status, "phase", "Pending");
    }
    if let Some(spec) = child(object, "spec") {
        default_if_absent(spec, "volumeMode", "Filesystem");
    }
}

/// Nothing fills a volume from another namespace. The older field knows two kinds, and has no other without the newer one.
fn drop_data_sources(spec: &mut Value) {
    if !is_empty(spec, "dataSourceRef.namespace") {
        remove(spec, "dataSourceRef");
    }
    let (group, kind) = (text(spec, "dataSource.apiGroup"), text(spec, "dataSource.kind"));
    if !has(spec, "dataSourceRef")
        && !matches!((group, kind), ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot"))
    {
        remove(spec, "dataSource");
    }
}

/// `dataSource` is the older form of `dataSourceRef`: a claim that sets one gets both.
fn join_data_sources(spec: &mut Value) {
    let (source, reference) = (at(spec, "dataSource").clone(), at(spec, "dataSourceRef").clone());
    if !source.is_null() && reference.is_null() {
        set(spec, "dataSourceRef", source);
    } else if source.is_null() && !reference.is_null() && is_empty(&reference, "namespace") {
        set(spec, "dataSource", reference);
    }
}

/// The rules of a claim's specification at `path`.
pub fn check_spec(spec: &Value, path: &str, causes: &mut Causes) {
    if is_empty(spec, "accessModes") {
        check::required(causes, &format!("{path}.accessModes"), "at least 1 access mode is required");
    }
    if has(spec, "selector") {
        check::label_selector(causes, &format!("{path}.selector"), at(spec, "selector"));
    }
    check_access_modes(spec, path, causes);
    let size = format!("{path}.resources[{STORAGE}]");
    match at(spec, "resources.requests.storage") {
        Value::Null => check::required(causes, &size, ""),
        wanted => check::positive_quantity(causes, &size, wanted),
    }
    for class in ["storageClassName", "volumeAttributesClassName"] {
        if !is_empty(spec, class) {
            check::dns_subdomain(causes, &format!("{path}.{class}"), text(spec, class));
        }
    }
    if has(spec, "volumeMode") {
        check::one_of(causes, &format!("{path}.volumeMode"), text(spec, "volumeMode"), &["Block", "Filesystem"]);
    }
    for source in ["dataSource", "dataSourceRef"].iter().filter(|source| has(spec, source)) {
        for field in ["name", "kind"].iter().filter(|field| is_empty(at(spec, source), field)) {
            check::required(causes, &format!("{path}.{source}.{field}"), "");
        }
    }
    for source in ["dataSource", "dataSourceRef"].iter().filter(|source| has(spec, source)) {
        let of = at(spec, source);
        if is_empty(of, "apiGroup") && text(of, "kind") != "PersistentVolumeClaim" {
            let detail = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
            check::invalid(causes, &format!("{path}.{source}"), &text(of, "kind").into(), detail);
        }
        if !is_empty(of, "apiGroup") {
            check::dns_subdomain(causes, &format!("{path}.{source}.apiGroup"), text(of, "apiGroup"));
        }
        if !is_empty(of, "namespace") {
            check::dns_label(causes, &format!("{path}.{source}.namespace"), text(of, "namespace"));
        }
    }
    let (source, reference) = (at(spec, "dataSource"), at(spec, "dataSourceRef"));
    if has(spec, "dataSource") && has(spec, "dataSourceRef") && !check::same(source, reference) {
        check::invalid(causes, path, &format!("{path}.dataSource").into(), "must match dataSourceRef");
    }
}

/// A claim without a class can get one: that of its annotation, if it has one.
fn gets_class(new: &Value, old: &Value) -> bool {
    let (annotated, class) = (&at(old, "metadata.annotations")[CLASS_ANNOTATION], "spec.storageClassName");
    !has(old, class) && (annotated.is_null() || annotated == at(new, class))
}

/// Only the size of a bound claim, and its class of attributes, may change. A volume and a class can be given once.
fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    let may_change = |spec: &Value| {
        let mut spec = spec.clone();
        if text(new, "status.phase") == "Bound" {
            remove(&mut spec, "volumeAttributesClassName");
            let requests = get_mut(&mut spec, "resources").and_then(|r| get_mut(r, "requests"));
            if let Some(requests) = requests.filter(|_| has(new, "spec.resources.requests")) {
                remove(requests, STORAGE);
            }
        }
        if is_empty(old, "spec.volumeName") {
            remove(&mut spec, "volumeName");
        }
        if gets_class(new, old) {
            remove(&mut spec, "storageClassName");
        }
        spec
    };
    if equal::differ(&INFO, "spec", &may_change(at(new, "spec")), &may_change(at(old, "spec"))) {
        let detail = "spec is immutable after creation except resources.requests and volumeAttributesClassName for \
                      bound claims";
        check::forbidden(causes, "spec", detail);
    }
    let size = |object, path| Quantity::from_value(at(object, path)).unwrap_or(Quantity::from_units(0));
    let wanted = "spec.resources.requests.storage";
    let now = size(new, wanted);
    // A growth that failed can be taken back, down to what the volume has.
    if now < size(old, wanted) && now <= size(old, "status.capacity.storage") {
        check::forbidden(causes, wanted, "field can not be less than status.capacity");
    }
    check::immutable(causes, "volumeMode", at(new, "spec.volumeMode"), at(old, "spec.volumeMode"));
    // The annotation names the class as the field does, and can only give way to it.
    let [annotated, before] = [new, old].map(|claim| &at(claim, "metadata.annotations")[CLASS_ANNOTATION]);
    if !(annotated.is_null() && gets_class(new, old)) {
        check::immutable(causes, &format!("metadata.annotations.{CLASS_ANNOTATION}"), annotated, before);
    }
    let class = "spec.volumeAttributesClassName";
    if at(new, class) != at(old, class) && is_empty(new, class) && has(old, "status.currentVolumeAttributesClassName") {
        check::forbidden(causes, class, "may not be removed when status.currentVolumeAttributesClassName is set");
    }
}

/// Only changed entries are judged: an earlier release may have stored anything.
fn check_status(new: &Value, old: &Value, causes: &mut Causes) {
    let changed = |path: &'static str| entries(new, path).filter(move |(name, value)| at(old, path)[name] != **value);
    for (name, size) in changed("status.capacity") {
        check::quantity(causes, &format!("status.capacity[{name}]"), size);
    }
    let path = "status.allocatedResourceStatuses";
    for (name, state) in changed(path) {
        check_resource(name, path, causes);
        check::one_of(causes, path, state.as_str().unwrap_or(""), &RESIZE_STATES);
    }
    let path = "status.allocatedResources";
    for (name, size) in changed(path) {
        if check_resource(name, path, causes) {
            check::quantity(causes, &format!("{path}[{name}]"), size);
        }
    }
}

/// A claim has storage, and resources of other domains than Kubernetes' own. False, with an error, for another name.
fn check_resource(name: &str, path: &str, causes: &mut Causes) -> bool {
    let known = causes.len();
    check::qualified_name(causes, path, name);
    if causes.len() == known && (!name.contains('/') || name.contains("kubernetes.io/")) {
        check::one_of(causes, path, name, &[STORAGE]);
    }
    causes.len() == known
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors, update_errors_of};

    fn claim(size: &str) -> Value {
        json!({
            "metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}},
        })
    }

    fn bound(size: &str) -> Value {
        let mut claim = claim(size);
        claim["spec"]["volumeName"] = "pv1".into();
        claim["status"] = json!({
            "phase": "Bound", "capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce", "ReadOnlyMany"],
        });
        claim
    }

    #[test]
    fn errors_of_the_specification() {
        assert_eq!(errors(&PERSISTENT_VOLUME_CLAIMS, claim("1Gi")), [""; 0]);
        assert_eq!(
            errors(&PERSISTENT_VOLUME_CLAIMS, json!({"spec": {}})),
            [
                "spec.accessModes: Required value: at least 1 access mode is required",
                "spec.resources[storage]: Required value"
            ]
        );
        assert_eq!(
            errors(&PERSISTENT_VOLUME_CLAIMS, claim("0")),
            ["spec.resources[storage]: Invalid value: \"0\": must be greater than zero"]
        );
    }

    #[test]
    fn a_bound_claim_grows_and_nothing_else() {
        let update = |new, old| update_errors(&PERSISTENT_VOLUME_CLAIMS, new, old);
        assert_eq!(update(bound("3Gi"), bound("2Gi")), [""; 0]);
        assert_eq!(update(bound("1Gi"), bound("2Gi")).len(), 1);
        assert_eq!(update(bound("3Gi"), bound("4Gi")), [""; 0], "a growth that has not happened is taken back");
        assert_eq!(update(claim("3Gi"), claim("2Gi")).len(), 1, "it has no volume yet");
        assert_eq!(update(bound("2Gi"), claim("2Gi")), [""; 0], "a volume is given to it once");
    }

    #[test]
    fn a_claim_that_was_stored_with_one_form_of_its_source_can_change() {
        let mut old = bound("2Gi");
        old["spec"]["dataSourceRef"] = json!({"kind": "PersistentVolumeClaim", "name": "other"});
        assert_eq!(update_errors_of(&PERSISTENT_VOLUME_CLAIMS, "", old.clone(), old), [""; 0]);
    }

    #[test]
    fn rows() {
        let mut object = claim("2Gi");
        default(&mut object);
        assert_eq!(
            cells(&PERSISTENT_VOLUME_CLAIMS, &object, 0),
            ["data", "Pending", "", "", "", "", "<unset>", "<unknown>", "Filesystem"]
        );
        let object = bound("2Gi");
        assert_eq!(cells(&PERSISTENT_VOLUME_CLAIMS, &object, 0)[1..5], ["Bound", "pv1", "2Gi", "RWO,ROX"]);
    }

    #[test]
    fn a_status_that_was_stored_with_a_fault_can_change() {
        let mut old = bound("2Gi");
        old["status"]["allocatedResourceStatuses"] = json!({"storage": "Odd"});
        let mut new = old.clone();
        new["status"]["phase"] = "Lost".into();
        assert_eq!(update_errors_of(&PERSISTENT_VOLUME_CLAIMS, "status", new.clone(), old), [""; 0]);
        assert_eq!(update_errors_of(&PERSISTENT_VOLUME_CLAIMS, "status", new, bound("2Gi")).len(), 1);
    }
}
