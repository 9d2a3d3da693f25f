use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, selector::LabelSelector};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::apps::workload;
use crate::check;
use crate::columns::{self, column, wide};
use crate::json::{at, child, default_if_absent, get_mut, has, int, is_empty, set, text};
use crate::kind::Kind;
use crate::pod_spec::warnings;
use crate::pod_spec::{defaults, validate};
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    kind: "ReplicationController",
    plural: "replicationcontrollers",
    singular: "replicationcontroller",
    short_names: &["rc"],
    categories: &["all"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::scale(), strategy::status("", "v1", "ReplicationController")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Desired", "integer", "Replicas wanted."),
    column("Current", "integer", "Replicas that exist."),
    column("Ready", "integer", "Replicas that are ready."),
    columns::AGE,
    columns::CONTAINERS,
    columns::IMAGES,
    wide("Selector", "string", "Which pods the controller counts as its own."),
];

/// ReplicationController, v1: the older form of a ReplicaSet, whose selector is a plain map of labels.
pub static REPLICATION_CONTROLLERS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    orphans_dependents: true,
    default,
    prepare: |_, object| set(object, "status", json!({"replicas": 0})),
    check,
    check_update: |new, old, causes| {
        if !check::same(at(new, "status"), at(old, "status")) {
            let parts = ["fullyLabeledReplicas", "readyReplicas", "availableReplicas"];
            workload::check_status(new, &parts, "readyReplicas", causes);
        }
    },
    fields: &["status.replicas"],
    warn: |new, old| match old {
        // At an update, Kubernetes checks the template that is replaced.
        Some(old) => warnings::changed(old, Some(new), "spec.template"),
        None => warnings::workload(new, None, "spec.template"),
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let [containers, images, _] = workload::wide_cells(object);
        vec![
            columns::name(object),
            columns::count(object, "spec.replicas"),
            columns::count(object, "status.replicas"),
            columns::count(object, "status.readyReplicas"),
            columns::age(object, now),
            containers,
            images,
            columns::labels(object, "spec.selector").into(),
        ]
    })
};

fn default(object: &mut Value) {
    let labels = at(object, "spec.template.metadata.labels").clone();
    if let Some(spec) = child(object, "spec") {
        default_if_absent(spec, "replicas", 1);
        if !labels.is_null() && is_empty(spec, "selector") {
            set(spec, "selector", labels.clone());
        }
        if let Some(template) = get_mut(spec, "template").filter(|t| t.is_object()) {
            defaults::template(template);
        }
    }
    if !labels.is_null()
        && is_empty(object, "metadata.labels")
        && let Some(metadata) = child(object, "metadata")
    {
        set(metadata, "labels", labels);
    }
}

fn check(object: &Value, causes: &mut Causes) {
    for path in ["spec.minReadySeconds", "spec.replicas"] {
        check::not_negative(causes, path, int(object, path));
    }
    if is_empty(object, "spec.selector") {
        check::required(causes, "spec.selector", "");
    }
    let template = at(object, "spec.template");
    if template.is_null() {
        return check::required(causes, "spec.template", "");
    }
    if !LabelSelector::from_map(at(object, "spec.selector")).matches_object(template) {
        let detail = "`selector` does not match template `labels`";
        check::invalid(causes, "spec.template.metadata.labels", at(template, "metadata.labels"), detail);
    }
    validate::template(template, "spec.template", causes);
    check::one_of(causes, "spec.template.spec.restartPolicy", text(template, "spec.restartPolicy"), &["Always"]);
    if has(template, "spec.activeDeadlineSeconds") {
        let detail = "activeDeadlineSeconds in ReplicationController is not Supported";
        check::forbidden(causes, "spec.template.spec.activeDeadlineSeconds", detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use keelstone_registry::Resource;

    fn controller() -> Value {
        json!({"metadata": {"name": "web"}, "spec": {"template": {
            "metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]},
        }}})
    }

    #[test]
    fn selector_and_labels_follow_the_template() {
        let mut object = controller();
        REPLICATION_CONTROLLERS.default(&mut object);
        assert_eq!(object["spec"]["selector"], json!({"app": "web"}));
        assert_eq!(object["metadata"]["labels"], json!({"app": "web"}));
        assert_eq!(errors(&REPLICATION_CONTROLLERS, object.clone()), [""; 0]);
        assert_eq!(
            cells(&REPLICATION_CONTROLLERS, &object, 0),
            ["web", "1", "0", "0", "<unknown>", "c", "i", "app=web"]
        );
        object["spec"]["selector"] = json!({"app": "other"});
        assert_eq!(errors(&REPLICATION_CONTROLLERS, object).len(), 1);
    }
}
