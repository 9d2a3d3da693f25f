//! Paths that are not resources: discovery, OpenAPI, health, version, metrics, token keys.

use std::sync::Arc;

use http::{Method, Response, StatusCode, header};
use keelstone_machinery::status::{ApiResult, ApiStatus};
use serde_json::{Value, json};

use crate::{body::Body, context::Context, documents::Documents, health, metrics, respond, state::State, zpages};

const WELL_KNOWN: &str = "/.well-known/openid-configuration";
/// The writes of the users that a plan of perturbation names.
const PERTURBATION: &str = "/debug/perturbation";
pub const CLUSTER_STATUS: &str = "/statusz/cluster";
const JWKS: &str = "/openid/v1/jwks";
/// The paths that tell of the server itself.
const OF_SERVER: [&str; 8] =
    ["/flagz", "/healthz", "/livez", "/metrics", "/metrics/slis", "/readyz", "/statusz", "/version"];

/// # Errors
/// 404, 405, 406.
pub async fn answer(state: &Arc<State>, context: &Context) -> ApiResult<Response<Body>> {
    let path = context.info.path.as_str();
    if context.method != Method::GET && context.method != Method::HEAD {
        return Err(ApiStatus::method_not_allowed());
    }
    if let Some(response) = health::answer(state, path, &context.query, &context.user).await {
        return Ok(response);
    }
    let accept = context.header(header::ACCEPT);
    if path.starts_with("/apis") || path.starts_with("/openapi/") {
        state.definitions.try_catch_up(state).await;
    }
    if let Some(response) = document(state, context, state.served.newest(), path).await? {
        return Ok(response);
    }
    let control_plane = || state.control_plane.get().ok_or_else(ApiStatus::no_such_path);
    match path.strip_suffix('/').unwrap_or(path) {
        "" => Ok(respond::json(&root(state), true)),
        "/version" => Ok(respond::json(&state.config.build.to_json(), true)),
        "/metrics" => Ok(metrics::answer(state, accept)),
        "/metrics/slis" => Ok(respond::text(StatusCode::OK, state.health_results.render(state.started_unix_s))),
        "/statusz" => zpages::statusz(state, &OF_SERVER, accept),
        CLUSTER_STATUS => Ok(respond::json(&control_plane()?.status().await, context.pretty())),
        "/metrics/store" => Ok(respond::text(StatusCode::OK, control_plane()?.store_metrics())),
        "/flagz" => zpages::flagz(state, accept),
        PERTURBATION => {
            let perturber = state.perturber.as_ref().ok_or_else(ApiStatus::no_such_path)?;
            let report = serde_json::to_value(perturber.report());
            Ok(respond::json(&report.map_err(|error| ApiStatus::internal(error.to_string()))?, true))
        }
        WELL_KNOWN => {
            let issuer = state.authenticator.issuer();
            Ok(respond::json(&issuer.openid_configuration(&jwks_uri(state)), false))
        }
        JWKS => Ok(respond::json(&state.authenticator.issuer().jwks(), false)),
        _ => Ok(nowhere()),
    }
}

/// A document of discovery or OpenAPI; `None` for any other path.
///
/// # Errors
/// 404.
pub async fn document(
    state: &State,
    context: &Context,
    served: Arc<Documents>,
    path: &str,
) -> ApiResult<Option<Response<Body>>> {
    let (accept, known) = (context.header(header::ACCEPT), context.header(header::IF_NONE_MATCH));
    if !path.starts_with("/openapi/") {
        return Ok(served.discovery().answer(path, accept, known, context.pretty()));
    }
    let (path, accept, known, query) = (path.to_owned(), accept.to_owned(), known.to_owned(), context.query.clone());
    let make = move || served.openapi.answer(&path, &accept, &query, &known);
    state.env.offload(make).await.map(Some).ok_or_else(ApiStatus::no_such_path)
}

/// The response for an unknown path outside the built-in API groups.
pub fn nowhere() -> Response<Body> {
    respond::text(StatusCode::NOT_FOUND, "404 page not found\n".into())
}

fn root(state: &State) -> Value {
    let served = state.served.newest();
    let mut paths: Vec<&str> = served.discovery().paths().collect();
    paths.extend(OF_SERVER.into_iter().chain([WELL_KNOWN, "/openapi/v2", "/openapi/v3", JWKS]));
    paths.sort_unstable();
    json!({"paths": paths})
}

fn jwks_uri(state: &State) -> String {
    let config = &state.config;
    let own = || format!("https://{}:{}{JWKS}", config.advertise_host, config.advertise_port);
    config.service_account_jwks_uri.clone().unwrap_or_else(own)
}
