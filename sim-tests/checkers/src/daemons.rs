//! A DaemonSet without surge makes no pod for a node that has one.

use serde_json::Value;

use crate::{
    Violation,
    objects::{Change, Write, is_over, owner, replay},
};

pub const INVARIANT: &str = "one daemon on a node";

/// # Errors
/// The first creation that breaks it.
pub fn check(changes: &[&Change]) -> Result<(), Violation> {
    replay(changes, INVARIANT, |Write { resource, new, old }, state| {
        if resource != "pods" || old.is_some() || new["metadata"]["ownerReferences"][0]["kind"] != "DaemonSet" {
            return None;
        }
        // The affinity names the node before the pod is assigned to it.
        let is_alike = |pod: &&Value| owner(pod) == owner(new) && pod["spec"]["affinity"] == new["spec"]["affinity"];
        let alike = state.of("pods").filter(is_alike).filter(|pod| !is_over(pod)).count();
        (alike > 1).then(|| format!("its node has {alike} pods of the DaemonSet"))
    })
}
