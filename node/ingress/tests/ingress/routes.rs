//! `routes.txt` has cases (`== TITLE`) of Ingresses, and below each request where it goes.
//!
//! An Ingress is its name (after `NAMESPACE/`, before `@` and its age), then `host=`, `bare=HOST` (a rule without paths), `class=`,
//! `default=SERVICE:PORT`, `tls=HOST`, `added=HOST@AGE` (by an update), `share=NAMESPACES`, `redirect=false` and paths:
//! `/prefix=SERVICE:PORT`, or with `exact:` before them. Below `secure HOST` stands the Secret to whose certificate its clients are sent.

use std::{fmt::Write, sync::Arc};

use k8s_openapi::api::networking::v1::{Ingress, IngressClass};
use keelstone_ingress::routes::{CONTROLLER, DEFAULT_CLASS, Routes, host_name};
use serde_json::{Value, json};

/// 2026-01-01T00:00:00Z
const NEW_YEAR_UNIX_S: i64 = 1_767_225_600;

fn backend(text: &str) -> Value {
    let (service, port) = text.split_once(':').unwrap();
    let port = port.parse::<u16>().map_or_else(|_| json!({"name": port}), |number| json!({"number": number}));
    json!({"service": {"name": service, "port": port}})
}

pub fn ingress(text: &str) -> Arc<Ingress> {
    let mut words = text.split(' ');
    let name = words.next().unwrap();
    let (name, age) = name.split_once('@').unwrap_or((name, "1"));
    let created = format!("2026-01-01T00:00:0{age}Z");
    let (namespace, name) = name.split_once('/').unwrap_or(("n", name));
    let mut metadata = json!({"namespace": namespace, "name": name, "creationTimestamp": created});
    let (mut spec, mut paths, mut host) = (json!({}), Vec::new(), Value::Null);
    for word in words {
        let (key, value) = word.split_once('=').unwrap();
        match key {
            "host" => host = value.into(),
            "class" => spec["ingressClassName"] = value.into(),
            "tls" if value.is_empty() => spec["tls"] = json!([{"secretName": name}]),
            "added" => {
                let (host, age) = value.split_once('@').unwrap();
                let unix_s = NEW_YEAR_UNIX_S + age.parse::<i64>().unwrap();
                metadata["annotations"]["keelstone.io/hosts-added"] = format!("{host}={unix_s}").into();
            }
            "bare" => spec["rules"] = json!([{"host": value}]),
            "tls" => spec["tls"] = json!([{"hosts": [value], "secretName": name}]),
            "share" => metadata["annotations"]["keelstone.io/share-hosts-with"] = value.into(),
            "redirect" => metadata["annotations"]["ingress.kubernetes.io/ssl-redirect"] = value.into(),
            "default" => spec["defaultBackend"] = backend(value),
            path => {
                let exact = path.strip_prefix("exact:");
                let kind = if exact.is_some() { "Exact" } else { "Prefix" };
                paths.push(json!({"path": exact.unwrap_or(path), "pathType": kind, "backend": backend(value)}));
            }
        }
    }
    if !paths.is_empty() {
        spec["rules"] = json!([{"host": host, "http": {"paths": paths}}]);
    }
    serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
}

pub fn class(name: &str, controller: &str, is_default: bool) -> Arc<IngressClass> {
    let metadata = json!({"name": name, "annotations": {DEFAULT_CLASS: is_default.to_string()}});
    serde_json::from_value(json!({"metadata": metadata, "spec": {"controller": controller}})).unwrap()
}

#[test]
fn every_request_goes_where_it_should() {
    let classes = [class("keelstone", CONTROLLER, true), class("other", "example.com/other", false)];
    let golden = include_str!("routes.txt");
    let (mut ingresses, mut now) = (Vec::new(), String::new());
    for line in golden.lines().filter(|line| !line.starts_with("    ")) {
        writeln!(now, "{line}").unwrap();
        match line.split_once(' ') {
            Some(("==", _)) => ingresses.clear(),
            Some(("ingress", text)) => ingresses.push(ingress(text)),
            Some(("ask", text)) => {
                let (host, path) = text.split_once(' ').unwrap();
                let routes = Routes::plan(&ingresses, &classes);
                let target = routes.find(&host_name(host), path.split('?').next().unwrap());
                writeln!(now, "    {}", target.map_or_else(|| "-".to_owned(), ToString::to_string)).unwrap();
            }
            Some(("secure", host)) => {
                let routes = Routes::plan(&ingresses, &classes);
                writeln!(now, "    {}", routes.secured(host).map_or("-", |name| &routes.certificates()[name])).unwrap();
            }
            _ => {}
        }
    }
    assert_eq!(now, golden, "{now}");
}

#[test]
fn no_namespace_crowds_out_the_certificates_of_others() {
    let classes = [class("keelstone", CONTROLLER, true)];
    let with = |count: usize, namespaces: usize| {
        let many = (0..count).map(|n| ingress(&format!("a{}/i{n}@1 tls=h{n}.example.com", n % namespaces)));
        Routes::plan(&many.chain([ingress("b/last@2 tls=example.org")]).collect::<Vec<_>>(), &classes)
    };
    assert_eq!([250, 251].map(|count| with(count, 1).certificates().len()), [250 + 1; 2]);
    assert_eq!(with(2_000 - 1, 10).certificates().len(), 2_000);
    let routes = with(2_000, 10);
    assert_eq!(routes.certificates().len(), 2_000);
    assert_eq!(routes.certificates()["example.org"], "b/last");
}
