//! The rules of a pod's specification as a whole.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::{affinity, claims, container, os, resources, scheduling, security, volume};
use crate::check::{self, Child};
use crate::json::{at, flag, has, int, is_empty, items, text};

const NAMESERVERS_MAX: usize = 3;
const HOSTNAME_BYTES_MAX: usize = 64;
const SEARCH_PATHS_MAX: usize = 32;
const SEARCH_LIST_BYTES_MAX: usize = 2048;
const DOMAIN_BYTES_MAX: usize = 253;

/// `pod` is the name of the pod; empty for a template.
pub fn check(spec: &Value, pod: &str, path: &str, causes: &mut Causes) {
    let volumes = volume::check_all(items(spec, "volumes"), pod, &path.child("volumes"), causes);
    container::check_all(spec, path, &volumes, causes);
    let restart_policy = text(spec, "restartPolicy");
    let policies = ["Always", "Never", "OnFailure"];
    check::required_one_of(causes, &path.child("restartPolicy"), restart_policy, &policies);
    check_dns(spec, path, causes);
    check_names(spec, path, causes);
    check::labels(causes, &path.child("nodeSelector"), spec, "nodeSelector");
    security::pod(spec, path, causes);
    affinity::check(at(spec, "affinity"), &path.child("affinity"), causes);
    scheduling::check(spec, path, causes);
    claims::check(spec, path, causes);
    resources::pod(spec, path, causes);
    check_host_ports(spec, path, causes);
    os::check(spec, path, causes);
    check::in_range(
        causes,
        &path.child("activeDeadlineSeconds"),
        int(spec, "activeDeadlineSeconds"),
        1,
        i32::MAX.into(),
    );
    if let Some(policy) = at(spec, "preemptionPolicy").as_str() {
        let supported = ["Never", "PreemptLowerPriority"];
        check::required_one_of(causes, &path.child("preemptionPolicy"), policy, &supported);
    }
}

fn check_dns(spec: &Value, path: &str, causes: &mut Causes) {
    let policy = text(spec, "dnsPolicy");
    let policies = ["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"];
    check::required_one_of(causes, &path.child("dnsPolicy"), policy, &policies);
    let path = path.child("dnsConfig");
    let (servers, searches) = (items(spec, "dnsConfig.nameservers"), items(spec, "dnsConfig.searches"));
    if policy == "None" && !has(spec, "dnsConfig") {
        return check::required(causes, &path, "must provide `dnsConfig` when `dnsPolicy` is None");
    } else if policy == "None" && servers.is_empty() {
        let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
        return check::required(causes, &path.child("nameservers"), detail);
    }
    if servers.len() > NAMESERVERS_MAX {
        let detail = format!("must not have more than {NAMESERVERS_MAX} nameservers");
        check::invalid(causes, &path.child("nameservers"), at(spec, "dnsConfig.nameservers"), &detail);
    }
    for (index, server) in servers.iter().enumerate() {
        check::ip(causes, &format!("{path}.nameservers[{index}]"), server.as_str().unwrap_or(""));
    }
    if searches.len() > SEARCH_PATHS_MAX {
        let detail = format!("must not have more than {SEARCH_PATHS_MAX} search paths");
        check::invalid(causes, &path.child("searches"), at(spec, "dnsConfig.searches"), &detail);
    }
    let names = searches.iter().map(|search| search.as_str().unwrap_or(""));
    if names.clone().map(|name| name.len() + 1).sum::<usize>() > SEARCH_LIST_BYTES_MAX + 1 {
        let detail =
            format!("must not have more than {SEARCH_LIST_BYTES_MAX} characters (including spaces) in the search list");
        check::invalid(causes, &path.child("searches"), at(spec, "dnsConfig.searches"), &detail);
    }
    for (index, name) in names.enumerate().filter(|(_, name)| *name != "." && !is_search_domain(name)) {
        let detail = format!(
            "must be a domain of at most {DOMAIN_BYTES_MAX} lower case alphanumeric characters, '_', '-' or '.' (e.g. 'example.com')"
        );
        check::invalid(causes, &format!("{path}.searches[{index}]"), &name.into(), &detail);
    }
    for (index, option) in items(spec, "dnsConfig.options").iter().enumerate() {
        if is_empty(option, "name") {
            check::required(causes, &format!("{path}.options[{index}]"), "must not be empty");
        }
    }
}

/// A domain, whose labels may have underscores as those of SRV records do.
fn is_search_domain(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    name.len() <= DOMAIN_BYTES_MAX
        && name.split('.').all(|label| security::is_word(label.strip_prefix('_').unwrap_or(label)))
}

