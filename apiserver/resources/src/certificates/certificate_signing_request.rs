use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta, validation};
use keelstone_pki::{CertificateError, Request, USAGES, certificates_lossy};
use keelstone_registry::{Column, WriteContext};
use serde_json::{Value, json};

use super::signer;
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, child, copy, has, int, is_empty, items, items_mut, set, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "certificates.k8s.io";
const KIND: &str = "CertificateSigningRequest";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: KIND,
    plural: "certificatesigningrequests",
    singular: "certificatesigningrequest",
    short_names: &["csr"],
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] =
    &[SubresourceInfo { name: "approval", ..strategy::status(GROUP, "v1", KIND) }, strategy::status(GROUP, "v1", KIND)];

static COLUMNS: &[Column] = &[
    columns::NAME,
    columns::AGE,
    column("SignerName", "string", "Who is asked to sign."),
    column("Requestor", "string", "The user who asks."),
    column("RequestedDuration", "string", "How long the certificate is to be valid."),
    column("Condition", "string", "What has become of the request."),
];

const LEGACY_SIGNER: &str = "kubernetes.io/legacy-unknown";
const EXPIRATION_S_MIN: i64 = 600;
/// The fields that identify the requesting user, as the server knows that user.
const USER_FIELDS: [&str; 4] = ["extra", "groups", "uid", "username"];
const APPROVAL: [&str; 2] = ["Approved", "Denied"];
/// Conditions that are true for ever once they are there.
const FINAL: [&str; 3] = ["Approved", "Denied", "Failed"];
const CONDITIONS: &str = "status.conditions";

/// CertificateSigningRequest, certificates.k8s.io/v1. What is asked for never changes; the subresource `approval` takes
/// the decision, and `status` the certificate.
pub static CERTIFICATE_SIGNING_REQUESTS: Kind = Kind {
    name: validation::path_segment_name,
    prepare: |context, object| {
        set(object, "status", json!({}));
        if let Some(spec) = child(object, "spec") {
            USER_FIELDS.iter().for_each(|field| copy(spec, &context.user, field));
        }
    },
    prepare_update,
    check,
    check_update: |new, old, causes| {
        for kind in FINAL {
            if conditions(new, kind).len() < conditions(old, kind).len() {
                let detail = format!("updates may not remove a condition of type {kind:?}");
                check::forbidden(causes, CONDITIONS, &detail);
            }
        }
    },
    check_update_of,
    fields: &["spec.signerName"],
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let duration = int(object, "spec.expirationSeconds").map(columns::human_duration);
        vec![
            columns::name(object),
            columns::age(object, now),
            columns::or_none(text(object, "spec.signerName")),
            columns::cell(object, "spec.username"),
            duration.map_or(columns::NONE.into(), Into::into),
            state(object).into(),
        ]
    })
};

fn conditions<'a>(object: &'a Value, kind: &str) -> Vec<&'a Value> {
    items(object, CONDITIONS).iter().filter(|condition| text(condition, "type") == kind).collect()
}

fn prepare_update(context: &WriteContext, new: &mut Value, old: &Value) {
    copy(new, old, "spec");
    match context.subresource.as_str() {
        "status" => keep_approval(new, old),
        "approval" => {
            let decided = at(new, "status").clone();
            copy(new, old, "status");
            if let Some(status) = child(new, "status") {
                copy(status, &decided, "conditions");
            }
        }
        _ => return copy(new, old, "status"),
    }
    let now = meta::rfc3339_from_unix(context.now_unix_s);
    let stored = items(old, CONDITIONS).iter();
    let stored: BTreeMap<_, _> = stored.map(|c| ([text(c, "type"), text(c, "status")], c)).collect();
    let Some(status) = child(new, "status") else { return };
    for condition in items_mut(status, "conditions").filter(|condition| condition.is_object()) {
        if is_empty(condition, "lastUpdateTime") {
            set(condition, "lastUpdateTime", now.as_str());
        }
        if is_empty(condition, "lastTransitionTime") {
            let before = stored.get(&[text(condition, "type"), text(condition, "status")]);
            let before = before.map(|before| text(before, "lastTransitionTime"));
            let time = before.filter(|time| !time.is_empty()).unwrap_or(&now).to_owned();
            set(condition, "lastTransitionTime", time);
        }
    }
}

