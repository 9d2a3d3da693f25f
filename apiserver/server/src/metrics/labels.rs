//! The labels that a request is counted under, with kube-apiserver's values.

use http::{HeaderMap, header};
use keelstone_machinery::ResourceInfo;

use crate::{context::text_of, options, query::Query, request_info::RequestInfo};

/// The label value that stands for every verb and subresource that is not served.
const OTHER: &str = "other";

/// They hold no text of a client, or clients could make rows without end: each new text makes a row that stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labels {
    pub verb: &'static str,
    group: &'static str,
    version: &'static str,
    resource: &'static str,
    subresource: &'static str,
    scope: &'static str,
    pub(super) is_dry_run: bool,
}

impl Labels {
    /// `served` is the resource that the request is about, if it is one that is served.
    pub fn new(info: &RequestInfo, query: &Query, headers: &HeaderMap, served: Option<&'static ResourceInfo>) -> Self {
        let subresource = |resource: &'static ResourceInfo| match info.subresource.as_str() {
            "" => "",
            name => resource.subresource(name).map_or(OTHER, |served| served.name),
        };
        let scope = match info {
            RequestInfo { is_resource: false, .. } => "",
            _ if !info.name.is_empty() || info.verb == "create" => "resource",
            _ if !info.namespace.is_empty() => "namespace",
            _ => "cluster",
        };
        Self {
            verb: verb(info, headers),
            group: served.map_or("", |r| r.group),
            version: served.map_or("", |r| r.version),
            resource: served.map_or("", |r| r.plural),
            subresource: served.map_or("", subresource),
            scope,
            is_dry_run: options::is_dry_run(query),
        }
    }

    pub(super) fn without_dry_run(self) -> Self {
        Self { is_dry_run: false, ..self }
    }

    /// All labels but `dry_run`, which not every metric has.
    pub(super) fn pairs(&self) -> Vec<(&str, &str)> {
        vec![
            ("verb", self.verb),
            ("group", self.group),
            ("version", self.version),
            ("resource", self.resource),
            ("subresource", self.subresource),
            ("scope", self.scope),
            ("component", if self.scope.is_empty() { "" } else { "apiserver" }),
        ]
    }

    pub(super) fn with_dry_run(&self, is_dry_run: bool) -> Vec<(&str, &str)> {
        [self.pairs(), vec![("dry_run", if is_dry_run { "All" } else { "" })]].concat()
    }
}

fn verb(info: &RequestInfo, headers: &HeaderMap) -> &'static str {
    match info.verb.as_str() {
        _ if ["attach", "exec", "portforward", "proxy"].contains(&info.subresource.as_str()) => "CONNECT",
        "patch" if text_of(headers, header::CONTENT_TYPE).starts_with("application/apply-patch") => "APPLY",
        "get" => "GET",
        "list" => "LIST",
        "watch" => "WATCH",
        "create" | "post" => "POST",
        "update" | "put" => "PUT",
        "patch" => "PATCH",
        "delete" | "deletecollection" => "DELETE",
        "head" => "HEAD",
        "options" => "OPTIONS",
        _ => OTHER,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verbs_and_scopes_are_those_that_dashboards_select() {
        for (method, path, content_type, expected) in [
            ("POST", "/api/v1/namespaces/a/pods", "", "POST resource"),
            ("PUT", "/api/v1/nodes/n", "", "PUT resource"),
            ("PATCH", "/api/v1/nodes/n", "application/merge-patch+json", "PATCH resource"),
            ("PATCH", "/api/v1/nodes/n", "application/apply-patch+yaml", "APPLY resource"),
            ("DELETE", "/api/v1/namespaces/a/pods", "", "DELETE namespace"),
            ("GET", "/api/v1/pods", "", "LIST cluster"),
            ("GET", "/api/v1/namespaces/a/pods/p/exec", "", "CONNECT resource"),
            ("GET", "/healthz", "", "GET "),
            ("BREW", "/healthz", "", "other "),
        ] {
            let query = Query::parse("");
            let info = RequestInfo::parse(&method.parse().unwrap(), path, &query);
            let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, content_type.parse().unwrap())]);
            let labels = Labels::new(&info, &query, &headers, None);
            assert_eq!(format!("{} {}", labels.verb, labels.scope), expected, "{method} {path}");
        }
    }
}
