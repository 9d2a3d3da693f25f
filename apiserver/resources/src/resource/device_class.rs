use keelstone_machinery::{ResourceInfo, field::Causes, validation};
use keelstone_registry::Column;
use serde_json::Value;

use super::claim_spec;
use crate::check;
use crate::columns;
use crate::json::{at, has, items, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "resource.k8s.io",
    kind: "DeviceClass",
    plural: "deviceclasses",
    singular: "deviceclass",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[columns::NAME, columns::AGE];

/// DeviceClass, resource.k8s.io/v1.
pub static DEVICE_CLASSES: Kind = Kind {
    revised: Some("spec"),
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| vec![columns::name(object), columns::age(object, now)])
};

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    claim_spec::check_selectors(spec, "spec", causes);
    if claim_spec::fits(items(spec, "config"), claim_spec::CONFIGS_MAX, "spec.config", causes) {
        for (index, config) in items(spec, "config").iter().enumerate() {
            claim_spec::check_config(config, &format!("spec.config[{index}]"), causes);
        }
    }
    let (path, name) = ("spec.extendedResourceName", text(spec, "extendedResourceName"));
    if has(spec, "extendedResourceName") && !is_extended_resource(name) {
        check::invalid(causes, path, &name.into(), "must be a valid extended resource name");
    }
}

/// A resource that Kubernetes itself does not know: `example.com/gpu`.
fn is_extended_resource(name: &str) -> bool {
    let is_own = name.split_once('/').is_none_or(|(domain, _)| domain.ends_with("kubernetes.io"));
    !is_own && !name.starts_with("requests.") && validation::qualified_name(&format!("requests.{name}")).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::errors;
    use serde_json::json;

    #[test]
    fn a_class_can_stand_for_an_extended_resource() {
        let with = |name: &str| errors(&DEVICE_CLASSES, json!({"spec": {"extendedResourceName": name}})).len();
        assert_eq!((with("example.com/gpu"), with("cpu"), with("kubernetes.io/x"), with("requests.a/b")), (0, 1, 1, 1));
        assert_eq!(errors(&DEVICE_CLASSES, json!({"spec": {"config": [{}]}})).len(), 1);
    }
}
