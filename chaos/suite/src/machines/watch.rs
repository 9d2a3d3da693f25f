//! A watch that tells when a change became visible, without the error of polling.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::RECOVERY_MAX;
use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint, Lines},
    story::items,
};

/// The pause before a watch that has ended is opened again.
const REOPEN_PAUSE: Duration = Duration::from_millis(10);

pub struct Watch {
    /// The objects at the start of the watch.
    pub listed: Vec<Value>,
    endpoint: Endpoint,
    path: String,
    version: String,
    events: Option<Lines>,
}

impl Watch {
    /// Lists `path`, which has a query, and watches from there. The master at `endpoint` must survive the fault.
    pub async fn open(endpoint: &Endpoint, path: String) -> Outcome<Self> {
        let list = Connection::new(endpoint).get(&path, REQUEST_MAX).await.success().map_err(Failure::Broken)?;
        let version = list["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned();
        let listed = items(&list).cloned().collect();
        let mut watch = Self { listed, endpoint: endpoint.clone(), path, version, events: None };
        watch.reopen().await;
        Ok(watch)
    }

    async fn reopen(&mut self) {
        let path = format!("{}&watch=true&resourceVersion={}", self.path, self.version);
        self.events = self.endpoint.lines(&path, REQUEST_MAX).await.ok().filter(|events| events.code == 200);
    }

    /// Waits for an object that is added or changed so that `is_wanted` holds; returns it and the moment of its event.
    pub async fn until(&mut self, what: &str, mut is_wanted: impl FnMut(&Value) -> bool) -> Outcome<(Value, Instant)> {
        let found = timeout(RECOVERY_MAX, async {
            loop {
                let event = match &mut self.events {
                    Some(events) => events.next().await,
                    None => None,
                };
                let Some(mut event) = event.filter(|event| event["type"] != "ERROR") else {
                    sleep(REOPEN_PAUSE).await;
                    self.reopen().await;
                    continue;
                };
                let object = event["object"].take();
                object["metadata"]["resourceVersion"].as_str().unwrap_or_default().clone_into(&mut self.version);
                if event["type"] != "DELETED" && is_wanted(&object) {
                    return (object, Instant::now());
                }
            }
        });
        found.await.map_err(|_| Failure::broken(format!("{what}: not within {RECOVERY_MAX:?}")))
    }
}
