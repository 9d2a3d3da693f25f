//! The authorizers that decide on requests, in their order: kube-apiserver's `AuthorizationConfiguration`, or its
//! flags.

use std::{path::PathBuf, sync::Arc, time::Duration};

use keelstone_machinery::{
    codec,
    field::{Causes, Path},
    validation,
};
use serde::Deserialize;

use super::webhook::MatchConditions;
use crate::{constants::AUTHORIZATION_WEBHOOK_TIMEOUT_MAX, document};

const KINDS: [&str; 5] = ["AlwaysAllow", "AlwaysDeny", "Node", "RBAC", "Webhook"];
const VERSIONS: [&str; 2] = ["v1", "v1beta1"];
const ALLOWED_TIME: Duration = Duration::from_secs(300);
const REFUSED_TIME: Duration = Duration::from_secs(30);

/// The authorizers in their order. The first that allows or denies a request decides; the group `system:masters` is
/// allowed everything before all of them.
#[derive(Clone, Debug)]
pub struct AuthorizationConfig {
    pub authorizers: Vec<AuthorizerConfig>,
}

#[derive(Clone, Debug)]
pub enum AuthorizerConfig {
    Node,
    Rbac,
    AlwaysAllow,
    AlwaysDeny,
    Webhook(Arc<WebhookConfig>),
}

/// An authorizer that is asked over the network.
#[derive(Debug)]
pub struct WebhookConfig {
    pub name: String,
    /// A file in the form of a kubeconfig that says where it is, and how this server shows itself.
    pub connection: PathBuf,
    /// `authorization.k8s.io/v1`, or `v1beta1`.
    pub version: String,
    pub timeout: Duration,
    /// For how long its answers are good; `None`: it is asked each time.
    pub allowed_time: Option<Duration>,
    pub refused_time: Option<Duration>,
    /// A request that it cannot be asked about is denied; otherwise the next authorizer is asked.
    pub denies_on_failure: bool,
    pub conditions: MatchConditions,
}

impl Default for AuthorizationConfig {
    fn default() -> Self {
        Self { authorizers: vec![AuthorizerConfig::Node, AuthorizerConfig::Rbac] }
    }
}

/// The flags that kube-apiserver has for its one webhook.
#[derive(Clone, Debug)]
pub struct WebhookFlags {
    pub connection: Option<PathBuf>,
    /// `v1` or `v1beta1`.
    pub version: String,
    pub allowed_time: Duration,
    pub refused_time: Duration,
}

impl AuthorizationConfig {
    /// The order that `--authorization-mode` names.
    ///
    /// # Errors
    /// The fault in the modes or in the webhook's flags.
    pub fn of_modes(modes: &[String], webhook: &WebhookFlags) -> Result<Self, String> {
        let mut authorizers = Vec::new();
        for (index, mode) in modes.iter().enumerate() {
            if modes[..index].contains(mode) {
                return Err(format!("authorization mode {mode:?} is specified twice"));
            }
            authorizers.push(match (plain(mode), &webhook.connection) {
                (Some(plain), _) => plain,
                (None, Some(connection)) if mode == "Webhook" => AuthorizerConfig::Webhook(Arc::new(WebhookConfig {
                    name: "default".into(),
                    connection: connection.clone(),
                    version: format!("authorization.k8s.io/{}", webhook.version),
                    timeout: AUTHORIZATION_WEBHOOK_TIMEOUT_MAX,
                    allowed_time: Some(webhook.allowed_time),
                    refused_time: Some(webhook.refused_time),
                    denies_on_failure: false,
                    conditions: MatchConditions::default(),
                })),
                _ if mode == "Webhook" => return Err("authorization mode Webhook needs a webhook's config file".into()),
                _ => return Err(format!("authorization mode {mode:?} is not one of {}", KINDS.join(", "))),
            });
        }
        match authorizers.is_empty() {
            true => Err("at least one authorization mode is needed".into()),
            false => Ok(Self { authorizers }),
        }
    }

