//! All controllers on a real API server in this process, on a virtual clock, with nodes that only pretend.
#![allow(dead_code, reason = "each test uses its own part")]

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use k8s_openapi::api::core::v1::{Node, Pod};
use keelstone_access::User;
use keelstone_apiserver::{ApiServer, ApiServerConfig, RunningApiServer};
use keelstone_client::{
    Body, CancellationToken, Client, ClientResult, DeleteOptions, DynamicObject, InProcess, LeaderConfig, ListOptions,
    Object, Patch, PatchOptions, Transport, TransportError,
};
use keelstone_controllers::{ControllersConfig, Keys, Selection, common::discovery, run, run_selected};
use keelstone_env::{Env, WallClock};
use keelstone_machinery::{gvk::GroupVersionResource, meta};
use keelstone_runtime::{LeaderContext, SharedInformers, run_when_leader};
use keelstone_scheduler::SchedulerConfig;
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};
use tokio::{sync::watch, time::sleep};

/// A key for service account tokens, made for tests and used nowhere else.
pub const TOKEN_KEY: &str = include_str!("../../../../apiserver/server/tests/support/token-key.pem");

/// Pods with this label end as it says once they have run.
pub const ENDS: &str = "ends";

pub struct World {
    server: RunningApiServer,
    pub client: Client,
    /// Nodes whose agent runs.
    alive: Arc<Mutex<BTreeSet<String>>>,
    /// The scheduler assigns pods to nodes, not the nodes themselves.
    is_scheduled: Arc<AtomicBool>,
    /// The number of days by which the wall clock of the API server and the controllers is ahead.
    pub days_ahead: Arc<AtomicU64>,
}

struct Ahead(Arc<AtomicU64>);

impl WallClock for Ahead {
    fn since_unix_epoch(&self) -> Duration {
        let now = Env::os().wall_now().duration_since(std::time::UNIX_EPOCH).unwrap();
        now + Duration::from_secs(self.0.load(Ordering::Relaxed) * 24 * 60 * 60)
    }
}

/// A connection on which some requests are never answered.
struct Hanging<T> {
    inner: T,
    hangs: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

#[async_trait]
impl<T: Transport> Transport for Hanging<T> {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if (self.hangs)(request.uri().path_and_query().map_or("", |path| path.as_str())) {
            std::future::pending::<()>().await;
        }
        self.inner.send(request).await
    }
}

pub fn gvr(text: &str) -> GroupVersionResource {
    match text {
        "deployments" | "replicasets" | "statefulsets" | "daemonsets" | "controllerrevisions" => {
            GroupVersionResource::new("apps", "v1", text)
        }
        "customresourcedefinitions" => GroupVersionResource::new("apiextensions.k8s.io", "v1", text),
        "herds" => GroupVersionResource::new("example.com", "v1", text),
        "jobs" | "cronjobs" => GroupVersionResource::new("batch", "v1", text),
        "horizontalpodautoscalers" => GroupVersionResource::new("autoscaling", "v2", text),
        "poddisruptionbudgets" => GroupVersionResource::new("policy", "v1", text),
        "endpointslices" => GroupVersionResource::new("discovery.k8s.io", "v1", text),
        "leases" => GroupVersionResource::new("coordination.k8s.io", "v1", text),
        "resourceclaims" | "resourceclaimtemplates" | "resourceslices" | "deviceclasses" | "devicetaintrules" => {
            GroupVersionResource::new("resource.k8s.io", "v1", text)
        }
        "storageversionmigrations" => GroupVersionResource::new("storagemigration.k8s.io", "v1", text),
        "tokenreviews" => GroupVersionResource::new("authentication.k8s.io", "v1", text),
        "volumeattributesclasses" => GroupVersionResource::new("storage.k8s.io", "v1", text),
        "clusterroles" | "clusterrolebindings" => GroupVersionResource::new("rbac.authorization.k8s.io", "v1", text),
        "certificatesigningrequests" => GroupVersionResource::new("certificates.k8s.io", "v1", text),
        "validatingadmissionpolicies" | "validatingadmissionpolicybindings" => {
            GroupVersionResource::new("admissionregistration.k8s.io", "v1", text)
        }
        _ => GroupVersionResource::new("", "v1", text),
    }
}

