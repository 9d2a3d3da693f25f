//! The resource usage of pods and the node, under the names that collectors and dashboards know.
//!
//! ```text
//! /metrics           the agent itself
//! /metrics/resource  processors and memory
//! /metrics/cadvisor  all that is counted of containers
//! /stats/summary     the same for programs that read JSON: the API server answers `kubectl top` from it
//! ```
//!
//! Usage is measured in a fixed rhythm, and every client gets the last measurement: many clients cost no more than one.

mod agent;
mod containers;
pub mod machine;
mod resource;
mod summary;
mod text;
pub mod usage;

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use http::{header, HeaderValue, Response, StatusCode};
use text::Text;
use usage::NodeUsage;

use crate::{
    agent::Shared,
    constants::USAGE_LOOK_S,
    server::{self, Body, Call},
};

const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The last measurement; none before the first, and where the runtime only pretends.
#[derive(Default)]
pub struct Latest(Mutex<Option<Arc<NodeUsage>>>);

impl Latest {
    pub fn get(&self) -> Option<Arc<NodeUsage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Measures for as long as the agent runs.
pub async fn measure_forever(shared: Arc<Shared>) {
    loop {
        let mut now = usage::look(&shared).await;
        if let Some(before) = shared.usage.get() {
            now.compare(&before);
        }
        *shared.usage.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(now));
        tokio::time::sleep(Duration::from_secs(USAGE_LOOK_S)).await;
    }
}

fn answer(text: Text) -> Response<Body> {
    let mut response = server::text(StatusCode::OK, text.finish());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(TEXT));
    response
}

pub async fn of_agent(call: Call) -> Response<Body> {
    answer(agent::text(&call.shared))
}

pub async fn of_resources(call: Call) -> Response<Body> {
    answer(resource::text(call.shared.usage.get().as_deref()))
}

pub async fn of_containers(call: Call) -> Response<Body> {
    answer(call.shared.usage.get().map(|usage| containers::text(&usage)).unwrap_or_default())
}

pub async fn summary(call: Call) -> Response<Body> {
    match call.shared.usage.get() {
        Some(usage) => {
            let disks = machine::disks(&call.shared).await;
            server::json(&summary::of(&call.shared.config, &usage, &disks, &call.shared.csi.usages()))
        }
        None => server::text(StatusCode::SERVICE_UNAVAILABLE, "nothing has been measured yet"),
    }
}
