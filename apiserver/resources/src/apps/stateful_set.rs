use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, validation};
use keelstone_registry::Column;
use serde_json::{Value, json};

use super::{rolling_update, workload};
use crate::check;
use crate::columns::{self, column};
use crate::core::persistent_volume_claim;
use crate::json::{
    at, child, default_if_absent, default_if_zero, get_mut, has, int, is_new, items, items_mut, set, text,
};
use crate::kind::Kind;
use crate::pod_spec::defaults;
use crate::pod_spec::warnings;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "apps",
    kind: "StatefulSet",
    plural: "statefulsets",
    singular: "statefulset",
    short_names: &["sts"],
    categories: &["all"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::scale(), strategy::status("apps", "v1", "StatefulSet")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Ready", "string", "Number of the pod with ready state"),
    columns::AGE,
    columns::CONTAINERS,
    columns::IMAGES,
];

const NAMES: workload::Names = workload::Names { selector: "statefulset", template: "StatefulSet" };
const REVISION_HISTORY_LIMIT: i64 = 10;

/// StatefulSet, apps/v1.
pub static STATEFUL_SETS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    fixed: &["spec.selector", "spec.volumeClaimTemplates", "spec.serviceName", "spec.podManagementPolicy"],
    // The name is part of the host names of its pods.
    name: validation::dns1123_label,
    default,
    prepare: |_, object| set(object, "status", json!({"replicas": 0, "availableReplicas": 0})),
    check,
    check_update,
    warn: |new, old| {
        let mut out = warnings::changed(new, old, "spec.template");
        for (index, claim) in items(new, "spec.volumeClaimTemplates").iter().enumerate() {
            crate::warnings::claim(at(claim, "spec"), &format!("spec.volumeClaimTemplates[{index}]"), &mut out);
        }
        if int(new, "spec.revisionHistoryLimit").is_some_and(|limit| limit < 0) {
            let why = "a negative value retains all historical revisions; a value >= 0 is recommended";
            out.push(format!("spec.revisionHistoryLimit: {why}"));
        }
        out
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let count = |path| int(object, path).unwrap_or(0);
        let [containers, images, _] = workload::wide_cells(object);
        let ready = format!("{}/{}", count("status.readyReplicas"), count("spec.replicas"));
        vec![columns::name(object), ready.into(), columns::age(object, now), containers, images]
    })
};

fn default(object: &mut Value) {
    let Some(spec) = child(object, "spec") else { return };
    default_if_zero(spec, "podManagementPolicy", "OrderedReady");
    if let Some(strategy) = child(spec, "updateStrategy") {
        if text(strategy, "type").is_empty() {
            set(strategy, "type", "RollingUpdate");
            child(strategy, "rollingUpdate");
        }
        if text(strategy, "type") == "RollingUpdate"
            && let Some(rolling) = get_mut(strategy, "rollingUpdate").filter(|rolling| rolling.is_object())
        {
            default_if_absent(rolling, "partition", 0);
            default_if_absent(rolling, "maxUnavailable", 1);
        }
    }
    if let Some(retention) = child(spec, "persistentVolumeClaimRetentionPolicy") {
        default_if_zero(retention, "whenDeleted", "Retain");
        default_if_zero(retention, "whenScaled", "Retain");
    }
    default_if_absent(spec, "replicas", 1);
    default_if_absent(spec, "revisionHistoryLimit", REVISION_HISTORY_LIMIT);
    if let Some(template) = child(spec, "template") {
        defaults::template(template);
    }
    for claim in items_mut(spec, "volumeClaimTemplates") {
        set(claim, "apiVersion", "v1");
        set(claim, "kind", "PersistentVolumeClaim");
        persistent_volume_claim::default(claim);
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let policy = text(object, "spec.podManagementPolicy");
    if !["OrderedReady", "Parallel"].contains(&policy) {
        let detail = "must be 'OrderedReady' or 'Parallel'";
        check::invalid(causes, "spec.podManagementPolicy", &policy.into(), detail);
    }
    check_strategy(object, causes);
    for field in ["whenDeleted", "whenScaled"] {
        let path = format!("spec.persistentVolumeClaimRetentionPolicy.{field}");
        check::one_of(causes, &path, text(object, &path), &["Retain", "Delete"]);
    }
    // An update is refused for a change of the claims alone.
    for (index, claim) in items(object, "spec.volumeClaimTemplates").iter().enumerate().filter(|_| is_new(object)) {
        let path = format!("spec.volumeClaimTemplates[{index}].spec");
        persistent_volume_claim::check_spec(at(claim, "spec"), &path, causes);
    }
    for path in ["spec.replicas", "spec.minReadySeconds", "spec.ordinals.start"] {
        check::not_negative(causes, path, int(object, path));
    }
    let service = text(object, "spec.serviceName");
    if is_new(object) && !service.is_empty() {
        check::dns_label(causes, "spec.serviceName", service);
    }
    workload::check_pods(object, &template_with_claims(object), &NAMES, causes);
}

/// The template as its pods will be: each has a volume for each claim, and a host name and subdomain of its own.
fn template_with_claims(object: &Value) -> Value {
    let mut template = at(object, "spec.template").clone();
    let Some(spec) = get_mut(&mut template, "spec").and_then(Value::as_object_mut) else { return template };
    spec.remove("hostname");
    spec.remove("subdomain");
    let claims: BTreeSet<&str> =
        items(object, "spec.volumeClaimTemplates").iter().map(|claim| text(claim, "metadata.name")).collect();
    let volumes = spec.entry("volumes").or_insert_with(|| json!([]));
    if let Some(volumes) = volumes.as_array_mut() {
        volumes.retain(|volume| !claims.contains(text(volume, "name")));
        // They come first, which shifts the indexes in errors.
        volumes
            .splice(..0, claims.iter().map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}})));
    }
    template
}

