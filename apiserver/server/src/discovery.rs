//! Discovery: which groups, versions and resources are served, in the plain and the aggregated form.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use indexmap::IndexMap;
use keelstone_machinery::{ResourceInfo, SubresourceInfo, gvk, openapi::V2Part};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256, Sha512};

use crate::{aggregation::group_priority, body::Body, negotiate, respond};

/// The discovery documents.
pub struct Discovery {
    plain: BTreeMap<String, Value>,
    /// By root (`/api`, `/apis`) and version of the aggregated form.
    aggregated: BTreeMap<(String, &'static str), Aggregated>,
}

/// The version in which each resource is stored, by its group and plural.
pub type StoredAs = BTreeMap<(&'static str, &'static str), &'static ResourceInfo>;

/// A group version that another API server serves.
#[derive(Clone, Debug, PartialEq)]
pub struct Other {
    pub group: String,
    pub version: String,
    /// As its APIResourceList has them.
    pub resources: Vec<Value>,
    /// False if the server does not answer: the resources that it served last may not be there.
    pub is_fresh: bool,
    /// The part of the server's OpenAPI document, version 2, about this group version, if it has a document.
    pub openapi: Option<Arc<V2Part>>,
}

struct Aggregated {
    document: Bytes,
    etag: String,
}

impl Discovery {
    /// `address` is what `/api` names as the server's address (`host:port`).
    pub fn new(resources: &[&ResourceInfo], stored_as: &StoredAs, others: &[Other], address: &str) -> Self {
        let groups = by_group(resources);
        let mut plain = BTreeMap::new();
        plain.insert("/api".to_owned(), api_versions(address));
        let mut listed: Vec<Value> =
            groups.iter().filter(|(g, _)| !g.is_empty()).map(|(g, versions)| api_group(g, versions)).collect();
        others.iter().for_each(|other| other.add_to_groups(&mut listed));
        for group in &listed {
            let mut document = group.clone();
            document["kind"] = json!("APIGroup");
            document["apiVersion"] = json!("v1");
            plain.insert(format!("/apis/{}", group["name"].as_str().unwrap_or_default()), document);
        }
        plain.insert("/apis".to_owned(), json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": listed}));
        for (group, versions) in &groups {
            for (version, resources) in versions {
                let path =
                    if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
                plain.insert(path, resource_list(group, version, resources, stored_as));
            }
        }
        let mut aggregated = BTreeMap::new();
        for version in ["v2", "v2beta1"] {
            for root in ["/api", "/apis"] {
                let wanted = groups.iter().filter(|(g, _)| g.is_empty() == (root == "/api"));
                let mut items: Vec<Value> = wanted.map(|(g, versions)| group_discovery(g, versions)).collect();
                if root == "/apis" {
                    others.iter().for_each(|other| other.add_to_discovery(&mut items));
                }
                aggregated.insert((root.to_owned(), version), Aggregated::new(version, items));
            }
        }
        Self { plain, aggregated }
    }

    /// The paths that [`Discovery::answer`] knows.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.plain.keys().map(String::as_str)
    }

    /// The answer to a GET of a discovery path; `None` for any other path.
    pub fn answer(&self, path: &str, accept: &str, if_none_match: &str, pretty: bool) -> Option<Response<Body>> {
        let path = path.strip_suffix('/').unwrap_or(path);
        let plain = self.plain.get(path)?;
        if let Some(version) = wanted_version(accept)
            && let Some(aggregated) = self.aggregated.get(&(path.to_owned(), version))
        {
            return Some(aggregated.answer(version, if_none_match));
        }
        let mut response = match negotiate::negotiate(accept, false) {
            Ok(wanted) => {
                let style = respond::Style { encoding: wanted.encoding, pretty };
                respond::object(StatusCode::OK, plain, style)
            }
            // Clients that only name the aggregated forms of the two roots get the plain documents below them.
            Err(_) if accept.contains("apidiscovery.k8s.io") => respond::json(plain, pretty),
            Err(error) => respond::status(&error, respond::Style::default()),
        };
        response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
        Some(response)
    }
}

impl Other {
    /// Stands for its document of OpenAPI, which only the other server has.
    pub fn hash(&self) -> String {
        let all = json!([self.group, self.version, self.resources]).to_string();
        Sha512::digest(all.as_bytes()).iter().map(|byte| format!("{byte:02X}")).collect()
    }

