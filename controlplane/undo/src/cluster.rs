//! A cluster's present and its past, through the API servers of a kubeconfig.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use keelstone_client::{Body, Client, Query, Transport, TransportError};
use keelstone_env::Env;
use keelstone_history::{CHANGES_PATH, Change, Changes, PATH, Reach};
use keelstone_machinery::{gvk::GroupResource, percent};

use crate::{Error, constants::MANAGER, kinds::Kinds};

/// Each master has its own backup, so another one may have what the first lacks.
const ASK_ANOTHER: [u16; 3] = [410, 501, 503];

pub struct Cluster {
    pub(crate) present: Client,
    masters: Arc<Masters>,
}

/// The objects whose changes are wanted. An empty field selects all.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChangeQuery {
    pub namespace: String,
    pub resource: GroupResource,
    pub name: String,
    /// From [`crate::parse_time`].
    pub since: String,
    pub has_status: bool,
}

impl Cluster {
    /// `present` fails over among the API servers. `each` has one transport for each of them.
    pub fn new(env: &Env, present: impl Transport, each: Vec<Arc<dyn Transport>>) -> Self {
        let masters = Arc::new(Masters { each, last: AtomicUsize::new(0) });
        Self { present: Client::new(env.clone(), present).named(MANAGER), masters }
    }

    /// The API as it was at a revision. `namespace` is one whose history the user may read; empty if the user may read all.
    pub fn view(&self, revision: i64, namespace: &str) -> impl Transport + use<> {
        View { masters: self.masters.clone(), prefix: format!("{PATH}/{revision}"), namespace: namespace.to_owned() }
    }

    pub(crate) fn past(&self, revision: i64, namespace: &str) -> Client {
        Client::new(self.present.env().clone(), self.view(revision, namespace)).named(MANAGER)
    }

    async fn get<T: serde::de::DeserializeOwned>(&self, path: &str, query: Query) -> Result<T, Error> {
        let view = View { masters: self.masters.clone(), prefix: String::new(), namespace: String::new() };
        let client = Client::new(self.present.env().clone(), view).named(MANAGER);
        client.call(Method::GET, &query.onto(path.to_owned()), None).await.map_err(|error| match error.code() {
            404 => Error::Refused("this API server has no history: it needs Keelstone 0.3.0 or later".into()),
            403 if error.to_string().contains("cannot use resource \"history\"") => Error::NoPermission(error),
            _ => error.into(),
        })
    }

    /// How far back the user can read the history of a namespace, or of the cluster. `at` is from [`crate::parse_time`].
    ///
    /// # Errors
    /// If the user may not, or the history lacks that time.
    pub async fn reach(&self, namespace: &str, at: Option<&str>) -> Result<Reach, Error> {
        self.get(PATH, Query::new().optional("namespace", given(namespace)).optional("at", at)).await
    }

    /// A page of changes, newest first. `below` is the `next` revision of the page before.
    ///
    /// # Errors
    /// If the user may not read them.
    pub async fn changes(&self, query: &ChangeQuery, below: Option<i64>) -> Result<Changes, Error> {
        let parameters = Query::new()
            .optional("namespace", given(&query.namespace))
            .optional("group", given(&query.resource.group))
            .optional("resource", given(&query.resource.resource))
            .optional("name", given(&query.name))
            .optional("since", given(&query.since))
            .optional("status", query.has_status.then_some(true))
            .optional("below", below);
        self.get(CHANGES_PATH, parameters).await
    }

    /// Replaces the masked values in a change of a Secret with the real ones. The audit log sees ordinary reads.
    ///
    /// # Errors
    /// If the user may not get the Secret.
    pub async fn unmask(&self, change: &mut Change) -> Result<(), Error> {
        if (change.group.as_str(), change.resource.as_str()) != ("", "secrets") {
            return Ok(());
        }
        let (namespace, name) = (percent::encode(&change.namespace), percent::encode(&change.name));
        let (path, revision) = (format!("/api/v1/namespaces/{namespace}/secrets/{name}"), change.at.revision);
        for (version, revision) in [(&mut change.before, revision - 1), (&mut change.after, revision)] {
            if !version.is_null() {
                *version = self.past(revision, "").call(Method::GET, &path, None).await?;
            }
        }
        Ok(())
    }

    /// The resource that kubectl would take this name for, and whether it is namespaced. A name with a group that is not
    /// served is taken as the plural of a deleted CRD, whose scope is unknown.
    ///
    /// # Errors
    /// If there is no such kind.
    pub async fn resource(&self, kind: &str) -> Result<(GroupResource, Option<bool>), Error> {
        let (resource, group, is_namespaced) =
            match (Kinds::read(&self.present).await?.named(kind), kind.split_once('.')) {
                (Some(found), _) => (found.plural.clone(), found.group.clone(), Some(found.is_namespaced)),
                (None, Some((plural, group))) => (plural.to_owned(), group.to_owned(), None),
                (None, None) => {
                    let advice = "if its CRD was deleted, write the CRD's name, as in widgets.example.com/NAME";
                    return Err(Error::Refused(format!("the cluster has no kind {kind:?}; {advice}")));
                }
            };
        Ok((GroupResource { group, resource }, is_namespaced))
    }
}

fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

struct Masters {
    each: Vec<Arc<dyn Transport>>,
    /// The one that has answered last, and so has its indexes in memory.
    last: AtomicUsize,
}

/// Sends reads to the masters in turn, below a prefix.
struct View {
    masters: Arc<Masters>,
    prefix: String,
    namespace: String,
}

#[async_trait]
impl Transport for View {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        // Discovery has no namespace in its path, and the permission for the history may hold only in one.
        let separator = if path.contains('?') { '&' } else { '?' };
        let namespace = given(&self.namespace).map(|name| format!("{separator}namespace={}", percent::encode(name)));
        let uri = format!("{}{path}{}", self.prefix, namespace.unwrap_or_default()).parse();
        *request.uri_mut() = uri.map_err(|error: http::uri::InvalidUri| TransportError::NotSent(error.to_string()))?;
        let Masters { each, last } = &*self.masters;
        let (first, mut best) = (last.load(Ordering::Relaxed), Err(TransportError::NotSent("no server".into())));
        for at in (0..each.len()).map(|step| (first + step) % each.len()) {
            match each[at].send(request.clone()).await {
                Ok(response) if !ASK_ANOTHER.contains(&response.status().as_u16()) => {
                    last.store(at, Ordering::Relaxed);
                    return Ok(response);
                }
                // A refusal says more than a failed connection.
                other if best.is_err() => best = other,
                _ => {}
            }
        }
        best
    }
}