fn check_strategy(object: &Value, causes: &mut Causes) {
    let path = "spec.updateStrategy.rollingUpdate";
    let rolling = at(object, path);
    match text(object, "spec.updateStrategy.type") {
        "OnDelete" => {
            if !rolling.is_null() {
                check::invalid(causes, path, rolling, "only allowed for updateStrategy 'RollingUpdate'");
            }
        }
        "RollingUpdate" => {
            check::not_negative(causes, &format!("{path}.partition"), int(rolling, "partition"));
            if has(rolling, "maxUnavailable") {
                let (path, value) = (format!("{path}.maxUnavailable"), at(rolling, "maxUnavailable"));
                rolling_update::check_number(causes, &path, value);
                if rolling_update::number(value) == 0 {
                    check::invalid(causes, &path, value, "cannot be 0");
                }
                rolling_update::check_whole(causes, &path, value);
            }
        }
        _ => {
            let detail = "must be 'RollingUpdate' or 'OnDelete'";
            check::invalid(causes, "spec.updateStrategy", at(object, "spec.updateStrategy"), detail);
        }
    }
}

fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    if check::same(at(new, "status"), at(old, "status")) {
        return;
    }
    let parts = ["readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"];
    workload::check_status(new, &parts, "status.readyReplicas", causes);
    workload::check_collisions(new, old, causes);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors};
    use keelstone_registry::Resource;

    fn database() -> Value {
        json!({
            "metadata": {"name": "db"},
            "spec": {
                "serviceName": "db", "selector": {"matchLabels": {"app": "db"}},
                "template": {
                    "metadata": {"labels": {"app": "db"}},
                    "spec": {"containers": [
                        {"name": "c", "image": "i", "volumeMounts": [{"name": "data", "mountPath": "/data"}]},
                    ]},
                },
                "volumeClaimTemplates": [{
                    "metadata": {"name": "data"},
                    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
                }],
            },
        })
    }

    #[test]
    fn a_container_may_mount_what_a_claim_template_gives() {
        assert_eq!(errors(&STATEFUL_SETS, database()), [""; 0]);
        let mut without = database();
        without["spec"]["volumeClaimTemplates"] = json!([]);
        assert_eq!(errors(&STATEFUL_SETS, without).len(), 1);
    }

    #[test]
    fn defaults() {
        let mut object = database();
        STATEFUL_SETS.default(&mut object);
        let spec = &object["spec"];
        assert_eq!(
            spec["updateStrategy"],
            json!({"type": "RollingUpdate", "rollingUpdate": {"partition": 0, "maxUnavailable": 1}})
        );
        assert_eq!(
            spec["persistentVolumeClaimRetentionPolicy"],
            json!({"whenDeleted": "Retain", "whenScaled": "Retain"})
        );
        assert_eq!(spec["volumeClaimTemplates"][0]["spec"]["volumeMode"], "Filesystem");
    }

    #[test]
    fn errors_name_the_field() {
        let changed = |change: fn(&mut Value)| {
            let mut object = database();
            change(&mut object["spec"]);
            errors(&STATEFUL_SETS, object)
        };
        assert_eq!(
            changed(|s| s["podManagementPolicy"] = "Random".into()),
            ["spec.podManagementPolicy: Invalid value: \"Random\": must be 'OrderedReady' or 'Parallel'"]
        );
        let on_delete = |s: &mut Value| s["updateStrategy"] = json!({"type": "OnDelete", "rollingUpdate": {}});
        assert_eq!(changed(on_delete).len(), 1);
        let none = |s: &mut Value| s["updateStrategy"] = json!({"rollingUpdate": {"maxUnavailable": 0}});
        assert_eq!(changed(none), ["spec.updateStrategy.rollingUpdate.maxUnavailable: Invalid value: 0: cannot be 0"]);
    }

    #[test]
    fn a_claim_template_stays() {
        let mut new = database();
        new["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = "2Gi".into();
        assert_eq!(update_errors(&STATEFUL_SETS, new, database()).len(), 1);
    }

    #[test]
    fn row() {
        let mut object = database();
        STATEFUL_SETS.default(&mut object);
        object["status"] = json!({"readyReplicas": 1});
        assert_eq!(cells(&STATEFUL_SETS, &object, 0), ["db", "1/1", "<unknown>", "c", "i"]);
    }
}
