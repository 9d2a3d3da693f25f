//! A user of more load balancers than there are addresses, of Endpoints written by hand, and of a range of Service addresses that
//! comes and goes. The nodes' ranges for pods are judged here too.

use std::collections::BTreeSet;

use async_trait::async_trait;
use keelstone_checkers::{
    Violation, exclusive,
    objects::{Change, is_so, text},
};
use keelstone_client::{ClientResult, DynamicObject, Object};
use keelstone_env::Random;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload, odd,
    tenant::{Tenant, object},
};
use crate::stack::Scenario;

pub const NAME: &str = "addresses";
/// The range that the masters give to load balancers, and the number of addresses in it.
pub const BALANCER_RANGE: &str = "192.0.2.0/31";
const BALANCER_ADDRESSES: usize = 2;
const BY_HAND: &str = "by-hand";
const RANGES: &str = "servicecidrs.networking.k8s.io";
const THINK_MS_MAX: u64 = 1_500;

pub struct Addresses;

#[async_trait]
impl Workload for Addresses {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        let nodes = changes.iter().filter(|change| change.resource == "nodes" && !odd::is_odd(change));
        exclusive::POD_RANGES.check(&nodes.collect::<Vec<_>>())
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        let is_kept = |range: &Value| is_so(range, "Ready") && range["metadata"]["deletionTimestamp"].is_null();
        let has_range =
            |node: &Value| node["spec"]["podCIDR"].is_string() || !text(&node["metadata"]["name"]).starts_with("node-");
        let is_not_own = |range: &Value| range["metadata"]["name"] != NAME;
        let wrong = [
            balancers(&user).await?,
            mirror(&user).await?,
            user.unless(RANGES, |range| is_not_own(range) || is_kept(range)).await?,
            user.unless("nodes", has_range).await?,
        ];
        Ok(wrong.into_iter().flatten().next())
    }
}

/// In the end no two have one address, and none waits while an address is free. A write of unknown outcome may give an address
/// twice for a moment.
async fn balancers(user: &Tenant) -> ClientResult<Option<String>> {
    let mut all = user.list("services").await?;
    all.retain(|service| service.name() != BY_HAND);
    let given: Vec<_> =
        all.iter().filter_map(|one| one.0["status"]["loadBalancer"]["ingress"][0]["ip"].as_str()).collect();
    // Odd Services may have addresses as well.
    let least = if user.scenario.runs(odd::NAME) { 0 } else { all.len().min(BALANCER_ADDRESSES) };
    let is_right = given.len() >= least && given.iter().collect::<BTreeSet<_>>().len() == given.len();
    Ok((!is_right).then(|| format!("{} load balancers have the addresses {given:?}", all.len())))
}

async fn mirror(user: &Tenant) -> ClientResult<Option<String>> {
    let written = user.api("endpoints").get(BY_HAND).await?.0["subsets"][0]["addresses"][0]["ip"].take();
    let slices = user.list("endpointslices.discovery.k8s.io").await?;
    let own = slices.iter().filter(|slice| slice.label("kubernetes.io/service-name") == Some(BY_HAND));
    let mirrored: Vec<_> = own.map(|slice| &slice.0["endpoints"][0]["addresses"][0]).collect();
    Ok((mirrored != [&written]).then(|| format!("Endpoints with {written} are mirrored as {mirrored:?}")))
}

fn endpoints(host: u64) -> Value {
    let subset = json!({"addresses": [{"ip": format!("198.51.100.{host}")}], "ports": [{"port": 80}]});
    json!({"metadata": {"name": BY_HAND}, "subsets": [subset]})
}

async fn run(user: Tenant) {
    let service = object(BY_HAND, json!({"clusterIP": "None", "ports": [{"port": 80}]}));
    user.move_in(vec![("services", service), ("endpoints", DynamicObject(endpoints(1)))]).await;
    while user.goes_on(THINK_MS_MAX).await {
        match user.random.below(6) {
            0 => user.merge("endpoints", BY_HAND, endpoints(1 + user.random.below(9))).await,
            // The cluster's own range covers it, so no Service keeps it.
            1 => user.toggle(RANGES, object(NAME, json!({"cidrs": ["10.96.0.0/24"]}))).await,
            _ => {
                let name = format!("b{}", user.random.below(BALANCER_ADDRESSES as u64 + 2));
                let spec =
                    json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": [{"port": 80}]});
                user.toggle("services", object(&name, spec)).await;
            }
        }
    }
}
