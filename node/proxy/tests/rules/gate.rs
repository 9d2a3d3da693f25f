//! A node that cannot enforce policies says so, and holds back the pods that they select.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use keelstone_client::{Body, Client, Transport, TransportError};
use keelstone_env::Env;
use keelstone_proxy::{
    BridgePort, PacketFilter,
    policy::{self, Gate, StartingPod},
};
use serde_json::{Value, json};

use crate::fake::{FakeApi, Fault};

#[derive(Default)]
struct Kernel {
    refuses_rules: AtomicBool,
    lacks_module: AtomicBool,
    has_bridge: AtomicBool,
}

fn unless(fails: &AtomicBool, error: &str) -> io::Result<()> {
    match fails.load(Ordering::SeqCst) {
        true => Err(io::Error::other(error)),
        false => Ok(()),
    }
}

#[async_trait]
impl PacketFilter for Kernel {
    async fn run(&self, _: String) -> io::Result<()> {
        unless(&self.refuses_rules, "nft: not permitted")
    }

    async fn list(&self, _: &str) -> io::Result<Option<String>> {
        Ok(None)
    }

    async fn filter_bridged_traffic(&self) -> io::Result<()> {
        unless(&self.lacks_module, "modprobe: not found")
    }

    async fn bridge_ports(&self, _: &[BridgePort]) -> io::Result<Vec<BridgePort>> {
        Ok(self.has_bridge.load(Ordering::SeqCst).then(BridgePort::default).into_iter().collect())
    }
}

struct Node {
    api: FakeApi,
    gate: Gate,
}

/// The pods `closed` and `open`; a policy denies all traffic to the first.
fn cluster() -> FakeApi {
    let api = FakeApi::new();
    for name in ["closed", "open"] {
        let metadata = json!({"namespace": "n", "name": name, "labels": {"app": name}});
        api.put("pods", json!({"metadata": metadata, "spec": {"nodeName": "here", "containers": []}}));
    }
    let spec = json!({"podSelector": {"matchLabels": {"app": "closed"}}});
    api.put("networkpolicies", json!({"metadata": {"namespace": "n", "name": "deny"}, "spec": spec}));
    api
}

impl Node {
    fn start(api: &FakeApi, client: Client, kernel: Arc<Kernel>) -> Self {
        let gate = Gate::default();
        tokio::spawn(policy::run_on(client, "here".into(), gate.clone(), kernel));
        tokio::spawn(policy::report(api.client(), "here".into(), gate.clone()));
        Self { api: api.clone(), gate }
    }

    async fn admit(&self, name: &str, may_wait_for_masters: bool) -> Result<(), String> {
        let labels = &BTreeMap::from([("app".to_owned(), name.to_owned())]);
        let addresses = &[[10, 88, 1, if name == "open" { 2 } else { 3 }].into()];
        self.gate.admit(StartingPod { namespace: "n", name, labels, addresses, may_wait_for_masters }).await
    }

    /// The reason why policies are not enforced, once all retries have had their turn.
    async fn problem(&self) -> Option<&'static str> {
        tokio::time::sleep(Duration::from_secs(70)).await;
        self.gate.problem().map(|problem| problem.reason)
    }

    fn has_event(&self, kind: &str, words: &str) -> bool {
        let says = |event: &Value| event["message"].as_str().unwrap().contains(words);
        self.api.all("events").iter().any(|event| event["involvedObject"]["kind"] == kind && says(event))
    }
}

