//! Reads the fence of a request; see [`keelstone_machinery::fence`].

use http::{HeaderValue, Request, Uri};
use keelstone_access::Attributes;
use keelstone_machinery::{
    fence::{FENCE_HEADER, FENCED_PATH_PREFIX, FencingToken},
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::Fence;

use crate::{body::Body, context::Context, state::State};

const GROUP: &str = "coordination.k8s.io";
const LEASES: &str = "leases";

/// Gives a fenced request its ordinary path. Returns the header for the response, if the request is fenced.
pub fn accept(request: &mut Request<Body>) -> Option<HeaderValue> {
    request.headers().get(FENCE_HEADER)?;
    let path = request.uri().path_and_query().and_then(|path| path.as_str().strip_prefix(FENCED_PATH_PREFIX));
    if let Some(path) = path.filter(|path| path.starts_with('/')).and_then(|path| path.parse().ok()) {
        let mut parts = request.uri().clone().into_parts();
        parts.path_and_query = Some(path);
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
    }
    Some(HeaderValue::from_static("enforced"))
}

/// Takes the fence out of the request's headers, which go on to aggregated API servers.
///
/// # Errors
/// 400 for a header that cannot be read; 403 for a user who may not get the Lease, whose content the outcome betrays.
pub async fn take(state: &State, context: &mut Context) -> ApiResult<Option<Fence>> {
    let Some(header) = context.headers.remove(FENCE_HEADER) else { return Ok(None) };
    let (namespace, name, token) = parse(&header).ok_or_else(|| {
        ApiStatus::bad_request(format!("the header {FENCE_HEADER} must be NAMESPACE/NAME of a Lease and its token"))
    })?;
    let get = Attributes::resource(&context.user, "get", GROUP, LEASES, namespace, name);
    state.authorizer.decide(&get).await.check(&get)?;
    let leases = state.registry.get(GROUP, "v1", LEASES).ok_or_else(ApiStatus::no_such_path)?;
    Ok(Some(Fence::new(leases.storage().clone(), namespace, name, token)))
}

fn parse(header: &HeaderValue) -> Option<(&str, &str, FencingToken)> {
    let (lease, token) = std::str::from_utf8(header.as_bytes()).ok()?.split_once(' ')?;
    let (namespace, name) = lease.split_once('/')?;
    Some((namespace, name, FencingToken::parse(token)?))
}
