//! The table of the subresource `scale`.

use keelstone_machinery::ResourceInfo;
use keelstone_registry::{Column, Resource};

use crate::columns::{self, column};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo { group: "autoscaling", kind: "Scale", ..strategy::NAMESPACED };

static COLUMNS: &[Column] = &[
    Column { format: "", ..columns::NAME },
    column("Desired", "integer", "The number of replicas in the spec."),
    column("Available", "integer", "The number of replicas in the status."),
    columns::AGE,
];

/// Scale, autoscaling/v1. It is not stored, so only its columns are used.
pub static SCALE: &dyn Resource = &Kind::new(&INFO, COLUMNS, |scale, now| {
    let [desired, available] = ["spec.replicas", "status.replicas"].map(|path| columns::count(scale, path));
    vec![columns::name(scale), desired, available, columns::age(scale, now)]
});
