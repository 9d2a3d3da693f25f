//! The record of one request at one moment: upstream's `audit.k8s.io/v1 Event`. Pure.

use std::collections::BTreeMap;

use keelstone_access::User;
use keelstone_machinery::{codec, field::quoted, meta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};

use super::policy::{Level, Stage};
use crate::constants::{AUDIT_USER_AGENT_BYTES_MAX, REQUEST_BYTES_MAX};

/// How events are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object a line.
    Json,
    /// One line of `key="value"`, without objects.
    Legacy,
}

/// A request, as far as it is known.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    #[serde(rename = "auditID")]
    pub id: String,
    #[serde(rename = "requestURI")]
    pub uri: String,
    pub verb: String,
    pub user: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub impersonated_user: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authentication_metadata: Option<Value>,
    #[serde(rename = "sourceIPs", skip_serializing_if = "Vec::is_empty")]
    pub source_ips: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user_agent: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_ref: Option<Reference>,
    /// `Status` without its kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_status: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_object: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_object: Option<Box<RawValue>>,
    pub request_received_timestamp: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// The object that a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reference {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resource: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api_group: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api_version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resource_version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subresource: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    kind: &'static str,
    api_version: &'static str,
    level: &'static str,
    stage: &'static str,
    #[serde(flatten)]
    event: &'a Event,
    stage_timestamp: &'a str,
}

impl Event {
    /// The event's line, with its end.
    pub fn line(&self, format: Format, level: Level, stage: Stage, now: &str) -> Vec<u8> {
        let (level, stage) = (level.name(), stage.name());
        let mut line = match format {
            Format::Legacy => self.legacy(stage).into_bytes(),
            Format::Json => {
                let (kind, api_version, stage_timestamp) = ("Event", "audit.k8s.io/v1", now);
                let line = Line { kind, api_version, level, stage, event: self, stage_timestamp };
                // All keys are texts, so encoding cannot fail.
                serde_json::to_vec(&line).unwrap_or_default()
            }
        };
        line.push(b'\n');
        line
    }

    fn legacy(&self, stage: &str) -> String {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let groups = |user: &Value| {
            let groups = user["groups"].as_array().into_iter().flatten();
            groups.map(|group| quoted(group.as_str().unwrap_or_default())).collect::<Vec<_>>().join(",")
        };
        let or = |text: String, other: &str| quoted(if text.is_empty() { other } else { &text });
        let other = self.impersonated_user.as_ref();
        let status = self.response_status.as_ref().map_or("<deferred>".to_owned(), |status| status["code"].to_string());
        format!(
            "{} AUDIT: id={} stage={} ip={} method={} user={} groups={} as={} asgroups={} user-agent={} namespace={} \
             uri={} response=\"{status}\"",
            self.request_received_timestamp,
            quoted(&self.id),
            quoted(stage),
            or(self.source_ips.first().cloned().unwrap_or_default(), "<unknown>"),
            quoted(&self.verb),
            or(text(&self.user["username"]), "<none>"),
            or(groups(&self.user), "<none>"),
            or(other.map_or_else(String::new, |user| text(&user["username"])), "<self>"),
            or(other.map_or_else(String::new, groups), "<lookup>"),
            quoted(&self.user_agent),
            or(self.object_ref.as_ref().map_or_else(String::new, |object| object.namespace.clone()), "<none>"),
            quoted(&self.uri),
        )
    }

