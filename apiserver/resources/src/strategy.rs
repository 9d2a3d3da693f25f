//! Pieces of ResourceInfo and of the strategies that kinds share.

use keelstone_machinery::{ResourceInfo, SubresourceInfo};
use keelstone_registry::WriteContext;
use serde_json::Value;

use crate::json::copy;

pub const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];
pub const READ_WRITE: &[&str] = &["get", "patch", "update"];

/// The `status` subresource of a kind: its bodies are of the kind itself.
pub const fn status(group: &'static str, version: &'static str, kind: &'static str) -> SubresourceInfo {
    SubresourceInfo { name: "status", group, version, kind, verbs: READ_WRITE }
}

/// The `scale` subresource.
pub const fn scale() -> SubresourceInfo {
    SubresourceInfo { name: "scale", group: "autoscaling", version: "v1", kind: "Scale", verbs: READ_WRITE }
}

/// A subresource that only takes POST.
pub const fn action(
    name: &'static str,
    group: &'static str,
    version: &'static str,
    kind: &'static str,
) -> SubresourceInfo {
    SubresourceInfo { name, group, version, kind, verbs: &["create"] }
}

/// A subresource that joins the client with a pod's processes. Browsers can ask for that by GET alone.
pub const fn streams(name: &'static str, kind: &'static str) -> SubresourceInfo {
    SubresourceInfo { name, group: "", version: "v1", kind, verbs: &["create", "get"] }
}

/// The subresource `proxy`, through which any request is passed on.
pub const fn proxy(kind: &'static str) -> SubresourceInfo {
    let verbs = &["create", "delete", "get", "patch", "update"];
    SubresourceInfo { name: "proxy", group: "", version: "v1", kind, verbs }
}

/// An update of the main resource leaves the status alone; one of `status` leaves the specification alone.
pub fn separate_status(context: &WriteContext, new: &mut Value, old: &Value) {
    copy(new, old, if context.subresource == "status" { "spec" } else { "status" });
    // Go has no absent status, so removing an empty one must not count as a change.
    if let (true, Some(new)) = (old["status"].is_object(), new.as_object_mut()) {
        new.entry("status").or_insert_with(|| Value::Object(serde_json::Map::new()));
    }
}

/// The start of a description of a kind: group, kind, plural and singular are to be named.
pub const NAMESPACED: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "",
    list_kind: "",
    plural: "",
    singular: "",
    short_names: &[],
    categories: &[],
    namespaced: true,
    verbs: VERBS,
    subresources: &[],
};

/// [`NAMESPACED`] for kinds of the whole cluster.
pub const CLUSTER_WIDE: ResourceInfo = ResourceInfo { namespaced: false, ..NAMESPACED };