    fn add_to_groups(&self, groups: &mut Vec<Value>) {
        let version = json!({"groupVersion": gvk::api_version(&self.group, &self.version), "version": self.version});
        let known = groups.iter_mut().find(|group| group["name"] == self.group.as_str());
        match known.and_then(|group| group["versions"].as_array_mut()) {
            Some(versions) => versions.push(version),
            None => groups.push(json!({"name": self.group, "versions": [version], "preferredVersion": version})),
        }
    }

    fn add_to_discovery(&self, groups: &mut Vec<Value>) {
        let freshness = if self.is_fresh { "Current" } else { "Stale" };
        let name = |entry: &Value| entry["name"].as_str().unwrap_or_default().to_owned();
        let mains = self.resources.iter().filter(|entry| !name(entry).contains('/'));
        let resources = mains.map(|main| {
            let begin = format!("{}/", name(main));
            let subs = self.resources.iter().filter_map(|entry| {
                let name = name(entry).strip_prefix(&begin)?.to_owned();
                Some(json!({"subresource": name, "responseKind": self.kind_of(entry), "verbs": entry["verbs"]}))
            });
            let mut shown = json!({
                "resource": main["name"], "responseKind": self.kind_of(main), "singularResource": main["singularName"],
                "scope": if main["namespaced"] == true { "Namespaced" } else { "Cluster" }, "verbs": main["verbs"],
            });
            let subs: Vec<Value> = subs.collect();
            for (field, list) in [
                ("shortNames", main["shortNames"].clone()),
                ("categories", main["categories"].clone()),
                ("subresources", subs.into()),
            ] {
                if list.as_array().is_some_and(|list| !list.is_empty()) {
                    shown[field] = list;
                }
            }
            shown
        });
        let version =
            json!({"version": self.version, "freshness": freshness, "resources": resources.collect::<Vec<_>>()});
        let known = groups.iter_mut().find(|group| group["metadata"]["name"] == self.group.as_str());
        match known.and_then(|group| group["versions"].as_array_mut()) {
            Some(versions) => versions.push(version),
            None => {
                let metadata = json!({"name": self.group, "creationTimestamp": null});
                groups.push(json!({"metadata": metadata, "versions": [version]}));
            }
        }
    }

    fn kind_of(&self, entry: &Value) -> Value {
        let or = |field: &str, own: &str| match entry[field].as_str() {
            None | Some("") => json!(own),
            Some(given) => json!(given),
        };
        json!({"group": or("group", &self.group), "version": or("version", &self.version), "kind": entry["kind"]})
    }
}

/// The version of the aggregated form that comes first in the Accept header, unless the plain form does.
fn wanted_version(accept: &str) -> Option<&'static str> {
    for clause in negotiate::clauses(accept) {
        if clause.media_type != "application/json" {
            continue;
        }
        if clause.parameter("as") == "APIGroupDiscoveryList" && clause.parameter("g") == "apidiscovery.k8s.io" {
            match clause.parameter("v") {
                "v2" => return Some("v2"),
                "v2beta1" => return Some("v2beta1"),
                _ => continue,
            }
        }
        if clause.parameter("as").is_empty() {
            return None;
        }
    }
    None
}

impl Aggregated {
    fn new(version: &str, items: Vec<Value>) -> Self {
        let document = json!({
            "kind": "APIGroupDiscoveryList", "apiVersion": format!("apidiscovery.k8s.io/{version}"),
            "metadata": {}, "items": items,
        });
        let document = respond::to_json(&document, false);
        let hash: String = Sha512::digest(&document).iter().map(|b| format!("{b:02X}")).collect();
        Self { document, etag: format!("\"{hash}\"") }
    }

    fn answer(&self, version: &str, if_none_match: &str) -> Response<Body> {
        let content_type = format!("application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList");
        let content_type = HeaderValue::from_str(&content_type).unwrap_or(HeaderValue::from_static("application/json"));
        let mut response = if if_none_match == self.etag {
            let mut unchanged = Response::new(crate::body::empty());
            *unchanged.status_mut() = StatusCode::NOT_MODIFIED;
            unchanged
        } else {
            respond::bytes(StatusCode::OK, content_type, self.document.clone())
        };
        let headers = response.headers_mut();
        if let Ok(etag) = HeaderValue::from_str(&self.etag) {
            headers.insert(header::ETAG, etag);
        }
        headers.insert(header::VARY, HeaderValue::from_static("Accept"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("public"));
        response
    }
}

type Versions<'a> = IndexMap<&'a str, Vec<&'a ResourceInfo>>;

fn by_group<'a>(resources: &[&'a ResourceInfo]) -> IndexMap<&'a str, Versions<'a>> {
    let mut groups: IndexMap<&str, Versions<'_>> = IndexMap::new();
    for resource in resources {
        groups.entry(resource.group).or_default().entry(resource.version).or_default().push(resource);
    }
    groups.sort_by(|a, _, b, _| group_priority(b).cmp(&group_priority(a)).then(a.cmp(b)));
    for versions in groups.values_mut() {
        versions.sort_by(|a, _, b, _| gvk::version_preference(b).cmp(&gvk::version_preference(a)).then(a.cmp(b)));
        for resources in versions.values_mut() {
            resources.sort_by_key(|r| r.plural);
        }
    }
    groups
}

