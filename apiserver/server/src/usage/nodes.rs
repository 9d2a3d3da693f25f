//! Asks agents for what they have measured.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures::{StreamExt, stream};
use http::StatusCode;
use tokio::time::{Instant, timeout};

use super::figures::NodeFigures;
use crate::{
    body,
    constants::{USAGE_ASKED_AT_ONCE_MAX, USAGE_KEPT, USAGE_TIMEOUT},
    node_client,
    state::State,
};

/// The answers by node; `None` for nodes that did not answer.
type Answers = BTreeMap<String, (Instant, Option<Arc<NodeFigures>>)>;

/// The recent answers of agents.
#[derive(Default)]
pub struct Figures(Mutex<Answers>);

impl Figures {
    fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The figures of these nodes, as far as they answer.
pub async fn all(state: &State, nodes: Vec<&str>) -> BTreeMap<String, Arc<NodeFigures>> {
    // Nodes that nobody asks about any more are forgotten.
    let now = state.env.now();
    state.usage.lock().retain(|_, (at, _)| now.saturating_duration_since(*at) < USAGE_KEPT);
    let asked: Vec<_> = nodes.into_iter().map(|node| figures(state, node.to_owned())).collect();
    let answers = stream::iter(asked).buffer_unordered(USAGE_ASKED_AT_ONCE_MAX);
    answers.filter_map(std::future::ready).collect().await
}

async fn figures(state: &State, node: String) -> Option<(String, Arc<NodeFigures>)> {
    if let Some((_, known)) = state.usage.lock().get(&node) {
        return known.clone().map(|known| (node, known));
    }
    let answer = match timeout(USAGE_TIMEOUT, ask(state, &node)).await {
        Ok(answer) => answer,
        Err(_) => Err("no answer".into()),
    };
    if let Err(why) = &answer {
        tracing::debug!(node, why, "failed to get a node's resource usage");
    }
    let figures = answer.ok().map(Arc::new);
    state.usage.lock().insert(node.clone(), (state.env.now(), figures.clone()));
    figures.map(|figures| (node, figures))
}

async fn ask(state: &State, node: &str) -> Result<NodeFigures, String> {
    let answer = node_client::get(state, node, "/stats/summary").await.map_err(|error| error.message)?;
    let code = answer.status();
    let bytes = body::read(answer.into_body()).await.map_err(|error| error.message)?;
    match code {
        StatusCode::OK => NodeFigures::read(&bytes),
        _ => Err(format!("{code}: {}", String::from_utf8_lossy(&bytes))),
    }
}
