//! The handler of each verb on a resource. Each handler has its future on the heap, so that a request does not carry
//! the memory of the largest one through all filters.

mod components;
mod connect;
mod container;
mod create;
mod decode;
mod delete;
mod hook;
mod log;
mod migration;
mod notes;
mod owners;
mod patch;
mod perturbed;
mod pod_actions;
pub(crate) mod proxy;
mod quota;
mod read;
mod reviews;
mod scale;
mod token;
mod unreadable;
mod update;
mod versions;
mod watch;

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{Response, StatusCode};
use keelstone_access::admission::Notes;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use keelstone_registry::{ResourceStore, Written};

use crate::{
    body::{self, Body},
    context::Context,
    negotiate::Form,
    paths, required_caches, respond,
    state::State,
    table, usage,
    virtual_resources::VIRTUAL,
    websocket,
};

/// A request on a stored resource.
pub struct Call<'a> {
    pub state: &'a Arc<State>,
    pub context: &'a Context,
    pub store: Arc<ResourceStore>,
    /// The request's warnings, and the audit annotations of admission.
    pub notes: Mutex<Notes>,
}

/// Routes a request on a resource to the handler of its verb.
///
/// # Errors
/// Any Status.
pub async fn answer(state: &Arc<State>, context: &Context, body: Body) -> ApiResult<Response<Body>> {
    let info = &context.info;
    let asked = |r: &&keelstone_machinery::ResourceInfo| {
        r.group == info.group && r.version == info.version && r.plural == info.resource
    };
    if let Some(review) = VIRTUAL.iter().find(asked) {
        return match review.kind {
            _ if !review.namespaced && !info.namespace.is_empty() => Err(ApiStatus::no_such_path()),
            "Binding" => Box::pin(bind(state, context, body)).await,
            "ComponentStatus" => Box::pin(components::answer(state, context)).await,
            "NodeMetrics" | "PodMetrics" => Box::pin(usage::answer(state, context)).await,
            _ => Box::pin(reviews::answer(state, context, review, body)).await,
        };
    }
    let store = match state.definitions.store_of(state, context).await {
        Err(error) if error.is_not_found() && !state.served.newest().is_built_in(&info.group) => {
            return Ok(paths::nowhere());
        }
        found => found?,
    };
    answer_from(state, context, store, body).await
}

/// Answers a request on the resource that `store` has.
///
/// # Errors
/// Any Status.
pub async fn answer_from(
    state: &Arc<State>,
    context: &Context,
    store: Arc<ResourceStore>,
    body: Body,
) -> ApiResult<Response<Body>> {
    let call = Call { state, context, store, notes: Mutex::default() };
    call.check_path()?;
    let answer = if context.info.subresource.is_empty() { call.main(body).await } else { call.subresource(body).await };
    let answer = call.pass_notes_on(answer)?;
    state.definitions.answered(state, context).await;
    required_caches::follow_write(state, context).await;
    if websocket::is_asked_for(context) {
        return websocket::carry(state, context, answer);
    }
    Ok(answer)
}

/// A Binding that is sent to `bindings` instead of its pod.
async fn bind(state: &Arc<State>, context: &Context, body: Body) -> ApiResult<Response<Body>> {
    if !context.info.name.is_empty() {
        return Err(ApiStatus::no_such_path());
    }
    if context.info.verb != "create" || context.info.namespace.is_empty() {
        return Err(ApiStatus::method_not_allowed());
    }
    let store = state.registry.get("", "v1", "pods").ok_or_else(ApiStatus::no_such_path)?;
    let call = Call { state, context, store, notes: Mutex::default() };
    let answer = call.bind(body).await;
    call.pass_notes_on(answer)
}

