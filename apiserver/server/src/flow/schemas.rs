//! The flow schemas: what FlowSchemas say of the requests that they are about. Read once, so that a request is matched
//! without reading JSON or taking memory.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use http::HeaderValue;
use keelstone_access::{Attributes, User};
use keelstone_machinery::meta;
use serde_json::Value;

use super::{
    levels::{Level, uid},
    metrics::Counter,
};

const PRECEDENCE_DEFAULT: i64 = 1000;

/// Requests that share a level, and how they are told apart there.
pub struct Schema {
    pub name: String,
    /// The object's; empty while there is none.
    pub uid: HeaderValue,
    /// The lowest one that fits counts.
    pub precedence: i64,
    pub level: Arc<Level>,
    pub counter: Arc<Counter>,
    rules: Vec<Rule>,
    flow_by: FlowBy,
}

struct Rule {
    subjects: Vec<Subject>,
    resources: Vec<ResourceRule>,
    paths: Vec<PathRule>,
}

enum Subject {
    User(Names),
    Group(Names),
    ServiceAccount { namespace: String, name: Names },
}

struct ResourceRule {
    verbs: Names,
    groups: Names,
    /// `pods`, or `pods/log`.
    resources: Names,
    namespaces: Names,
    /// Also requests that are about no namespace.
    is_cluster_wide: bool,
}

struct PathRule {
    verbs: Names,
    paths: Names,
}

enum Names {
    All,
    These(Vec<String>),
}

#[derive(Clone, Copy)]
enum FlowBy {
    Nothing,
    User,
    Namespace,
}

impl Schema {
    /// The schema of this name and uid, which sends its requests to `level`. What cannot be understood of its rules fits
    /// nothing.
    pub fn read(object: &Value, spec: &Value, level: Arc<Level>, counter: Arc<Counter>) -> Self {
        Self {
            name: meta::name(object).to_owned(),
            uid: uid(object),
            precedence: spec["matchingPrecedence"].as_i64().unwrap_or(PRECEDENCE_DEFAULT),
            level,
            counter,
            rules: items(&spec["rules"]).map(Rule::read).collect(),
            flow_by: match spec["distinguisherMethod"]["type"].as_str() {
                Some("ByUser") => FlowBy::User,
                Some("ByNamespace") => FlowBy::Namespace,
                _ => FlowBy::Nothing,
            },
        }
    }

    pub fn fits(&self, request: &Attributes) -> bool {
        self.rules.iter().any(|rule| rule.fits(request))
    }

    /// A number for the flow of a request.
    pub fn flow(&self, request: &Attributes) -> u64 {
        if self.level.queuing.queues == 1 {
            return 0;
        }
        let mut hasher = DefaultHasher::new();
        self.name.hash(&mut hasher);
        match self.flow_by {
            FlowBy::Nothing => {}
            FlowBy::User => request.user.name.hash(&mut hasher),
            FlowBy::Namespace => request.namespace.hash(&mut hasher),
        }
        hasher.finish()
    }
}

impl Rule {
    fn read(rule: &Value) -> Self {
        Self {
            subjects: items(&rule["subjects"]).filter_map(Subject::read).collect(),
            resources: items(&rule["resourceRules"]).map(ResourceRule::read).collect(),
            paths: items(&rule["nonResourceRules"]).map(PathRule::read).collect(),
        }
    }

    fn fits(&self, request: &Attributes) -> bool {
        self.subjects.iter().any(|subject| subject.fits(&request.user))
            && if request.is_resource {
                self.resources.iter().any(|rule| rule.fits(request))
            } else {
                self.paths.iter().any(|rule| rule.fits(request))
            }
    }
}

impl Subject {
    fn read(subject: &Value) -> Option<Self> {
        let name = |of: &Value| of["name"].as_str().map(Names::one);
        Some(match subject["kind"].as_str()? {
            "User" => Self::User(name(&subject["user"])?),
            "Group" => Self::Group(name(&subject["group"])?),
            "ServiceAccount" => {
                let account = &subject["serviceAccount"];
                Self::ServiceAccount { namespace: account["namespace"].as_str()?.to_owned(), name: name(account)? }
            }
            _ => return None,
        })
    }

    fn fits(&self, user: &User) -> bool {
        match self {
            Self::User(name) => name.has(&user.name),
            Self::Group(Names::All) => true,
            Self::Group(name) => user.groups.iter().any(|group| name.has(group)),
            Self::ServiceAccount { namespace, name } => {
                user.service_account_name().is_some_and(|(of, account)| of == namespace && name.has(account))
            }
        }
    }
}

impl ResourceRule {
    fn read(rule: &Value) -> Self {
        Self {
            verbs: Names::read(&rule["verbs"]),
            groups: Names::read(&rule["apiGroups"]),
            resources: Names::read(&rule["resources"]),
            namespaces: Names::read(&rule["namespaces"]),
            is_cluster_wide: rule["clusterScope"] == true,
        }
    }

