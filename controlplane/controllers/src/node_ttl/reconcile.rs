use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::Node;
use keelstone_client::{Client, Object, Patch, PatchOptions, Store};
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};
use serde_json::json;

use super::plan::{ANNOTATION, plan};

/// One node more or less may change the value of all, so one key stands for all.
const ALL: &str = "nodes";

/// Keeps the annotation `node.alpha.kubernetes.io/ttl` of nodes.
pub struct NodeTtl {
    client: Client,
    nodes: Store<Node>,
    /// The number of nodes when all were last checked.
    counted: AtomicUsize,
    expectations: Expectations,
}

impl NodeTtl {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let this = Arc::new(Self {
            client: client.named("ttl-controller"),
            nodes: informers.store(),
            counted: AtomicUsize::new(0),
            expectations: Expectations::new(client.env()),
        });
        let nodes = this.nodes.clone();
        Controller::new(client.env(), this.clone()).watch_gathered(&nodes, move |node| {
            // A heartbeat must not cost a scan of all nodes.
            let is_settled = this.counted.load(Ordering::Relaxed) == this.nodes.len() && this.change(node).is_none();
            (!is_settled).then(|| ALL.to_owned()).into_iter().collect()
        })
    }

    fn change(&self, node: &Node) -> Option<&'static str> {
        plan(node.annotation(ANNOTATION), self.nodes.len())
    }
}

#[async_trait]
impl Reconciler for NodeTtl {
    fn name(&self) -> &'static str {
        "ttl-controller"
    }

    async fn reconcile(&self, _: &str) -> Result<Action, ReconcileError> {
        let api = self.client.resource::<Node>();
        if !self.expectations.caught_up(ALL, &api, &self.nodes).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let nodes = self.nodes.list();
        self.counted.store(nodes.len(), Ordering::Relaxed);
        let mut outcome = Ok(Action::Done);
        // The writes are not urgent, and go one at a time. In a cluster that grows meanwhile, later nodes skip the steps between.
        for node in nodes {
            let Some(seconds) = self.change(&node) else { continue };
            let change = Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION: seconds}}}));
            let written = api.patch(node.name(), &change, &PatchOptions::default()).await;
            self.expectations.wrote(ALL, &written);
            // A node that a webhook refuses does not hold up the others.
            if let Some(error) = written.err().filter(|error| !error.is_not_found()) {
                outcome = Err(error.into());
            }
        }
        outcome
    }
}