fn check_names(spec: &Value, path: &str, causes: &mut Causes) {
    for field in ["serviceAccountName", "nodeName", "priorityClassName", "runtimeClassName", "hostnameOverride"] {
        let name = text(spec, field);
        if !name.is_empty() || ["runtimeClassName", "hostnameOverride"].contains(&field) && has(spec, field) {
            check::dns_subdomain(causes, &path.child(field), name);
        }
    }
    let (host, path_of_host) = (text(spec, "hostnameOverride"), path.child("hostnameOverride"));
    for field in ["setHostnameAsFQDN", "hostNetwork"] {
        if has(spec, "hostnameOverride") && flag(spec, field) {
            check::forbidden(causes, &path_of_host, &format!("may not be specified when {field} is true"));
        }
    }
    if host.len() > HOSTNAME_BYTES_MAX {
        check::too_long(causes, &path_of_host, HOSTNAME_BYTES_MAX);
    }
    for field in ["hostname", "subdomain"] {
        let name = text(spec, field);
        if !name.is_empty() {
            check::dns_label(causes, &path.child(field), name);
        }
    }
    for (index, gate) in items(spec, "readinessGates").iter().enumerate() {
        let path = format!("{path}.readinessGates[{index}].conditionType");
        check::qualified_name(causes, &path, text(gate, "conditionType"));
    }
    for (index, alias) in items(spec, "hostAliases").iter().enumerate() {
        let path = format!("{path}.hostAliases[{index}]");
        check::ip(causes, &path.child("ip"), text(alias, "ip"));
        for (at, name) in items(alias, "hostnames").iter().enumerate() {
            check::dns_subdomain(causes, &format!("{path}.hostnames[{at}]"), name.as_str().unwrap_or(""));
        }
    }
}

/// Containers that run together cannot have the same port of the node; on the node's network the ports are the node's.
fn check_host_ports(spec: &Value, path: &str, causes: &mut Causes) {
    for list in ["containers", "initContainers"] {
        let mut taken = BTreeSet::new();
        for (index, container) in items(spec, list).iter().enumerate() {
            if list == "initContainers" {
                taken.clear();
            }
            for (at, port) in items(container, "ports").iter().enumerate() {
                let path = format!("{path}.{list}[{index}].ports[{at}].hostPort");
                let Some(number) = int(port, "hostPort").filter(|number| *number != 0) else { continue };
                if list == "containers" && flag(spec, "hostNetwork") && int(port, "containerPort") != Some(number) {
                    check::invalid(
                        causes,
                        &path,
                        &number.into(),
                        "must match `containerPort` when `hostNetwork` is true",
                    );
                }
                let key = format!("{}/{}/{number}", text(port, "protocol"), text(port, "hostIP"));
                if !taken.insert(key.clone()) {
                    check::duplicate(causes, &path, &key);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::errors;
    use serde_json::json;

    #[test]
    fn policies() {
        assert!(errors(|_| {}).is_empty());
        assert_eq!(
            errors(|s| s["restartPolicy"] = "x".into()),
            vec![
                "spec.restartPolicy: Unsupported value: \"x\": supported values: \"Always\", \"Never\", \"OnFailure\""
            ]
        );
        assert_eq!(
            errors(|s| s["dnsPolicy"] = "None".into()),
            vec!["spec.dnsConfig: Required value: must provide `dnsConfig` when `dnsPolicy` is None"]
        );
        assert_eq!(errors(|s| s["dnsConfig"] = json!({"nameservers": ["1.1.1.1", "x"]})).len(), 1);
        let servers = |count: usize| errors(|s| s["dnsConfig"] = json!({"nameservers": vec!["1.1.1.1"; count]}));
        assert_eq!((servers(3).len(), servers(4).len()), (0, 1));
    }

    #[test]
    fn deadlines_at_the_limit() {
        for (seconds, count) in [(0, 1), (1, 0), (2_147_483_647, 0), (2_147_483_648_i64, 1)] {
            assert_eq!(errors(|s| s["activeDeadlineSeconds"] = seconds.into()).len(), count, "{seconds}");
        }
    }

    #[test]
    fn names() {
        assert_eq!(errors(|s| s["nodeName"] = "A".into()).len(), 1);
        assert_eq!(errors(|s| s["hostname"] = "a.b".into()).len(), 1);
        assert_eq!(errors(|s| s["nodeSelector"] = json!({"a b": "c"})).len(), 1);
        assert_eq!(errors(|s| s["hostAliases"] = json!([{"ip": "x"}])).len(), 1);
        assert_eq!(errors(|s| s["readinessGates"] = json!([{"conditionType": ""}])).len(), 2);
    }

    #[test]
    fn host_ports_are_taken_once() {
        let port = json!({"containerPort": 80, "hostPort": 80});
        assert_eq!(
            errors(|s| s["containers"][0]["ports"] = json!([port, port])),
            vec!["spec.containers[0].ports[1].hostPort: Duplicate value: \"TCP//80\""]
        );
        let errors = errors(|s| {
            s["hostNetwork"] = true.into();
            s["containers"][0]["ports"] = json!([{"containerPort": 81, "hostPort": 80}]);
        });
        assert_eq!(
            errors,
            vec![
                "spec.containers[0].ports[0].hostPort: Invalid value: 80: must match `containerPort` when `hostNetwork` is true"
            ]
        );
    }
}