    /// Takes over what the body of a write says of its object, where the URL has not said it.
    pub fn name_object(&mut self, body: &RawValue) {
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct Metadata {
            namespace: Option<String>,
            name: Option<String>,
            uid: Option<String>,
            resource_version: Option<String>,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Head {
            metadata: Metadata,
        }
        let (Some(reference), Ok(Head { metadata })) = (&mut self.object_ref, serde_json::from_str(body.get())) else {
            return;
        };
        for (field, said) in [
            (&mut reference.namespace, metadata.namespace),
            (&mut reference.name, metadata.name),
            (&mut reference.uid, metadata.uid),
            (&mut reference.resource_version, metadata.resource_version),
        ] {
            if field.is_empty() {
                *field = said.unwrap_or_default();
            }
        }
    }
}

/// The fields of a Status, without its kind; for any other answer its code alone.
pub fn response_status(code: u16, answer: Option<&RawValue>) -> Value {
    let answer: Option<Value> = answer.and_then(|answer| serde_json::from_str(answer.get()).ok());
    let mut status = json!({"metadata": {}});
    // A custom kind may have this name too, but it has a group.
    if let Some(answer) = answer.filter(|answer| meta::kind(answer) == "Status" && meta::gvk(answer).group.is_empty()) {
        for field in ["status", "message", "reason", "details"] {
            if let Some(said) = answer.get(field) {
                status[field] = said.clone();
            }
        }
    }
    status["code"] = json!(code);
    status
}

/// [`object`] of a client's body, which only the decoder of bodies may be the first to decode.
pub fn request_object(content_type: &str, body: &[u8], omits_managed_fields: bool) -> Option<Box<RawValue>> {
    if codec::media_type(content_type).ends_with("json") && !is_plain(content_type, body, omits_managed_fields) {
        codec::decode_json(body).ok()?;
    }
    object(content_type, body, omits_managed_fields)
}

/// Whether a body goes into the log as it is.
fn is_plain(content_type: &str, body: &[u8], omits_managed_fields: bool) -> bool {
    codec::media_type(content_type) == codec::JSON && !omits_managed_fields && !body.contains(&b'\n')
}

/// A body as JSON in one line; `None` for what is no object.
pub fn object(content_type: &str, body: &[u8], omits_managed_fields: bool) -> Option<Box<RawValue>> {
    if is_plain(content_type, body, omits_managed_fields) {
        return RawValue::from_string(std::str::from_utf8(body).ok()?.trim().to_owned()).ok();
    }
    // Patches are no objects of a kind, and lists may be larger than what clients may send.
    let is_json = codec::media_type(content_type).ends_with("json") || body.len() > REQUEST_BYTES_MAX;
    let mut object: Value = match is_json {
        true => serde_json::from_slice(body).ok()?,
        false => codec::decode(content_type, body, None).ok()?.object,
    };
    if omits_managed_fields {
        without_managed_fields(&mut object);
        for list in ["items", "rows"] {
            for entry in object.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                without_managed_fields(entry);
                entry.get_mut("object").into_iter().for_each(without_managed_fields);
            }
        }
    }
    serde_json::value::to_raw_value(&object).ok()
}

fn without_managed_fields(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
}

/// The client's name for itself, cut if it is long.
pub fn user_agent(given: &str) -> String {
    match given.char_indices().find(|(at, c)| at + c.len_utf8() > AUDIT_USER_AGENT_BYTES_MAX) {
        Some((end, _)) => format!("{}...TRUNCATED", &given[..end]),
        None => given.to_owned(),
    }
}