#[tokio::test(start_paused = true)]
async fn a_selected_pod_waits_for_as_long_as_the_kernel_refuses_its_rules() {
    let (api, kernel) = (cluster(), Arc::new(Kernel { refuses_rules: true.into(), ..Kernel::default() }));
    let node = Node::start(&api, api.client(), kernel.clone());
    for may_wait_for_masters in [true, false] {
        let why = node.admit("closed", may_wait_for_masters).await.unwrap_err();
        assert!(why.contains("NetworkPolicy n/deny") && why.contains("nft: not permitted"), "{why}");
    }
    assert_eq!(node.admit("open", true).await, Ok(()));
    assert_eq!(node.problem().await, Some("PacketFilterFailed"));
    assert!(node.has_event("Node", "not enforced"));

    kernel.refuses_rules.store(false, Ordering::SeqCst);
    assert_eq!(node.problem().await, None);
    // What is known is enough.
    api.fail_all(Some(Fault::Refuse));
    api.break_watches();
    assert_eq!(node.problem().await, Some("PoliciesUnreadable"));
    assert_eq!(node.admit("closed", true).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn pods_on_a_bridge_need_its_filter() {
    let (api, kernel) = (cluster(), Arc::new(Kernel { lacks_module: true.into(), ..Kernel::default() }));
    let node = Node::start(&api, api.client(), kernel.clone());
    assert_eq!(node.problem().await, None, "there is no bridge");
    kernel.has_bridge.store(true, Ordering::SeqCst);
    assert!(node.admit("closed", true).await.unwrap_err().contains("modprobe br_netfilter"));
    assert_eq!(node.problem().await, Some("NoBridgeNetfilter"));
    kernel.lacks_module.store(false, Ordering::SeqCst);
    assert_eq!(node.problem().await, None);
    assert_eq!(node.admit("closed", true).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn without_masters_only_new_pods_wait_for_the_first_policies() {
    let api = cluster();
    api.fail_all(Some(Fault::Refuse));
    let node = Node::start(&api, api.client(), Arc::default());
    assert!(node.admit("open", true).await.is_err());
    assert_eq!(node.admit("open", false).await, Ok(()));
    api.fail_all(None);
    assert_eq!(node.problem().await, None);
    assert_eq!(node.admit("closed", true).await, Ok(()));
}

/// Answers as a master does to a node's own certificate.
struct Forbidding;

#[async_trait]
impl Transport for Forbidding {
    async fn send(&self, _: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let status =
            json!({"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403, "message": "no"});
        let mut response = Response::new(Full::from(status.to_string()).map_err(|never| match never {}).boxed_unsync());
        *response.status_mut() = StatusCode::FORBIDDEN;
        Ok(response)
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_not_read_policies_says_so_and_runs_its_pods() {
    let node = Node::start(&cluster(), Client::new(Env::os(), Forbidding), Arc::default());
    assert_eq!(node.admit("closed", true).await, Ok(()));
    assert_eq!(node.problem().await, Some("Forbidden"));
    assert!(node.has_event("Node", "--services-kubeconfig"));
}

#[tokio::test(start_paused = true)]
async fn a_policy_past_a_bound_gets_an_event() {
    let api = cluster();
    let ports: Vec<Value> = (1..=1_001).map(|port| json!({"port": port})).collect();
    let spec = json!({"ingress": [{"ports": ports}]});
    api.put("networkpolicies", json!({"metadata": {"namespace": "n", "name": "large"}, "spec": spec}));
    let node = Node::start(&api, api.client(), Arc::default());
    assert_eq!(node.problem().await, None);
    assert!(node.has_event("NetworkPolicy", "more than 1000 peers and ports"));
}

#[tokio::test(start_paused = true)]
async fn masters_that_start_with_the_node_cause_no_event() {
    let (api, starting) = (cluster(), cluster());
    starting.fail_all(Some(Fault::Unavailable));
    let node = Node::start(&api, starting.client(), Arc::default());
    tokio::time::sleep(Duration::from_secs(10)).await;
    starting.fail_all(None);
    assert_eq!(node.problem().await, None);
    assert!(!node.has_event("Node", ""));
}

/// Answers as a master does that cannot read one of the policies.
struct LeavingOut(FakeApi);

#[async_trait]
impl Transport for LeavingOut {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let mut response = self.0.send(request).await?;
        response.headers_mut().insert("warning", r#"299 - "unable to read""#.parse().unwrap());
        Ok(response)
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_a_master_leaves_out_is_reported() {
    let api = cluster();
    let node = Node::start(&api, Client::new(Env::os(), LeavingOut(api.clone())), Arc::default());
    assert_eq!(node.problem().await, Some("DamagedPolicy"));
    assert_eq!(node.admit("closed", true).await, Ok(()));
}
