use keelstone_machinery::{ResourceInfo, field::Causes, validation};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, default_if_absent, get_mut, has, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "networking.k8s.io",
    kind: "IngressClass",
    plural: "ingressclasses",
    singular: "ingressclass",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Controller", "string", "Controller that is responsible for handling this class"),
    column("Parameters", "string", "A reference to a resource with additional parameters"),
    columns::AGE,
];

const CONTROLLER_BYTES_MAX: usize = 250;
const DEFAULT_ANNOTATION: &str = "ingressclass.kubernetes.io/is-default-class";

/// IngressClass, networking.k8s.io/v1.
pub static INGRESS_CLASSES: Kind = Kind {
    revised: Some("spec"),
    fixed: &["spec.controller"],
    default: |object| {
        let parameters = get_mut(object, "spec").and_then(|spec| get_mut(spec, "parameters"));
        if let Some(parameters) = parameters.filter(|parameters| parameters.is_object()) {
            default_if_absent(parameters, "scope", "Cluster");
        }
    },
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let name = text(object, "metadata.name");
        let is_default =
            at(object, "metadata.annotations").get(DEFAULT_ANNOTATION).is_some_and(|value| value == "true");
        vec![
            if is_default { format!("{name} (default)").into() } else { name.into() },
            columns::cell(object, "spec.controller"),
            parameters(at(object, "spec.parameters")).into(),
            columns::age(object, now),
        ]
    })
};

fn parameters(reference: &Value) -> String {
    let (kind, name) = (text(reference, "kind"), text(reference, "name"));
    match at(reference, "apiGroup") {
        _ if reference.is_null() => columns::NONE.into(),
        Value::String(group) => format!("{kind}.{group}/{name}"),
        _ => format!("{kind}/{name}"),
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let (controller, path) = (text(object, "spec.controller"), "spec.controller");
    if controller.len() > CONTROLLER_BYTES_MAX {
        check::too_long(causes, path, CONTROLLER_BYTES_MAX);
    }
    check::domain_prefixed_path(causes, path, controller);
    let (reference, path) = (at(object, "spec.parameters"), "spec.parameters");
    if reference.is_null() {
        return;
    }
    if has(reference, "apiGroup") {
        check::dns_subdomain(causes, &format!("{path}.apiGroup"), text(reference, "apiGroup"));
    }
    for field in ["kind", "name"] {
        let path = format!("{path}.{field}");
        match text(reference, field) {
            "" => check::required(causes, &path, ""),
            value => {
                for message in validation::path_segment_name(value) {
                    check::invalid(causes, &path, &value.into(), &message);
                }
            }
        }
    }
    let (scope, namespace) = (text(reference, "scope"), format!("{path}.namespace"));
    check::one_of(causes, &format!("{path}.scope"), scope, &["Cluster", "Namespace"]);
    match (scope, !has(reference, "namespace")) {
        ("Namespace", true) => check::required(causes, &namespace, "`parameters.scope` is set to 'Namespace'"),
        ("Namespace", false) => check::dns_label(causes, &namespace, text(reference, "namespace")),
        ("Cluster", false) => check::forbidden(causes, &namespace, "`parameters.scope` is set to 'Cluster'"),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    #[test]
    fn rules() {
        let class = |spec: Value| errors(&INGRESS_CLASSES, json!({"spec": spec}));
        assert_eq!(class(json!({"controller": "example.com/ingress"})), [""; 0]);
        assert_eq!(class(json!({"controller": "ingress"})).len(), 1);
        let parameters = |more: Value| {
            let mut reference = json!({"kind": "K", "name": "n"});
            reference.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            class(json!({"controller": "example.com/ingress", "parameters": reference}))
        };
        assert_eq!(parameters(json!({})), [""; 0]);
        assert_eq!(parameters(json!({"scope": "Namespace"})).len(), 1);
        assert_eq!(parameters(json!({"namespace": "n"})).len(), 1);
    }

    #[test]
    fn row() {
        let metadata = json!({"name": "a", "annotations": {DEFAULT_ANNOTATION: "true"}});
        let spec = json!({"controller": "e/c", "parameters": {"apiGroup": "g", "kind": "K", "name": "n"}});
        assert_eq!(
            cells(&INGRESS_CLASSES, &json!({"metadata": metadata, "spec": spec}), 0),
            ["a (default)", "e/c", "K.g/n", "<unknown>"]
        );
    }
}
