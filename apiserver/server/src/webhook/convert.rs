//! Conversion of custom resources by a webhook.

use keelstone_machinery::{
    gvk::parse_api_version,
    meta,
    status::{ApiResult, ApiStatus},
    validation,
};
use serde_json::{Map, Value, json};

use super::{Webhooks, target::Target};
use crate::constants::CONVERSION_TIMEOUT;

const GROUP: &str = "apiextensions.k8s.io";
const KIND: &str = "ConversionReview";

impl Webhooks {
    /// Converts objects of one kind with the webhook of its CustomResourceDefinition. Objects that have this apiVersion
    /// already are not sent. The order stays.
    ///
    /// # Errors
    /// 500 with the reason.
    pub async fn convert(
        &self,
        definition: &Value,
        api_version: &str,
        mut objects: Vec<Value>,
    ) -> ApiResult<Vec<Value>> {
        let is_other = |object: &&mut Value| meta::api_version(object) != api_version;
        let mut others: Vec<&mut Value> = objects.iter_mut().filter(is_other).collect();
        let Some(first) = others.first() else { return Ok(objects) };
        let (group, version) = parse_api_version(meta::api_version(first));
        let what = format!("conversion webhook for {group}/{version}, Kind={}", meta::kind(first));
        let webhook = &definition["spec"]["conversion"]["webhook"];
        let converted = self.converted(webhook, api_version, &others).await;
        let converted = converted.map_err(|why| ApiStatus::internal(format!("{what} failed: {why}")))?;
        if converted.len() != others.len() {
            let (found, expected) = (converted.len(), others.len());
            return Err(ApiStatus::internal(format!("{what} returned {found} objects, expected {expected}")));
        }
        for (index, (original, converted)) in others.iter_mut().zip(converted).enumerate() {
            **original = take_over(original, converted, api_version).map_err(|why| {
                ApiStatus::internal(format!("{what} returned invalid converted object at index {index}: {why}"))
            })?;
        }
        Ok(objects)
    }

    async fn converted(
        &self,
        webhook: &Value,
        api_version: &str,
        objects: &[&mut Value],
    ) -> Result<Vec<Value>, String> {
        let versions = webhook["conversionReviewVersions"].as_array().into_iter().flatten();
        let version = versions.filter_map(Value::as_str).find(|version| ["v1", "v1beta1"].contains(version));
        let version = version.ok_or("no supported conversion review versions")?;
        let target = Target::read(&webhook["clientConfig"])?;
        let uid = self.env.random().uuid();
        let review = json!({
            "kind": KIND, "apiVersion": format!("{GROUP}/{version}"),
            "request": {"uid": uid, "desiredAPIVersion": api_version, "objects": objects},
        });
        let answer = self.client.post(&target, &review, CONVERSION_TIMEOUT).await?;
        read(version, &uid, answer)
    }
}

/// The objects of an answer.
fn read(version: &str, uid: &str, mut review: Value) -> Result<Vec<Value>, String> {
    let (kind, given) = (meta::kind(&review).to_owned(), meta::api_version(&review).to_owned());
    if version == "v1" && (given != format!("{GROUP}/v1") || kind != KIND) {
        return Err(format!("expected webhook response of {GROUP}/v1, Kind={KIND}, got {given}, Kind={kind}"));
    }
    let response = &mut review["response"];
    if !response.is_object() {
        return Err("no response provided".into());
    }
    let given = response["uid"].as_str().unwrap_or_default();
    if version == "v1" && given != uid {
        return Err(format!("expected response.uid={uid:?}, got {given:?}"));
    }
    let result = &response["result"];
    let status = result["status"].as_str().unwrap_or_default();
    if status != "Success" {
        return Err(match result["message"].as_str() {
            None | Some("") => format!("response.result.status was '{status}', not 'Success'"),
            Some(message) => message.to_owned(),
        });
    }
    match response["convertedObjects"].take() {
        Value::Array(objects) => Ok(objects),
        _ => Ok(Vec::new()),
    }
}

