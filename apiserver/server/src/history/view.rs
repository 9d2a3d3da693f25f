//! `GET /history/REVISION/...`: the Kubernetes API as it was, with the kinds that it had then.

use std::sync::Arc;

use http::Response;
use keelstone_history::Moment;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use keelstone_registry::Registry;
use tokio::sync::OnceCell;

use super::Archive;
use crate::{
    body::{self, Body},
    context::Context,
    custom,
    documents::Served,
    handlers, paths, respond,
    state::State,
};

pub struct View {
    pub at: Moment,
    registry: Registry,
    /// Set when the registry has the custom kinds too. Most requests do without them.
    served: OnceCell<Served>,
}

impl View {
    pub fn new(state: &State, archive: &dyn Archive, at: Moment) -> Self {
        Self { registry: state.registry.at(archive.state_at(at.revision)), at, served: OnceCell::new() }
    }

    async fn served(&self, state: &Arc<State>) -> ApiResult<&Served> {
        let make = async || {
            custom::serve_all(state, &self.registry).await?;
            Ok(Served::new(&self.registry, &format!("{}:{}", state.config.advertise_host, state.config.advertise_port)))
        };
        self.served.get_or_try_init(make).await
    }

    /// `path` is that of the request without the revision.
    pub async fn answer(&self, state: &Arc<State>, mut context: Context, path: &str) -> ApiResult<Response<Body>> {
        // Tables show the ages that objects had then.
        context.now_unix_s = self.at.unix_s();
        let info = &context.info;
        if !info.is_resource {
            return self.document(state, &context, path).await;
        }
        let find = || self.registry.get(&info.group, &info.version, &info.resource);
        if find().is_none_or(|store| store.resource().is_custom()) {
            self.served(state).await?;
        }
        handlers::answer_from(state, &context, find().ok_or_else(ApiStatus::no_such_path)?, body::empty()).await
    }

    async fn document(&self, state: &Arc<State>, context: &Context, path: &str) -> ApiResult<Response<Body>> {
        if path.trim_end_matches('/') == "/version" {
            return Ok(respond::json(&state.config.build.to_json(), true));
        }
        let served = self.served(state).await?.newest();
        Ok(paths::document(state, context, served, path).await?.unwrap_or_else(paths::nowhere))
    }
}
