//! The resource usage of pods and the node, under the names that collectors and dashboards know.
//!
//! ```text
//! /metrics           the agent itself
//! /metrics/resource  processors and memory
//! /metrics/cadvisor  all that is counted of containers
//! /metrics/probes    the results of containers' probes
//! /stats/summary     the same for programs that read JSON: the API server answers `kubectl top` from it
//! ```
//!
//! Usage is measured in a fixed rhythm, and every client gets the last measurement: many clients cost no more than one.

mod agent;
mod containers;
mod details;
mod durations;
pub mod files;
pub mod machine;
mod resource;
mod summary;
pub mod usage;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

pub(crate) use agent::Terminations;
use details::NodeDetails;
pub(crate) use durations::{Durations, RuntimeCalls};
use files::PodFiles;
use http::{HeaderValue, Response, StatusCode, header};
use keelstone_metrics::Scrape;
use usage::NodeUsage;

use crate::{
    agent::Shared,
    constants::USAGE_POLL_S,
    server::{self, Body, Call},
};

/// The last measurements; none before the first, and where the runtime only pretends.
#[derive(Default)]
pub struct Latest {
    usage: Mutex<Option<Arc<NodeUsage>>>,
    /// Held while they are read, so that concurrent requests share the work.
    details: tokio::sync::Mutex<Arc<NodeDetails>>,
    /// By the pod's uid.
    files: Mutex<BTreeMap<String, Arc<PodFiles>>>,
    /// What eviction has measured since, which need not be walked again.
    ephemeral: Mutex<BTreeMap<String, PodFiles>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Latest {
    pub fn get(&self) -> Option<Arc<NodeUsage>> {
        lock(&self.usage).clone()
    }
}

/// The last measurement with its details.
async fn details(shared: &Shared) -> Option<Arc<NodeDetails>> {
    let mut details = shared.usage.details.lock().await;
    let usage = shared.usage.get()?;
    if !Arc::ptr_eq(&details.usage, &usage) {
        *details = Arc::new(NodeDetails::measure(shared, usage).await);
    }
    Some(details.clone())
}

/// Measures for as long as the agent runs.
pub async fn measure_forever(shared: Arc<Shared>) {
    loop {
        let mut now = usage::measure(&shared).await;
        if let Some(before) = shared.usage.get() {
            now.compare(&before);
        }
        *lock(&shared.usage.usage) = Some(Arc::new(now));
        tokio::time::sleep(Duration::from_secs(USAGE_POLL_S)).await;
    }
}

fn answer(scrape: Scrape) -> Response<Body> {
    let mut response = server::text(StatusCode::OK, scrape.finish());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(keelstone_metrics::CONTENT_TYPE));
    response
}

pub async fn of_agent(call: Call) -> Response<Body> {
    answer(agent::scrape(&call.shared))
}

pub async fn of_resources(call: Call) -> Response<Body> {
    answer(resource::scrape(call.shared.usage.get().as_deref()))
}

pub async fn of_containers(call: Call) -> Response<Body> {
    answer(details(&call.shared).await.map(|node| containers::scrape(&node)).unwrap_or_default())
}

pub async fn of_probes(call: Call) -> Response<Body> {
    answer(call.shared.probes.scrape())
}

/// A kubelet counts its health checks here. The agent has none, but kube-prometheus takes an error for a target that is down.
pub async fn of_health_checks() -> Response<Body> {
    answer(Scrape::default())
}

pub async fn summary(call: Call) -> Response<Body> {
    let shared = &call.shared;
    match details(shared).await {
        Some(node) => {
            let files = lock(&shared.usage.files).clone();
            server::json(&summary::of(&shared.config.node_name, &node, &files, &shared.csi.usages()))
        }
        None => server::text(StatusCode::SERVICE_UNAVAILABLE, "nothing has been measured yet"),
    }
}
