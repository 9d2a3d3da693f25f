//! NodeMetrics and PodMetrics in the OpenAPI documents.

use keelstone_machinery::ResourceInfo;
use serde_json::{Value, json};

use super::{NODE_METRICS, POD_METRICS};

/// The definition of a kind of `metrics.k8s.io`; `None` for any other.
pub fn definition(info: &ResourceInfo, is_v2: bool) -> Option<Value> {
    if info.group != NODE_METRICS.group {
        return None;
    }
    let usage = json!({
        "description": "Quantities of cpu and memory; memory is the working set.",
        "type": "object", "additionalProperties": {"type": "string"},
    });
    let (what, field, schema) = if info.kind == POD_METRICS.kind {
        let name = json!({"description": "The container's name in the pod.", "type": "string"});
        let container =
            json!({"type": "object", "required": ["name", "usage"], "properties": {"name": name, "usage": usage}});
        (
            "pod",
            "containers",
            json!({"description": "The usage of each container.", "type": "array", "items": container}),
        )
    } else {
        ("node", "usage", usage)
    };
    let section = if is_v2 { "definitions" } else { "components/schemas" };
    Some(json!({
        "description": format!("The resource usage of a {what}."),
        "type": "object", "required": ["timestamp", "window", field],
        "properties": {
            "apiVersion": {"description": "The group and version of this schema.", "type": "string"},
            "kind": {"description": "The kind of this object.", "type": "string"},
            "metadata": {"$ref": format!("#/{section}/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")},
            "timestamp": {"description": "When the usage was measured.", "type": "string", "format": "date-time"},
            "window": {"description": "The time before that over which cpu is averaged.", "type": "string"},
            field: schema,
        },
    }))
}
