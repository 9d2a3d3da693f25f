//! The operator's pods. A hollow node pretends to run them, and works out their variables and arguments as for any pod.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use http::Method;
use keelstone_agent::{
    Agent, AgentClock, AgentConfig, Capacity, NodeOptions, Settings, parse_taint,
    runtime::{ContainerSpec, HollowMachine, HollowRuntime},
};
use serde_json::Value;
use tokio::sync::watch;

use super::Run;
use crate::{
    Kind,
    shipped::{NODE, Shipped, items},
};

/// Not the range of any other node.
const POD_ADDRESSES: &str = "10.255.255";
const LEASE_S: u16 = 40;

impl Run {
    /// The first copy of the operator, and one that takes over at each pause.
    pub fn pod_count(&self) -> usize {
        1 + self.job.plan.iter().filter(|fault| fault.kind == Kind::Pause).count()
    }

    /// Returns the container of each pod. The pods exist for as long as the agent is kept.
    pub async fn start_pods(self: &Arc<Self>, shipped: &Shipped) -> Result<(Agent, Vec<ContainerSpec>), String> {
        let (sender, started) = watch::channel(Vec::new());
        let runtime = HollowRuntime::new(self.env.clone(), HollowMachine::default(), POD_ADDRESSES)
            .instant(true)
            .observed(move |sandbox, container| {
                sender.send_modify(|all| all.push((sandbox.pod.name.clone(), container.clone())))
            });
        let mut options = NodeOptions::default();
        options.taints.push(parse_taint("keelstone.io/operator:NoSchedule")?);
        let agent = Agent::start_with(self.env.clone(), node(), options, self.admin.clone(), Arc::new(runtime)).await;
        let agent = agent.map_err(|error| format!("the operator's node cannot start: {error}"))?;
        if !self.poll(|_| started.borrow().len() >= self.pod_count()).await {
            let why = self.last_warning(&shipped.namespace).await.unwrap_or_else(|| "no reason was reported".into());
            return Err(format!(
                "the pod of the Deployment {} does not start: {why}; check the manifests",
                shipped.name
            ));
        }
        let (pods, containers): (Vec<_>, _) = started.borrow().iter().cloned().unzip();
        self.provide_volumes(shipped, &pods[0]).await?;
        Ok((agent, containers))
    }

    async fn last_warning(&self, namespace: &str) -> Option<String> {
        let path = format!("/api/v1/namespaces/{namespace}/events?fieldSelector=type%3DWarning");
        let events: Value = self.admin.call(Method::GET, &path, None).await.ok()?;
        let last = items(&events["items"]).max_by_key(|event| event["lastTimestamp"].as_str())?;
        last["message"].as_str().map(str::to_owned)
    }
}

fn node() -> AgentConfig {
    AgentConfig {
        node_name: NODE.into(),
        labels: BTreeMap::new(),
        address: "127.0.0.1".into(),
        port: 0,
        root_dir: PathBuf::new(),
        pod_cidr: format!("{POD_ADDRESSES}.0/24"),
        cluster_dns: Vec::new(),
        cluster_domain: "cluster.local".into(),
        capacity: Capacity { cpu_millis: 64_000, memory_bytes: 1 << 38, ephemeral_storage_bytes: 1 << 40, pods: 110 },
        status_period: Duration::from_secs(LEASE_S.into()),
        lease_renew_period: Duration::from_secs((LEASE_S / 4).into()),
        lease_duration_s: LEASE_S.into(),
        server_tls: None,
        clock: AgentClock { observe_every: Duration::from_secs(1) },
        settings: Settings::default(),
    }
}