    fn fits(&self, request: &Attributes) -> bool {
        let (resource, subresource) = (request.resource.as_str(), request.subresource.as_str());
        let is_meant = |name: &str| match name.strip_prefix(resource) {
            Some("") => subresource.is_empty(),
            Some(rest) => !subresource.is_empty() && rest.strip_prefix('/') == Some(subresource),
            None => false,
        };
        self.verbs.has(&request.verb)
            && self.resources.any(is_meant)
            && self.groups.has(&request.group)
            && if request.namespace.is_empty() { self.is_cluster_wide } else { self.namespaces.has(&request.namespace) }
    }
}

impl PathRule {
    fn read(rule: &Value) -> Self {
        Self { verbs: Names::read(&rule["verbs"]), paths: Names::read(&rule["nonResourceURLs"]) }
    }

    fn fits(&self, request: &Attributes) -> bool {
        self.verbs.has(&request.verb) && self.paths.any(|path| leads_to(path, &request.path))
    }
}

/// Whether a rule's path is this one or one above it. As in Kubernetes, `/healthz` and `/healthz/*` both hold for
/// `/healthz/ping`.
fn leads_to(rule: &str, path: &str) -> bool {
    let stem = rule.strip_suffix('*').unwrap_or(rule);
    let stem = stem.strip_suffix('/').unwrap_or(stem);
    rule == path || path.strip_prefix(stem).is_some_and(|rest| rest.starts_with('/'))
}

impl Names {
    /// `*` counts for all names where it stands alone, and it always does.
    fn read(list: &Value) -> Self {
        let names: Vec<String> = items(list).filter_map(Value::as_str).map(Into::into).collect();
        if names == ["*"] { Self::All } else { Self::These(names) }
    }

    fn one(name: &str) -> Self {
        if name == "*" { Self::All } else { Self::These(vec![name.to_owned()]) }
    }

    fn any(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        match self {
            Self::All => true,
            Self::These(names) => names.iter().any(|name| is_meant(name)),
        }
    }

    fn has(&self, name: &str) -> bool {
        self.any(|known| known == name)
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::flow::table::Table;

    fn fits(rule: Value, request: &Attributes) -> bool {
        let level = Table::of_defaults(600).levels[0].clone();
        let spec = json!({"rules": [rule]});
        Schema::read(&Value::Null, &spec, level, Arc::default()).fits(request)
    }

    fn ask(resource: &str, namespace: &str) -> Attributes {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let user = User::service_account("n", "robot", "");
        let attributes = Attributes::resource(&user, "get", "apps", resource, namespace, "");
        Attributes { subresource: subresource.into(), ..attributes }
    }

    #[test]
    fn subjects_are_users_groups_and_accounts() {
        let of = |subject: Value| {
            let rule = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]});
            fits(json!({"subjects": [subject], "resourceRules": [rule]}), &ask("pods", "x"))
        };
        let user = |name: &str| of(json!({"kind": "User", "user": {"name": name}}));
        let group = |name: &str| of(json!({"kind": "Group", "group": {"name": name}}));
        let account = |namespace: &str, name: &str| {
            of(json!({"kind": "ServiceAccount", "serviceAccount": {"namespace": namespace, "name": name}}))
        };
        assert!(user("*") && user("system:serviceaccount:n:robot") && !user("robot"));
        assert!(group("*") && group("system:serviceaccounts:n") && !group("system:masters"));
        assert!(account("n", "*") && account("n", "robot") && !account("n", "other") && !account("m", "*"));
        assert!(!of(json!({"kind": "User"})) && !of(json!({"kind": "Planet"})) && !of(json!(1)));
    }

    #[test]
    fn resources_are_matched_by_all_that_the_rule_names() {
        let of = |field: &str, value: Value, request: &Attributes| {
            let mut rule = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]});
            rule[field] = value;
            let anybody = json!([{"kind": "Group", "group": {"name": "*"}}]);
            fits(json!({"subjects": anybody, "resourceRules": [rule]}), request)
        };
        let (pods, log) = (ask("pods", "x"), ask("pods/log", "x"));
        let cases = [
            ("verbs", json!(["list", "get"]), true, true),
            ("verbs", json!(["list"]), false, false),
            ("apiGroups", json!([""]), false, false),
            ("resources", json!(["pods"]), true, false),
            ("resources", json!(["pods/log"]), false, true),
            ("resources", json!(["pod", "podsx", "pods/"]), false, false),
            ("namespaces", json!(["y", "x"]), true, true),
            ("namespaces", json!([]), false, false),
            ("clusterScope", json!(true), true, true),
        ];
        for (field, value, fits_pods, fits_log) in cases {
            assert_eq!(of(field, value.clone(), &pods), fits_pods, "{field} {value}");
            assert_eq!(of(field, value.clone(), &log), fits_log, "{field} {value}");
        }
        assert!(
            !of("clusterScope", json!(false), &ask("pods", "")) && of("clusterScope", json!(true), &ask("pods", ""))
        );
    }

    #[test]
    fn paths_hold_for_what_is_below_them() {
        for (rule, path, wanted) in [
            ("/healthz", "/healthz", true),
            ("/healthz", "/healthz/ping", true),
            ("/healthz/*", "/healthz/ping", true),
            ("/healthz/*", "/healthz", false),
            ("/healthz", "/healthzz", false),
            ("/", "/metrics", true),
        ] {
            assert_eq!(leads_to(rule, path), wanted, "{rule} {path}");
        }
    }
}