impl Call<'_> {
    /// Refuses paths that no route of a resource takes.
    fn check_path(&self) -> ApiResult<()> {
        let info = &self.context.info;
        let own = self.store.info();
        // The request was authorized in the namespace of its path, whose rights hold for no other Namespace.
        let is_own_namespace = own.plural == "namespaces" && own.group.is_empty() && info.name == info.namespace;
        let in_namespace = !info.namespace.is_empty();
        if in_namespace && !own.namespaced && !is_own_namespace {
            return Err(ApiStatus::no_such_path());
        }
        if !in_namespace && own.namespaced && !["list", "watch", "deletecollection"].contains(&info.verb.as_str()) {
            let named = !info.name.is_empty();
            return Err(if named { ApiStatus::no_such_path() } else { ApiStatus::method_not_allowed() });
        }
        if !info.rest.is_empty() && !info.is_proxy() {
            return Err(ApiStatus::no_such_path());
        }
        let takes_name = ["get", "update", "patch", "delete"].contains(&info.verb.as_str());
        if takes_name && info.name.is_empty() {
            return Err(ApiStatus::method_not_allowed());
        }
        if info.verb == "create" && !info.name.is_empty() && info.subresource.is_empty() {
            return Err(ApiStatus::method_not_allowed());
        }
        Ok(())
    }

    async fn main(&self, body: Body) -> ApiResult<Response<Body>> {
        let verb = self.context.info.verb.as_str();
        if !self.store.info().verbs.contains(&verb) {
            return Err(ApiStatus::method_not_allowed());
        }
        match verb {
            "get" => Box::pin(self.get()).await,
            "list" => Box::pin(self.list()).await,
            "watch" => Box::pin(self.watch()).await,
            "create" => Box::pin(self.create(body)).await,
            "update" => Box::pin(self.update(body)).await,
            "patch" => Box::pin(self.patch(body)).await,
            "delete" => Box::pin(self.delete(body)).await,
            "deletecollection" => Box::pin(self.delete_collection(body)).await,
            _ => Err(ApiStatus::method_not_allowed()),
        }
    }

    async fn subresource(&self, body: Body) -> ApiResult<Response<Body>> {
        let info = &self.context.info;
        let name = info.subresource.as_str();
        let served = self.store.info().subresource(name).ok_or_else(ApiStatus::no_such_path)?;
        if info.is_proxy() {
            return Box::pin(self.proxy(body)).await;
        }
        if !served.verbs.contains(&info.verb.as_str()) {
            return Err(ApiStatus::method_not_allowed());
        }
        match (name, info.verb.as_str()) {
            ("scale", _) => Box::pin(self.scale(body)).await,
            ("binding", "create") => Box::pin(self.bind(body)).await,
            ("eviction", "create") => Box::pin(self.evict(body)).await,
            ("token", "create") => Box::pin(self.token(body)).await,
            ("log", "get") => Box::pin(self.log()).await,
            ("exec" | "attach" | "portforward", _) => Box::pin(self.connect()).await,
            (_, "get") => Box::pin(self.get()).await,
            (_, "update") => Box::pin(self.update(body)).await,
            (_, "patch") => Box::pin(self.patch(body)).await,
            _ => Err(ApiStatus::method_not_allowed()),
        }
    }

    pub fn namespace(&self) -> &str {
        &self.context.info.namespace
    }

    pub fn name(&self) -> &str {
        &self.context.info.name
    }

    pub async fn read_body(&self, body: Body) -> ApiResult<Bytes> {
        body::read(body).await
    }

    /// The answer of a write.
    pub fn written(&self, written: &Written) -> ApiResult<Response<Body>> {
        let code = if written.created { StatusCode::CREATED } else { StatusCode::OK };
        self.wrote(&written.object);
        self.one(code, &written.object)
    }

    /// One object in the form that the client wants.
    pub fn one(&self, code: StatusCode, object: &keelstone_storage::StoredObject) -> ApiResult<Response<Body>> {
        match self.context.negotiate(true)? {
            (style, Form::Object) => Ok(respond::stored(code, object, style)),
            _ => self.one_of(&**self.store.resource(), code, object.into()),
        }
    }

    fn one_of(
        &self,
        kind: &dyn keelstone_registry::Resource,
        code: StatusCode,
        item: table::Item,
    ) -> ApiResult<Response<Body>> {
        let (style, form) = self.context.negotiate(true)?;
        Ok(match form {
            Form::Object => respond::object(code, item.whole(), style),
            Form::Partial => respond::object(code, &table::partial(&item.original), style),
            Form::Table => {
                let include = table::IncludeObject::parse(self.context.query.get("includeObject"))?;
                let metadata = serde_json::json!({"resourceVersion": item.original["metadata"]["resourceVersion"]});
                let now = self.context.now_unix_s;
                let table = table::table(kind, std::iter::once(item), metadata, include, true, now);
                respond::object(code, &table, style)
            }
        })
    }
}
