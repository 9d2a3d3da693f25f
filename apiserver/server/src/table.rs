//! The Table and PartialObjectMetadata forms.

use std::sync::Arc;

use keelstone_machinery::{
    ResourceInfo, meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::Resource;
use keelstone_storage::StoredObject;
use serde_json::{Map, Value, json};

const META_V1: &str = "meta.k8s.io/v1";

/// The part of its object that a row of a Table carries beside its cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncludeObject {
    None,
    Metadata,
    Object,
}

impl IncludeObject {
    /// Reads the parameter `includeObject`.
    ///
    /// # Errors
    /// 400 for an unknown value.
    pub fn parse(text: &str) -> ApiResult<Self> {
        match text {
            "" | "Metadata" => Ok(Self::Metadata),
            "None" => Ok(Self::None),
            "Object" => Ok(Self::Object),
            other => Err(ApiStatus::bad_request(format!(
                "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be 'Metadata', \
                 'Object', 'None', or empty"
            ))),
        }
    }
}

/// An object that a Table or a partial object describes.
pub struct Item {
    /// The source of the cells and the metadata.
    pub original: Arc<Value>,
    /// The object in the version of the request, if that is another one.
    converted: Option<Arc<Value>>,
}

impl From<&StoredObject> for Item {
    fn from(object: &StoredObject) -> Self {
        match object.original() {
            Some(original) => Self { original: original.tree(), converted: Some(object.tree()) },
            None => Self { original: object.tree(), converted: None },
        }
    }
}

impl From<Value> for Item {
    fn from(object: Value) -> Self {
        Self { original: Arc::new(object), converted: None }
    }
}

impl Item {
    pub fn whole(&self) -> &Value {
        self.converted.as_ref().unwrap_or(&self.original)
    }
}

/// A Table of some objects. `metadata` is the list's (or the object's resourceVersion).
pub fn table(
    resource: &dyn Resource,
    items: impl Iterator<Item = Item>,
    metadata: Value,
    include: IncludeObject,
    with_columns: bool,
    now_unix_s: i64,
) -> Value {
    let columns = with_columns.then(|| resource.column_definitions());
    let rows: Vec<Value> = items.map(|item| row(resource, &item, include, now_unix_s)).collect();
    json!({
        "kind": "Table", "apiVersion": META_V1, "metadata": metadata,
        "columnDefinitions": columns, "rows": rows,
    })
}

/// A Table of a list. Of the objects that ask to be the default, it marks the one that counts: the newest.
pub fn of_list(
    resource: &dyn Resource,
    items: impl Iterator<Item = Item>,
    metadata: Value,
    include: IncludeObject,
    now_unix_s: i64,
) -> Value {
    let mut newest: Option<(usize, String)> = None;
    let items = items.enumerate().map(|(index, item)| {
        let created = meta::creation_timestamp(&item.original);
        if resource.is_default(&item.original) && newest.as_ref().is_none_or(|(_, time)| created > time.as_str()) {
            newest = Some((index, created.to_owned()));
        }
        item
    });
    let mut table = table(resource, items, metadata, include, true, now_unix_s);
    if let Some(Value::String(name)) = newest.and_then(|(index, _)| table["rows"][index]["cells"].get_mut(0)) {
        name.push_str(" (default)");
    }
    table
}

fn row(resource: &dyn Resource, item: &Item, include: IncludeObject, now_unix_s: i64) -> Value {
    let object = &*item.original;
    let mut row = json!({"cells": resource.row(object, now_unix_s)});
    let conditions = resource.row_conditions(object);
    if !conditions.is_empty() {
        row["conditions"] = Value::Array(conditions);
    }
    row["object"] = match include {
        IncludeObject::None => return row,
        IncludeObject::Metadata => partial(object),
        IncludeObject::Object => item.whole().clone(),
    };
    row
}

/// An object's metadata alone.
pub fn partial(object: &Value) -> Value {
    json!({
        "kind": "PartialObjectMetadata", "apiVersion": META_V1,
        "metadata": object.get("metadata").cloned().unwrap_or_else(|| json!({})),
    })
}

/// A list of objects' metadata.
pub fn partial_list(items: impl Iterator<Item = Item>, metadata: Value) -> Value {
    json!({
        "kind": "PartialObjectMetadataList", "apiVersion": META_V1, "metadata": metadata,
        "items": items.map(|item| partial(&item.original)).collect::<Vec<_>>(),
    })
}

/// A bookmark's object: its kind and a resourceVersion, and the mark that ends the initial state.
pub fn bookmark_object(info: &ResourceInfo, revision: i64, initial_events_end: bool) -> Value {
    let mut metadata = Map::from_iter([
        ("resourceVersion".to_owned(), json!(revision.to_string())),
        ("creationTimestamp".to_owned(), Value::Null),
    ]);
    if initial_events_end {
        metadata.insert("annotations".into(), json!({"k8s.io/initial-events-end": "true"}));
    }
    json!({"kind": info.kind, "apiVersion": info.gvk().api_version(), "metadata": metadata})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_marks_the_newest_default() {
        let classes = keelstone_resources::all().into_iter().find(|kind| kind.info().kind == "StorageClass").unwrap();
        let objects = [("a", 2020, "true"), ("b", 2021, "true"), ("c", 2021, "true"), ("d", 2022, "false")];
        let objects = objects.into_iter().map(|(name, year, is_default)| {
            Item::from(json!({"metadata": {
                "name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
                "annotations": {"storageclass.kubernetes.io/is-default-class": is_default},
            }}))
        });
        let table = of_list(classes, objects, Value::Null, IncludeObject::None, 0);
        let names: Vec<&Value> = table["rows"].as_array().unwrap().iter().map(|row| &row["cells"][0]).collect();
        assert_eq!(names, ["a", "b (default)", "c", "d"]);
    }
}
