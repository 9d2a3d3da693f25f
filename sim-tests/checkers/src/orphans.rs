//! The collector of pods takes only pods whose node does not exist for orphans.

use serde_json::Value;

use crate::{
    Violation,
    objects::{Change, Write, replay},
};

pub const INVARIANT: &str = "an orphan has no node";

/// `changes` are the changes of pods and nodes; no node may come later than its pods.
///
/// # Errors
/// The first pod that is marked as an orphan while its node exists.
pub fn check(changes: &[&Change]) -> Result<(), Violation> {
    replay(changes, INVARIANT, |Write { resource, new, .. }, state| {
        let mut conditions = new["status"]["conditions"].as_array().into_iter().flatten();
        let is_marked = resource == "pods" && conditions.any(|condition| condition["reason"] == "DeletionByPodGC");
        let is_its = |node: &Value| node["metadata"]["name"] == new["spec"]["nodeName"];
        (is_marked && state.of("nodes").any(is_its)).then(|| format!("its node {} exists", new["spec"]["nodeName"]))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::tests::{gone, set};

    #[test]
    fn a_pod_is_an_orphan_only_after_its_node_is_gone() {
        let node = set(1, "nodes", "n", json!({"metadata": {"name": "n"}}));
        let status = json!({"conditions": [{"reason": "DeletionByPodGC"}]});
        let pod = set(3, "pods", "p", json!({"spec": {"nodeName": "n"}, "status": status}));
        assert_eq!(check(&[&node, &gone(2, "nodes", "n"), &pod]), Ok(()));
        assert!(check(&[&node, &pod]).is_err());
    }
}