fn api_versions(address: &str) -> Value {
    json!({
        "kind": "APIVersions", "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    })
}

fn api_group(group: &str, versions: &Versions<'_>) -> Value {
    let entry = |version: &&str| json!({"groupVersion": gvk::api_version(group, version), "version": version});
    let all: Vec<Value> = versions.keys().map(entry).collect();
    json!({"name": group, "versions": all, "preferredVersion": all.first()})
}

/// Says whether objects are still stored as they were when somebody last looked: migrations go by it.
fn storage_version_hash(resource: &ResourceInfo) -> String {
    let stored = format!("{}/{}/{}", resource.group, resource.version, resource.kind);
    STANDARD.encode(&Sha256::digest(stored.as_bytes())[..8])
}

fn resource_list(group: &str, version: &str, resources: &[&ResourceInfo], stored_as: &StoredAs) -> Value {
    let mut entries = Vec::new();
    for resource in resources {
        let mut entry = json!({
            "name": resource.plural, "singularName": resource.singular, "namespaced": resource.namespaced,
            "kind": resource.kind, "verbs": resource.verbs,
        });
        add_list(&mut entry, "shortNames", resource.short_names);
        add_list(&mut entry, "categories", resource.categories);
        if let Some(stored) = stored_as.get(&(resource.group, resource.plural)) {
            entry["storageVersionHash"] = storage_version_hash(stored).into();
        }
        entries.push(entry);
        for sub in resource.subresources {
            let mut entry = json!({
                "name": format!("{}/{}", resource.plural, sub.name), "singularName": "",
                "namespaced": resource.namespaced, "kind": sub.kind, "verbs": sub.verbs,
            });
            if (sub.group, sub.version) != (group, version) {
                entry["group"] = json!(sub.group);
                entry["version"] = json!(sub.version);
            }
            entries.push(entry);
        }
    }
    let mut list =
        json!({"kind": "APIResourceList", "groupVersion": gvk::api_version(group, version), "resources": entries});
    // The list of the core was made before lists had versions.
    if !group.is_empty() {
        list["apiVersion"] = "v1".into();
    }
    list
}

fn group_discovery(group: &str, versions: &Versions<'_>) -> Value {
    let mut metadata = Map::new();
    if !group.is_empty() {
        metadata.insert("name".into(), json!(group));
    }
    metadata.insert("creationTimestamp".into(), Value::Null);
    let version = |(version, resources): (&&str, &Vec<&ResourceInfo>)| {
        json!({
            "version": version, "freshness": "Current",
            "resources": resources.iter().map(|r| resource_discovery(r)).collect::<Vec<_>>(),
        })
    };
    json!({"metadata": metadata, "versions": versions.iter().map(version).collect::<Vec<_>>()})
}

fn resource_discovery(resource: &ResourceInfo) -> Value {
    let mut entry = json!({
        "resource": resource.plural,
        "responseKind": {"group": resource.group, "version": resource.version, "kind": resource.kind},
        "scope": if resource.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": resource.singular,
        "verbs": resource.verbs,
    });
    add_list(&mut entry, "shortNames", resource.short_names);
    add_list(&mut entry, "categories", resource.categories);
    if !resource.subresources.is_empty() {
        let sub = |s: &SubresourceInfo| {
            json!({
                "subresource": s.name,
                "responseKind": {"group": s.group, "version": s.version, "kind": s.kind},
                "verbs": s.verbs,
            })
        };
        entry["subresources"] = resource.subresources.iter().map(sub).collect();
    }
    entry
}

fn add_list(entry: &mut Value, key: &str, list: &[&str]) {
    if !list.is_empty() {
        entry[key] = json!(list);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stable_versions_come_first() {
        let mut versions = ["foo1", "v1alpha1", "v1", "v1beta2", "v10", "v2beta1", "v2", "v1beta1"];
        versions.sort_by_key(|version| std::cmp::Reverse(gvk::version_preference(version)));
        assert_eq!(versions, ["v10", "v2", "v1", "v2beta1", "v1beta2", "v1beta1", "v1alpha1", "foo1"]);
    }
}