/// The converted object with the metadata of the original: a webhook may change its labels and annotations, nothing else of it.
fn take_over(original: &Value, mut converted: Value, api_version: &str) -> Result<Value, String> {
    if meta::api_version(&converted) != api_version {
        let given = meta::api_version(&converted);
        return Err(format!("invalid groupVersion (expected {api_version}, received {given})"));
    }
    for (what, of) in [
        ("kind", meta::kind as fn(&Value) -> &str),
        ("name", meta::name),
        ("namespace", meta::namespace),
        ("UID", meta::uid),
    ] {
        let (expected, given) = (of(original), of(&converted));
        if expected != given {
            return Err(format!("must have the same {what}: {expected} != {given}"));
        }
    }
    let given = converted["metadata"].as_object().ok_or("missing metadata in converted object")?;
    let mut metadata = original["metadata"].as_object().cloned().unwrap_or_default();
    for field in ["labels", "annotations"] {
        match given.get(field) {
            None | Some(Value::Null) => drop(metadata.remove(field)),
            // The server validates the client's own values, and names their field.
            unchanged if unchanged == metadata.get(field) => {}
            Some(Value::Object(map)) => {
                check_texts(field, map)?;
                metadata.insert(field.into(), map.clone().into());
            }
            Some(_) => return Err(format!("invalid metadata.{field} in converted object")),
        }
    }
    converted["metadata"] = metadata.into();
    Ok(converted)
}

fn check_texts(field: &str, map: &Map<String, Value>) -> Result<(), String> {
    for (key, value) in map {
        let Some(value) = value.as_str() else {
            return Err(format!("metadata.{field}[{key}] must be a string"));
        };
        let mut wrong = validation::qualified_name(&key.to_lowercase());
        if field == "labels" {
            wrong.extend(validation::label_value(value));
        }
        if let Some(wrong) = wrong.first() {
            return Err(format!("metadata.{field}: Invalid value: {key:?}: {wrong}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(version: &str, metadata: Value) -> Value {
        json!({"apiVersion": version, "kind": "K", "metadata": metadata})
    }

    #[test]
    fn a_webhook_changes_labels_and_annotations_alone_of_the_metadata() {
        let original =
            object("g/v1", json!({"name": "a", "uid": "u", "labels": {"a": "1"}, "annotations": {"b": "2"}}));
        let given = object("g/v2", json!({"name": "a", "uid": "u", "labels": {"c": "3"}, "finalizers": ["x"]}));
        let taken = take_over(&original, given, "g/v2").unwrap();
        assert_eq!(taken["metadata"], json!({"name": "a", "uid": "u", "labels": {"c": "3"}}));
        for (given, why) in [
            (object("g/v1", json!({"name": "a", "uid": "u"})), "invalid groupVersion (expected g/v2, received g/v1)"),
            (object("g/v2", json!({"name": "b", "uid": "u"})), "must have the same name: a != b"),
            (
                object("g/v2", json!({"name": "a", "uid": "u", "labels": {"a": 1}})),
                "metadata.labels[a] must be a string",
            ),
        ] {
            assert_eq!(take_over(&original, given, "g/v2").unwrap_err(), why);
        }
    }

    #[test]
    fn answers_say_that_they_succeeded() {
        let answer =
            |response: Value| json!({"kind": KIND, "apiVersion": "apiextensions.k8s.io/v1", "response": response});
        let good = json!({"uid": "u", "result": {"status": "Success"}, "convertedObjects": [1]});
        assert_eq!(read("v1", "u", answer(good.clone())).unwrap(), [json!(1)]);
        assert!(read("v1", "x", answer(good)).unwrap_err().starts_with("expected response.uid=\"x\""));
        let failed = json!({"uid": "u", "result": {"status": "Failure", "message": "no"}});
        assert_eq!(read("v1", "u", answer(failed)).unwrap_err(), "no");
        assert_eq!(read("v1beta1", "u", json!({})).unwrap_err(), "no response provided");
    }
}
