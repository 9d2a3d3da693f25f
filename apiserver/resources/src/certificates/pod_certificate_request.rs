use base64::prelude::{BASE64_STANDARD, Engine};
use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, validation};
use keelstone_pki::{KeyKind, PublicKey, Request};
use keelstone_registry::{Column, WriteContext};
use serde_json::Value;

use super::{issued, signer};
use crate::check;
use crate::columns::{self, column};
use crate::conditions;
use crate::json::{at, child, default_if_absent, int, is_empty, items, remove, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "certificates.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "PodCertificateRequest",
    plural: "podcertificaterequests",
    singular: "podcertificaterequest",
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "PodCertificateRequest")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("PodName", "string", "The pod that is to have the certificate."),
    column("ServiceAccountName", "string", "The service account of the pod."),
    column("NodeName", "string", "The node of the pod."),
    column("SignerName", "string", "Who is asked to sign."),
    column("State", "string", "Is the request Pending, Issued, Denied, or Failed?"),
    column("UnverifiedUserAnnotations", "string", "What the pod tells the signer."),
];

const UID_BYTES_MAX: usize = 128;
const REQUEST_BYTES_MAX: usize = 10 * 1024;
const EXPIRATION_S_MIN: i64 = 3600;
const EXPIRATION_S_DEFAULT: i64 = 24 * 3600;
/// The possible outcomes of a request; it gets only one, once.
const OUTCOMES: [&str; 3] = ["Denied", "Failed", "Issued"];
const RSA_BITS: [usize; 2] = [3072, 4096];

/// PodCertificateRequest, certificates.k8s.io/v1: a node asks for a certificate of one of its pods.
pub static POD_CERTIFICATE_REQUESTS: Kind = Kind {
    has_status: true,
    fixed: &["spec"],
    checked_once: true,
    unconditional_update: false,
    default: |object| {
        if let Some(spec) = child(object, "spec") {
            default_if_absent(spec, "maxExpirationSeconds", EXPIRATION_S_DEFAULT);
        }
    },
    check,
    check_update_of: |context, new, old, causes| {
        if context.subresource == "status" {
            check_status(context, new, old, causes);
        }
    },
    fields: &["spec.nodeName", "spec.podName", "spec.signerName"],
    ..Kind::new(&INFO, COLUMNS, |object, _| {
        vec![
            columns::name(object),
            columns::cell(object, "spec.podName"),
            columns::cell(object, "spec.serviceAccountName"),
            columns::cell(object, "spec.nodeName"),
            columns::cell(object, "spec.signerName"),
            outcome(object).unwrap_or("Pending").into(),
            columns::labels(object, "spec.unverifiedUserAnnotations").into(),
        ]
    })
};

fn outcome(object: &Value) -> Option<&str> {
    items(object, "status.conditions").iter().map(|c| text(c, "type")).find(|kind| OUTCOMES.contains(kind))
}

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    let signer = text(spec, "signerName");
    signer::check_name(causes, "spec.signerName", signer);
    signer::check_annotations(causes, "spec.unverifiedUserAnnotations", spec, "unverifiedUserAnnotations");
    for (name, uid) in [("podName", "podUID"), ("serviceAccountName", "serviceAccountUID"), ("nodeName", "nodeUID")] {
        let (name, path) = (text(spec, name), format!("spec.{name}"));
        for message in validation::dns1123_subdomain(name) {
            check::invalid(causes, &path, &name.into(), &message);
        }
        let (uid, path) = (text(spec, uid), format!("spec.{uid}"));
        if uid.is_empty() {
            check::invalid(causes, &path, &"".into(), "must not be empty");
        } else if uid.len() > UID_BYTES_MAX {
            check::too_long(causes, &path, UID_BYTES_MAX);
        }
    }
    let (path, longest) = ("spec.maxExpirationSeconds", signer::pod_certificate_s_max(signer));
    match int(spec, "maxExpirationSeconds") {
        None => return check::required(causes, path, "must be set"),
        Some(seconds) if !(EXPIRATION_S_MIN..=longest).contains(&seconds) => {
            let detail = format!("must be in the range [{EXPIRATION_S_MIN}, {longest}]");
            check::invalid(causes, path, &seconds.into(), &detail);
        }
        Some(_) => {}
    }
    let set = |field| !is_empty(spec, field);
    match (set("stubPKCS10Request"), set("pkixPublicKey"), set("proofOfPossession")) {
        (true, false, false) => check_request(spec, causes),
        (false, true, true) => check_proof(spec, causes),
        _ => {
            let detail = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set";
            check::invalid(causes, "spec", &Value::Null, detail);
        }
    }
}

/// The bytes of a field, if it is not too long.
fn bytes(spec: &Value, field: &str, causes: &mut Causes) -> Option<Vec<u8>> {
    let bytes = BASE64_STANDARD.decode(text(spec, field)).unwrap_or_default();
    if bytes.len() > REQUEST_BYTES_MAX {
        check::too_long(causes, &format!("spec.{field}"), REQUEST_BYTES_MAX);
        return None;
    }
    Some(bytes)
}

fn check_request(spec: &Value, causes: &mut Causes) {
    let Some(request) = bytes(spec, "stubPKCS10Request", causes) else { return };
    match Request::from_der(&request) {
        Ok(request) => check_key(&request.key, "spec.stubPKCS10Request", causes),
        Err(error) => check::invalid(causes, "spec.stubPKCS10Request", &"<value omitted>".into(), &error.to_string()),
    }
}

