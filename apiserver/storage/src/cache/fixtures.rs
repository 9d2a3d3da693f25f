//! What the cache's tests share.

use keelstone_machinery::{gvk::GroupResource, selector::FieldSelector};
use serde_json::json;

use crate::{Predicate, StorageConfig, StoredObject};

/// A pod whose one selectable field is `node`.
pub fn pod(key: &str, node: &str) -> StoredObject {
    StorageConfig::new(GroupResource { group: String::new(), resource: "pods".into() })
        .with_fields(&["node"], |pod, field| pod[field].as_str().map(str::to_owned))
        .stored(key, 1, json!({"node": node}))
}

pub fn selecting(fields: &str) -> Predicate {
    Predicate::selecting(Default::default(), FieldSelector::parse(fields).unwrap())
}
