use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use super::parameters;
use crate::check;
use crate::columns::{self, column};
use crate::equal;
use crate::json::{at, default_if_absent, flag, is_empty, items, text};
use crate::kind::Kind;
use crate::strategy;
use crate::warnings;

static INFO: ResourceInfo = ResourceInfo {
    group: "storage.k8s.io",
    kind: "StorageClass",
    plural: "storageclasses",
    singular: "storageclass",
    short_names: &["sc"],
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Provisioner", "string", "Who makes the volumes of this class."),
    column("ReclaimPolicy", "string", "What happens to a volume when its claim is deleted."),
    column("VolumeBindingMode", "string", "Whether a volume is made at once, or for the node of the first pod."),
    column("AllowVolumeExpansion", "string", "Whether claims of this class can grow."),
    columns::AGE,
];

/// The annotations that mark the default StorageClass.
const DEFAULT_ANNOTATIONS: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

const FIXED: [&str; 4] = ["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"];

/// StorageClass, storage.k8s.io/v1.
pub static STORAGE_CLASSES: Kind = Kind {
    default: |object| {
        default_if_absent(object, "reclaimPolicy", "Delete");
        default_if_absent(object, "volumeBindingMode", "Immediate");
    },
    check: |object, causes| {
        parameters::check_driver(object, "provisioner", causes);
        parameters::check(object, causes);
        check::one_of(causes, "reclaimPolicy", text(object, "reclaimPolicy"), &["", "Delete", "Retain"]);
        check_topologies(object, causes);
        let mode = text(object, "volumeBindingMode");
        check::one_of(causes, "volumeBindingMode", mode, &["Immediate", "WaitForFirstConsumer"]);
    },
    check_update: |new, old, causes| {
        for path in FIXED.iter().filter(|path| equal::changed(&INFO, path, new, old)) {
            // Kubernetes shows no value here.
            check::invalid(causes, path, &Value::Null, "field is immutable");
        }
    },
    is_default,
    warn: |new, _| {
        let mut out = Vec::new();
        for (index, topology) in items(new, "allowedTopologies").iter().enumerate() {
            for (at, expression) in items(topology, "matchLabelExpressions").iter().enumerate() {
                let path = format!("allowedTopologies[{index}].matchLabelExpressions[{at}].key");
                out.extend(warnings::node_label(text(expression, "key")).map(|why| format!("{path}: {why}")));
            }
        }
        out
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![
            columns::name(object),
            columns::cell(object, "provisioner"),
            columns::cell(object, "reclaimPolicy"),
            columns::cell(object, "volumeBindingMode"),
            flag(object, "allowVolumeExpansion").into(),
            columns::age(object, now),
        ]
    })
};

/// Where volumes can be made: each term once, and in it each label and value once.
fn check_topologies(object: &Value, causes: &mut Causes) {
    let mut terms = BTreeSet::new();
    for (index, topology) in items(object, "allowedTopologies").iter().enumerate() {
        let (path, mut term) = (format!("allowedTopologies[{index}].matchLabelExpressions"), BTreeMap::new());
        for (index, expression) in items(topology, "matchLabelExpressions").iter().enumerate() {
            let (path, key) = (format!("{path}[{index}]"), text(expression, "key"));
            if is_empty(expression, "values") {
                check::required(causes, &format!("{path}.values"), "");
            }
            let mut values = BTreeSet::new();
            for (index, value) in items(expression, "values").iter().filter_map(Value::as_str).enumerate() {
                if !values.insert(value) {
                    check::duplicate(causes, &format!("{path}.values[{index}]"), value);
                }
            }
            check::qualified_name(causes, &format!("{path}.key"), key);
            if term.insert(key, values).is_some() {
                check::duplicate(causes, &format!("{path}.key"), key);
            }
        }
        // Kubernetes refuses an empty term in this way.
        if term.is_empty() || !terms.insert(term) {
            check::duplicate(causes, &path, "");
        }
    }
}

fn is_default(object: &Value) -> bool {
    let annotations = at(object, "metadata.annotations");
    DEFAULT_ANNOTATIONS.iter().any(|key| annotations.get(key).is_some_and(|value| value == "true"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors};
    use serde_json::json;

    #[test]
    fn rules() {
        assert_eq!(errors(&STORAGE_CLASSES, json!({"provisioner": "example.com/disk"})), [""; 0]);
        assert_eq!(errors(&STORAGE_CLASSES, json!({})), ["provisioner: Required value"]);
        assert_eq!(errors(&STORAGE_CLASSES, json!({"provisioner": "a", "reclaimPolicy": "Recycle"})).len(), 1);
        assert_eq!(update_errors(&STORAGE_CLASSES, json!({"provisioner": "b"}), json!({"provisioner": "a"})).len(), 1);
    }

    #[test]
    fn row() {
        let metadata = json!({"name": "fast", "annotations": {DEFAULT_ANNOTATIONS[0]: "true"}});
        let object = json!({"metadata": metadata, "provisioner": "p"});
        assert_eq!(cells(&STORAGE_CLASSES, &object, 0), ["fast", "p", "", "", "false", "<unknown>"]);
    }
}
