//! The traffic of the worker that [`super::node_loss`] takes away: its pods leave a Service within a bound, on the other
//! host's packet filter too, but not a Service that has no other pod.

use std::time::Duration;

use keelstone_checkers::{Violation, objects::text, routes};
use keelstone_client::{ClientResult, DeleteOptions, DynamicObject, Object};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Scenario,
    node_loss::until,
    settle::condition,
    workloads::{
        sets,
        tenant::{Tenant, object},
    },
};

pub const NAMESPACE: &str = "node-loss";
/// The port of the Service [`BOTH`], which no other pod has.
pub const PORT: u16 = 8482;
/// The pod on the lost node and the Service that has only this pod; the pod on another host; the Service of both.
const LOST: &str = "lost";
const KEPT: &str = "kept";
const BOTH: &str = "both";
const LEAVES_WITHIN: Duration = Duration::from_secs(6);
/// The pods start, and the namespace goes, within this time.
const PREPARED_WITHIN: Duration = Duration::from_secs(60);

pub struct Traffic {
    user: Tenant,
    node: String,
    /// The address of the pod [`LOST`].
    address: String,
}

impl Traffic {
    /// Starts the pods and waits until traffic goes to both. `None` if the lost host has several nodes, which are more than
    /// a third of all: then their traffic stays.
    ///
    /// # Errors
    /// If traffic does not come to go there.
    pub async fn prepare(scenario: &Scenario) -> Result<Option<Self>, Violation> {
        let ([kept, lost] | [kept, _, lost]) = &scenario.workers[..] else { return Ok(None) };
        let service = |name, selector: Value, port: u16| {
            ("services", object(name, json!({"selector": selector, "ports": [{"port": 80, "targetPort": port}]})))
        };
        let user = Tenant::new(scenario, NAMESPACE, 0);
        user.move_in(vec![
            ("pods", pod(LOST, &lost.node)),
            ("pods", pod(KEPT, &kept.node)),
            service(BOTH, json!({"app": BOTH}), PORT),
            service(LOST, json!({"name": LOST}), PORT + 1),
        ])
        .await;
        let mut traffic = Self { user, node: lost.node.clone(), address: String::new() };
        let is_listed = || async { Ok(traffic.ready(BOTH).await? == [2, 2] && traffic.ready(LOST).await? == [1, 1]) };
        until(PREPARED_WITHIN, is_listed).await.ok_or_else(|| unprepared("the Services do not list their pods"))?;
        let pod = traffic.user.api("pods").get(LOST).await.map_err(|error| unprepared(&error.to_string()))?;
        traffic.address = text(&pod.0["status"]["podIP"]).to_owned();
        // The proxies run only beside that workload.
        let is_routed = || async { Ok(!scenario.runs(sets::NAME) || traffic.is_routed()) };
        until(PREPARED_WITHIN, is_routed).await.ok_or_else(|| unprepared("no proxy leads to the pod"))?;
        Ok(Some(traffic))
    }

    /// Follows an outage of the worker that begins now and lasts for `outage`.
    ///
    /// # Errors
    /// Traffic that goes to the worker for too long, or a Service that loses its last endpoint while the pod is ready.
    pub async fn check(&self, outage: Duration) -> Result<(), Violation> {
        let (scenario, node) = (&self.user.scenario, &self.node);
        let (begun, died) = (Instant::now(), turmoil::sim_elapsed().unwrap_or_default());
        if until(LEAVES_WITHIN, || async { Ok(self.ready(BOTH).await? == [1, 1]) }).await.is_none() {
            let story = format!("{LEAVES_WITHIN:?} after it went away {node} has a ready endpoint of {BOTH}");
            return Err(Violation::new(routes::DEAD_WORKER, story));
        }
        // The pod is read last, and cannot become ready again without its agent.
        let (last, pod) = (self.ready(LOST).await, self.user.api("pods").get(LOST).await);
        if pod.is_ok_and(|pod| condition(&pod, "Ready")) {
            scenario.shared.saw("traffic_left_a_ready_pod");
            if last.is_ok_and(|last| last != [1, 1]) {
                let story = format!("the only pod of the Service {LOST} is ready on {node}, but its endpoint is not");
                return Err(Violation::new(routes::LAST_ENDPOINTS, story));
            }
        }
        tokio::time::sleep_until(begun + outage).await;
        let all = scenario.routes.lock().expect("no panic under this lock");
        routes::check_dead(&all, NAMESPACE, &self.address, died..died + outage, LEAVES_WITHIN)
    }

    /// Removes the namespace, so that nothing in it changes while all rest.
    ///
    /// # Errors
    /// If the namespace stays.
    pub async fn remove(self) -> Result<(), Violation> {
        let is_gone = || async {
            let namespaces = self.user.api("namespaces");
            let Some(found) = namespaces.get_opt(NAMESPACE).await? else { return Ok(true) };
            if !found.is_terminating() {
                namespaces.delete(NAMESPACE, &DeleteOptions::default()).await?;
            }
            Ok(false)
        };
        until(PREPARED_WITHIN, is_gone).await.map(drop).ok_or_else(|| unprepared("the namespace does not go"))
    }

    /// The numbers of ready endpoints in a Service's slices and in its Endpoints.
    async fn ready(&self, service: &str) -> ClientResult<[usize; 2]> {
        let slices = self.user.list("endpointslices.discovery.k8s.io").await?;
        let own = slices.iter().filter(|slice| slice.label("kubernetes.io/service-name") == Some(service));
        let endpoints = own.flat_map(|slice| slice.0["endpoints"].as_array().into_iter().flatten());
        let in_slices = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true).count();
        let object = self.user.api("endpoints").get(service).await?;
        Ok([in_slices, object.0["subsets"][0]["addresses"].as_array().map_or(0, Vec::len)])
    }

    /// Whether the proxy of the host that stays leads to the pod.
    fn is_routed(&self) -> bool {
        let all = self.user.scenario.routes.lock().expect("no panic under this lock");
        let mut own = all.iter().filter(|route| route.pods == NAMESPACE);
        own.any(|route| route.address == self.address && route.host != super::node_loss::HOST)
    }
}

fn pod(name: &str, node: &str) -> DynamicObject {
    let containers = json!([{"name": "app", "image": "app:1"}]);
    let mut pod = object(name, json!({"nodeName": node, "terminationGracePeriodSeconds": 1, "containers": containers}));
    pod.0["metadata"]["labels"] = json!({"app": BOTH, "name": name});
    pod
}

fn unprepared(what: &str) -> Violation {
    Violation::new("liveness", format!("in the namespace {NAMESPACE}, without faults: {what}"))
}