/// The user; without a name where nobody knows it.
pub fn user(user: &User) -> Value {
    if user.name.is_empty() {
        return json!({});
    }
    user.to_user_info()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> Event {
        let object_ref = Reference { resource: "pods".into(), api_version: "v1".into(), ..Reference::default() };
        Event {
            id: "1".into(),
            uri: "/api/v1/namespaces/x/pods?limit=1".into(),
            verb: "create".into(),
            user: user(&User::new("me", &["a", "b"])),
            source_ips: vec!["10.0.0.1".into()],
            user_agent: "kubectl".into(),
            object_ref: Some(object_ref),
            request_received_timestamp: "2026-01-02T03:04:05.000000Z".into(),
            ..Event::default()
        }
    }

    #[test]
    fn a_line_has_what_collectors_read() {
        let mut event = event();
        let body = b"{\"metadata\": {\"name\": \"p\", \"namespace\": \"x\",\n \"managedFields\": []}}\n";
        event.request_object = object("application/json", body, true);
        event.name_object(event.request_object.clone().as_ref().unwrap());
        let answer = r#"{"kind":"Status","status":"Failure","message":"no","reason":"Forbidden","code":403}"#;
        event.response_status = Some(response_status(403, Some(&RawValue::from_string(answer.into()).unwrap())));
        event.annotations.insert("authorization.k8s.io/decision".into(), "forbid".into());
        let line = event.line(Format::Json, Level::Request, Stage::ResponseComplete, "2026-01-02T03:04:06.000000Z");
        assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
        let wanted = json!({
            "kind": "Event", "apiVersion": "audit.k8s.io/v1", "level": "Request", "stage": "ResponseComplete",
            "auditID": "1", "requestURI": "/api/v1/namespaces/x/pods?limit=1", "verb": "create",
            "user": {"username": "me", "groups": ["a", "b"]}, "sourceIPs": ["10.0.0.1"], "userAgent": "kubectl",
            "objectRef": {"resource": "pods", "apiVersion": "v1", "namespace": "x", "name": "p"},
            "responseStatus":
                {"metadata": {}, "status": "Failure", "message": "no", "reason": "Forbidden", "code": 403},
            "requestObject": {"metadata": {"name": "p", "namespace": "x"}},
            "requestReceivedTimestamp": "2026-01-02T03:04:05.000000Z",
            "stageTimestamp": "2026-01-02T03:04:06.000000Z",
            "annotations": {"authorization.k8s.io/decision": "forbid"},
        });
        assert_eq!(serde_json::from_slice::<Value>(&line).unwrap(), wanted);
    }

    #[test]
    fn an_object_of_a_custom_kind_named_status_is_no_status() {
        let answer = r#"{"apiVersion":"example.com/v1","kind":"Status","status":{"secret":1},"message":"private"}"#;
        let status = response_status(200, Some(&RawValue::from_string(answer.into()).unwrap()));
        assert_eq!(status, json!({"metadata": {}, "code": 200}));
    }

    #[test]
    fn the_old_format_is_one_line_of_texts() {
        let line = event().line(Format::Legacy, Level::Metadata, Stage::RequestReceived, "");
        let wanted = "2026-01-02T03:04:05.000000Z AUDIT: id=\"1\" stage=\"RequestReceived\" ip=\"10.0.0.1\" \
            method=\"create\" user=\"me\" groups=\"\\\"a\\\",\\\"b\\\"\" as=\"<self>\" asgroups=\"<lookup>\" \
            user-agent=\"kubectl\" namespace=\"<none>\" uri=\"/api/v1/namespaces/x/pods?limit=1\" \
            response=\"<deferred>\"\n";
        assert_eq!(String::from_utf8(line).unwrap(), wanted);
    }

    #[test]
    fn all_forms_of_bodies_become_json() {
        let read = |content_type, body: &[u8]| object(content_type, body, false).map(|raw| raw.get().to_owned());
        let plain = r#"{"apiVersion":"v1","kind":"A"}"#;
        assert_eq!(read("application/json", plain.as_bytes()).unwrap(), plain);
        assert_eq!(read("application/yaml", b"kind: A\napiVersion: v1\n").unwrap(), plain);
        assert_eq!(read("application/json-patch+json", b"[\n]").unwrap(), "[]");
        assert_eq!(read("application/json", b"no"), None);
        let list =
            br#"{"items":[{"metadata":{"managedFields":[1]}}],"rows":[{"object":{"metadata":{"managedFields":[1]}}}]}"#;
        let wanted = r#"{"items":[{"metadata":{}}],"rows":[{"object":{"metadata":{}}}]}"#;
        assert_eq!(object("application/json", list, true).unwrap().get(), wanted);
    }

    #[test]
    fn a_long_name_is_cut_between_its_letters() {
        assert_eq!(user_agent(&"a".repeat(AUDIT_USER_AGENT_BYTES_MAX)).len(), AUDIT_USER_AGENT_BYTES_MAX);
        let cut = user_agent(&format!("a{}", "é".repeat(AUDIT_USER_AGENT_BYTES_MAX)));
        assert_eq!(cut.len(), AUDIT_USER_AGENT_BYTES_MAX - 1 + "...TRUNCATED".len());
    }
}