    /// Reads the file, YAML or JSON.
    ///
    /// # Errors
    /// All faults of the file, in one message.
    pub fn parse(text: &str) -> Result<Self, String> {
        let document = Document::deserialize(document::parse(text)?).map_err(|error| error.to_string())?;
        let (group, versions) = ("apiserver.config.k8s.io", ["v1", "v1beta1", "v1alpha1"]);
        document::check_kind(&document.api_version, &document.kind, group, &versions, "AuthorizationConfiguration")?;
        let (mut causes, all) = (Causes::new(), Path::new("authorizers"));
        if document.authorizers.is_empty() {
            causes.required(&all, "at least one authorization mode must be defined");
        }
        let mut authorizers = Vec::new();
        for (index, fields) in document.authorizers.iter().enumerate() {
            let (at, before) = (all.index(index), &document.authorizers[..index]);
            if fields.kind != "Webhook" && before.iter().any(|other| other.kind == fields.kind) {
                causes.duplicate(&at.child("type"), fields.kind.as_str());
            }
            if fields.name.is_empty() {
                causes.required(&at.child("name"), "");
            } else if before.iter().any(|other| other.name == fields.name) {
                causes.duplicate(&at.child("name"), fields.name.as_str());
            } else {
                causes.invalid_each(&at.child("name"), &fields.name, &validation::dns1123_subdomain(&fields.name));
            }
            authorizers.extend(fields.read(&at, &mut causes));
        }
        document::sound(&causes)?;
        Ok(Self { authorizers })
    }

    /// The configured webhooks, in the order in which they are asked.
    pub fn webhooks(&self) -> impl Iterator<Item = &Arc<WebhookConfig>> {
        self.authorizers.iter().filter_map(|authorizer| match authorizer {
            AuthorizerConfig::Webhook(webhook) => Some(webhook),
            _ => None,
        })
    }
}

