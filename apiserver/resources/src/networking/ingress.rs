use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta, validation};
use keelstone_registry::{Column, WriteContext};
use serde_json::{Value, json};

use crate::address;
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, has, int, is_empty, is_new, items, set, text};
use crate::kind::Kind;
use crate::load_balancer;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "networking.k8s.io",
    kind: "Ingress",
    plural: "ingresses",
    singular: "ingress",
    short_names: &["ing"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("networking.k8s.io", "v1", "Ingress")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Class", "string", "The name of the IngressClass resource that should be used for additional configuration"),
    column("Hosts", "string", "Hosts that incoming requests are matched against before the ingress rule"),
    column("Address", "string", "Address is a list containing ingress points for the load-balancer"),
    column("Ports", "string", "Ports of TLS configurations that open"),
    columns::AGE,
];

const HOSTS_SHOWN_MAX: usize = 3;
/// Parts that would make a path mean another one.
const WRONG_PARTS: [&str; 5] = ["//", "/./", "/../", "%2f", "%2F"];
const WRONG_ENDS: [&str; 2] = ["/..", "/."];
/// The older way to name the class.
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
/// When updates have added hosts: `HOST=SECONDS,...`, in seconds since 1970. Clients cannot change it.
const ADDED_HOSTS: &str = "keelstone.io/hosts-added";

/// Ingress, networking.k8s.io/v1.
pub static INGRESSES: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    prepare: |_, object| set(object, "status", json!({"loadBalancer": {}})),
    prepare_update: note_added_hosts,
    check,
    check_update: |new, old, causes| {
        if !check::same(at(new, "status"), at(old, "status")) {
            load_balancer::check(new, "status.loadBalancer.ingress", causes);
        }
    },
    warn: |new, old| {
        let class = "kubernetes.io/ingress.class";
        let is_old = at(new, "metadata.annotations").get(class).is_some() && !has(new, "spec.ingressClassName");
        let text = || format!("annotation {class:?} is deprecated, please use 'spec.ingressClassName' instead");
        (old.is_none() && is_old).then(text).into_iter().collect()
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let addresses: BTreeSet<&str> = items(object, "status.loadBalancer.ingress")
            .iter()
            .filter_map(|point| ["ip", "hostname"].map(|field| text(point, field)).into_iter().find(|a| !a.is_empty()))
            .collect();
        vec![
            columns::name(object),
            columns::or_none(text(object, "spec.ingressClassName")),
            hosts(items(object, "spec.rules")).into(),
            addresses.into_iter().collect::<Vec<_>>().join(",").into(),
            if is_empty(object, "spec.tls") { "80" } else { "80, 443" }.into(),
            columns::age(object, now),
        ]
    })
};

/// A host belongs to the Ingress that had it first. The age of an Ingress does not tell that: an old one could be changed to
/// take another namespace's host. All hosts count as added when the class changes.
fn note_added_hosts(context: &WriteContext, new: &mut Value, old: &Value) {
    let noted = meta::annotation(old, ADDED_HOSTS).unwrap_or_default().split(',');
    let noted: BTreeMap<&str, &str> = noted.filter_map(|entry| entry.split_once('=')).collect();
    let (had, now) =
        (if class(new) == class(old) { all_hosts(old) } else { BTreeSet::new() }, context.now_unix_s.to_string());
    let entry = |host: &str| {
        let since = if had.contains(host) { *noted.get(host)? } else { now.as_str() };
        Some(format!("{host}={since}"))
    };
    let text = all_hosts(new).into_iter().filter_map(entry).collect::<Vec<_>>().join(",");
    if meta::annotation(new, ADDED_HOSTS).unwrap_or_default() != text {
        meta::set_annotation(new, ADDED_HOSTS, Some(text.as_str()).filter(|text| !text.is_empty()));
    }
}

fn class(ingress: &Value) -> &str {
    let named = Some(text(ingress, "spec.ingressClassName")).filter(|class| !class.is_empty());
    named.or_else(|| meta::annotation(ingress, CLASS_ANNOTATION)).unwrap_or_default()
}

/// The hosts of rules and certificates. The empty one stands for all names.
fn all_hosts(ingress: &Value) -> BTreeSet<&str> {
    let mut all: BTreeSet<&str> = items(ingress, "spec.rules").iter().map(|rule| text(rule, "host")).collect();
    if all.is_empty() {
        all.insert("");
    }
    for tls in items(ingress, "spec.tls") {
        let hosts = items(tls, "hosts");
        all.extend(hosts.iter().filter_map(Value::as_str).chain(hosts.is_empty().then_some("")));
    }
    all
}

