//! The uid of the namespace `kube-system`, which names the cluster. A client may say which cluster it expects, so that a master
//! of another cluster with the same keys carries out none of its requests.

use http::{HeaderValue, Response};
use keelstone_machinery::{
    cluster_header::{ANY_CLUSTER, CLUSTER_HEADER},
    status::{ApiResult, ApiStatus},
};

use crate::{body::Body, state::State};

/// The uid; `None` until the namespace is in the cache.
pub fn get(state: &State) -> Option<&str> {
    if state.cluster_uid.get().is_none() {
        let namespace = state.lister.get("", "namespaces", "", "kube-system")?;
        let uid = namespace["metadata"]["uid"].as_str()?;
        state.cluster_uid.get_or_init(|| uid.to_owned());
    }
    state.cluster_uid.get().map(String::as_str)
}

/// Whether the namespace is stored but cannot be read, so that waiting for the uid is of no use.
pub fn is_unreadable(state: &State) -> bool {
    get(state).is_none() && state.cacher.unfilled().is_empty() && !state.lister.is_complete("", "namespaces", None)
}

/// The cluster that a client expects, beside this server's at the arrival of the request.
pub struct Expectation<'a> {
    expected: HeaderValue,
    own: &'a str,
}

impl<'a> Expectation<'a> {
    pub fn new(state: &'a State, expected: HeaderValue) -> Self {
        // A namespace that cannot be read must not shut all agents out.
        let expected = if is_unreadable(state) { HeaderValue::from_static(ANY_CLUSTER) } else { expected };
        Self { expected, own: get(state).unwrap_or(ANY_CLUSTER) }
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