/// Keeps the old approval conditions: the client that writes the certificate may leave out details of the decision.
fn keep_approval(new: &mut Value, old: &Value) {
    for kind in APPROVAL {
        let before = conditions(old, kind);
        if before.len() != conditions(new, kind).len() {
            continue;
        }
        let Some(status) = child(new, "status") else { continue };
        let written = items_mut(status, "conditions").filter(|condition| text(condition, "type") == kind);
        written.zip(before).for_each(|(new, old)| *new = old.clone());
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let request = BASE64_STANDARD.decode(text(object, "spec.request")).unwrap_or_default();
    if let Err(error) = Request::from_pem(&request) {
        check::invalid(causes, "spec.request", at(object, "spec.request"), &error.to_string());
    }
    if is_empty(object, "spec.usages") {
        check::required(causes, "spec.usages", "");
    }
    let mut seen = BTreeSet::new();
    for (index, usage) in items(object, "spec.usages").iter().enumerate() {
        let (path, usage) = (format!("spec.usages[{index}]"), usage.as_str().unwrap_or_default());
        check::one_of(causes, &path, usage, &USAGES.map(|(name, _)| name));
        if !seen.insert(usage) {
            check::duplicate(causes, &path, usage);
        }
    }
    match text(object, "spec.signerName") {
        LEGACY_SIGNER => {
            let detail = "the legacy signerName is not allowed via this API version";
            check::invalid(causes, "spec.signerName", &LEGACY_SIGNER.into(), detail);
        }
        name => signer::check_name(causes, "spec.signerName", name),
    }
    if let Some(seconds) = int(object, "spec.expirationSeconds").filter(|seconds| *seconds < EXPIRATION_S_MIN) {
        let detail = "may not specify a duration less than 600 seconds (10 minutes)";
        check::invalid(causes, "spec.expirationSeconds", &seconds.into(), detail);
    }
    check_conditions(object, causes);
    check_certificate(object, causes);
}

fn check_conditions(object: &Value, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, condition) in items(object, CONDITIONS).iter().enumerate() {
        let (path, kind) = (format!("{CONDITIONS}[{index}]"), text(condition, "type"));
        if kind.is_empty() {
            check::required(causes, &format!("{path}.type"), "");
        }
        let supported: &[&str] = if FINAL.contains(&kind) { &["True"] } else { &["False", "True", "Unknown"] };
        check::required_one_of(causes, &format!("{path}.status"), text(condition, "status"), supported);
        if APPROVAL.iter().any(|other| APPROVAL.contains(&kind) && *other != kind && seen.contains(other)) {
            let detail = "Approved and Denied conditions are mutually exclusive";
            check::invalid(causes, CONDITIONS, &kind.into(), detail);
        }
        if !seen.insert(kind) {
            check::duplicate(causes, &format!("{path}.type"), kind);
        }
    }
}

fn check_certificate(object: &Value, causes: &mut Causes) {
    if is_empty(object, "status.certificate") {
        return;
    }
    let found = certificates_lossy(&BASE64_STANDARD.decode(text(object, "status.certificate")).unwrap_or_default());
    let wrong = match found.iter().find_map(|certificate| certificate.as_ref().err()) {
        None if !found.is_empty() => return,
        None => "must contain at least one CERTIFICATE PEM block".to_owned(),
        Some(CertificateError::Label(label)) => format!("only CERTIFICATE PEM blocks are allowed, found {label:?}"),
        Some(CertificateError::Headers) => "no PEM block headers are permitted".to_owned(),
        Some(error @ CertificateError::Form) => error.to_string(),
    };
    check::invalid(causes, "status.certificate", &"<certificate data>".into(), &wrong);
}

fn check_update_of(context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
    let subresource = context.subresource.as_str();
    for kind in APPROVAL.iter().filter(|_| subresource != "approval") {
        let (now, before) = (conditions(new, kind), conditions(old, kind));
        let change = match now.len().cmp(&before.len()) {
            std::cmp::Ordering::Greater => "add",
            std::cmp::Ordering::Equal if now != before => "modify",
            _ => continue,
        };
        check::forbidden(causes, CONDITIONS, &format!("updates may not {change} a condition of type {kind:?}"));
    }
    let path = "status.certificate";
    if text(new, path) != text(old, path) {
        if subresource != "status" {
            check::forbidden(causes, path, "updates may not set certificate content");
        } else if has(old, path) {
            check::forbidden(causes, path, "updates may not modify existing certificate content");
        }
    }
}

