use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, int, is_new, items, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "apps",
    kind: "ControllerRevision",
    plural: "controllerrevisions",
    singular: "controllerrevision",
    ..strategy::NAMESPACED
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Controller", "string", "Controller of the object"),
    column("Revision", "string", "The place of this state in the history of its controller."),
    columns::AGE,
];

/// ControllerRevision, apps/v1: a state that a StatefulSet or DaemonSet had.
pub static CONTROLLER_REVISIONS: Kind = Kind {
    fixed: &["data"],
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::name(object), controller(object), columns::count(object, "revision"), columns::age(object, now)]
    })
};

/// `kind.group/name` of the controller that owns the object.
fn controller(object: &Value) -> Value {
    let owners = items(object, "metadata.ownerReferences");
    let Some(owner) = owners.iter().find(|owner| at(owner, "controller") == true) else { return columns::NONE.into() };
    let kind = text(owner, "kind").to_lowercase();
    match text(owner, "apiVersion").split_once('/') {
        Some((group, _)) => format!("{kind}.{group}/{}", text(owner, "name")).into(),
        None => format!("{kind}/{}", text(owner, "name")).into(),
    }
}

fn check(object: &Value, causes: &mut Causes) {
    check::not_negative(causes, "revision", int(object, "revision"));
    match at(object, "data") {
        Value::Object(_) => {}
        // An update is refused for the change alone.
        _ if !is_new(object) => {}
        Value::Null => check::required(causes, "data", "data is mandatory"),
        _ => check::required(causes, "data", "data must be a valid JSON object"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors, update_errors};
    use serde_json::json;

    #[test]
    fn data_is_an_object_that_stays() {
        let revision = |data: Value| json!({"revision": 1, "data": data});
        assert!(errors(&CONTROLLER_REVISIONS, revision(json!({"a": 1}))).is_empty());
        assert_eq!(errors(&CONTROLLER_REVISIONS, revision(json!(null))), ["data: Required value: data is mandatory"]);
        assert_eq!(errors(&CONTROLLER_REVISIONS, revision(json!([]))).len(), 1);
        assert_eq!(
            update_errors(&CONTROLLER_REVISIONS, revision(json!({"a": 2})), revision(json!({"a": 1}))),
            ["data: Invalid value: {\"a\":2}: field is immutable"]
        );
    }

    #[test]
    fn row() {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "controller": true});
        let object = json!({"metadata": {"name": "db-1", "ownerReferences": [owner]}, "revision": 3});
        assert_eq!(cells(&CONTROLLER_REVISIONS, &object, 0), ["db-1", "statefulset.apps/db", "3", "<unknown>"]);
    }
}
