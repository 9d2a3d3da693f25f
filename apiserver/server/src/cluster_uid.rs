//! The uid of the namespace `kube-system`, which names the cluster. A client may say which cluster it expects, so that a master
//! of another cluster with the same keys carries out none of its requests.

use http::{HeaderValue, Response};
use keelstone_machinery::status::{ApiResult, ApiStatus};

use crate::{body::Body, state::State};

/// In a request, the cluster that the client expects; in the response to such a request, the cluster of this server.
pub const CLUSTER_HEADER: &str = "keelstone-cluster";
/// In a request, any cluster will do; in a response, this server does not know its cluster yet.
const ANY_CLUSTER: &str = "*";

/// The uid; `None` until the namespace is in the cache.
pub fn get(state: &State) -> Option<&str> {
    if state.cluster_uid.get().is_none() {
        let namespace = state.lister.get("", "namespaces", "", "kube-system")?;
        let uid = namespace["metadata"]["uid"].as_str()?;
        state.cluster_uid.get_or_init(|| uid.to_owned());
    }
    state.cluster_uid.get().map(String::as_str)
}

/// The cluster that a client expects, beside this server's at the arrival of the request.
pub struct Expectation<'a> {
    expected: HeaderValue,
    own: &'a str,
}

impl<'a> Expectation<'a> {
    pub fn new(state: &'a State, expected: HeaderValue) -> Self {
        let own = get(state);
        // A namespace that cannot be read must not shut all agents out.
        let is_unreadable = || state.cacher.unfilled().is_empty() && !state.lister.is_complete("", "namespaces", None);
        let expected = if own.is_none() && is_unreadable() { HeaderValue::from_static(ANY_CLUSTER) } else { expected };
        Self { expected, own: own.unwrap_or(ANY_CLUSTER) }
    }

    /// # Errors
    /// 421 unless this server is known to be of the expected cluster.
    pub fn check(&self) -> ApiResult<()> {
        if self.expected == ANY_CLUSTER || self.expected == self.own {
            return Ok(());
        }
        Err(ApiStatus::new(421, "MisdirectedRequest", "this API server is not known to be of the expected cluster"))
    }

    pub fn answer(&self, response: &mut Response<Body>) {
        if let Ok(own) = HeaderValue::from_str(self.own) {
            response.headers_mut().insert(CLUSTER_HEADER, own);
        }
    }
}