impl World {
    pub async fn start() -> Self {
        let days_ahead = Arc::<AtomicU64>::default();
        let world = Self::start_in(Env::os().with_wall(Arc::new(Ahead(days_ahead.clone())))).await;
        tokio::spawn(kubelets(world.client.clone(), world.alive.clone(), world.is_scheduled.clone()));
        Self { days_ahead, ..world }
    }

    /// Without nodes that pretend.
    pub async fn start_in(env: Env) -> Self {
        let config = ApiServerConfig { bootstrap_tokens: true, ..ApiServerConfig::new("m1", TOKEN_KEY) };
        let server = ApiServer::start(env.clone(), config, MemoryKv::new()).await.unwrap();
        while !server.is_ready().await {
            sleep(Duration::from_millis(10)).await;
        }
        let client = client_of(&env, &server, "kubernetes-admin", &["system:masters", "system:authenticated"]);
        Self { server, client, alive: Arc::default(), is_scheduled: Arc::default(), days_ahead: Arc::default() }
    }

    /// A client of a user who has only the rights that a test grants.
    pub fn user(&self, name: &str) -> Client {
        client_of(self.client.env(), &self.server, name, &["system:authenticated"])
    }

    /// Starts the scheduler with the identity and the rights that it has in a cluster.
    pub fn scheduler(&self) -> CancellationToken {
        self.is_scheduled.store(true, Ordering::Relaxed);
        let client = client_of(&Env::os(), &self.server, "system:kube-scheduler", &["system:authenticated"]);
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        tokio::spawn(async move {
            let leader = LeaderConfig::new("kube-system", "kube-scheduler", "one");
            let work = |context| keelstone_scheduler::run(context, SchedulerConfig::default());
            run_when_leader(&client, leader, &stopped, work).await;
        });
        stop
    }

    /// Starts the controllers with the identity and the rights that they have in a cluster.
    pub fn controllers(&self, config: ControllersConfig) -> CancellationToken {
        self.controllers_through("one", config, Arc::new(|_| false))
    }

    /// The same, whose requests hang when `hangs` says so (by path and query).
    pub fn controllers_through(
        &self,
        identity: &'static str,
        config: ControllersConfig,
        hangs: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    ) -> CancellationToken {
        let user = User::new("system:kube-controller-manager", &["system:authenticated"]);
        let inner = InProcess::<_, Full<Bytes>>::new(self.server.local_service(user));
        let client = Client::new(self.client.env().clone(), Hanging { inner, hangs });
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        tokio::spawn(async move {
            let leader = LeaderConfig::new("kube-system", "kube-controller-manager", identity);
            run_when_leader(&client, leader, &stopped, |context| run(context, config.clone())).await;
        });
        stop
    }

    /// Starts the controllers in `env`, with a client that `adapt` has changed, for example by another guard.
    pub fn controllers_with(
        &self,
        config: ControllersConfig,
        env: &Env,
        adapt: impl Fn(&Client) -> Client + Send + Sync + 'static,
    ) {
        let client = client_of(env, &self.server, "system:kube-controller-manager", &["system:authenticated"]);
        tokio::spawn(async move {
            let leader = LeaderConfig::new("kube-system", "kube-controller-manager", "one");
            let work = |mut context: LeaderContext| {
                context.client = adapt(&context.client);
                run(context, config.clone())
            };
            run_when_leader(&client, leader, &CancellationToken::new(), work).await;
        });
    }

    /// Starts the controllers that `list` selects, as the value of `--controllers`.
    pub fn selected_controllers(&self, list: &str) {
        let selection = Selection::new(&list.split(',').map(|item| item.parse().unwrap()).collect::<Vec<_>>());
        let client = self.user("system:kube-controller-manager");
        tokio::spawn(async move {
            let leader = LeaderConfig::new("kube-system", "kube-controller-manager", "one");
            let work = |context: LeaderContext| {
                let (informers, (_, keys)) = (SharedInformers::new(&context.client), watch::channel(Keys::default()));
                run_selected(context, informers, ControllersConfig::default(), keys, selection.clone())
            };
            run_when_leader(&client, leader, &CancellationToken::new(), work).await;
        });
    }

