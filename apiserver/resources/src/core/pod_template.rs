use keelstone_machinery::ResourceInfo;
use keelstone_registry::Column;

use crate::columns::{self, column};
use crate::json::{at, child};
use crate::kind::Kind;
use crate::pod_spec::warnings;
use crate::pod_spec::{defaults, validate};
use crate::strategy;

static INFO: ResourceInfo =
    ResourceInfo { kind: "PodTemplate", plural: "podtemplates", singular: "podtemplate", ..strategy::NAMESPACED };

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Containers", "string", "Names of each container in the template."),
    column("Images", "string", "Images referenced by each container in the template."),
    column("Pod Labels", "string", "The labels for the pod template."),
];

/// PodTemplate, v1.
pub static POD_TEMPLATES: Kind = Kind {
    revised: Some("template"),
    default: |object| {
        if let Some(template) = child(object, "template") {
            defaults::template(template);
        }
    },
    check: |object, causes| validate::template(at(object, "template"), "template", causes),
    warn: |new, old| warnings::changed(new, old, "template"),
    ..Kind::new(&INFO, COLUMNS, |object, _| {
        let (names, images) = columns::containers(object, "template.spec.containers");
        vec![
            columns::name(object),
            names.into(),
            images.into(),
            columns::labels(object, "template.metadata.labels").into(),
        ]
    })
};
