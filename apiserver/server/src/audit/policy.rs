//! The rules for which requests are written down, and how much of them: upstream's `audit.k8s.io/v1 Policy`. Pure.

use std::collections::BTreeMap;

use keelstone_access::Attributes;
use keelstone_machinery::{
    codec,
    field::{Causes, Path},
    validation,
};
use serde::Deserialize;
use serde_json::Value;

/// How much of a request is written down; each level has all of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    None,
    Metadata,
    Request,
    RequestResponse,
}

/// When an event is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    RequestReceived,
    /// Of requests that last for as long as their client wants.
    ResponseStarted,
    ResponseComplete,
    Panic,
}

const LEVELS: [(&str, Level); 4] = [
    ("None", Level::None),
    ("Metadata", Level::Metadata),
    ("Request", Level::Request),
    ("RequestResponse", Level::RequestResponse),
];
const STAGES: [(&str, Stage); 4] = [
    ("RequestReceived", Stage::RequestReceived),
    ("ResponseStarted", Stage::ResponseStarted),
    ("ResponseComplete", Stage::ResponseComplete),
    ("Panic", Stage::Panic),
];

impl Level {
    pub fn name(self) -> &'static str {
        LEVELS.iter().find(|(_, level)| *level == self).map_or("", |(name, _)| name)
    }
}

impl Stage {
    pub fn name(self) -> &'static str {
        STAGES.iter().find(|(_, stage)| *stage == self).map_or("", |(name, _)| name)
    }
}

/// The policy's decision on one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ruling {
    pub level: Level,
    pub omitted: Vec<Stage>,
    pub omits_managed_fields: bool,
}

/// The first rule that matches a request decides. What no rule matches is not written down.
#[derive(Clone, Debug)]
pub struct Policy {
    rules: Vec<(Rule, Ruling)>,
    unknown_fields: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    rules: Vec<Rule>,
    #[serde(default)]
    omit_stages: Vec<String>,
    #[serde(default)]
    omit_managed_fields: bool,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    level: String,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    non_resource_urls: Vec<String>,
    omit_stages: Vec<String>,
    omit_managed_fields: Option<bool>,
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

impl Policy {
    /// Reads a policy in YAML or JSON. [Unknown fields](Self::unknown_fields) are no error, as in Kubernetes.
    ///
    /// # Errors
    /// A text that says what is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let decoded = codec::decode_yaml(text.as_bytes()).map_err(|error| error.message)?;
        let document = Document::deserialize(&decoded.object).map_err(|error| error.to_string())?;
        if (document.api_version.as_str(), document.kind.as_str()) != ("audit.k8s.io/v1", "Policy") {
            return Err(format!("{:?}, Kind={} is not an audit.k8s.io/v1 Policy", document.api_version, document.kind));
        }
        if document.rules.is_empty() {
            return Err("it has no rules".into());
        }
        let mut causes = Causes::new();
        let everywhere = stages(&document.omit_stages, &Path::new("omitStages"), &mut causes);
        let mut rules = Vec::new();
        let mut unknown_fields: Vec<String> = document.others.into_keys().filter(|name| name != "metadata").collect();
        for (index, rule) in document.rules.into_iter().enumerate() {
            let at = Path::new("rules").index(index);
            rule.check(&at, &mut causes);
            unknown_fields.extend(rule.unknown.keys().map(|name| format!("{at}.{name}")));
            for (index, group) in rule.resources.iter().enumerate() {
                unknown_fields.extend(group.unknown.keys().map(|name| format!("{at}.resources[{index}].{name}")));
            }
            let mut omitted = stages(&rule.omit_stages, &at.child("omitStages"), &mut causes);
            omitted.extend(&everywhere);
            let level = LEVELS.iter().find(|(name, _)| *name == rule.level).map_or(Level::None, |(_, level)| *level);
            let omits_managed_fields = rule.omit_managed_fields.unwrap_or(document.omit_managed_fields);
            rules.push((rule, Ruling { level, omitted, omits_managed_fields }));
        }
        match causes.list().first() {
            Some(cause) => Err(format!("{}: {}", cause.field, cause.message)),
            None => Ok(Self { rules, unknown_fields }),
        }
    }

    /// The paths of the fields that mean nothing. A rule with a mistyped field matches more requests than it is meant to.
    pub fn unknown_fields(&self) -> &[String] {
        &self.unknown_fields
    }

    /// The verbs, resources and namespaces that match no request, because those of a request are in lowercase ASCII.
    pub(super) fn unmatchable(&self) -> impl Iterator<Item = &String> {
        let names = self.rules.iter().flat_map(|(rule, _)| {
            rule.verbs.iter().chain(&rule.namespaces).chain(rule.resources.iter().flat_map(|group| &group.resources))
        });
        names.filter(|name| name.chars().any(|c| c.is_ascii_uppercase() || !c.is_ascii_graphic() || c == ','))
    }