fn hosts(rules: &[Value]) -> String {
    let mut hosts = rules.iter().map(|rule| text(rule, "host"));
    let shown: Vec<&str> = hosts.by_ref().filter(|host| !host.is_empty()).take(HOSTS_SHOWN_MAX).collect();
    match hosts.next() {
        _ if shown.is_empty() => "*".into(),
        // As in Kubernetes, the number includes the earlier rules that have no host.
        Some(_) => format!("{} + {} more...", shown.join(","), rules.len() - HOSTS_SHOWN_MAX),
        None => shown.join(","),
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    if is_empty(spec, "rules") && !has(spec, "defaultBackend") {
        let detail = "either `defaultBackend` or `rules` must be specified";
        check::invalid(causes, "spec", at(spec, "rules"), detail);
    }
    if has(spec, "defaultBackend") {
        check_backend(at(spec, "defaultBackend"), "spec.defaultBackend", causes);
    }
    for (index, rule) in items(spec, "rules").iter().enumerate() {
        let path = format!("spec.rules[{index}]");
        check_host(text(rule, "host"), &format!("{path}.host"), causes);
        if has(rule, "http") {
            check_paths(at(rule, "http"), &format!("{path}.http.paths"), causes);
        }
    }
    for (index, tls) in items(spec, "tls").iter().enumerate() {
        let path = format!("spec.tls[{index}]");
        for (index, host) in items(tls, "hosts").iter().enumerate() {
            check_name(host.as_str().unwrap_or(""), &format!("{path}.hosts[{index}]"), causes);
        }
        if !is_empty(tls, "secretName") {
            check::dns_subdomain(causes, &format!("{path}.secretName"), text(tls, "secretName"));
        }
    }
    let class = "spec.ingressClassName";
    if has(object, class) {
        check::dns_subdomain(causes, class, text(object, class));
        let annotation = at(object, "metadata.annotations").get(CLASS_ANNOTATION);
        if is_new(object) && annotation.is_some_and(|annotation| annotation != at(object, class)) {
            let detail = "must match `ingressClassName` when both are specified";
            let path = format!("annotations.{CLASS_ANNOTATION}");
            check::invalid(causes, &path, annotation.unwrap_or(&Value::Null), detail);
        }
    }
}

fn check_host(host: &str, path: &str, causes: &mut Causes) {
    if host.is_empty() {
        return;
    }
    if address::parse(host).is_some() {
        check::invalid(causes, path, &host.into(), "must be a DNS name, not an IP address");
    }
    check_name(host, path, causes);
}

fn check_name(host: &str, path: &str, causes: &mut Causes) {
    let messages = match host.contains('*') {
        true => validation::wildcard_dns1123_subdomain(host),
        false => validation::dns1123_subdomain(host),
    };
    for message in messages {
        check::invalid(causes, path, &host.into(), &message);
    }
}

fn check_paths(http: &Value, path: &str, causes: &mut Causes) {
    if is_empty(http, "paths") {
        check::required(causes, path, "");
    }
    for (index, entry) in items(http, "paths").iter().enumerate() {
        let at_path = format!("{path}[{index}]");
        let (value, path) = (text(entry, "path"), format!("{at_path}.path"));
        let mut wrong = |detail: &str| check::invalid(causes, &path, &value.into(), detail);
        match text(entry, "pathType") {
            "" if !has(entry, "pathType") => {
                check::required(causes, &format!("{at_path}.pathType"), "pathType must be specified");
                continue;
            }
            "Exact" | "Prefix" => {
                if !value.starts_with('/') {
                    wrong("must be an absolute path");
                }
                for part in WRONG_PARTS.iter().filter(|part| value.contains(**part)) {
                    wrong(&format!("must not contain '{part}'"));
                }
                for end in WRONG_ENDS.iter().filter(|end| value.ends_with(**end)) {
                    wrong(&format!("cannot end with '{end}'"));
                }
            }
            "ImplementationSpecific" => {
                if !value.is_empty() && !value.starts_with('/') {
                    wrong("must be an absolute path");
                }
            }
            other => {
                let known = ["Exact", "ImplementationSpecific", "Prefix"];
                check::one_of(causes, &format!("{at_path}.pathType"), other, &known);
            }
        }
        check_backend(at(entry, "backend"), &format!("{at_path}.backend"), causes);
    }
}

fn check_backend(backend: &Value, path: &str, causes: &mut Causes) {
    match (has(backend, "resource"), has(backend, "service")) {
        (true, true) => check::invalid(causes, path, &"".into(), "cannot set both resource and service backends"),
        (false, false) => check::invalid(causes, path, &"".into(), "resource or service backend is required"),
        (true, false) => {
            for field in ["resource.kind", "resource.name"].iter().filter(|field| is_empty(backend, field)) {
                check::required(causes, &format!("{path}.{field}"), "");
            }
            if has(backend, "resource.apiGroup") {
                let group = text(backend, "resource.apiGroup");
                check::dns_subdomain(causes, &format!("{path}.resource.apiGroup"), group);
            }
            for field in ["resource.kind", "resource.name"].iter().filter(|field| !is_empty(backend, field)) {
                for message in validation::path_segment_name(text(backend, field)) {
                    check::invalid(causes, &format!("{path}.{field}"), at(backend, field), &message);
                }
            }
        }
        (false, true) => {
            match text(backend, "service.name") {
                "" => check::required(causes, &format!("{path}.service.name"), ""),
                name => check::dns_label(causes, &format!("{path}.service.name"), name),
            }
            let port = format!("{path}.service.port");
            match (text(backend, "service.port.name"), int(backend, "service.port.number").unwrap_or(0)) {
                ("", 0) => check::required(causes, path, "port name or number is required"),
                ("", number) => check::port(causes, &format!("{port}.number"), number),
                (name, 0) => check::port_name(causes, &format!("{port}.name"), name),
                _ => check::invalid(causes, path, &"".into(), "cannot set both port name & port number"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};

    fn ingress(path: Value) -> Value {
        json!({"metadata": {"name": "web"}, "spec": {"rules": [{"host": "a.example.com", "http": {"paths": [path]}}]}})
    }

    fn backend() -> Value {
        json!({"service": {"name": "web", "port": {"number": 80}}})
    }

    #[test]
    fn hosts_that_an_update_adds_are_noted_whatever_the_client_says() {
        let update = |old: &Value, now_unix_s: i64, spec: Value| {
            let mut new = json!({"metadata": {"annotations": {ADDED_HOSTS: "b=0"}}, "spec": spec});
            note_added_hosts(
                &WriteContext { now_unix_s, user: Value::Null, subresource: String::new() },
                &mut new,
                old,
            );
            new
        };
        let created = json!({"spec": {"rules": [{"host": "a"}]}});
        let unchanged = update(&created, 1, created["spec"].clone());
        let with_rule = update(&unchanged, 2, json!({"rules": [{"host": "a"}, {"host": "b"}]}));
        let with_tls = update(&with_rule, 3, json!({"rules": [{"host": "b"}], "tls": [{}, {"hosts": ["a", "*.c"]}]}));
        let other_class = update(&with_tls, 4, json!({"rules": [{"host": "a"}], "ingressClassName": "other"}));
        let noted = [&unchanged, &with_rule, &with_tls, &other_class].map(|of| meta::annotation(of, ADDED_HOSTS));
        assert_eq!(noted, [None, Some("b=2"), Some("=3,*.c=3,b=2"), Some("a=4")]);
    }

    #[test]
    fn paths() {
        let path = |of: &str, path: &str| {
            errors(&INGRESSES, ingress(json!({"pathType": of, "path": path, "backend": backend()})))
        };
        assert_eq!(path("Prefix", "/a"), [""; 0]);
        assert_eq!(path("ImplementationSpecific", ""), [""; 0]);
        for (of, wrong) in [("Prefix", "a"), ("Exact", "/a//b"), ("Exact", "/a/.."), ("Other", "/"), ("", "/")] {
            assert_eq!(path(of, wrong).len(), 1, "{of} {wrong}");
        }
    }

    #[test]
    fn backends() {
        let with = |backend: Value| errors(&INGRESSES, json!({"spec": {"defaultBackend": backend}}));
        assert_eq!(with(backend()), [""; 0]);
        assert_eq!(with(json!({"resource": {"kind": "K", "name": "n"}})), [""; 0]);
        assert_eq!(with(json!({})).len(), 1);
        assert_eq!(with(json!({"service": {"name": "web", "port": {"number": 80, "name": "http"}}})).len(), 1);
        assert_eq!(errors(&INGRESSES, json!({"spec": {}})).len(), 1);
    }

    #[test]
    fn rows() {
        let object = ingress(json!({}));
        assert_eq!(cells(&INGRESSES, &object, 0), ["web", "<none>", "a.example.com", "", "80", "<unknown>"]);
        let rules: Vec<Value> = ["a", "b", "c", "d", "e"].map(|host| json!({"host": host})).into();
        assert_eq!(hosts(&rules), "a,b,c + 2 more...");
        assert_eq!(hosts(&["", "a", "b", "c"].map(|host| json!({"host": host}))), "a,b,c");
        assert_eq!(hosts(&["", "a", "b", "c", "d"].map(|host| json!({"host": host}))), "a,b,c + 2 more...");
        assert_eq!(hosts(&[json!({})]), "*");
    }
}