fn state(object: &Value) -> String {
    let has = |kind| !conditions(object, kind).is_empty();
    let mut state = match () {
        () if has("Denied") => "Denied",
        () if has("Approved") => "Approved",
        () => "Pending",
    }
    .to_owned();
    if has("Failed") {
        state.push_str(",Failed");
    }
    if !is_empty(object, "status.certificate") {
        state.push_str(",Issued");
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, context, errors, update_errors_of, updated};
    use keelstone_machinery::testing::sound;
    use keelstone_registry::Resource;

    fn request(conditions: Value) -> Value {
        let mut object = sound(KIND, "");
        object["status"] = json!({"conditions": conditions});
        object
    }

    fn condition(kind: &str) -> Value {
        json!({"type": kind, "status": "True", "lastUpdateTime": "t", "lastTransitionTime": "t"})
    }

    #[test]
    fn the_server_says_who_asks() {
        let mut object = request(json!([condition("Approved")]));
        object["spec"]["username"] = "somebody else".into();
        object["spec"]["uid"] = "7".into();
        let user = json!({"username": "jane", "groups": ["dev"]});
        CERTIFICATE_SIGNING_REQUESTS.prepare_for_create(&WriteContext { user, ..context("") }, &mut object);
        assert_eq!((&object["spec"]["username"], &object["spec"]["groups"]), (&json!("jane"), &json!(["dev"])));
        assert_eq!((&object["spec"]["uid"], &object["status"]), (&Value::Null, &json!({})));
    }

    #[test]
    fn rules() {
        let of = |change: fn(&mut Value)| {
            let mut object = request(json!([]));
            change(&mut object);
            errors(&CERTIFICATE_SIGNING_REQUESTS, object).len()
        };
        assert_eq!(of(|_| {}), 0);
        assert_eq!(of(|o| o["spec"]["request"] = "YWJj".into()), 1);
        assert_eq!(of(|o| o["spec"]["usages"] = json!(["client auth", "client auth", "x"])), 2);
        assert_eq!(of(|o| o["spec"]["signerName"] = LEGACY_SIGNER.into()), 1);
        assert_eq!(of(|o| o["spec"]["expirationSeconds"] = (EXPIRATION_S_MIN - 1).into()), 1);
        assert_eq!(of(|o| o["spec"]["expirationSeconds"] = EXPIRATION_S_MIN.into()), 0);
        assert_eq!(of(|o| o["status"]["certificate"] = "YWJj".into()), 1);
        assert_eq!(
            errors(&CERTIFICATE_SIGNING_REQUESTS, request(json!([condition("Approved"), condition("Denied")]))).len(),
            1
        );
    }

    #[test]
    fn each_subresource_has_its_part() {
        let (plain, approved) = (request(json!([])), request(json!([condition("Approved")])));
        let errors = |subresource, new: &Value, old: &Value| {
            update_errors_of(&CERTIFICATE_SIGNING_REQUESTS, subresource, new.clone(), old.clone()).len()
        };
        assert_eq!((errors("approval", &approved, &plain), errors("status", &approved, &plain)), (0, 1));
        assert_eq!(errors("approval", &plain, &approved), 1, "a decision stays");
        let mut issued = approved.clone();
        issued["status"]["certificate"] = "YQ==".into();
        assert_eq!(errors("status", &issued, &approved), 0);
        assert_eq!(errors("status", &approved, &issued), 1, "a certificate stays");
        let after = updated(&CERTIFICATE_SIGNING_REQUESTS, "approval", issued.clone(), &approved);
        assert_eq!(after["status"]["certificate"], Value::Null);
        assert_eq!(updated(&CERTIFICATE_SIGNING_REQUESTS, "", issued, &approved), approved);
    }

    #[test]
    fn row() {
        let mut object = request(json!([condition("Approved")]));
        object["metadata"] = json!({"name": "a"});
        object["spec"]["expirationSeconds"] = 3600.into();
        object["spec"]["username"] = "jane".into();
        let cells = cells(&CERTIFICATE_SIGNING_REQUESTS, &object, 0);
        assert_eq!(cells[3..], ["jane", "60m", "Approved"]);
    }
}