    /// The policy's decision on this request; `None` if nothing of it is written down.
    pub fn ruling(&self, request: &Attributes) -> Option<&Ruling> {
        let (_, ruling) = self.rules.iter().find(|(rule, _)| rule.matches(request))?;
        (ruling.level != Level::None).then_some(ruling)
    }
}

fn stages(names: &[String], at: &Path, causes: &mut Causes) -> Vec<Stage> {
    let mut found = Vec::new();
    for (index, name) in names.iter().enumerate() {
        match STAGES.iter().find(|(known, _)| known == name) {
            Some((_, stage)) => found.push(*stage),
            None => {
                let known = STAGES.map(|(name, _)| name).join(",");
                causes.invalid(&at.index(index), name.as_str(), &format!("allowed stages are {known}"));
            }
        }
    }
    found
}

impl Rule {
    fn check(&self, at: &Path, causes: &mut Causes) {
        let names = LEVELS.map(|(name, _)| name);
        if self.level.is_empty() {
            causes.required(&at.child("level"), "");
        } else if !names.contains(&self.level.as_str()) {
            causes.not_supported(&at.child("level"), self.level.as_str(), &names);
        }
        let urls = at.child("nonResourceURLs");
        for (index, url) in self.non_resource_urls.iter().enumerate().filter(|(_, url)| *url != "*") {
            if !url.starts_with('/') {
                let why = "non-resource URL rules must begin with a '/' character";
                causes.invalid(&urls.index(index), url.as_str(), why);
            }
            if url.find('*').is_some_and(|position| position + 1 < url.len()) {
                let why = "non-resource URL wildcards '*' must be the final character of the rule";
                causes.invalid(&urls.index(index), url.as_str(), why);
            }
        }
        for resources in &self.resources {
            let (group, at) = (resources.group.as_str(), at.child("resources"));
            let wrong = if ["", "*"].contains(&group) { Vec::new() } else { validation::dns1123_subdomain(group) };
            for why in wrong {
                causes.invalid(&at.child("group"), group, &why);
            }
            if !resources.resource_names.is_empty() && resources.resources.is_empty() {
                let names = Value::from(resources.resource_names.clone());
                causes.invalid(&at.child("resourceNames"), names, "using resourceNames requires at least one resource");
            }
        }
        let is_of_resources = !self.resources.is_empty() || !self.namespaces.is_empty();
        if is_of_resources && !self.non_resource_urls.is_empty() {
            let why = "rules cannot apply to both regular resources and non-resource URLs";
            causes.invalid(&urls, Value::from(self.non_resource_urls.clone()), why);
        }
    }

    fn matches(&self, request: &Attributes) -> bool {
        let named = |list: &[String], value: &str| list.is_empty() || list.iter().any(|entry| entry == value);
        let user = &request.user;
        let in_group = self.user_groups.is_empty() || self.user_groups.iter().any(|group| user.in_group(group));
        if !named(&self.users, &user.name) || !in_group || !named(&self.verbs, &request.verb) {
            return false;
        }
        if !(self.namespaces.is_empty() && self.resources.is_empty()) {
            return request.is_resource
                && named(&self.namespaces, &request.namespace)
                && (self.resources.is_empty() || self.resources.iter().any(|resources| resources.match_(request)));
        }
        self.non_resource_urls.is_empty()
            || !request.is_resource && self.non_resource_urls.iter().any(|url| is_path(url, &request.path))
    }
}

impl GroupResources {
    fn match_(&self, request: &Attributes) -> bool {
        let (resource, subresource) = (request.resource.as_str(), request.subresource.as_str());
        let is_named = self.resource_names.is_empty() || self.resource_names.contains(&request.name);
        let is = |wanted: &String| match wanted.split_once('/') {
            _ if wanted == "*" => true,
            None => wanted == resource && subresource.is_empty(),
            Some(("*", wanted)) if wanted == subresource => !subresource.is_empty(),
            Some((wanted, "*")) => wanted == resource,
            Some((wanted, sub)) => wanted == resource && sub == subresource,
        };
        (self.group == "*" || self.group == request.group)
            && (self.resources.is_empty() || is_named && self.resources.iter().any(is))
    }
}

fn is_path(wanted: &str, path: &str) -> bool {
    wanted == path || wanted.strip_suffix('*').is_some_and(|begin| path.starts_with(begin))
}

#[cfg(test)]
mod tests {
    use keelstone_access::User;

    use super::*;

    const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: None, users: [system:kube-proxy], verbs: [watch], resources: [{group: '', resources: [endpoints, services]}]}