/// An authorizer that needs no settings.
fn plain(kind: &str) -> Option<AuthorizerConfig> {
    Some(match kind {
        "Node" => AuthorizerConfig::Node,
        "RBAC" => AuthorizerConfig::Rbac,
        "AlwaysAllow" => AuthorizerConfig::AlwaysAllow,
        "AlwaysDeny" => AuthorizerConfig::AlwaysDeny,
        _ => return None,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    #[serde(default)]
    authorizers: Vec<Fields>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    #[serde(rename = "type", default)]
    kind: String,
    #[serde(default)]
    name: String,
    webhook: Option<WebhookFields>,
}

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct WebhookFields {
    #[serde(rename = "authorizedTTL")]
    authorized_ttl: String,
    cache_authorized_requests: bool,
    #[serde(rename = "unauthorizedTTL")]
    unauthorized_ttl: String,
    cache_unauthorized_requests: bool,
    timeout: String,
    subject_access_review_version: String,
    match_condition_subject_access_review_version: String,
    failure_policy: String,
    connection_info: ConnectionInfo,
    match_conditions: Vec<Condition>,
}

impl Default for WebhookFields {
    fn default() -> Self {
        Self {
            authorized_ttl: format!("{}s", ALLOWED_TIME.as_secs()),
            cache_authorized_requests: true,
            unauthorized_ttl: format!("{}s", REFUSED_TIME.as_secs()),
            cache_unauthorized_requests: true,
            timeout: String::new(),
            subject_access_review_version: String::new(),
            match_condition_subject_access_review_version: String::new(),
            failure_policy: String::new(),
            connection_info: ConnectionInfo::default(),
            match_conditions: Vec::new(),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct ConnectionInfo {
    #[serde(rename = "type")]
    kind: String,
    kube_config_file: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    expression: String,
}

impl Fields {
    /// `None` for what cannot be used.
    fn read(&self, at: &Path, causes: &mut Causes) -> Option<AuthorizerConfig> {
        let inner = at.child("webhook");
        match (&self.webhook, plain(&self.kind)) {
            (None, Some(plain)) => return Some(plain),
            (Some(fields), None) if self.kind == "Webhook" => {
                return Some(AuthorizerConfig::Webhook(Arc::new(fields.read(&self.name, &inner, causes))));
            }
            (Some(_), Some(_)) => causes.invalid(&inner, "non-null", "may only be specified when type=Webhook"),
            (None, None) if self.kind == "Webhook" => causes.required(&inner, "required when type=Webhook"),
            _ if self.kind.is_empty() => causes.required(&at.child("type"), ""),
            _ => causes.not_supported(&at.child("type"), self.kind.as_str(), &KINDS),
        }
        None
    }
}

impl WebhookFields {
    fn read(&self, name: &str, at: &Path, causes: &mut Causes) -> WebhookConfig {
        let allowed = time(&self.authorized_ttl, &at.child("authorizedTTL"), causes);
        let refused = time(&self.unauthorized_ttl, &at.child("unauthorizedTTL"), causes);
        let timeout = time(&self.timeout, &at.child("timeout"), causes);
        if timeout > AUTHORIZATION_WEBHOOK_TIMEOUT_MAX {
            causes.invalid(&at.child("timeout"), self.timeout.as_str(), "must be > 0s and <= 30s");
        }
        one_of(&self.subject_access_review_version, &VERSIONS, &at.child("subjectAccessReviewVersion"), causes);
        one_of(&self.failure_policy, &["Deny", "NoOpinion"], &at.child("failurePolicy"), causes);
        if !self.match_conditions.is_empty() || !self.match_condition_subject_access_review_version.is_empty() {
            let at = at.child("matchConditionSubjectAccessReviewVersion");
            one_of(&self.match_condition_subject_access_review_version, &VERSIONS[..1], &at, causes);
        }
        let connection = at.child("connectionInfo");
        one_of(&self.connection_info.kind, &["KubeConfigFile"], &connection.child("type"), causes);
        let file = &self.connection_info.kube_config_file;
        if !file.is_absolute() {
            let text = file.to_string_lossy();
            causes.invalid(&connection.child("kubeConfigFile"), &*text, "must be an absolute path");
        }
        let conditions: Vec<&str> = self.match_conditions.iter().map(|condition| condition.expression.trim()).collect();
        WebhookConfig {
            name: name.to_owned(),
            connection: file.clone(),
            version: format!("authorization.k8s.io/{}", self.subject_access_review_version),
            timeout,
            allowed_time: self.cache_authorized_requests.then_some(allowed),
            refused_time: self.cache_unauthorized_requests.then_some(refused),
            denies_on_failure: self.failure_policy == "Deny",
            conditions: MatchConditions::compile(&conditions, &at.child("matchConditions"), causes),
        }
    }
}

/// A time above 0, in Go's form.
fn time(text: &str, at: &Path, causes: &mut Causes) -> Duration {
    if text.is_empty() {
        causes.required(at, "");
        return Duration::ZERO;
    }
    let nanos = codec::parse_duration(text).and_then(|nanos| u64::try_from(nanos).ok()).unwrap_or(0);
    if nanos == 0 {
        causes.invalid(at, text, "must be a positive duration, such as 30s");
    }
    Duration::from_nanos(nanos)
}

fn one_of(text: &str, known: &[&str], at: &Path, causes: &mut Causes) {
    if text.is_empty() {
        causes.required(at, "");
    } else if !known.contains(&text) {
        causes.not_supported(at, text, known);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(authorizers: Value) -> Result<AuthorizationConfig, String> {
        let (version, kind) = ("apiserver.config.k8s.io/v1", "AuthorizationConfiguration");
        AuthorizationConfig::parse(
            &json!({"apiVersion": version, "kind": kind, "authorizers": authorizers}).to_string(),
        )
    }

    fn webhook() -> Value {
        json!({"type": "Webhook", "name": "w", "webhook": {
            "timeout": "3s", "subjectAccessReviewVersion": "v1", "failurePolicy": "Deny",
            "matchConditionSubjectAccessReviewVersion": "v1", "authorizedTTL": "1m30s", "cacheUnauthorizedRequests": false,
            "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": "/etc/w.yaml"},
            "matchConditions": [{"expression": "has(request.resourceAttributes)"}]}})
    }

    #[test]
    fn authorizers_are_read_in_their_order() {
        let config =
            parse(json!([{"type": "Node", "name": "node"}, webhook(), {"type": "RBAC", "name": "rbac"}])).unwrap();
        let [AuthorizerConfig::Node, AuthorizerConfig::Webhook(webhook), AuthorizerConfig::Rbac] =
            &config.authorizers[..]
        else {
            panic!("{config:?}")
        };
        assert_eq!((webhook.timeout, webhook.denies_on_failure), (Duration::from_secs(3), true));
        assert_eq!((webhook.allowed_time, webhook.refused_time), (Some(Duration::from_secs(90)), None));
        assert_eq!((webhook.version.as_str(), config.webhooks().count()), ("authorization.k8s.io/v1", 1));
    }

    #[test]
    fn errors_name_their_field() {
        let wrong = |field: &str, value: Value| {
            let mut wrong = webhook();
            *wrong.pointer_mut(&format!("/webhook/{field}")).unwrap() = value;
            parse(json!([wrong])).unwrap_err()
        };
        let at = "authorizers[0].webhook.";
        for (field, value, named) in [
            ("timeout", json!("31s"), "timeout"),
            ("timeout", json!("soon"), "timeout"),
            ("failurePolicy", json!(""), "failurePolicy"),
            ("subjectAccessReviewVersion", json!("v2"), "subjectAccessReviewVersion"),
            ("connectionInfo/type", json!("InClusterConfig"), "connectionInfo.type"),
            ("connectionInfo/kubeConfigFile", json!("w.yaml"), "connectionInfo.kubeConfigFile"),
            ("matchConditions/0/expression", json!("request.nobody"), "matchConditions[0].expression"),
            ("matchConditions/0/expression", json!("1"), "matchConditions[0].expression"),
        ] {
            let error = wrong(field, value);
            assert!(error.starts_with(&format!("{at}{named}: ")) && !error.contains("; "), "{field}: {error}");
        }
        for (authorizers, named) in [
            (json!([]), "authorizers: "),
            (json!([{"type": "ABAC", "name": "a"}]), "authorizers[0].type: "),
            (json!([{"type": "RBAC", "name": "a"}, {"type": "RBAC", "name": "b"}]), "authorizers[1].type: "),
            (json!([{"type": "RBAC", "name": "a"}, {"type": "Node", "name": "a"}]), "authorizers[1].name: "),
            (json!([{"type": "RBAC", "name": "A"}]), "authorizers[0].name: "),
            (json!([{"type": "Webhook", "name": "a"}]), "authorizers[0].webhook: "),
        ] {
            let error = parse(authorizers).unwrap_err();
            assert!(error.starts_with(named), "{error}");
        }
    }

    #[test]
    fn modes_are_as_kube_apiserver_has_them() {
        let of = |modes: &[&str], connection: Option<&str>| {
            let modes: Vec<String> = modes.iter().map(|mode| (*mode).into()).collect();
            let webhook = WebhookFlags {
                connection: connection.map(Into::into),
                version: "v1beta1".into(),
                allowed_time: ALLOWED_TIME,
                refused_time: REFUSED_TIME,
            };
            AuthorizationConfig::of_modes(&modes, &webhook).map(|config| config.authorizers.len())
        };
        assert_eq!(of(&["Node", "RBAC", "Webhook"], Some("w")), Ok(3));
        for (modes, connection) in
            [(&[][..], None), (&["Webhook"], None), (&["RBAC", "RBAC"], None), (&["rbac"], Some("w"))]
        {
            assert!(of(modes, connection).is_err(), "{modes:?}");
        }
    }
}
