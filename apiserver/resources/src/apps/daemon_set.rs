use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta::TEMPLATE_GENERATION};
use keelstone_registry::Column;
use serde_json::{Value, json};

use super::{rolling_update, workload};
use crate::check;
use crate::columns::{self, column, wide};
use crate::equal;
use crate::json::{at, child, default_if_absent, default_if_zero, get_mut, int, set, text};
use crate::kind::Kind;
use crate::pod_spec::defaults;
use crate::pod_spec::warnings;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "apps",
    kind: "DaemonSet",
    plural: "daemonsets",
    singular: "daemonset",
    short_names: &["ds"],
    categories: &["all"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("apps", "v1", "DaemonSet")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Desired", "integer", "Nodes that should run the pod."),
    column("Current", "integer", "Nodes that run the pod and should."),
    column("Ready", "integer", "Nodes whose pod is ready."),
    column("Up-to-date", "integer", "Nodes whose pod is made from the current template."),
    column("Available", "integer", "Nodes whose pod is ready for long enough."),
    column("Node Selector", "string", "The labels of the nodes that should run the pod."),
    columns::AGE,
    columns::CONTAINERS,
    columns::IMAGES,
    wide("Selector", "string", "Which pods the set counts as its own."),
];

const NAMES: workload::Names = workload::Names { selector: "daemonset", template: "DaemonSet" };
const REVISION_HISTORY_LIMIT: i64 = 10;
const COUNTS: [&str; 5] =
    ["desiredNumberScheduled", "currentNumberScheduled", "numberReady", "updatedNumberScheduled", "numberAvailable"];

/// DaemonSet, apps/v1.
pub static DAEMON_SETS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    fixed: &["spec.selector"],
    default,
    prepare: |_, object| {
        set(
            object,
            "status",
            json!({
                "currentNumberScheduled": 0, "numberMisscheduled": 0, "desiredNumberScheduled": 0, "numberReady": 0,
            }),
        );
        // A restored set keeps its number, which the labels of its pods have.
        set_template_generation(object, template_generation(object).max(1));
    },
    prepare_update: |_, new, old| {
        let changed = equal::changed(&INFO, "spec.template", new, old);
        set_template_generation(new, template_generation(old).saturating_add(i64::from(changed)));
    },
    check,
    check_update,
    warn: |new, old| match old {
        Some(old) if !equal::changed(&INFO, "spec.template", new, old) => Vec::new(),
        _ => warnings::changed(new, old, "spec.template"),
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let mut cells = vec![columns::name(object)];
        cells.extend(COUNTS.map(|count| columns::count(object, &format!("status.{count}"))));
        let nodes = columns::labels(object, "spec.template.spec.nodeSelector");
        cells.extend([nodes.into(), columns::age(object, now)]);
        cells.extend(workload::wide_cells(object));
        cells
    })
};

fn template_generation(object: &Value) -> i64 {
    let written = at(object, "metadata.annotations").get(TEMPLATE_GENERATION);
    written.and_then(|text| text.as_str()?.parse().ok()).unwrap_or(1)
}

fn set_template_generation(object: &mut Value, generation: i64) {
    let annotations = get_mut(object, "metadata").and_then(|metadata| child(metadata, "annotations"));
    if let Some(annotations) = annotations {
        set(annotations, TEMPLATE_GENERATION, generation.to_string());
    }
}

