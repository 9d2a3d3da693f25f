//! The admission webhooks. Each reports what it was sent in warnings, which reach the client and are compared.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{generate::pointers, text};

/// API servers shorten the warnings of a response that has too many characters in them.
const ZEROS_MAX: usize = 6;
/// Intended differences, and the empty `rollingUpdate` of an invalid strategy, which Kubernetes' internal types fill.
const UNCOMPARED: [&str; 4] = ["/lifecycle", "/azureDisk/readOnly", "/fileKeyRef/optional", "/rollingUpdate"];

/// The response of the webhook whose URL ends with `name`. Some act only on objects with the label `tier: y`.
pub(super) fn respond(name: &str, request: &Value) -> Value {
    let mut response = json!({"uid": request["uid"], "allowed": true, "warnings": report(name, request)});
    let (metadata, spec) = (&request["object"]["metadata"], request["object"]["spec"].as_object());
    let is_marked = metadata["labels"]["tier"] == "y";
    let set = |map: &str, key: &str, value: &str| {
        let mut all = metadata[map].clone();
        all[key] = value.into();
        json!({"op": "add", "path": format!("/metadata/{map}"), "value": all})
    };
    let last_field = spec.and_then(|spec| spec.keys().max()).map(|key| format!("/spec/{key}"));
    let operation = match name {
        _ if metadata.is_null() => None,
        "label" => Some(set("labels", "team", "y")),
        "copy" => Some(set("annotations", "note", text(&metadata["labels"]["team"]))),
        "limit" => Some(json!({"op": "add", "path": "/spec/containers/0/resources/limits", "value": {"cpu": "1"}})),
        "drop" if is_marked => last_field.map(|path| json!({"op": "remove", "path": path})),
        "null" if is_marked => last_field.map(|path| json!({"op": "replace", "path": path, "value": null})),
        "spoil" => Some(json!({"op": "add", "path": "/metadata/managedFields", "value": [{"operation": "Update"}]})),
        "move" if is_marked => Some(json!({"op": "add", "path": "/metadata/namespace", "value": "default"})),
        _ => None,
    };
    if let Some(operation) = operation {
        response["patch"] = STANDARD.encode(json!([operation]).to_string()).into();
        response["patchType"] = "JSONPatch".into();
    }
    match name {
        "deny" | "refuse" if is_marked => {
            (response["allowed"], response["status"]) = (false.into(), json!({"code": 403}))
        }
        "fail" if is_marked => response = Value::Null,
        _ => {}
    }
    response
}

fn report(name: &str, request: &Value) -> [String; 2] {
    let places = [
        "/operation",
        "/subResource",
        "/resource/group",
        "/resource/version",
        "/kind/version",
        "/kind/kind",
        "/requestKind/version",
        "/object/apiVersion",
        "/oldObject/apiVersion",
        "/options/kind",
        "/options/fieldManager",
    ];
    let words = places.map(|place| request.pointer(place).map_or("", text)).join(",");
    let has_namespace = request["object"]["metadata"]["namespace"].is_string();
    // Go writes some empty values and omits others, and patches and expressions rely on that. Custom objects are
    // left out, because Kubernetes may prune them only after admission.
    let spec = &request["object"]["spec"];
    let empty = [json!(null), json!({}), json!([]), json!(0), json!(false), json!("")];
    let mut zeros = pointers(spec);
    zeros.retain(|pointer| spec.pointer(pointer).is_some_and(|value| empty.contains(value)));
    let is_custom = text(&request["kind"]["group"]).ends_with("example.com");
    zeros.retain(|pointer| !is_custom && !UNCOMPARED.iter().any(|part| pointer.contains(part)));
    zeros.sort();
    zeros.truncate(ZEROS_MAX);
    [
        format!("webhook {name} got {words},{has_namespace},{}", request["dryRun"]),
        format!("webhook {name} saw empty [{}]", zeros.join(" ")),
    ]
}
