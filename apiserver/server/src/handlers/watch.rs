use std::time::Duration;

use bytes::{BufMut, Bytes};
use futures::StreamExt;
use http::Response;
use keelstone_machinery::{
    ResourceInfo, codec,
    selector::FieldSelector,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{ListParams, SharedResource};
use keelstone_storage::{ListOptions, StoredObject, TypeFields, WatchEvent, constants::PROGRESS_WATCH_TIMEOUT};
use serde_json::{Value, json};

use super::{Call, read::list_params};
use crate::{
    body::{self, Body},
    constants::{WATCH_JOINED_BYTES_MAX, WATCH_TIMEOUT_MAX, WATCH_TIMEOUT_MIN},
    gzip,
    negotiate::{Encoding, Form},
    network_view, respond,
    table::{self, IncludeObject},
    websocket,
};

/// The media types that a watch can be sent as.
const STREAMED: [&str; 2] = ["application/json;stream=watch", "application/vnd.kubernetes.protobuf;stream=watch"];

impl Call<'_> {
    pub(super) async fn watch(&self) -> ApiResult<Response<Body>> {
        let (style, form) = self.context.negotiate(true)?;
        if style.encoding == Encoding::Yaml {
            return Err(ApiStatus::not_acceptable(&STREAMED));
        }
        let include = IncludeObject::parse(self.context.query.get("includeObject"))?;
        let mut params = list_params(self.context)?;
        if params.timeout.is_none() {
            params.timeout = Some(self.random_timeout());
        }
        if self.context.query.flag("progressNotify") {
            self.request_progress(&mut params).await?;
        }
        self.select_name(&mut params)?;
        let events = match self.old_revision(&params.resource_version).filter(|_| params.send_initial_events.is_none())
        {
            Some(revision) => self.watch_old(&params, revision).await?,
            None => self.store.watch(self.list_namespace(), &params).await?,
        };
        let events = self.watched(events, &params);
        self.warn_of_unreadable();
        let mut encoder = Encoder {
            resource: self.store.resource().clone(),
            encoding: style.encoding,
            form,
            include,
            columns_sent: false,
            env: self.state.env.clone(),
        };
        let mut stop = self.state.stop.subscribe();
        let stopped = async move {
            // An error means that the server is gone, which ends the watch as well.
            let _ = stop.wait_for(|stopping| *stopping).await;
        };
        let has_network_view = self.context.has_network_view;
        let events = events.map(move |event| if has_network_view { network_view::of_event(event) } else { event });
        let pieces = events.map(move |event| encoder.encode(&event)).take_until(Box::pin(stopped));
        if websocket::is_asked_for(self.context) {
            // A WebSocket has one message for each event.
            return Ok(respond::events(body::streaming(pieces), style.encoding));
        }
        let mut response =
            respond::events(body::streaming(body::joined(pieces, WATCH_JOINED_BYTES_MAX)), style.encoding);
        if params.send_initial_events == Some(true) {
            response.extensions_mut().insert(gzip::StreamedList);
        }
        Ok(response)
    }

    /// Our own parameter `progressNotify`: the watch is short, and its bookmark comes as soon as the client has all changes
    /// that were committed before the request. A version that is older than the watch cache is refused with 410.
    async fn request_progress(&self, params: &mut ListParams) -> ApiResult<()> {
        // The newest list waits for the cache; a namespace without a name has no objects.
        self.store.storage().list("/", ListOptions::default()).await?;
        params.timeout = Some(PROGRESS_WATCH_TIMEOUT);
        Ok(())
    }

    /// The deprecated path /watch/.../name is allowed for that one object, so no selector may ask for others.
    fn select_name(&self, params: &mut ListParams) -> ApiResult<()> {
        if self.name().is_empty() {
            return Ok(());
        }
        if FieldSelector::parse(&params.field_selector)?.is_empty() {
            params.field_selector = format!("metadata.name={}", self.name());
        }
        if FieldSelector::parse(&params.field_selector)?.required("metadata.name") != Some(self.name()) {
            return Err(ApiStatus::bad_request("fieldSelector metadata.name doesn't match requested name"));
        }
        Ok(())
    }

    /// Watches without a timeout end at different times, so that clients do not come back all at once.
    fn random_timeout(&self) -> Duration {
        let spread = (WATCH_TIMEOUT_MAX - WATCH_TIMEOUT_MIN).as_secs();
        WATCH_TIMEOUT_MIN + Duration::from_secs(self.state.env.random().below(spread + 1))
    }
}