    pub async fn node(&self, name: &str) {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
            "status": {"allocatable": {"cpu": "8", "memory": "8Gi", "pods": "110"}}});
        self.create("nodes", node).await.unwrap();
        self.alive.lock().unwrap().insert(name.to_owned());
    }

    /// Says that the node keeps folders for volumes.
    pub async fn with_folders(&self, node: &str) {
        let annotations = json!({"keelstone.io/volumes": "/volumes"});
        let labels = json!({"kubernetes.io/hostname": node});
        self.patch("nodes", "", node, json!({"metadata": {"annotations": annotations, "labels": labels}})).await;
    }

    pub fn kill_node(&self, name: &str) {
        self.alive.lock().unwrap().remove(name);
    }

    pub fn revive_node(&self, name: &str) {
        self.alive.lock().unwrap().insert(name.to_owned());
    }

    pub async fn create(&self, resource: &str, object: Value) -> ClientResult<DynamicObject> {
        self.client.dynamic(&gvr(resource)).create(&object.into()).await
    }

    pub async fn patch(&self, resource: &str, namespace: &str, name: &str, patch: Value) -> DynamicObject {
        let api = self.client.dynamic(&gvr(resource)).within(namespace);
        api.patch(name, &Patch::Merge(patch), &PatchOptions::default()).await.unwrap()
    }

    pub async fn delete(&self, resource: &str, namespace: &str, name: &str, options: DeleteOptions) {
        self.client.dynamic(&gvr(resource)).within(namespace).delete(name, &options).await.unwrap();
    }

    pub async fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Value> {
        let api = self.client.dynamic(&gvr(resource)).within(namespace);
        api.get_opt(name).await.unwrap().map(|object| object.0)
    }

    pub async fn list(&self, resource: &str, namespace: &str) -> Vec<Value> {
        let api = self.client.dynamic(&gvr(resource)).within(namespace);
        api.list_all(&ListOptions::default()).await.unwrap().items.into_iter().map(|object| object.0).collect()
    }

    pub async fn names(&self, resource: &str, namespace: &str) -> Vec<String> {
        let all = self.list(resource, namespace).await;
        all.iter().map(|object| object["metadata"]["name"].as_str().unwrap().to_owned()).collect()
    }

    /// Waits for a condition, at most two minutes (of virtual time).
    pub async fn until<F: std::future::Future<Output = bool>>(&self, what: &str, condition: impl Fn() -> F) {
        let held = keelstone_env::eventually(Duration::from_secs(120), Duration::from_millis(100), condition).await;
        assert!(held, "not in time: {what}");
    }

    /// The versions of [`Self::objects`], without the nodes.
    pub async fn versions(&self) -> BTreeMap<String, String> {
        let objects = self.objects().await.into_iter().filter(|(key, _)| !key.starts_with("nodes "));
        objects.map(|(key, object)| (key, meta::resource_version(&object).to_owned())).collect()
    }

    /// All objects but leases and events (which may come late).
    pub async fn objects(&self) -> BTreeMap<String, Value> {
        let served = discovery::served(&self.client).await.unwrap();
        let mut objects = BTreeMap::new();
        for resource in served.resources {
            let name = resource.gvr.resource.as_str();
            if !resource.allows(&["list", "watch"]) || ["events", "leases"].contains(&name) {
                continue;
            }
            let api = self.client.dynamic(&resource.gvr);
            for object in api.list_all(&ListOptions::default()).await.unwrap().items {
                objects.insert(format!("{name} {}", object.key()), object.0);
            }
        }
        objects
    }
}

fn client_of(env: &Env, server: &RunningApiServer, user: &str, groups: &[&str]) -> Client {
    let service = server.local_service(User::new(user, groups));
    Client::new(env.clone(), InProcess::<_, Full<Bytes>>::new(service))
}

