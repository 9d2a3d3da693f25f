//! A master refuses a node only after the master has caught up with the store.

use std::sync::Arc;

use async_trait::async_trait;
use keelstone_access::{
    Attributes, Listed, Lister, User,
    authz::{Authorizer, NodeAuthorizer},
};
use serde_json::json;

/// The memory of a master that has not yet heard of the pod `p`, which runs on the node `n1`.
struct Behind {
    nodes: Arc<NodeAuthorizer>,
    has_quorum: bool,
}

#[async_trait]
impl Lister for Behind {
    fn get(&self, _group: &str, _resource: &str, _namespace: &str, _name: &str) -> Option<Listed> {
        None
    }

    fn list(&self, _group: &str, _resource: &str, _namespace: Option<&str>) -> Vec<Listed> {
        Vec::new()
    }

    async fn catch_up(&self, _group: &str, resource: &str) -> bool {
        if self.has_quorum && resource == "pods" {
            let pod = json!({"metadata": {"namespace": "default", "name": "p"}, "spec": {"nodeName": "n1"}});
            self.nodes.observe("pods", "default/p", Some(&pod));
        }
        self.has_quorum
    }
}

async fn may_read_the_pod(node: &str, has_quorum: bool) -> bool {
    let nodes = Arc::new(NodeAuthorizer::default());
    let authorizer = Authorizer::new(nodes.clone(), Arc::new(Behind { nodes, has_quorum }));
    let user = User::new(&format!("system:node:{node}"), &["system:nodes"]);
    let asked = Attributes::resource(&user, "get", "", "pods", "default", "p");
    assert!(!authorizer.decide(&asked).await.allowed, "the pod is not in memory yet");
    authorizer.authorize_fresh(&asked).await.allowed
}

#[tokio::test]
async fn a_node_is_refused_only_after_the_master_has_caught_up() {
    assert!(may_read_the_pod("n1", true).await);
    assert!(!may_read_the_pod("n2", true).await, "the pod runs on another node");
    assert!(!may_read_the_pod("n1", false).await, "without a quorum the master decides by its memory");
}