fn default(object: &mut Value) {
    // The annotation belongs to the client that creates the set, as if the client had sent it.
    if at(object, "metadata.annotations").get(TEMPLATE_GENERATION).is_none() {
        set_template_generation(object, 0);
    }
    let Some(spec) = child(object, "spec") else { return };
    if let Some(strategy) = child(spec, "updateStrategy") {
        default_if_zero(strategy, "type", "RollingUpdate");
        // Another type keeps this part only if it is given.
        let is_rolling = text(strategy, "type") == "RollingUpdate";
        if (is_rolling || !strategy["rollingUpdate"].is_null())
            && let Some(rolling) = child(strategy, "rollingUpdate")
        {
            default_if_absent(rolling, "maxUnavailable", i32::from(is_rolling));
            default_if_absent(rolling, "maxSurge", 0);
        }
    }
    default_if_absent(spec, "revisionHistoryLimit", REVISION_HISTORY_LIMIT);
    if let Some(template) = child(spec, "template") {
        defaults::template(template);
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let selector = workload::check_selector(object, &NAMES, causes);
    workload::check_template(at(object, "spec.template"), selector.as_ref(), &NAMES, causes);
    for path in ["spec.minReadySeconds", "spec.revisionHistoryLimit"] {
        check::not_negative(causes, path, int(object, path));
    }
    let strategy = at(object, "spec.updateStrategy");
    match text(strategy, "type") {
        "OnDelete" => {}
        "RollingUpdate" => check_rolling(at(strategy, "rollingUpdate"), causes),
        other => check::one_of(causes, "spec.updateStrategy", other, &["RollingUpdate", "OnDelete"]),
    }
}

fn check_rolling(rolling: &Value, causes: &mut Causes) {
    let path = |field: &str| format!("spec.updateStrategy.rollingUpdate.{field}");
    let (unavailable, surge) = (at(rolling, "maxUnavailable"), at(rolling, "maxSurge"));
    for (field, value) in [("maxUnavailable", unavailable), ("maxSurge", surge)] {
        rolling_update::check_number(causes, &path(field), value);
        rolling_update::check_whole(causes, &path(field), value);
    }
    match (rolling_update::number(unavailable) != 0, rolling_update::number(surge) != 0) {
        (true, true) => {
            check::invalid(causes, &path("maxSurge"), surge, "may not be set when maxUnavailable is non-zero");
        }
        (false, false) => check::required(causes, &path("maxUnavailable"), "cannot be 0 when maxSurge is 0"),
        _ => {}
    }
}

fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    if check::same(at(new, "status"), at(old, "status")) {
        return;
    }
    workload::check_collisions(new, old, causes);
    for count in
        COUNTS.iter().chain(&["numberMisscheduled", "numberUnavailable", "observedGeneration", "collisionCount"])
    {
        let path = format!("status.{count}");
        check::not_negative(causes, &path, int(new, &path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, context, errors};
    use keelstone_registry::Resource;

    fn agent() -> Value {
        json!({
            "metadata": {"name": "agent"},
            "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": {
                "metadata": {"labels": {"a": "b"}},
                "spec": {"containers": [{"name": "c", "image": "i"}], "nodeSelector": {"disk": "ssd"}},
            }},
        })
    }

    #[test]
    fn one_of_the_two_bounds_is_zero() {
        let rolling = |unavailable: Value, surge: Value| {
            let mut object = agent();
            object["spec"]["updateStrategy"] =
                json!({"rollingUpdate": {"maxUnavailable": unavailable, "maxSurge": surge}});
            errors(&DAEMON_SETS, object)
        };
        assert!(rolling(json!(1), json!(0)).is_empty() && rolling(json!(0), json!("10%")).is_empty());
        let path = "spec.updateStrategy.rollingUpdate";
        assert_eq!(
            rolling(json!(1), json!(1)),
            [format!("{path}.maxSurge: Invalid value: 1: may not be set when maxUnavailable is non-zero")]
        );
        assert_eq!(
            rolling(json!(0), json!(0)),
            [format!("{path}.maxUnavailable: Required value: cannot be 0 when maxSurge is 0")]
        );
    }

    #[test]
    fn changes_of_the_template_are_counted() {
        let mut old = agent();
        DAEMON_SETS.prepare_for_create(&context(""), &mut old);
        let count = |object: &Value| object["metadata"]["annotations"][TEMPLATE_GENERATION].clone();
        assert_eq!(count(&old), "1");
        let mut new = agent();
        DAEMON_SETS.prepare_for_update(&context(""), &mut new, &old);
        assert_eq!(count(&new), "1", "a client that leaves it out does not reset it");
        new["spec"]["template"]["spec"]["containers"][0]["image"] = "j".into();
        DAEMON_SETS.prepare_for_update(&context(""), &mut new, &old);
        assert_eq!(count(&new), "2");
    }

    #[test]
    fn row() {
        let mut object = agent();
        object["status"] = json!({"desiredNumberScheduled": 3, "currentNumberScheduled": 2, "numberReady": 1});
        assert_eq!(
            cells(&DAEMON_SETS, &object, 0),
            ["agent", "3", "2", "1", "0", "0", "disk=ssd", "<unknown>", "c", "i", "a=b"]
        );
    }
}
