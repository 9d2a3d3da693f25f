use keelstone_machinery::ResourceInfo;
use keelstone_registry::Column;

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, entries, has, text};
use crate::kind::Kind;
use crate::strategy;
use crate::warnings;

static INFO: ResourceInfo = ResourceInfo {
    group: "storage.k8s.io",
    kind: "CSIStorageCapacity",
    plural: "csistoragecapacities",
    singular: "csistoragecapacity",
    ..strategy::NAMESPACED
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("StorageClassName", "string", "The class whose volumes this capacity is for."),
    column("Capacity", "string", "The storage that is left."),
];

/// CSIStorageCapacity, storage.k8s.io/v1.
pub static CSI_STORAGE_CAPACITIES: Kind = Kind {
    fixed: &["nodeTopology", "storageClassName"],
    unconditional_update: false,
    check: |object, causes| {
        check::label_selector(causes, "nodeTopology", at(object, "nodeTopology"));
        check::dns_subdomain(causes, "storageClassName", text(object, "storageClassName"));
        if has(object, "capacity") {
            check::quantity(causes, "capacity", at(object, "capacity"));
        }
    },
    warn: |new, _| {
        let mut out = Vec::new();
        warnings::node_selector_term(at(new, "nodeTopology"), false, "nodeTopology", &mut out);
        for (label, _) in entries(new, "nodeTopology.matchLabels") {
            out.extend(warnings::node_label(label).map(|why| format!("nodeTopology.matchLabels.{label}: {why}")));
        }
        out
    },
    ..Kind::new(&INFO, COLUMNS, |object, _| {
        vec![columns::name(object), columns::cell(object, "storageClassName"), columns::or_unset(object, "capacity")]
    })
};
