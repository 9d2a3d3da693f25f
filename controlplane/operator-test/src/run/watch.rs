//! The operator's watches, which faults hold back or end.

use std::{future::pending, sync::Arc};

use async_stream::stream;
use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use http::Response;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use keelstone_apiserver::Body;
use keelstone_machinery::{meta, status::ApiStatus};
use serde_json::{Value, json};
use tokio_util::{
    codec::{FramedRead, LinesCodec},
    io::StreamReader,
};

use super::{
    Run,
    cluster::is_hidden,
    proxy::{Call, Gate, Missed, refusal},
};
use crate::{
    Kind,
    recording::{Lane, key},
};

impl Run {
    pub async fn watch(self: Arc<Self>, Call { query, resource, request, .. }: Call) -> Response<Body> {
        let stale = self.gate.borrow().stale_of(&resource).filter(|_| !self.job.spec.ignores(&resource));
        let from: i64 = query.get("resourceVersion").parse().unwrap_or(0);
        if stale.is_some() && from == 0 && query.flag("sendInitialEvents") {
            // As a server without streaming lists answers. The client falls back on a list, which may be old.
            let text = "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled";
            return refusal(&ApiStatus::new(422, "Invalid", text));
        }
        let opened = self.cluster.revision();
        let response = self.upstream.call_local(request).await;
        if !response.status().is_success() {
            return response;
        }
        let mut journal = self.journal();
        if journal.watching.insert(resource.clone()) {
            journal.touch();
        }
        drop(journal);
        let is_held = stale.is_some_and(|stale| (1..=stale).contains(&from));
        response.map(|body| {
            let lines = self.relay(body, resource, opened, is_held);
            StreamBody::new(lines.map(|line| Ok(Frame::data(Bytes::from(line + "\n"))))).boxed_unsync()
        })
    }

    /// Changes up to `opened` were made before the watch.
    fn relay(self: Arc<Self>, body: Body, resource: String, opened: i64, is_held: bool) -> impl Stream<Item = String> {
        let Gate { failovers, paused, .. } = *self.gate.borrow();
        let mut lines = FramedRead::new(
            StreamReader::new(body.into_data_stream().map_err(std::io::Error::other)),
            LinesCodec::new(),
        );
        stream! {
            if is_held {
                self.gate_is(|gate| gate.stale.is_none()).await;
            }
            loop {
                let line = tokio::select! {
                    biased;
                    () = self.gate_is(|gate| gate.paused != paused) => pending().await,
                    () = self.gate_is(|gate| gate.failovers != failovers) => break,
                    line = lines.next() => line,
                };
                let Some(Ok(line)) = line else { return };
                if !self.passes(&resource, &line, opened) {
                    self.gate_is(|gate| gate.missed.is_none()).await;
                    break;
                }
                yield line;
            }
            self.journal().note(Lane::Read, format!("watch {resource}: 410 Gone"));
            yield json!({"type": "ERROR", "object": ApiStatus::expired("too old resource version").to_value()}).to_string();
        }
    }

    /// Notes an event, and returns whether the operator gets it.
    fn passes(&self, resource: &str, line: &str, opened: i64) -> bool {
        if self.job.spec.ignores(resource) {
            return true;
        }
        let event: Value = serde_json::from_str(line).unwrap_or_default();
        let (kind, object) = (event["type"].as_str().unwrap_or_default(), &event["object"]);
        let key = key(resource, meta::namespace(object), meta::name(object));
        let revision = meta::resource_version(object).parse().unwrap_or(0);
        let is_change = !meta::name(object).is_empty() && !is_hidden(object);
        let mut journal = self.journal();
        let point = (is_change && revision > opened).then(|| journal.note_event(resource, &key, revision)).flatten();
        if let Some(point) = point.filter(|_| self.gate.borrow().missed.is_none()) {
            if let Some(fault) = journal.take_fault(&point, &[Kind::Lag]) {
                journal.scheduled.push((fault, revision - 1));
            }
            if let Some(fault) = journal.take_fault(&point, &[Kind::Miss]) {
                journal.note(Lane::Fault, fault.to_string());
                self.gate.send_modify(|gate| {
                    gate.missed = Some(Missed { resource: resource.into(), key: key.clone(), revision })
                });
            }
        }
        let passes = self.gate.borrow().missed.as_ref().is_none_or(|missed| missed.resource != resource);
        if passes && is_change {
            journal.note(Lane::Read, format!("{kind} {key} @{revision}"));
        }
        passes
    }
}
