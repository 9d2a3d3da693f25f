use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, entries, has, is_empty, items, text};
use crate::kind::Kind;
use crate::pod_spec::validate;
use crate::strategy;
use crate::warnings;

static INFO: ResourceInfo = ResourceInfo {
    group: "node.k8s.io",
    kind: "RuntimeClass",
    plural: "runtimeclasses",
    singular: "runtimeclass",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Handler", "string", "The configuration of the container runtime that runs pods of this class."),
    columns::AGE,
];

/// RuntimeClass, node.k8s.io/v1.
pub static RUNTIME_CLASSES: Kind = Kind {
    fixed: &["handler"],
    create_on_update: true,
    unconditional_update: false,
    check,
    warn: |new, _| {
        let labels = entries(new, "scheduling.nodeSelector");
        let old = labels.filter_map(|(label, _)| warnings::node_label(label));
        old.map(|why| format!("scheduling.nodeSelector: {why}")).collect()
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::name(object), columns::cell(object, "handler"), columns::age(object, now)]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    match text(object, "handler") {
        "" => check::required(causes, "handler", ""),
        handler => check::dns_label(causes, "handler", handler),
    }
    if has(object, "overhead") {
        let limits = json!({"limits": at(object, "overhead.podFixed")});
        validate::container_resources(&limits, "overhead", causes);
    }
    if !is_empty(object, "scheduling.nodeSelector") {
        check::labels(causes, "scheduling.nodeSelector", object, "scheduling.nodeSelector");
    }
    let mut seen = BTreeSet::new();
    for (index, toleration) in items(object, "scheduling.tolerations").iter().enumerate() {
        let path = format!("scheduling.tolerations[{index}]");
        validate::toleration(toleration, &path, causes);
        if !seen.insert(["key", "operator", "value", "effect"].map(|field| text(toleration, field))) {
            check::duplicate(causes, &path, &toleration.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{errors, update_errors};

    #[test]
    fn the_handler_is_a_label_that_stays() {
        assert_eq!(errors(&RUNTIME_CLASSES, json!({"handler": "runsc"})), [""; 0]);
        assert_eq!(errors(&RUNTIME_CLASSES, json!({})), ["handler: Required value"]);
        assert_eq!(errors(&RUNTIME_CLASSES, json!({"handler": "Run/SC"})).len(), 1);
        assert_eq!(update_errors(&RUNTIME_CLASSES, json!({"handler": "b"}), json!({"handler": "a"})).len(), 1);
    }
}
