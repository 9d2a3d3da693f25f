//! OpenAPI v2 and v3 documents of the served resources. They are large and only change with the resources:
//! callers make them once and keep them.

mod docs;
mod gnostic;
mod joined;
mod paths;
mod schemas;

#[cfg(test)]
mod tests;

use std::fmt::Write;

use prost::Message;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::gvk::api_version;
use crate::resource_info::ResourceInfo;

use schemas::{Schemas, Version};

pub use joined::{V2Part, v2_joined, v2_joined_protobuf};

/// The media type under which `v2_protobuf` is served.
pub const V2_PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";

/// Where a definition has the fields by which its objects can be selected.
pub const SELECTABLE_FIELDS: &str = "x-kubernetes-selectable-fields";

fn info() -> Value {
    json!({"title": "Kubernetes", "version": "v1.37.0"})
}

/// A resource that the documents describe.
#[derive(Clone, Debug)]
pub struct Described<'a> {
    pub info: &'a ResourceInfo,
    /// The definition of its kind, if the table of facts does not have it.
    pub schema: Option<Value>,
}

impl<'a> From<&'a ResourceInfo> for Described<'a> {
    fn from(info: &'a ResourceInfo) -> Self {
        Self { info, schema: None }
    }
}

/// The v2 document, as JSON.
pub fn v2_json(resources: &[Described]) -> Value {
    let (paths, schemas) = parts(resources, Version::V2);
    json!({"swagger": "2.0", "info": info(), "paths": paths, "definitions": schemas})
}

/// The v2 document in protobuf, served as `V2_PROTOBUF`.
pub fn v2_protobuf(resources: &[Described]) -> Vec<u8> {
    gnostic::document(&v2_json(resources)).encode_to_vec()
}

fn parts(resources: &[Described], version: Version) -> (Value, Value) {
    let mut schemas = Schemas::new(version);
    let mut paths = Map::new();
    paths::add(resources, version, &mut schemas, &mut paths);
    (Value::Object(paths), schemas.into_value())
}

/// The path of a group version below `/openapi/v3`: `api/v1`, `apis/apps/v1`.
pub fn v3_path(group: &str, version: &str) -> String {
    let root = if group.is_empty() { "api" } else { "apis" };
    format!("{root}/{}", api_version(group, version))
}

/// The document at `/openapi/v3`: for each group version the path of its document, with its hash.
pub fn v3_index<'a>(hashes: impl Iterator<Item = (&'a str, &'a str)>) -> Value {
    let address = |(path, hash): (&str, &str)| {
        (path.to_owned(), json!({ "serverRelativeURL": format!("/openapi/v3/{path}?hash={hash}") }))
    };
    json!({ "paths": hashes.map(address).collect::<Map<_, _>>() })
}

/// The hash of a v3 document that its address in the index carries.
pub fn v3_hash(document: &Value) -> String {
    let digest = Sha256::digest(document.to_string().as_bytes());
    digest.iter().fold(String::new(), |mut out, byte| {
        let _ = write!(out, "{byte:02X}");
        out
    })
}

/// The v3 document of one group version, whose resources these are, as JSON.
pub fn v3_document(resources: &[Described]) -> Value {
    let (paths, schemas) = parts(resources, Version::V3);
    json!({"openapi": "3.0.0", "info": info(), "paths": paths, "components": {"schemas": schemas}})
}
