use keelstone_machinery::ResourceInfo;
use keelstone_registry::Column;

use super::claim_spec;
use crate::check;
use crate::columns;
use crate::json::{at, get_mut};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "resource.k8s.io",
    kind: "ResourceClaimTemplate",
    plural: "resourceclaimtemplates",
    singular: "resourceclaimtemplate",
    ..strategy::NAMESPACED
};

static COLUMNS: &[Column] = &[columns::NAME, columns::AGE];

/// ResourceClaimTemplate, resource.k8s.io/v1: each pod that names it gets a claim of its own.
pub static RESOURCE_CLAIM_TEMPLATES: Kind = Kind {
    fixed: &["spec"],
    default: |object| {
        if let Some(spec) = get_mut(object, "spec").and_then(|spec| get_mut(spec, "spec")) {
            claim_spec::default(spec);
        }
    },
    check: |object, causes| {
        check::template_metadata(causes, "spec.metadata", at(object, "spec.metadata"));
        claim_spec::check(at(object, "spec.spec"), "spec.spec", causes);
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| vec![columns::name(object), columns::age(object, now)])
};