- {level: None, userGroups: [system:authenticated], nonResourceURLs: ['/api*', /version]}
- {level: Request, namespaces: [kube-system], resources: [{group: '', resources: [configmaps], resourceNames: [one]}]}
- {level: Metadata, resources: [{group: '', resources: [secrets, 'pods/*', '*/scale']}], omitStages: [Panic]}
- {level: RequestResponse, resources: [{group: apps}, {group: '*', resources: [leases]}], omitManagedFields: false}
";

    fn level(policy: &Policy, what: &str) -> Option<Level> {
        let words: Vec<&str> = what.split(' ').collect();
        let user = User::new(words[0], &["system:authenticated"]);
        let request = match words[1..] {
            [verb, path] if path.starts_with('/') => {
                Attributes { user, verb: verb.into(), path: path.into(), ..Attributes::default() }
            }
            [verb, group, resource, namespace, name] => {
                let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
                let group = if group == "core" { "" } else { group };
                let attributes = Attributes::resource(&user, verb, group, resource, namespace, name);
                Attributes { subresource: subresource.into(), ..attributes }
            }
            _ => unreachable!("{what}"),
        };
        policy.ruling(&request).map(|ruling| ruling.level)
    }

    #[test]
    fn the_first_rule_that_matches_decides() {
        let policy = Policy::parse(POLICY).unwrap();
        for (what, wanted) in [
            ("system:kube-proxy watch core services x -", None),
            ("me get /api/v1", None),
            ("me get /healthz", None),
            ("me get core configmaps kube-system one", Some(Level::Request)),
            ("me get core configmaps kube-system two", None),
            ("me get core configmaps default one", None),
            ("me get core secrets default s", Some(Level::Metadata)),
            ("me get core pods default p", Some(Level::Metadata)),
            ("me get core services default p", None),
            ("me get core pods/log default p", Some(Level::Metadata)),
            ("me get core replicationcontrollers/scale default p", Some(Level::Metadata)),
            ("me get apps deployments/status default p", Some(Level::RequestResponse)),
            ("me get coordination.k8s.io leases default p", Some(Level::RequestResponse)),
            ("me get coordination.k8s.io leases/status default p", None),
        ] {
            assert_eq!(level(&policy, what), wanted, "{what}");
        }
        let omitted = |rule: usize| (&policy.rules[rule].1.omitted, policy.rules[rule].1.omits_managed_fields);
        assert_eq!(omitted(3), (&vec![Stage::Panic, Stage::RequestReceived], true));
        assert_eq!(omitted(4), (&vec![Stage::RequestReceived], false));
    }

    #[test]
    fn a_wrong_policy_is_refused_with_the_place() {
        let head = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";
        for (text, wanted) in [
            ("kind: Policy\nrules: [{level: None}]", "is not an audit.k8s.io/v1 Policy"),
            (head, "no rules"),
            (&format!("{head}rules: [{{}}]"), "rules[0].level: Required value"),
            (&format!("{head}rules: [{{level: All}}]"), "rules[0].level: Unsupported value"),
            (&format!("{head}omitStages: [x]\nrules: [{{level: None}}]"), "omitStages[0]: Invalid value"),
            (&format!("{head}rules: [{{level: None, nonResourceURLs: [x]}}]"), "must begin with a '/'"),
            (&format!("{head}rules: [{{level: None, nonResourceURLs: ['/a*b']}}]"), "must be the final character"),
            (
                &format!("{head}rules: [{{level: None, namespaces: [a], nonResourceURLs: [/a]}}]"),
                "cannot apply to both",
            ),
            (&format!("{head}rules: [{{level: None, resources: [{{group: apps/v1}}]}}]"), "resources.group"),
            (&format!("{head}rules: [{{level: None, resources: [{{resourceNames: [a]}}]}}]"), "at least one resource"),
        ] {
            let said = Policy::parse(text).unwrap_err();
            assert!(said.contains(wanted), "{said}");
        }
    }

    #[test]
    fn names_that_no_request_has_are_named() {
        let rule =
            "{level: None, verbs: [GET, list], namespaces: [''], resources: [{resources: [Secrets, “pods”, '*/log']}]}";
        let policy = Policy::parse(&format!("{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{rule}]}}")).unwrap();
        assert_eq!(Vec::from_iter(policy.unmatchable()), ["GET", "Secrets", "“pods”"]);
    }

    #[test]
    fn unknown_fields_are_named() {
        let rules = "[{level: None, verb: [get]}, {level: Metadata, resources: [{group: '', resource: [pods]}]}]";
        let text =
            format!("{{apiVersion: audit.k8s.io/v1, kind: Policy, metadata: {{}}, omitStage: [], rules: {rules}}}");
        let unknown = ["omitStage", "rules[0].verb", "rules[1].resources[0].resource"];
        assert_eq!(Policy::parse(&text).unwrap().unknown_fields(), unknown);
    }
}
