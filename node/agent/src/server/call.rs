use std::sync::Arc;

use http::{HeaderMap, Method, Request, header};
use hyper::{body::Incoming, upgrade::OnUpgrade};
use keelstone_machinery::percent;
use tokio::sync::OwnedSemaphorePermit;

use crate::{agent::Shared, streams::Upgrade};

/// One request. Nothing that is asked of an agent has a body.
pub struct Call {
    pub shared: Arc<Shared>,
    pub method: Method,
    /// The parts of the path between its slashes, decoded.
    pub path: Vec<String>,
    pub query: Query,
    pub headers: HeaderMap,
    /// The connection itself, for an authorized client that wants to speak another protocol on it.
    pub upgrade: Option<Upgrade>,
    /// The requested upgrade, held here until the client is authorized.
    asked_upgrade: Option<OnUpgrade>,
}

impl Call {
    pub fn new(shared: Arc<Shared>, mut request: Request<Incoming>) -> Self {
        let asked_upgrade = request.headers().contains_key(header::UPGRADE).then(|| hyper::upgrade::on(&mut request));
        let uri = request.uri();
        Self {
            shared,
            path: uri.path().split('/').filter(|part| !part.is_empty()).map(percent::decode).collect(),
            query: Query::parse(uri.query().unwrap_or_default()),
            method: request.method().clone(),
            headers: std::mem::take(request.headers_mut()),
            upgrade: None,
            asked_upgrade,
        }
    }

    /// Lets the client change the protocol. Its streams then hold this place.
    pub(super) fn allow_upgrade(&mut self, place: Arc<OwnedSemaphorePermit>) {
        self.upgrade = self.asked_upgrade.take().map(|connection| Upgrade { connection, place });
    }

    /// A part of the path; empty if it is not there.
    pub fn part(&self, index: usize) -> &str {
        self.path.get(index).map_or("", String::as_str)
    }
}

/// A URL's parameters, decoded, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(text: &str) -> Self {
        let pairs = text.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            (percent::decode_query(key), percent::decode_query(value))
        });
        Self(pairs.collect())
    }

    pub fn find(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str())
    }

    pub fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(k, _)| k == key).map(|(_, value)| value.as_str())
    }

    /// As Kubernetes reads booleans: present, and neither `false` nor `0`.
    pub fn flag(&self, key: &str) -> bool {
        self.find(key).is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_decoded_and_keep_their_order() {
        let query = Query::parse("follow=true&sinceTime=2026-01-01T00%3A00%3A00Z&command=a+b&command=%2Bc&bare&x=0");
        assert_eq!(query.find("sinceTime"), Some("2026-01-01T00:00:00Z"));
        assert_eq!(query.all("command").collect::<Vec<_>>(), ["a b", "+c"]);
        assert!(query.flag("follow") && query.flag("bare") && !query.flag("x") && !query.flag("absent"));
    }
}
