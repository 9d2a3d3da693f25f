//! The v2 document, joined from the texts of its group versions: when a kind changes, the others need not be written again.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::Value;

use super::schemas::Version;
use super::{Described, gnostic, info, parts, v3_path};

/// The paths and definitions that a group version brings into the document.
#[derive(Debug, PartialEq, Eq)]
pub struct V2Part {
    paths: String,
    /// By name; group versions share some.
    definitions: BTreeMap<String, String>,
}

fn entry((name, value): (&String, &Value)) -> String {
    format!("{}:{value}", Value::from(name.as_str()))
}

impl V2Part {
    pub fn new(resources: &[Described]) -> Self {
        let (paths, definitions) = parts(resources, Version::V2);
        let entries = |value: &Value| value.as_object().into_iter().flatten().map(entry).collect::<Vec<_>>();
        let names = definitions.as_object().into_iter().flatten().map(|(name, _)| name.clone());
        Self { paths: entries(&paths).join(","), definitions: names.zip(entries(&definitions)).collect() }
    }

    /// A group version's part of another API server's document: its paths, and the definitions that they need.
    pub fn of_other(document: &Value, group: &str, version: &str) -> Self {
        let root = format!("/{}", v3_path(group, version));
        let is_meant =
            |path: &str| path.strip_prefix(&root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let paths = document["paths"].as_object().into_iter().flatten().filter(|(path, _)| is_meant(path));
        let (mut wanted, mut texts, mut definitions) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (path, item) in paths {
            add_references(item, &mut wanted);
            texts.push(entry((path, item)));
        }
        while let Some(name) = wanted.pop() {
            let found = document["definitions"].get(&name).filter(|_| !definitions.contains_key(&name));
            if let Some(definition) = found {
                add_references(definition, &mut wanted);
                let text = entry((&name, definition));
                definitions.insert(name, text);
            }
        }
        Self { paths: texts.join(","), definitions }
    }
}

/// The names of all definitions that a part of a document refers to.
fn add_references(part: &Value, names: &mut Vec<String>) {
    match part {
        Value::Array(items) => items.iter().for_each(|item| add_references(item, names)),
        Value::Object(fields) => {
            let name = fields.get("$ref").and_then(Value::as_str).and_then(|text| text.strip_prefix("#/definitions/"));
            names.extend(name.map(str::to_owned));
            fields.values().for_each(|field| add_references(field, names));
        }
        _ => {}
    }
}

/// The document, as JSON. Where several parts define a name, the last one counts.
pub fn v2_joined(parts: &[&V2Part]) -> String {
    let paths: Vec<&str> = parts.iter().map(|part| part.paths.as_str()).filter(|paths| !paths.is_empty()).collect();
    let definitions: BTreeMap<&String, &String> = parts.iter().flat_map(|part| &part.definitions).collect();
    let definitions: Vec<&str> = definitions.into_values().map(String::as_str).collect();
    let (paths, definitions) = (paths.join(","), definitions.join(","));
    format!(r#"{{"swagger":"2.0","info":{},"paths":{{{paths}}},"definitions":{{{definitions}}}}}"#, info())
}

/// The same document in protobuf.
pub fn v2_joined_protobuf(parts: &[&V2Part]) -> Vec<u8> {
    // It was written just now, so it can be read.
    let document: Value = serde_json::from_str(&v2_joined(parts)).unwrap_or_default();
    gnostic::document(&document).encode_to_vec()
}