fn check_proof(spec: &Value, causes: &mut Causes) {
    let Some(key) = bytes(spec, "pkixPublicKey", causes) else { return };
    let Some(proof) = bytes(spec, "proofOfPossession", causes) else { return };
    let Some(key) = PublicKey::from_der(&key) else {
        let detail = "must be a valid PKIX-serialized public key";
        return check::invalid(causes, "spec.pkixPublicKey", at(spec, "pkixPublicKey"), detail);
    };
    let known = causes.len();
    check_key(&key, "spec.pkixPublicKey", causes);
    if causes.len() == known && !key.is_proven_by(text(spec, "podUID").as_bytes(), &proof) {
        let detail = "could not verify proof-of-possession signature";
        check::invalid(causes, "spec.proofOfPossession", &"<value omitted>".into(), detail);
    }
}

fn check_key(key: &PublicKey, path: &str, causes: &mut Causes) {
    match key.kind {
        KeyKind::Ed25519 | KeyKind::P256 | KeyKind::P384 | KeyKind::P521 => {}
        KeyKind::Rsa { bits } if RSA_BITS.contains(&bits) => {}
        KeyKind::Rsa { bits } => {
            let detail = "RSA keys must have modulus size 3072 or 4096";
            check::invalid(causes, path, &format!("{bits}-bit modulus").into(), detail);
        }
        KeyKind::Unknown => {
            let detail = "unknown public key type; supported types are Ed25519, ECDSA, and RSA";
            check::invalid(causes, path, &"<value omitted>".into(), detail);
        }
    }
}

/// The key that the certificate is to be for.
fn wanted_key(object: &Value) -> Option<PublicKey> {
    let decoded = |field| BASE64_STANDARD.decode(text(at(object, "spec"), field)).unwrap_or_default();
    match Request::from_der(&decoded("stubPKCS10Request")) {
        Ok(request) => Some(request.key),
        Err(_) => PublicKey::from_der(&decoded("pkixPublicKey")),
    }
}

fn check_status(context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
    let known = causes.len();
    let mut outcomes = 0;
    for (index, condition) in items(new, "status.conditions").iter().enumerate() {
        // The dot before the index is Kubernetes' own spelling of the path.
        let (path, kind) = (format!("status.conditions.[{index}]"), text(condition, "type"));
        if !OUTCOMES.contains(&kind) {
            check::one_of(causes, &format!("{path}.type"), kind, &OUTCOMES);
            continue;
        }
        check::one_of(causes, &format!("{path}.status"), text(condition, "status"), &["True"]);
        outcomes += 1;
        if outcomes > 1 {
            let detail = r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#;
            check::invalid(causes, &format!("{path}.type"), &kind.into(), detail);
        }
    }
    conditions::check(new, "status.conditions", causes);
    if causes.len() > known {
        return;
    }
    let unchanged = check::same(at(new, "status"), at(old, "status"));
    let mut refuse = |detail: &str| check::invalid(causes, "status", &"<value omitted>".into(), detail);
    match outcome(new) {
        _ if outcome(old).is_some() => {
            if !unchanged {
                refuse("immutable after PodCertificateRequest is issued, denied, or failed");
            }
        }
        None => {
            if !unchanged {
                refuse(r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#);
            }
        }
        Some("Issued") => issued::check(context.now_unix_s, new, wanted_key(old).as_ref(), causes),
        Some(_) => {
            let mut rest = at(new, "status").clone();
            remove(&mut rest, "conditions");
            if !check::same(&rest, &Value::Null) {
                refuse("non-condition status fields must be empty when denying or failing the PodCertificateRequest");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{errors, update_errors_of};
    use keelstone_machinery::testing::sound;
    use serde_json::json;

    fn request() -> Value {
        sound("PodCertificateRequest", "")
    }

    #[test]
    fn rules() {
        let with = |field: &str, value: Value| {
            let mut object = request();
            object["spec"][field] = value;
            errors(&POD_CERTIFICATE_REQUESTS, object).len()
        };
        assert_eq!(errors(&POD_CERTIFICATE_REQUESTS, request()), [""; 0]);
        for (field, value) in [
            ("podUID", json!("")),
            ("podUID", json!("x".repeat(UID_BYTES_MAX + 1))),
            ("nodeName", json!("")),
            ("maxExpirationSeconds", json!(EXPIRATION_S_MIN - 1)),
            ("maxExpirationSeconds", json!(91 * 86400 + 1)),
            ("stubPKCS10Request", json!("YWJj")),
            ("stubPKCS10Request", json!(BASE64_STANDARD.encode([0; REQUEST_BYTES_MAX + 1]))),
            ("pkixPublicKey", json!("YWJj")),
            ("unverifiedUserAnnotations", json!({"a": "b"})),
        ] {
            assert_eq!(with(field, value.clone()), 1, "{field} {value}");
        }
        assert_eq!(with("maxExpirationSeconds", json!(91 * 86400)), 0);
        assert_eq!(with("maxExpirationSeconds", Value::Null), 0, "it has a default");
    }

    #[test]
    fn one_outcome_is_final() {
        let with = |kind: &str, more: Value| {
            let mut object = request();
            let condition =
                json!({"type": kind, "status": "True", "reason": "R", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            object["status"] = json!({"conditions": [condition]});
            object["status"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            object
        };
        let errors = |new: Value, old: Value| update_errors_of(&POD_CERTIFICATE_REQUESTS, "status", new, old).len();
        let denied = with("Denied", json!({}));
        assert_eq!(errors(denied.clone(), request()), 0);
        assert_eq!(errors(with("Denied", json!({"certificateChain": "x"})), request()), 1);
        assert_eq!(errors(with("Other", json!({})), request()), 1);
        assert_eq!(errors(with("Failed", json!({})), denied.clone()), 1);
        assert_eq!(errors(denied.clone(), denied), 0);
        assert_eq!(errors(with("Issued", json!({})), request()), 1);
    }
}
