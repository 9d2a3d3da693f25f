use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{core::v1::Node, networking::v1::ServiceCIDR};
use keelstone_client::{Client, EventRecorder, Object, Patch, PatchOptions, Store};
use keelstone_env::bug::{self, Bug};
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};
use serde_json::json;

use super::PodRange;

/// All nodes draw on the same ranges, so one key stands for all.
const ALL: &str = "nodes";

/// Gives nodes the ranges of their pods.
pub struct NodeIpam {
    client: Client,
    ranges: Vec<PodRange>,
    nodes: Store<Node>,
    of_services: Store<ServiceCIDR>,
    expectations: Expectations,
    events: EventRecorder,
}

impl NodeIpam {
    pub fn controller(client: &Client, informers: &SharedInformers, ranges: &[PodRange]) -> Controller {
        let this = Arc::new(Self {
            client: client.named("node-ipam-controller"),
            ranges: ranges.to_vec(),
            nodes: informers.store(),
            of_services: informers.store(),
            expectations: Expectations::new(client.env()),
            events: EventRecorder::new(client, "cidrAllocator", ""),
        });
        Controller::new(client.env(), this.clone())
            .watch_gathered(&this.nodes, |_| vec![ALL.into()])
            .watch_gathered(&this.of_services, |_| vec![ALL.into()])
    }
}

fn ranges_of(node: &Node) -> impl Iterator<Item = &String> {
    let all = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr));
    all.filter(|range| !range.is_empty())
}

#[async_trait]
impl Reconciler for NodeIpam {
    fn name(&self) -> &'static str {
        "node-ipam-controller"
    }

    async fn reconcile(&self, _: &str) -> Result<Action, ReconcileError> {
        let api = self.client.resource::<Node>();
        if !self.expectations.caught_up(ALL, &api, &self.nodes).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let (nodes, of_services) = (self.nodes.list(), self.of_services.list());
        let mut waiting: Vec<_> = nodes.iter().filter(|node| ranges_of(node).next().is_none()).collect();
        if waiting.is_empty() {
            return Ok(Action::Done);
        }
        // Oldest first: a new leader then begins with the node for which a write of the last leader may be on its way.
        waiting.sort_by_key(|node| &node.metadata.creation_timestamp);
        let taken: Vec<_> = {
            let of_services = of_services.iter().filter_map(|range| range.spec.as_ref()?.cidrs.as_ref()).flatten();
            nodes
                .iter()
                .flat_map(|node| ranges_of(node))
                .chain(of_services)
                .filter_map(|range| range.parse().ok())
                .collect()
        };
        let mut free: Vec<_> = self.ranges.iter().map(|range| range.free(&taken)).collect();
        let mut outcome = Ok(Action::Done);
        for node in waiting {
            if bug::planted(Bug::ReusedRange) {
                free = self.ranges.iter().map(|range| range.free(&[])).collect();
            }
            let parts: Option<Vec<String>> = free.iter_mut().map(|free| Some(free.next()?.to_string())).collect();
            let Some(parts) = parts else {
                self.events.warning(
                    &**node,
                    "CIDRNotAvailable",
                    "--cluster-cidr has no range left for this node's pods",
                );
                continue;
            };
            let change =
                json!({"metadata": {"uid": node.uid()}, "spec": {"podCIDR": parts.first(), "podCIDRs": parts}});
            let written = api.patch(node.name(), &Patch::Merge(change), &PatchOptions::default()).await;
            self.expectations.wrote(ALL, &written);
            // A node that a webhook refuses does not hold up the others.
            if let Err(error) = written {
                outcome = Err(error.into());
            }
        }
        outcome
    }
}
