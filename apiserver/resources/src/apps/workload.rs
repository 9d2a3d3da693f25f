//! The parts that workloads share: a selector, a pod template, and their rows' cells.

use keelstone_machinery::field::Causes;
use keelstone_machinery::selector::LabelSelector;
use serde_json::Value;

use crate::check;
use crate::columns;
use crate::json::{at, has, int, is_empty, text};
use crate::pod_spec::validate;

/// How Kubernetes' texts name a kind of workload.
pub struct Names {
    /// In the error of an empty selector.
    pub selector: &'static str,
    /// In the error of a deadline.
    pub template: &'static str,
}

/// Rules of replicas, selector and template of Deployments and ReplicaSets.
pub fn check_spec(object: &Value, causes: &mut Causes) {
    for field in ["replicas", "minReadySeconds"] {
        check::not_negative(causes, &format!("spec.{field}"), int(object, &format!("spec.{field}")));
    }
    check_pods(object, at(object, "spec.template"), &Names { selector: "deployment", template: "ReplicaSet" }, causes);
}

/// Rules of the selector, and of `template`, whose pods it must select and restart for ever.
pub fn check_pods(object: &Value, template: &Value, names: &Names, causes: &mut Causes) {
    match check_selector(object, names, causes) {
        Some(parsed) => check_template(template, Some(&parsed), names, causes),
        None => check::invalid(causes, "spec.selector", at(object, "spec.selector"), "invalid label selector"),
    }
}

/// Rules of the selector; `None` if it cannot be read.
pub fn check_selector(object: &Value, names: &Names, causes: &mut Causes) -> Option<LabelSelector> {
    let selector = at(object, "spec.selector");
    if !has(object, "spec.selector") {
        check::required(causes, "spec.selector", "");
    } else {
        check::label_selector(causes, "spec.selector", selector);
        if is_empty(selector, "matchLabels") && is_empty(selector, "matchExpressions") {
            let detail = format!("empty selector is invalid for {}", names.selector);
            check::invalid(causes, "spec.selector", selector, &detail);
        }
    }
    LabelSelector::from_value(selector).ok()
}

/// Rules of a template, whose pods the selector must select.
pub fn check_template(template: &Value, selector: Option<&LabelSelector>, names: &Names, causes: &mut Causes) {
    if selector.is_some_and(|selector| !selector.is_everything() && !selector.matches_object(template)) {
        let detail = "`selector` does not match template `labels`";
        check::invalid(causes, "spec.template.metadata.labels", at(template, "metadata.labels"), detail);
    }
    validate::template(template, "spec.template", causes);
    let restart_policy = text(template, "spec.restartPolicy");
    check::one_of(causes, "spec.template.spec.restartPolicy", restart_policy, &["Always"]);
    if has(template, "spec.activeDeadlineSeconds") {
        let detail = format!("activeDeadlineSeconds in {} is not Supported", names.template);
        check::forbidden(causes, "spec.template.spec.activeDeadlineSeconds", &detail);
    }
}

/// Rules of the counts in a status: none negative, the parts no more than the whole. `ready` is what errors call the count of
/// ready replicas.
pub fn check_status(object: &Value, parts: &[&str], ready: &str, causes: &mut Causes) {
    let count = |name: &str| int(at(object, "status"), name).unwrap_or(0);
    let others = ["replicas", "observedGeneration", "unavailableReplicas", "terminatingReplicas", "collisionCount"];
    for name in others.iter().chain(parts) {
        check::not_negative(causes, &format!("status.{name}"), Some(count(name)));
    }
    let mut at_most = |part: &str, whole: &str, shown: &str| {
        if count(part) > count(whole) {
            let detail = format!("cannot be greater than {shown}");
            check::invalid(causes, &format!("status.{part}"), &count(part).into(), &detail);
        }
    };
    parts.iter().for_each(|part| at_most(part, "replicas", "status.replicas"));
    at_most("availableReplicas", "readyReplicas", ready);
}

/// The number of collisions goes into the names of revisions, which must not come back.
pub fn check_collisions(new: &Value, old: &Value, causes: &mut Causes) {
    let path = "status.collisionCount";
    if int(new, path) < int(old, path) {
        check::invalid(causes, path, &int(new, path).unwrap_or(0).into(), "cannot be decremented");
    }
}

/// The cells that `-o wide` adds: containers, images, selector.
pub fn wide_cells(object: &Value) -> [Value; 3] {
    let (names, images) = columns::containers(object, "spec.template.spec.containers");
    [names.into(), images.into(), columns::selector(at(object, "spec.selector")).into()]
}
