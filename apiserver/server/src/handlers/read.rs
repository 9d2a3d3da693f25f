use std::time::Duration;

use http::{Response, StatusCode};
use keelstone_machinery::status::{ApiResult, ApiStatus};
use keelstone_registry::ListParams;
use keelstone_storage::{ListPage, TypeFields};
use serde_json::{Map, json};

use super::{Call, perturbed::at_revision};
use crate::{
    body::Body,
    context::Context,
    list_body::ListBody,
    negotiate::{self, Encoding, Form},
    network_view, respond, table,
};

impl Call<'_> {
    pub(super) async fn get(&self) -> ApiResult<Response<Body>> {
        // A form that cannot be made is refused before the store is asked.
        self.context.negotiate(true)?;
        if self.context.query.flag("export") {
            return Err(ApiStatus::bad_request("the parameter export is no longer supported: remove it"));
        }
        let version = self.context.query.get("resourceVersion");
        let object = match self.old_revision(version) {
            Some(revision) => self.get_old(revision).await?,
            None => self.store.get(self.namespace(), self.name(), version).await?,
        };
        self.saw(&object);
        if self.store.info().kind == "Namespace" {
            self.warn_of_content(&object.tree());
        }
        self.one(StatusCode::OK, &object)
    }

    pub(super) async fn list(&self) -> ApiResult<Response<Body>> {
        self.context.negotiate(true)?;
        if negotiate::wants_metadata_of_one(&self.context.accept()) {
            let kind = self.store.info().list_kind();
            let text = format!("you requested PartialObjectMetadata, but the requested object is a list ({kind})");
            return Err(ApiStatus::new(406, "NotAcceptable", text));
        }
        let mut params = list_params(self.context)?;
        if let Some(revision) = self.old_revision(&params.resource_version) {
            params = at_revision(&params, revision);
        }
        let mut page = self.store.list(self.list_namespace(), &params).await?;
        self.saw_list(&params, &page);
        self.warn_of_unreadable();
        if self.context.has_network_view {
            page.objects.iter_mut().for_each(|pod| *pod = network_view::of(pod));
        }
        self.page(page)
    }

    /// Namespaces are not inside themselves.
    pub(super) fn list_namespace(&self) -> &str {
        if self.store.info().namespaced { self.namespace() } else { "" }
    }

    /// A list in the form that the client wants.
    pub(super) fn page(&self, page: ListPage) -> ApiResult<Response<Body>> {
        let (style, form) = self.context.negotiate(true)?;
        let info = self.store.info();
        let (api_version, kind) = (info.gvk().api_version(), info.list_kind());
        // One tree at a time.
        let items = page.objects.iter().map(table::Item::from);
        // As in Kubernetes, only the items of custom resources have their kind: Go programs compare the others with
        // objects whose kind is cleared.
        let type_fields =
            if self.store.resource().schema().is_custom() { TypeFields::Kept } else { TypeFields::Omitted };
        let json = |page: ListPage| ListBody::json(page.json_head(&api_version, &kind), page.objects, type_fields);
        Ok(match form {
            Form::Object if style.encoding == Encoding::Protobuf => {
                let list = json!({"apiVersion": api_version, "kind": kind, "metadata": page.metadata()});
                respond::list(respond::PROTOBUF, ListBody::protobuf(&list, page.objects)?)
            }
            Form::Object if style.encoding == Encoding::Json && !style.pretty => {
                respond::list(respond::JSON, json(page))
            }
            Form::Object => respond::encoded(StatusCode::OK, &json(page).into_bytes()?, style),
            Form::Partial => {
                // In protobuf these items have no kind either.
                let is_untyped = negotiate::prefers_protobuf(&self.context.accept());
                let mut list = table::partial_list(items, page.metadata());
                for item in list["items"].as_array_mut().filter(|_| is_untyped).into_iter().flatten() {
                    *item = Map::from_iter([("metadata".to_owned(), item["metadata"].take())]).into();
                }
                respond::object(StatusCode::OK, &list, style)
            }
            Form::Table => {
                let include = table::IncludeObject::parse(self.context.query.get("includeObject"))?;
                let now = self.context.now_unix_s;
                let table = table::of_list(&**self.store.resource(), items, page.metadata(), include, now);
                respond::object(StatusCode::OK, &table, style)
            }
        })
    }
}

/// The parameters of a list or watch.
///
/// # Errors
/// 400 for text that is no number.
pub(super) fn list_params(context: &Context) -> ApiResult<ListParams> {
    let query = &context.query;
    let text = |key: &str| query.get(key).to_owned();
    let timeout = query.number("timeoutSeconds")?.filter(|s| *s > 0);
    Ok(ListParams {
        label_selector: text("labelSelector"),
        field_selector: text("fieldSelector"),
        resource_version: text("resourceVersion"),
        resource_version_match: text("resourceVersionMatch"),
        limit: query.number("limit")?.unwrap_or(0),
        continue_token: text("continue"),
        allow_watch_bookmarks: query.flag("allowWatchBookmarks"),
        send_initial_events: query.find("sendInitialEvents").map(|_| query.flag("sendInitialEvents")),
        timeout: timeout.and_then(|s| u64::try_from(s).ok()).map(Duration::from_secs),
    })
}
