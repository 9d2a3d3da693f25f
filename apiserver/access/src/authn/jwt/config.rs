use std::collections::BTreeSet;

use keelstone_machinery::field::{Causes, Path};
use serde::Deserialize;

use super::mapping::Mapping;
use crate::{constants::JWT_ISSUERS_MAX, document};

/// The users that are let in, beside the users that this cluster authenticates by itself.
#[derive(Clone, Debug, Default)]
pub struct AuthenticationConfig {
    pub anonymous: Anonymous,
    pub(super) issuers: Vec<IssuerConfig>,
}

/// Requests without credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Anonymous {
    #[default]
    Allowed,
    Refused,
    /// Only for these paths.
    At(BTreeSet<String>),
}

impl Anonymous {
    pub fn allows(&self, path: &str) -> bool {
        match self {
            Self::Refused => false,
            Self::Allowed => true,
            Self::At(paths) => paths.contains(path),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct IssuerConfig {
    pub url: String,
    /// Where its settings are published.
    pub discovery_url: String,
    /// As PEM; empty: the authorities of this machine.
    pub authority: String,
    pub audiences: Vec<String>,
    pub mapping: Mapping,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    #[serde(default)]
    jwt: Vec<Jwt>,
    anonymous: Option<AnonymousFields>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AnonymousFields {
    #[serde(default)]
    enabled: bool,
    #[serde(default)]
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    path: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Jwt {
    issuer: IssuerFields,
    #[serde(default)]
    claim_validation_rules: Vec<ClaimRule>,
    #[serde(default)]
    claim_mappings: ClaimMappings,
    #[serde(default)]
    user_validation_rules: Vec<UserRule>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct IssuerFields {
    url: String,
    #[serde(rename = "discoveryURL")]
    discovery_url: String,
    certificate_authority: String,
    audiences: Vec<String>,
    audience_match_policy: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ClaimRule {
    pub claim: String,
    pub required_value: String,
    pub expression: String,
    pub message: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClaimMappings {
    pub username: Mapped,
    pub groups: Mapped,
    pub uid: Mapped,
    pub extra: Vec<Extra>,
}

/// A claim, or an expression.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Mapped {
    pub claim: String,
    pub prefix: Option<String>,
    pub expression: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Extra {
    pub key: String,
    pub value_expression: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct UserRule {
    pub expression: String,
    pub message: String,
}

impl AuthenticationConfig {
    /// Reads the file, YAML or JSON. `own_issuer` signs the tokens of service accounts; no other may have its name.
    ///
    /// # Errors
    /// All faults of the file, in one message.
    pub fn parse(text: &str, own_issuer: &str) -> Result<Self, String> {
        Self::parse_beside(text, &[own_issuer.to_owned()])
    }

    /// As [`AuthenticationConfig::parse`], for a cluster that accepts its own tokens under several issuers.
    ///
    /// # Errors
    /// All faults of the file, in one message.
    pub fn parse_beside(text: &str, own_issuers: &[String]) -> Result<Self, String> {
        let document = Document::deserialize(document::parse(text)?).map_err(|error| error.to_string())?;
        let (group, versions) = ("apiserver.config.k8s.io", ["v1", "v1beta1", "v1alpha1"]);
        document::check_kind(&document.api_version, &document.kind, group, &versions, "AuthenticationConfiguration")?;
        let mut causes = Causes::new();
        let all = Path::new("jwt");
        if document.jwt.len() > JWT_ISSUERS_MAX {
            causes.too_many(&all, document.jwt.len(), JWT_ISSUERS_MAX);
        }
        let mut issuers: Vec<IssuerConfig> = Vec::new();
        for (index, jwt) in document.jwt.into_iter().enumerate() {
            let at = all.index(index);
            let issuer = jwt.read(own_issuers, &at, &mut causes);
            if issuers.iter().any(|other| other.url == issuer.url) {
                causes.duplicate(&at.child("issuer").child("url"), issuer.url.as_str());
            }
            issuers.push(issuer);
        }
        let anonymous = document.anonymous.map_or(Anonymous::Allowed, |anonymous| anonymous.read(&mut causes));
        document::sound(&causes)?;
        Ok(Self { anonymous, issuers })
    }
}

impl AnonymousFields {
    fn read(self, causes: &mut Causes) -> Anonymous {
        let paths: BTreeSet<String> = self.conditions.into_iter().map(|condition| condition.path).collect();
        match (self.enabled, paths.is_empty()) {
            (true, true) => Anonymous::Allowed,
            (true, false) => Anonymous::At(paths),
            (false, true) => Anonymous::Refused,
            (false, false) => {
                let at = Path::new("anonymous").child("conditions");
                causes.forbidden(&at, "enabled should be set to true when conditions are defined");
                Anonymous::Refused
            }
        }
    }
}

impl Jwt {
    fn read(self, own_issuers: &[String], at: &Path, causes: &mut Causes) -> IssuerConfig {
        let issuer = at.child("issuer");
        let IssuerFields { url, discovery_url, certificate_authority, audiences, audience_match_policy } = self.issuer;
        if url.is_empty() {
            causes.required(&issuer.child("url"), "");
        } else {
            check_url(&url, &issuer.child("url"), causes);
        }
        if own_issuers.contains(&url) {
            let text = format!("URL must not overlap with disallowed issuers: [{}]", own_issuers.join(" "));
            causes.invalid(&issuer.child("url"), url.as_str(), &text);
        }
        let discovery_at = issuer.child("discoveryURL");
        if !discovery_url.is_empty() {
            check_url(&discovery_url, &discovery_at, causes);
            if discovery_url.trim_end_matches('/') == url.trim_end_matches('/') {
                causes.invalid(&discovery_at, discovery_url.as_str(), "discoveryURL must be different from URL");
            }
        }
        check_audiences(&audiences, &audience_match_policy, &issuer, causes);
        let discovery_url = match discovery_url.is_empty() {
            true => format!("{}/.well-known/openid-configuration", url.trim_end_matches('/')),
            false => discovery_url,
        };
        let (rules, users) = (self.claim_validation_rules, self.user_validation_rules);
        let mapping = Mapping::read(self.claim_mappings, rules, users, at, causes);
        IssuerConfig { url, discovery_url, authority: certificate_authority, audiences, mapping }
    }
}

fn check_audiences(audiences: &[String], policy: &str, issuer: &Path, causes: &mut Causes) {
    let at = issuer.child("audiences");
    if audiences.is_empty() {
        causes.required(&at, &format!("at least one {at} is required"));
    }
    for (index, audience) in audiences.iter().enumerate() {
        if audience.is_empty() {
            causes.required(&at.index(index), "");
        }
        if audiences[..index].contains(audience) {
            causes.duplicate(&at.index(index), audience.as_str());
        }
    }
    let is_right = policy == "MatchAny" || (policy.is_empty() && audiences.len() < 2);
    if !is_right {
        let text = match audiences.len() {
            2.. => "audienceMatchPolicy must be MatchAny for multiple audiences",
            _ => "audienceMatchPolicy must be empty or MatchAny for single audience",
        };
        causes.invalid(&issuer.child("audienceMatchPolicy"), policy, text);
    }
}

fn check_url(url: &str, at: &Path, causes: &mut Causes) {
    let Some(rest) = url.strip_prefix("https://") else {
        return causes.invalid(at, url, "URL scheme must be https");
    };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if authority.is_empty() {
        causes.invalid(at, url, "URL must name a host");
    }
    if authority.contains('@') {
        causes.invalid(at, url, "URL must not contain a username or password");
    }
    if url.contains('?') {
        causes.invalid(at, url, "URL must not contain a query");
    }
    if url.contains('#') {
        causes.invalid(at, url, "URL must not contain a fragment");
    }
}