/// Turns events into lines of JSON or frames of protobuf.
struct Encoder {
    resource: SharedResource,
    encoding: Encoding,
    form: Form,
    include: IncludeObject,
    /// Only a Table's first event carries the columns.
    columns_sent: bool,
    env: keelstone_env::Env,
}

impl Encoder {
    fn encode(&mut self, event: &WatchEvent) -> Bytes {
        match event {
            WatchEvent::Added(object) => self.object("ADDED", object),
            WatchEvent::Modified(object) => self.object("MODIFIED", object),
            WatchEvent::Deleted(object) => self.object("DELETED", object),
            WatchEvent::Bookmark { revision, initial_events_end } => {
                let bookmark = self.bookmark(self.resource.info(), *revision, *initial_events_end);
                self.made("BOOKMARK", &bookmark)
            }
            WatchEvent::Error(status) => self.made("ERROR", &status.to_value()),
        }
    }

    /// An event with an object that no other watcher is sent.
    fn made(&self, kind: &str, object: &Value) -> Bytes {
        match self.encoding {
            // A kind without such a form has no objects in it either.
            Encoding::Protobuf => codec::parts::event(kind, &codec::encode_protobuf(object).unwrap_or_default()).into(),
            Encoding::Json | Encoding::Yaml => line(kind, &respond::to_json(object, false)),
        }
    }

    fn object(&mut self, kind: &str, object: &StoredObject) -> Bytes {
        match self.form {
            Form::Object if self.encoding == Encoding::Protobuf => match object.protobuf() {
                Ok(encoded) => codec::parts::event(kind, encoded).into(),
                Err(error) => self.made("ERROR", &error.to_value()),
            },
            Form::Object => {
                line_with(kind, object.json_len(TypeFields::Kept), |out| object.write_json(TypeFields::Kept, out))
            }
            Form::Partial => self.made(kind, &table::partial(&table::Item::from(object).original)),
            Form::Table => {
                let metadata = json!({"resourceVersion": object.revision().to_string()});
                let rows = std::iter::once(object.into());
                let first = !std::mem::replace(&mut self.columns_sent, true);
                let now = self.env.unix_time_s();
                let table = table::table(&*self.resource, rows, metadata, self.include, first, now);
                line(kind, &respond::to_json(&table, false))
            }
        }
    }

    fn bookmark(&mut self, info: &ResourceInfo, revision: i64, initial_events_end: bool) -> Value {
        let object = table::bookmark_object(info, revision, initial_events_end);
        match self.form {
            Form::Object => object,
            Form::Partial => table::partial(&object),
            Form::Table => {
                let first = !std::mem::replace(&mut self.columns_sent, true);
                let metadata = json!({"resourceVersion": revision.to_string()});
                let none = std::iter::empty();
                let mut table = table::table(&*self.resource, none, metadata, self.include, first, 0);
                // Clients read the revision and the annotation from a row that holds the bookmark itself.
                let mut row = json!({"cells": vec![Value::Null; self.resource.column_definitions().len()]});
                row["object"] = table::partial(&object);
                table["rows"] = json!([row]);
                table
            }
        }
    }
}

fn line(kind: &str, object: &[u8]) -> Bytes {
    line_with(kind, object.len(), |out| out.put_slice(object))
}

fn line_with(kind: &str, object_len: usize, write_object: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = Vec::with_capacity(object_len + 40);
    out.put_slice(b"{\"type\":\"");
    out.put_slice(kind.as_bytes());
    out.put_slice(b"\",\"object\":");
    write_object(&mut out);
    out.put_slice(b"}\n");
    out.into()
}
