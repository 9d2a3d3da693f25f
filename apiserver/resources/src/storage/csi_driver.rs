use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, field::Causes, meta};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::check;
use crate::columns::{self, column};
use crate::equal;
use crate::json::{at, child, default_if_absent, flag, has, int, is_empty, items, set, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "storage.k8s.io",
    kind: "CSIDriver",
    plural: "csidrivers",
    singular: "csidriver",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("AttachRequired", "boolean", "Whether volumes are attached to a node before they are mounted."),
    column("PodInfoOnMount", "boolean", "Whether the driver is told which pod a volume is mounted for."),
    column("StorageCapacity", "boolean", "Whether the scheduler looks at the storage that is left."),
    column("TokenRequests", "string", "The audiences of the tokens that the driver gets."),
    column("RequiresRepublish", "boolean", "Whether volumes are published again from time to time."),
    column("Modes", "string", "The life cycles of the driver's volumes."),
    columns::AGE,
];

const TOKEN_S_MIN: i64 = 600;
const TOKEN_S_MAX: i64 = 1 << 32;
const UPDATE_PERIOD_S_MIN: i64 = 10;

/// CSIDriver, storage.k8s.io/v1.
pub static CSI_DRIVERS: Kind = Kind {
    unconditional_update: false,
    default: |object| {
        let Some(spec) = child(object, "spec") else { return };
        default_if_absent(spec, "attachRequired", true);
        for field in
            ["podInfoOnMount", "storageCapacity", "requiresRepublish", "seLinuxMount", "preventPodSchedulingIfMissing"]
        {
            default_if_absent(spec, field, false);
        }
        default_if_absent(spec, "fsGroupPolicy", "ReadWriteOnceWithFSType");
        if is_empty(spec, "volumeLifecycleModes") {
            set(spec, "volumeLifecycleModes", json!(["Persistent"]));
        }
    },
    // A new driver has no generation, and yet its changes are counted.
    prepare_update: |_, new, old| {
        if equal::changed(&INFO, "spec", new, old) {
            meta::set_generation(new, meta::generation(old).saturating_add(1));
        }
    },
    check,
    check_update: |new, old, causes| {
        // Kubernetes' own name of the path, which clients may know.
        check::immutable(
            causes,
            "spec.attachedRequired",
            at(new, "spec.attachRequired"),
            at(old, "spec.attachRequired"),
        );
        let modes = "spec.volumeLifecycleModes";
        check::immutable(causes, modes, at(new, modes), at(old, modes));
    },
    warn: |new, old| {
        let is_changed = old.is_none_or(|old| equal::changed(&INFO, "spec.tokenRequests", new, old));
        let is_exposed = !is_empty(new, "spec.tokenRequests") && !has(new, "spec.serviceAccountTokenInSecrets");
        let why = "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent \
                   possible logging of tokens in volume attributes";
        (is_changed && is_exposed).then(|| why.to_owned()).into_iter().collect()
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let tokens = items(object, "spec.tokenRequests").iter().map(|request| text(request, "audience"));
        let modes = items(object, "spec.volumeLifecycleModes").iter().filter_map(Value::as_str);
        vec![
            columns::name(object),
            at(object, "spec.attachRequired").as_bool().unwrap_or(true).into(),
            flag(object, "spec.podInfoOnMount").into(),
            flag(object, "spec.storageCapacity").into(),
            match is_empty(object, "spec.tokenRequests") {
                true => "<unset>".into(),
                false => tokens.collect::<Vec<_>>().join(",").into(),
            },
            flag(object, "spec.requiresRepublish").into(),
            columns::or_none(&modes.collect::<Vec<_>>().join(",")),
            columns::age(object, now),
        ]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    let groups = ["File", "None", "ReadWriteOnceWithFSType"];
    check::one_of(causes, "spec.fsGroupPolicy", text(spec, "fsGroupPolicy"), &groups);
    for mode in items(spec, "volumeLifecycleModes") {
        let mode = mode.as_str().unwrap_or("");
        check::one_of(causes, "spec.volumeLifecycleModes", mode, &["Ephemeral", "Persistent"]);
    }
    if has(spec, "serviceAccountTokenInSecrets") && is_empty(spec, "tokenRequests") {
        let (path, detail) = (
            "spec.serviceAccountTokenInSecrets",
            "serviceAccountTokenInSecrets is set but no tokenRequests are specified",
        );
        check::invalid(causes, path, at(object, path), detail);
    }
    let mut audiences = BTreeSet::new();
    for (index, request) in items(spec, "tokenRequests").iter().enumerate() {
        let path = format!("spec.tokenRequests[{index}]");
        if !audiences.insert(text(request, "audience")) {
            check::duplicate(causes, &format!("{path}.audience"), text(request, "audience"));
            continue;
        }
        let Some(seconds) = int(request, "expirationSeconds") else { continue };
        let path = format!("{path}.expirationSeconds");
        if seconds < TOKEN_S_MIN {
            check::invalid(causes, &path, &seconds.into(), "may not specify a duration less than 10 minutes");
        } else if seconds > TOKEN_S_MAX {
            check::invalid(causes, &path, &seconds.into(), "may not specify a duration larger than 2^32 seconds");
        }
    }
    let period = "spec.nodeAllocatableUpdatePeriodSeconds";
    if let Some(seconds) = int(object, period).filter(|seconds| *seconds < UPDATE_PERIOD_S_MIN) {
        check::invalid(causes, period, &seconds.into(), "must be greater than or equal to 10 seconds");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};

    #[test]
    fn rules_and_row() {
        let driver = |spec: Value| json!({"metadata": {"name": "d"}, "spec": spec});
        assert_eq!(errors(&CSI_DRIVERS, driver(json!({}))), [""; 0]);
        assert_eq!(errors(&CSI_DRIVERS, driver(json!({"tokenRequests": [{"expirationSeconds": 599}]}))).len(), 1);
        assert_eq!(errors(&CSI_DRIVERS, driver(json!({"tokenRequests": [{"expirationSeconds": 600}]}))), [""; 0]);
        assert_eq!(
            cells(&CSI_DRIVERS, &driver(json!({"volumeLifecycleModes": ["Ephemeral"]})), 0),
            ["d", "true", "false", "false", "<unset>", "false", "Ephemeral", "<unknown>"]
        );
    }
}