/// Takes the part of scheduler and agents: pods are assigned to a node that is alive, run at once, and end when
/// they are to.
async fn kubelets(client: Client, alive: Arc<Mutex<BTreeSet<String>>>, is_scheduled: Arc<AtomicBool>) {
    let mut round = 0_u64;
    loop {
        let alive: Vec<String> = alive.lock().unwrap().iter().cloned().collect();
        if round.is_multiple_of(100) {
            for name in &alive {
                drop(heartbeat(&client, name, round).await);
            }
        }
        let pods = client.resource::<Pod>().list_all(&ListOptions::default()).await;
        for (index, pod) in pods.map(|list| list.items).unwrap_or_default().into_iter().enumerate() {
            let is_assigned = pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some());
            if !is_assigned && is_scheduled.load(Ordering::Relaxed) {
                continue;
            }
            // A conflict is tried again in the next round.
            drop(run_pod(&client, pod, &alive, index).await);
        }
        round += 1;
        sleep(Duration::from_millis(100)).await;
    }
}

async fn heartbeat(client: &Client, name: &str, round: u64) -> ClientResult<()> {
    let second = 1_800_000_000 + round;
    let time = k8s_openapi::jiff::Timestamp::from_second(i64::try_from(second).unwrap()).unwrap();
    let leases = client.dynamic(&gvr("leases")).within("kube-node-lease");
    let renewed = json!({"spec": {"renewTime": format!("{time:.6}"), "holderIdentity": name}});
    if leases.get_opt(name).await?.is_none() {
        let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": name, "namespace": "kube-node-lease"}, "spec": renewed["spec"]});
        leases.create(&lease.into()).await?;
    } else {
        leases.patch(name, &Patch::Merge(renewed), &PatchOptions::default()).await?;
    }
    let mut node = client.resource::<Node>().get(name).await?;
    let conditions = node.status.get_or_insert_default().conditions.get_or_insert_default();
    let ready = conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True");
    if !ready {
        *conditions = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"]
            .map(|kind| {
                let status = if kind == "Ready" { "True" } else { "False" };
                serde_json::from_value(json!({"type": kind, "status": status, "lastHeartbeatTime": time.to_string()}))
                    .unwrap()
            })
            .to_vec();
        client.resource::<Node>().update_status(&node).await?;
    }
    Ok(())
}

async fn run_pod(client: &Client, pod: Pod, alive: &[String], index: usize) -> ClientResult<()> {
    let api = client.namespaced::<Pod>(pod.namespace());
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default();
    if node.is_empty() {
        let schedulable = schedulable(client, alive).await?;
        if !pod.is_terminating() && !schedulable.is_empty() {
            api.bind(pod.name(), pod.uid(), &schedulable[index % schedulable.len()]).await?;
        }
        return Ok(());
    }
    if !alive.contains(&node) {
        return Ok(());
    }
    if pod.is_terminating() {
        return api.delete(pod.name(), &DeleteOptions::uid(pod.uid()).grace_period_s(0)).await.map(drop);
    }
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default();
    if let (Some(end), "Running") = (pod.label(ENDS), phase) {
        let status = Patch::Merge(json!({"status": {"phase": end}}));
        return api.patch_status(pod.name(), &status, &PatchOptions::default()).await.map(drop);
    }
    if phase.is_empty() || phase == "Pending" {
        let mut pod = pod;
        let address = format!("10.1.{}.{}", index / 200, index % 200 + 1);
        // A node may not change what the scheduler has written.
        let claim = pod.status.take().and_then(|status| status.extended_resource_claim_status);
        pod.status = serde_json::from_value(json!({"phase": "Running", "podIP": address, "podIPs": [{"ip": address}],
            "extendedResourceClaimStatus": claim,
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}))
        .ok();
        api.update_status(&pod).await?;
    }
    Ok(())
}

async fn schedulable(client: &Client, alive: &[String]) -> ClientResult<Vec<String>> {
    let nodes = client.resource::<Node>().list_all(&ListOptions::default()).await?.items;
    let free = |node: &&Node| node.spec.as_ref().and_then(|s| s.taints.as_ref()).is_none_or(Vec::is_empty);
    let names = nodes.iter().filter(free).map(|node| node.name().to_owned());
    Ok(names.filter(|name| alive.contains(name)).collect())
}

pub fn deployment(name: &str, replicas: i32, image: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": "default"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [
                {"name": "c", "image": image, "ports": [{"name": "http", "containerPort": 8080}]}]}}},
    })
}
