//! The AdmissionReview that is sent to a webhook, and the one that it answers with; pure.

use base64::Engine as _;
use keelstone_access::admission::{Request, versions::Version};
use keelstone_machinery::{gvk::parse_api_version, meta, status::ApiStatus};
use serde_json::{Value, json};

const GROUP: &str = "admission.k8s.io";
const KIND: &str = "AdmissionReview";

/// A webhook's answer about a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    pub allowed: bool,
    /// The Status that explains a refusal.
    pub status: Value,
    /// A JSON patch; null for none.
    pub patch: Value,
    pub warnings: Vec<String>,
    pub annotations: Vec<(String, String)>,
}

/// The question. `version` is that of the review, `seen` that of the objects.
pub fn ask(
    version: &str,
    uid: &str,
    request: &Request,
    seen: &Version,
    object: Option<&Value>,
    old: Option<&Value>,
) -> Value {
    let mut asked = request.to_review(uid, &seen.resource, seen.kind());
    asked["object"] = object.cloned().unwrap_or_default();
    asked["oldObject"] = old.cloned().unwrap_or_default();
    json!({"kind": KIND, "apiVersion": format!("{GROUP}/{version}"), "request": asked})
}

/// Reads the answer to a question of this version and uid.
///
/// # Errors
/// The reason why the answer is invalid.
pub fn read(version: &str, uid: &str, mutates: bool, review: &Value) -> Result<Answer, String> {
    let invalid = |what: String| Err(format!("received invalid webhook response: {what}"));
    let response = &review["response"];
    if !response.is_object() {
        return invalid("webhook response was absent".into());
    }
    let text = |field: &str| response[field].as_str().unwrap_or_default();
    let (patch, mut patch_type) = (text("patch"), text("patchType"));
    if version == "v1" {
        if text("uid") != uid {
            return invalid(format!("expected response.uid={uid:?}, got {:?}", text("uid")));
        }
        let (group, given) = parse_api_version(meta::api_version(review));
        if (group, given, meta::kind(review)) != (GROUP, version, KIND) {
            let given = format!("{group}/{given}, Kind={}", meta::kind(review));
            return invalid(format!("expected webhook response of {GROUP}/v1, Kind={KIND}, got {given}"));
        }
        match (mutates, patch.is_empty(), response["patchType"].is_null()) {
            (true, false, true) => {
                return invalid("webhook returned response.patch but not response.patchType".into());
            }
            (true, true, false) => {
                return invalid("webhook returned response.patchType but not response.patch".into());
            }
            (false, false, _) => return invalid("validating webhook may not return response.patch".into()),
            (false, _, false) => return invalid("validating webhook may not return response.patchType".into()),
            _ => {}
        }
    } else {
        // Older reviews were never checked for more.
        patch_type = "JSONPatch";
    }
    let pairs = response["auditAnnotations"].as_object().into_iter().flatten();
    let warnings = response["warnings"].as_array().into_iter().flatten();
    Ok(Answer {
        allowed: response["allowed"] == true,
        status: response["status"].clone(),
        patch: if mutates && !patch.is_empty() { read_patch(patch, patch_type)? } else { Value::Null },
        warnings: warnings.filter_map(Value::as_str).map(str::to_owned).collect(),
        annotations: pairs.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect(),
    })
}

fn read_patch(patch: &str, patch_type: &str) -> Result<Value, String> {
    if patch_type != "JSONPatch" {
        return Err(format!("unsupported patch type {patch_type:?}"));
    }
    let undecodable = |why: String| format!("received undecodable patch in webhook response: {why}");
    let patch = base64::engine::general_purpose::STANDARD.decode(patch).map_err(|e| undecodable(e.to_string()))?;
    let patch: Value = serde_json::from_slice(&patch).map_err(|error| undecodable(error.to_string()))?;
    if !patch.is_array() && !patch.is_null() {
        return Err(undecodable("it is not a list of operations".into()));
    }
    Ok(patch)
}

/// The error that the client gets for a refusal.
pub fn refusal(hook: &str, status: &Value) -> ApiStatus {
    let mut given = if status.is_object() { status.clone() } else { json!({}) };
    let code = given["code"].as_u64().filter(|code| (400..600).contains(code)).unwrap_or(400);
    (given["kind"], given["status"], given["code"]) = (json!("Status"), json!("Failure"), json!(code));
    let mut refused = ApiStatus::from_value(&given).unwrap_or_else(|| ApiStatus::bad_request(""));
    let denied = format!("admission webhook {hook:?} denied the request");
    refused.message = match (refused.message.as_str(), refused.reason.as_str()) {
        ("", "") => format!("{denied} without explanation"),
        ("", reason) => format!("{denied}: {reason}"),
        (message, _) => format!("{denied}: {message}"),
    };
    refused
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(change: &[(&str, Value)]) -> Value {
        let mut response = json!({"uid": "u", "allowed": true});
        change.iter().for_each(|(field, value)| response[*field] = value.clone());
        json!({"kind": KIND, "apiVersion": "admission.k8s.io/v1", "response": response})
    }

    fn patch(text: &str) -> [(&'static str, Value); 2] {
        let encoded = base64::engine::general_purpose::STANDARD.encode(text);
        [("patch", json!(encoded)), ("patchType", json!("JSONPatch"))]
    }

    #[test]
    fn answers_are_held_against_the_question() {
        assert!(read("v1", "u", false, &answer(&[])).unwrap().allowed);
        let patched = read("v1", "u", true, &answer(&patch("[]"))).unwrap();
        assert_eq!(patched.patch, json!([]));
        let broken = patch("{");
        for (mutates, given, why) in [
            (false, json!({}), "webhook response was absent"),
            (false, answer(&[("uid", json!("x"))]), "expected response.uid=\"u\", got \"x\""),
            (false, answer(&patch("[]")), "validating webhook may not return response.patch"),
            (true, answer(&patch("[]")[..1]), "webhook returned response.patch but not response.patchType"),
            (true, answer(&patch("[]")[1..]), "webhook returned response.patchType but not response.patch"),
            (true, answer(&broken), "received undecodable patch in webhook response"),
            (true, answer(&[broken[0].clone(), ("patchType", json!("Merge"))]), "unsupported patch type \"Merge\""),
        ] {
            let found = read("v1", "u", mutates, &given).unwrap_err();
            assert!(found.contains(why), "{found}");
        }
        let mut other = answer(&[]);
        other["apiVersion"] = json!("v1");
        assert!(
            read("v1", "u", false, &other).unwrap_err().contains("expected webhook response of admission.k8s.io/v1")
        );
    }

    #[test]
    fn older_reviews_are_taken_as_they_are() {
        let older = json!({"response": {"allowed": true, "patch": patch("[]")[0].1}});
        assert_eq!(read("v1beta1", "u", true, &older).unwrap().patch, json!([]));
        assert_eq!(read("v1beta1", "u", false, &older).unwrap().patch, Value::Null);
    }

    #[test]
    fn refusals_name_the_webhook_and_keep_its_words() {
        let said = |status: Value| {
            let refused = refusal("h", &status);
            (refused.code, refused.message)
        };
        let denied = "admission webhook \"h\" denied the request";
        assert_eq!(said(Value::Null), (400, format!("{denied} without explanation")));
        assert_eq!(said(json!({"message": "no", "code": 403})), (403, format!("{denied}: no")));
        assert_eq!(said(json!({"reason": "Busy", "code": 200})), (400, format!("{denied}: Busy")));
    }
}
