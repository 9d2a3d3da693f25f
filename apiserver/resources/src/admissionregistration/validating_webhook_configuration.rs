use keelstone_machinery::ResourceInfo;

use super::{GROUP, mutating_webhook_configuration::COLUMNS, webhook};
use crate::columns;
use crate::json::items;
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "ValidatingWebhookConfiguration",
    plural: "validatingwebhookconfigurations",
    singular: "validatingwebhookconfiguration",
    categories: &["api-extensions"],
    ..strategy::CLUSTER_WIDE
};

/// ValidatingWebhookConfiguration, admissionregistration.k8s.io/v1.
pub static VALIDATING_WEBHOOK_CONFIGURATIONS: Kind = Kind {
    revised: Some("webhooks"),
    unconditional_update: false,
    default: webhook::default,
    check: webhook::check,
    warn: |new, _| webhook::warnings(new),
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::cell(object, "metadata.name"), items(object, "webhooks").len().into(), columns::age(object, now)]
    })
};
