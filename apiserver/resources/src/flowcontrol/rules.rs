//! The rules by which a flow schema matches requests.

use keelstone_machinery::{field::Causes, validation};
use serde_json::Value;

use crate::check;
use crate::json::{at, flag, has, is_empty, items, text};

const VERBS: [&str; 9] = ["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];
/// The kinds of subjects, each with the field that describes it.
const SUBJECTS: [(&str, &str); 3] = [("Group", "group"), ("ServiceAccount", "serviceAccount"), ("User", "user")];

/// The errors of one of `spec.rules`.
pub fn check(rule: &Value, path: &str, causes: &mut Causes) {
    if is_empty(rule, "subjects") {
        check::required(causes, &format!("{path}.subjects"), "subjects must contain at least one value");
    }
    for (index, subject) in items(rule, "subjects").iter().enumerate() {
        check_subject(subject, &format!("{path}.subjects[{index}]"), causes);
    }
    let (resources, paths) = (items(rule, "resourceRules"), items(rule, "nonResourceRules"));
    if resources.is_empty() && paths.is_empty() {
        check::required(causes, path, "at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    for (index, rule) in resources.iter().enumerate() {
        check_resources(rule, &format!("{path}.resourceRules[{index}]"), causes);
    }
    for (index, rule) in paths.iter().enumerate() {
        let path = format!("{path}.nonResourceRules[{index}]");
        check_verbs(rule, &path, causes);
        if !check_list(rule, "nonResourceURLs", "non-resource URLs", &path, causes) {
            for (index, url) in items(rule, "nonResourceURLs").iter().filter_map(Value::as_str).enumerate() {
                check_url(url, &format!("{path}.nonResourceURLs[{index}]"), causes);
            }
        }
    }
}

fn check_subject(subject: &Value, path: &str, causes: &mut Causes) {
    let kind = text(subject, "kind");
    check::one_of(causes, &format!("{path}.kind"), kind, &SUBJECTS.map(|(kind, _)| kind));
    for (of, field) in SUBJECTS.iter().filter(|_| SUBJECTS.iter().any(|(known, _)| *known == kind)) {
        let path = format!("{path}.{field}");
        match (*of == kind, has(subject, field)) {
            (true, false) => {
                check::required(causes, &path, &format!("{field} is required when subject kind is '{kind}'"));
            }
            (false, true) => {
                check::forbidden(causes, &path, &format!("{field} is forbidden when subject kind is not '{of}'"));
            }
            _ => {}
        }
    }
    let field = SUBJECTS.iter().find(|(of, _)| *of == kind).map_or("", |(_, field)| field);
    let (path, described) = (format!("{path}.{field}"), at(subject, field));
    if !described.is_object() {
        return;
    }
    match text(described, "name") {
        "" => check::required(causes, &format!("{path}.name"), ""),
        name if kind == "ServiceAccount" && name != "*" => {
            check::dns_subdomain(causes, &format!("{path}.name"), name);
        }
        _ => {}
    }
    if kind == "ServiceAccount" {
        match text(described, "namespace") {
            "" => {
                let detail = "must specify namespace for service account";
                check::required(causes, &format!("{path}.namespace"), detail);
            }
            namespace => check::dns_label(causes, &format!("{path}.namespace"), namespace),
        }
    }
}

/// A list that is not empty and has nothing beside `*`. True if it is `*`, or empty.
fn check_list(rule: &Value, field: &str, named: &str, path: &str, causes: &mut Causes) -> bool {
    let (path, list) = (format!("{path}.{field}"), items(rule, field));
    let has_all = list.iter().any(|item| item == "*");
    if list.is_empty() {
        check::required(causes, &path, &format!("{field} must contain at least one value"));
    } else if has_all && list.len() > 1 {
        let detail = format!("if '*' is present, must not specify other {named}");
        check::invalid(causes, &path, at(rule, field), &detail);
    }
    has_all || list.is_empty()
}

fn check_verbs(rule: &Value, path: &str, causes: &mut Causes) {
    let is_known = |verb: &Value| VERBS.iter().any(|known| verb == known);
    if !check_list(rule, "verbs", "verbs", path, causes) && !items(rule, "verbs").iter().all(is_known) {
        check::not_supported(causes, &format!("{path}.verbs"), at(rule, "verbs"), &VERBS);
    }
}

fn check_resources(rule: &Value, path: &str, causes: &mut Causes) {
    check_verbs(rule, path, causes);
    check_list(rule, "apiGroups", "api groups", path, causes);
    check_list(rule, "resources", "resources", path, causes);
    if flag(rule, "clusterScope") && is_empty(rule, "namespaces") {
        return;
    }
    if !check_list(rule, "namespaces", "namespaces", path, causes) {
        for (index, namespace) in items(rule, "namespaces").iter().filter_map(Value::as_str).enumerate() {
            for message in validation::dns1123_label(namespace) {
                let detail = format!("each member of this list must be '*' or a DNS-1123 label; {message}");
                check::invalid(causes, &format!("{path}.namespaces[{index}]"), &namespace.into(), &detail);
            }
        }
    }
}

fn check_url(url: &str, path: &str, causes: &mut Causes) {
    let stars = url.matches('*').count();
    let detail = match () {
        () if url.is_empty() => "must not be empty",
        () if !url.starts_with('/') => "must start with slash",
        () if url.contains(' ') => "must not contain white-space",
        () if url.contains("//") => "must not contain double slash",
        () if stars > 1 || (stars == 1 && !url.ends_with("/*")) => "wildcard can only do suffix matching",
        () => return,
    };
    check::invalid(causes, path, &url.into(), detail);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(change: impl FnOnce(&mut Value)) -> usize {
        let resources = json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "namespaces": ["a"]});
        let urls = json!({"verbs": ["*"], "nonResourceURLs": ["/", "/a/*"]});
        let subject = json!({"kind": "User", "user": {"name": "jane"}});
        let mut rule = json!({"subjects": [subject], "resourceRules": [resources], "nonResourceRules": [urls]});
        change(&mut rule);
        let mut causes = Causes::new();
        check(&rule, "r", &mut causes);
        causes.len()
    }

    #[test]
    fn rules() {
        assert_eq!(errors(|_| {}), 0);
        assert_eq!(errors(|rule| rule["subjects"] = json!([])), 1);
        assert_eq!(errors(|rule| rule["subjects"][0]["kind"] = "Group".into()), 2);
        assert_eq!(errors(|rule| rule["subjects"][0]["kind"] = "x".into()), 1);
        let account = |name: &str, namespace: &str| {
            let account = json!({"name": name, "namespace": namespace});
            errors(|rule| rule["subjects"] = json!([{"kind": "ServiceAccount", "serviceAccount": account}]))
        };
        assert_eq!((account("*", "a"), account("A", "a"), account("a", "")), (0, 1, 1));
        for (field, value) in [("verbs", json!(["x"])), ("apiGroups", json!(["*", "a"])), ("namespaces", json!([]))] {
            assert_eq!(errors(|rule| rule["resourceRules"][0][field] = value), 1, "{field}");
        }
        for url in ["", "a", "/a b", "//", "/*/*", "/a*"] {
            assert_eq!(errors(|rule| rule["nonResourceRules"][0]["nonResourceURLs"] = json!([url])), 1, "{url}");
        }
    }
}
