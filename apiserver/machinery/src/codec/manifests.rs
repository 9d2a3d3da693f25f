//! The objects of a manifest file.

use serde_json::Value;

use super::{json, yaml};
use crate::meta;

/// The objects in JSON or in YAML with several documents, as `kubectl apply` reads them. A List gives its items.
///
/// # Errors
/// The text for the first syntax error, or for the first object that lacks its apiVersion, kind or name.
pub fn decode_manifests(text: &[u8]) -> Result<Vec<Value>, String> {
    // YAML 1.1 lacks some of JSON's escapes.
    let documents = json::decode_as_yaml(text).map(|json| vec![json.object]).or_else(|_| yaml::decode_all(text))?;
    let objects: Vec<Value> = documents.into_iter().filter(|document| !document.is_null()).flat_map(items).collect();
    let is_unnamed = |object: &Value| [meta::api_version(object), meta::kind(object), meta::name(object)].contains(&"");
    match objects.iter().position(is_unnamed) {
        Some(index) => Err(format!("each object needs apiVersion, kind and metadata.name; see object {}", index + 1)),
        None => Ok(objects),
    }
}

fn items(mut document: Value) -> Vec<Value> {
    let Some(kind) = meta::kind(&document).strip_suffix("List").map(str::to_owned) else { return vec![document] };
    let api_version = meta::api_version(&document).to_owned();
    let Some(Value::Array(items)) = document.get_mut("items") else { return vec![document] };
    // The items of a list of one kind, such as a PodList, do not repeat it.
    for item in items.iter_mut().filter_map(Value::as_object_mut).filter(|item| !item.contains_key("kind")) {
        item.extend([("apiVersion".into(), api_version.as_str().into()), ("kind".into(), kind.as_str().into())]);
    }
    std::mem::take(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}"#;

    fn kinds(text: &str) -> Result<Vec<String>, String> {
        Ok(decode_manifests(text.as_bytes())?.iter().map(|object| meta::kind(object).to_owned()).collect())
    }

    #[test]
    fn documents_and_lists_give_their_objects() {
        let list = |kind: &str, item: &str| format!("{{apiVersion: v1, kind: {kind}, items: [{item}]}}");
        for (text, expected) in [
            (String::new(), vec![]),
            ("# nothing\n---\n---".into(), vec![]),
            (POD.replace("\"a\"", r#""\ud83d\ude00""#), vec!["Pod"]),
            (format!("\u{feff}{POD}\r\n--- # next\r\n{POD}\n...\n--- {POD}"), vec!["Pod"; 3]),
            ("apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ntext: |\n  ---\n  b".into(), vec!["Secret"]),
            (list("List", POD), vec!["Pod"]),
            (list("SecretList", "{metadata: {name: a}}"), vec!["Secret"]),
            (POD.replace("Pod", "AllowList"), vec!["AllowList"]),
        ] {
            assert_eq!(kinds(&text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn nothing_is_dropped_silently() {
        for (text, expected) in [
            (format!("{POD}\n{POD}"), "line 2"),
            (format!("{POD}\n---\na: b: c\n"), "line 3"),
            (format!("{POD}\n---\nkind: Pod"), "see object 2"),
            ("text".into(), "see object 1"),
        ] {
            let error = kinds(&text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn all_documents_share_the_limit_on_aliases() {
        let ten = |name: &str| format!("[{}]", [name; 10].join(","));
        let fields = format!("{{a: &a {}, b: &b {}, c: {}, ", ten("0"), ten("*a"), ten("*b"));
        let document = format!("--- {}\n", POD.replacen('{', &fields, 1));
        assert_eq!(kinds(&document).unwrap(), ["Pod"]);
        assert!(kinds(&document.repeat(20)).unwrap_err().contains("excessive aliasing"));
    }
}
