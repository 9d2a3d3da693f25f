use std::{marker::PhantomData, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use http::{HeaderValue, Method};
use http_body_util::BodyExt;
use keelstone_machinery::{
    gvk::GroupVersionResource,
    history_header::{HISTORY_HEADER, History},
    meta,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json, value::RawValue};

use crate::{
    client::{Client, decode},
    creations,
    decode::{Holder, Unreadable, encode, put_back},
    error::{ClientError, ClientResult},
    object::{DynamicObject, Object},
    options::{DeleteOptions, ListOptions, LogOptions, Patch, PatchOptions, WatchOptions},
    query::Query,
    watch::{self, WatchEvent},
};

const JSON: &str = "application/json";

/// A list, or one page of it.
#[derive(Clone, Debug)]
pub struct ObjectList<T> {
    pub resource_version: String,
    /// Where the next page begins; empty on the last.
    pub continue_token: String,
    pub remaining_items: Option<i64>,
    pub items: Vec<T>,
    /// Objects of the list that do not fit the type.
    pub unreadable: Vec<Unreadable>,
}

/// The objects of one resource, in one namespace or in all.
///
/// Calls that name an object need [`Api::within`] first if the resource is namespaced; `create` and `update`
/// take the namespace from the object.
pub struct Api<T> {
    client: Client,
    resource: GroupVersionResource,
    namespace: Option<String>,
    object: PhantomData<fn() -> T>,
}

/// [`Api`] over JSON.
pub type DynamicApi = Api<DynamicObject>;

impl<T> Clone for Api<T> {
    fn clone(&self) -> Self {
        Self {
            client: self.client.clone(),
            resource: self.resource.clone(),
            namespace: self.namespace.clone(),
            object: PhantomData,
        }
    }
}

impl<T: Object> Api<T> {
    pub(crate) fn new(client: Client, resource: GroupVersionResource, namespace: Option<String>) -> Self {
        Self { client, resource, namespace, object: PhantomData }
    }

    /// The same resource in one namespace; an empty one means all, or cluster-scoped.
    pub fn within(&self, namespace: &str) -> Self {
        let namespace = (!namespace.is_empty()).then(|| namespace.to_owned());
        Self { namespace, ..self.clone() }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn gvr(&self) -> &GroupVersionResource {
        &self.resource
    }

    pub async fn get(&self, name: &str) -> ClientResult<T> {
        self.call_for_object(Method::GET, &self.path(name, ""), None).await
    }

    /// Like [`Api::get`], but `None` if there is no such object.
    pub async fn get_opt(&self, name: &str) -> ClientResult<Option<T>> {
        match self.get(name).await {
            Ok(object) => Ok(Some(object)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// One page (or all, without a limit).
    pub async fn list(&self, options: &ListOptions) -> ClientResult<ObjectList<T>> {
        self.list_as(options).await
    }

    async fn list_as<H: Holder<T>>(&self, options: &ListOptions) -> ClientResult<ObjectList<H>> {
        let query = Query::new()
            .optional("labelSelector", options.label_selector.as_deref())
            .optional("fieldSelector", options.field_selector.as_deref())
            .optional("resourceVersion", options.resource_version.as_deref())
            .optional("resourceVersionMatch", options.version_match.map(|m| m.text()))
            .optional("limit", options.limit)
            .optional("continue", options.continue_token.as_deref());
        let body = self.client.bytes(self.client.request(Method::GET, &query.onto(self.collection()), None)?).await?;
        read_list::<T, H>(&body, &self.client)
    }

    /// Every page of one snapshot.
    pub async fn list_all(&self, options: &ListOptions) -> ClientResult<ObjectList<T>> {
        self.list_all_as(options).await
    }

    pub(crate) async fn list_all_as<H: Holder<T>>(&self, options: &ListOptions) -> ClientResult<ObjectList<H>> {
        let mut options = options.clone();
        let mut all = self.list_as::<H>(&options).await?;
        while !all.continue_token.is_empty() {
            options.continue_token = Some(std::mem::take(&mut all.continue_token));
            // The token fixes the snapshot; the API forbids naming it a second time.
            options.resource_version = None;
            options.version_match = None;
            let page = self.list_as::<H>(&options).await?;
            all.items.extend(page.items);
            all.unreadable.extend(page.unreadable);
            all.continue_token = page.continue_token;
            all.remaining_items = page.remaining_items;
        }
        Ok(all)
    }

    pub async fn create(&self, object: &T) -> ClientResult<T> {
        self.create_as(object).await
    }

    /// [`Api::create`] for a writer that needs only a part of the answer.
    pub async fn create_as<R: Object>(&self, object: &T) -> ClientResult<R> {
        self.client.decoder().answer(&self.post(object).await?)
    }

    /// Creates an object and leaves the answer undecoded.
    pub(crate) async fn post(&self, object: &T) -> ClientResult<Bytes> {
        let path = self.manager(None).onto(self.of(object).collection());
        let created = self.send(Method::POST, &path, Some((JSON, encode(object)?))).await;
        if created.as_ref().err().is_none_or(ClientError::is_outcome_unknown) {
            creations::note();
        }
        created
    }

    /// Replaces an object; its resourceVersion, if set, must still be the current one.
    pub async fn update(&self, object: &T) -> ClientResult<T> {
        self.replace(object, "").await
    }

    pub async fn update_status(&self, object: &T) -> ClientResult<T> {
        self.replace(object, "status").await
    }

    pub async fn patch(&self, name: &str, patch: &Patch, options: &PatchOptions) -> ClientResult<T> {
        self.client.decoder().answer(&self.send_patch(name, "", patch, options).await?)
    }

    pub async fn patch_status(&self, name: &str, patch: &Patch, options: &PatchOptions) -> ClientResult<T> {
        self.client.decoder().answer(&self.send_patch(name, "status", patch, options).await?)
    }

    /// [`Api::patch_status`], with the answer as an informer keeps it. With [`Client::sharing`] the two decode it once.
    pub async fn patch_status_kept(&self, name: &str, patch: &Patch) -> ClientResult<Arc<T>> {
        let answer = self.send_patch(name, "status", patch, &PatchOptions::default()).await?;
        let json = std::str::from_utf8(&answer).map_err(|error| ClientError::Decode(error.to_string()))?;
        Ok(<Arc<T> as Holder<T>>::decode(&self.client, json, false)?)
    }

    /// Deletes an object, or begins to. Returns its last state if the server says it: always when the object
    /// lives on for a while (grace period, finalizers).
    pub async fn delete(&self, name: &str, options: &DeleteOptions) -> ClientResult<Option<T>> {
        let answer: Value =
            self.call(Method::DELETE, &self.path(name, ""), Some((JSON, encode(&options.body())?))).await?;
        // A custom kind may have this name too, but it has a group.
        if meta::kind(&answer) == "Status" && meta::gvk(&answer).group.is_empty() {
            return Ok(None);
        }
        self.client.decoder().answer(answer.to_string().as_bytes()).map(Some)
    }

    /// Deletes all objects of the selection.
    pub async fn delete_collection(&self, options: &DeleteOptions, selection: &ListOptions) -> ClientResult<()> {
        let query = Query::new()
            .optional("labelSelector", selection.label_selector.as_deref())
            .optional("fieldSelector", selection.field_selector.as_deref());
        let path = query.onto(self.collection());
        self.call::<Value>(Method::DELETE, &path, Some((JSON, encode(&options.body())?))).await.map(drop)
    }

    /// Opens a watch. The stream ends when the server ends the watch, and after its first error.
    pub async fn watch(&self, options: &WatchOptions) -> ClientResult<BoxStream<'static, ClientResult<WatchEvent<T>>>> {
        Ok(self.watch_as(options, false).await?.0)
    }

    /// `progress_notify` asks our API servers for a bookmark at once; others ignore it, and report no [`History`].
    pub(crate) async fn watch_as<H: Holder<T>>(
        &self,
        options: &WatchOptions,
        progress_notify: bool,
    ) -> ClientResult<(BoxStream<'static, ClientResult<WatchEvent<H>>>, Option<History>)> {
        let query = Query::new()
            .optional("watch", Some("true"))
            .optional("labelSelector", options.label_selector.as_deref())
            .optional("fieldSelector", options.field_selector.as_deref())
            .optional("resourceVersion", options.resource_version.as_deref())
            .optional("allowWatchBookmarks", options.bookmarks.then_some("true"))
            .optional("progressNotify", progress_notify.then_some("true"))
            .optional("timeoutSeconds", options.timeout_s);
        let mut request = self.client.request(Method::GET, &query.onto(self.collection()), None)?;
        request.headers_mut().insert(HISTORY_HEADER, HeaderValue::from_static("?"));
        let response = self.client.stream(request).await?;
        let history = response.headers().get(HISTORY_HEADER).and_then(|value| History::parse(value.to_str().ok()?));
        Ok((watch::events::<T, H>(response.into_body(), self.client.clone()).boxed(), history))
    }

    /// Reads a subresource.
    pub async fn get_subresource<R: DeserializeOwned>(&self, name: &str, subresource: &str) -> ClientResult<R> {
        self.call(Method::GET, &self.path(name, subresource), None).await
    }

    /// POSTs to a subresource: `binding`, `eviction`, `token`.
    pub async fn create_subresource<R: DeserializeOwned>(
        &self,
        name: &str,
        subresource: &str,
        body: &impl serde::Serialize,
    ) -> ClientResult<R> {
        let path = self.manager(None).onto(self.path(name, subresource));
        self.call(Method::POST, &path, Some((JSON, encode(body)?))).await
    }

    /// PUTs a subresource: `scale`, `status`.
    pub async fn update_subresource<R: DeserializeOwned>(
        &self,
        name: &str,
        subresource: &str,
        body: &impl serde::Serialize,
    ) -> ClientResult<R> {
        let path = self.manager(None).onto(self.path(name, subresource));
        let mut body: Value = decode(&encode(body)?)?;
        if T::kind().is_some_and(|kind| body["kind"] == kind.kind) {
            body = self.as_stored(name, body, true).await?;
        }
        self.call(Method::PUT, &path, Some((JSON, encode(&body)?))).await
    }

    pub async fn patch_subresource<R: DeserializeOwned>(
        &self,
        name: &str,
        subresource: &str,
        patch: &Patch,
        options: &PatchOptions,
    ) -> ClientResult<R> {
        decode(&self.send_patch(name, subresource, patch, options).await?)
    }

    /// Assigns a pod to a node. With a uid only that very pod is bound.
    pub async fn bind(&self, pod: &str, uid: &str, node: &str) -> ClientResult<()> {
        let mut body = json!({
            "apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        });
        if !uid.is_empty() {
            body["metadata"]["uid"] = uid.into();
        }
        if let Some(namespace) = &self.namespace {
            body["metadata"]["namespace"] = namespace.as_str().into();
        }
        self.create_subresource::<Value>(pod, "binding", &body).await.map(drop)
    }

    /// Asks for a pod's eviction (`policy/v1`).
    pub async fn evict(&self, pod: &str, options: &DeleteOptions) -> ClientResult<()> {
        let mut body = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod},
            "deleteOptions": options.body(),
        });
        if let Some(namespace) = &self.namespace {
            body["metadata"]["namespace"] = namespace.as_str().into();
        }
        self.create_subresource::<Value>(pod, "eviction", &body).await.map(drop)
    }

    /// A token for a service account, bound to `bound_object` (a `core/v1` kind, name and uid) if given.
    /// Returns a `TokenRequest` of `authentication.k8s.io/v1` with its status.
    pub async fn create_token(
        &self,
        account: &str,
        audiences: &[String],
        expiration_s: i64,
        bound_object: Option<(&str, &str, &str)>,
    ) -> ClientResult<k8s_openapi::api::authentication::v1::TokenRequest> {
        let mut body = json!({
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"audiences": audiences, "expirationSeconds": expiration_s},
        });
        if let Some((kind, name, uid)) = bound_object {
            body["spec"]["boundObjectRef"] = json!({"apiVersion": "v1", "kind": kind, "name": name, "uid": uid});
        }
        self.create_subresource(account, "token", &body).await
    }

    /// A container's log, in pieces as they come.
    pub async fn log(&self, pod: &str, options: &LogOptions) -> ClientResult<BoxStream<'static, ClientResult<Bytes>>> {
        let query = Query::new()
            .optional("container", options.container.as_deref())
            .optional("follow", options.follow.then_some("true"))
            .optional("previous", options.previous.then_some("true"))
            .optional("timestamps", options.timestamps.then_some("true"))
            .optional("tailLines", options.tail_lines)
            .optional("sinceSeconds", options.since_s)
            .optional("limitBytes", options.limit_bytes);
        let request = self.client.request(Method::GET, &query.onto(self.path(pod, "log")), None)?;
        let response = self.client.stream(request).await?;
        let pieces = response.into_body().into_data_stream();
        Ok(pieces.map(|piece| piece.map_err(|e| ClientError::Transport(e.to_string()))).boxed())
    }

    async fn replace(&self, object: &T, subresource: &str) -> ClientResult<T> {
        let api = self.of(object);
        let path = self.manager(None).onto(api.path(object.name(), subresource));
        let mut body = encode(object)?;
        if self.client.decoder().was_mended(object.uid()) {
            body = encode(&api.as_stored(object.name(), decode(&body)?, true).await?)?;
        }
        self.call_for_object(Method::PUT, &path, Some((JSON, body))).await
    }

    /// The value to write as an object (`whole`), or to merge into it. If the object was mended when it was read, the
    /// fields that the writer has not changed are written as they are stored.
    async fn as_stored(&self, name: &str, mut new: Value, whole: bool) -> ClientResult<Value> {
        if T::kind().is_none() || !self.client.decoder().was_mended(meta::uid(&new)) {
            return Ok(new);
        }
        put_back::<T>(self.call(Method::GET, &self.path(name, ""), None).await?, &mut new, whole);
        Ok(new)
    }

    async fn send_patch(
        &self,
        name: &str,
        subresource: &str,
        patch: &Patch,
        options: &PatchOptions,
    ) -> ClientResult<Bytes> {
        let query = self.manager(options.field_manager.as_deref()).optional("force", options.force.then_some("true"));
        let path = query.onto(self.path(name, subresource));
        let mut body = patch.body().clone();
        if matches!(patch, Patch::Merge(_)) && matches!(subresource, "" | "status") {
            body = self.as_stored(name, body, false).await?;
        }
        self.send(Method::PATCH, &path, Some((patch.content_type(), encode(&body)?))).await
    }

    async fn call_for_object(&self, method: Method, path: &str, body: Option<(&str, Vec<u8>)>) -> ClientResult<T> {
        self.client.decoder().answer(&self.send(method, path, body).await?)
    }

    async fn call<R: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<(&str, Vec<u8>)>,
    ) -> ClientResult<R> {
        decode(&self.send(method, path, body).await?)
    }

    async fn send(&self, method: Method, path: &str, body: Option<(&str, Vec<u8>)>) -> ClientResult<Bytes> {
        let body = body.map(|(content_type, json)| (content_type, json.into()));
        self.client.bytes(self.client.request(method, path, body)?).await
    }

    fn manager(&self, manager: Option<&str>) -> Query {
        Query::new().optional("fieldManager", Some(manager.unwrap_or(self.client.name())))
    }

    /// This resource in the namespace of `object`, unless a namespace is set already.
    fn of(&self, object: &T) -> Self {
        match self.namespace {
            Some(_) => self.clone(),
            None => self.within(object.namespace()),
        }
    }

    fn collection(&self) -> String {
        let GroupVersionResource { group, version, resource } = &self.resource;
        let root = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        match &self.namespace {
            Some(namespace) => format!("{root}/namespaces/{}/{resource}", Query::escape(namespace)),
            None => format!("{root}/{resource}"),
        }
    }

    fn path(&self, name: &str, subresource: &str) -> String {
        let slash = if subresource.is_empty() { "" } else { "/" };
        format!("{}/{}{slash}{subresource}", self.collection(), Query::escape(name))
    }
}

/// Reads each object of a list by itself, so that one that does not fit its type spoils no other.
fn read_list<T: Object, H: Holder<T>>(body: &[u8], client: &Client) -> ClientResult<ObjectList<H>> {
    let raw: RawList = decode(body)?;
    let kind = raw.kind.strip_suffix("List").unwrap_or(&raw.kind);
    let (mut items, mut unreadable) = (Vec::new(), Vec::new());
    for item in raw.items.unwrap_or_default() {
        match H::decode(client, item.get(), false) {
            Ok(item) => items.push(item),
            Err(item) => unreadable.push(item),
        }
    }
    items.iter_mut().filter_map(H::own).for_each(|item| item.set_type(&raw.api_version, kind));
    Ok(ObjectList {
        resource_version: raw.metadata.resource_version,
        continue_token: raw.metadata.continue_token.unwrap_or_default(),
        remaining_items: raw.metadata.remaining_item_count,
        items,
        unreadable,
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawList<'a> {
    #[serde(default)]
    kind: String,
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    metadata: RawListMeta,
    #[serde(default, borrow)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct RawListMeta {
    resource_version: String,
    #[serde(rename = "continue")]
    continue_token: Option<String>,
    remaining_item_count: Option<i64>,
}
