use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::Method;
use http_body_util::Full;
use keelstone_access::User;
use keelstone_apiserver::{ApiServer, ApiServerConfig, LocalService, RunningApiServer};
use keelstone_backup::archive::{Folder, History, RecorderOptions};
use keelstone_client::{CancellationToken, Client, ClientResult, InProcess, LeaderConfig};
use keelstone_controllers::ControllersConfig;
use keelstone_engine::MemEngine;
use keelstone_env::{Env, eventually};
use keelstone_history::Change;
use keelstone_master::BackupArchive;
use keelstone_runtime::run_when_leader;
use keelstone_store_server::{InitialMember, RunningStore, StoreConfig, StoreServer};
use keelstone_undo::{ChangeQuery, Cluster, Error, Options, Plan, Target};
use serde_json::{Value, json};
use tempfile::TempDir;

const TOKEN_KEY: &str = include_str!("../../../../apiserver/server/tests/support/token-key.pem");
pub const ADMIN: &str = "admin";

pub struct World {
    pub store: RunningStore,
    server: RunningApiServer,
    pub dir: TempDir,
}

/// The path of an object, from `KIND/NAME` or `NAMESPACE/KIND/NAME`.
pub fn path(object: &str) -> String {
    let (namespace, kind, name) = match object.split('/').collect::<Vec<_>>()[..] {
        [kind, name] => (String::new(), kind, name),
        [namespace, kind, name] => (format!("/namespaces/{namespace}"), kind, name),
        _ => panic!("{object}"),
    };
    let root = if api_version(kind) == "v1" { "api" } else { "apis" };
    format!("/{root}/{}{namespace}/{}s/{name}", api_version(kind), kind.to_lowercase())
}

fn api_version(kind: &str) -> &'static str {
    match kind {
        "Deployment" | "StatefulSet" | "ReplicaSet" => "apps/v1",
        "Job" => "batch/v1",
        "Widget" => "example.com/v1",
        "CustomResourceDefinition" => "apiextensions.k8s.io/v1",
        "Role" | "RoleBinding" | "ClusterRole" | "ClusterRoleBinding" => "rbac.authorization.k8s.io/v1",
        _ => "v1",
    }
}

pub fn template() -> Value {
    json!({"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}})
}

pub fn workload(replicas: u32) -> Value {
    json!({"spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "a"}}, "template": template()}})
}

pub fn reference(owner: &Value, is_controller: bool) -> Value {
    let (metadata, kind, version) = (&owner["metadata"], &owner["kind"], &owner["apiVersion"]);
    json!({"apiVersion": version, "kind": kind, "name": metadata["name"], "uid": metadata["uid"], "controller": is_controller})
}

pub fn target(object: &str) -> Target {
    let (mut target, mut parts) = (Target::default(), object.rsplit('/').map(str::to_owned));
    (target.name, target.kind) = (parts.next().unwrap(), parts.next().unwrap());
    target.namespace = parts.next().unwrap_or_default();
    target
}

pub fn pruning() -> Options {
    let mut options = Options::default();
    options.prunes = true;
    options
}

/// Each step of a plan as `create configmap/a`.
pub fn steps(plan: &Plan) -> Vec<String> {
    plan.steps.iter().map(|step| format!("{} {}", step.verb()[0], step.id)).collect()
}

impl World {
    pub async fn start() -> Self {
        Self::start_with(|_, _| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut ApiServerConfig, &TempDir)) -> Self {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let members = vec![InitialMember { name: "m1".into(), peer_url: "http://127.0.0.1:2380".into() }];
        let mut config = StoreConfig::new("m1", members, dir.path().join("store"));
        config.listen_peer = "127.0.0.1:0".into();
        // Small segments, so that every test reads several.
        let backup = RecorderOptions { segment_bytes: 100_000, ..RecorderOptions::new(dir.path().join("backup")) };
        config.backup = Some(backup.clone());
        let store = StoreServer::start(env.clone(), config, Arc::new(MemEngine::volatile())).await.unwrap();
        store.wait_for_leader().await;
        let mut config = ApiServerConfig::new("m1", TOKEN_KEY);
        change(&mut config, &dir);
        let server = ApiServer::start(env.clone(), config, store.kv()).await.unwrap();
        let history = History::new(Folder::new(&env, backup.dir), store.cluster_id());
        server.show_history(Arc::new(BackupArchive::new(&env, history, store.backup_flusher())));
        let world = Self { store, server, dir };
        world.until("the server is ready", async || world.server.is_ready().await).await;
        let client = world.client("system:kube-controller-manager");
        let mut config = ControllersConfig::default();
        config.load_balancer.ranges.push("192.0.2.10-192.0.2.20".parse().unwrap());
        tokio::spawn(async move {
            let leader = LeaderConfig::new("kube-system", "kube-controller-manager", "m1");
            let work = |context| keelstone_controllers::run(context, config.clone());
            run_when_leader(&client, leader, &CancellationToken::new(), work).await;
        });
        world
            .until("the controllers run", async || world.get("default/ServiceAccount/default").await.is_object())
            .await;
        world
    }

    pub fn transport(&self, user: &str) -> InProcess<LocalService, Full<Bytes>> {
        let groups = ["system:authenticated", if user == ADMIN { "system:masters" } else { "people" }];
        InProcess::new(self.server.local_service(User::new(user, &groups)))
    }

    pub fn client(&self, user: &str) -> Client {
        Client::new(Env::os(), self.transport(user))
    }

    pub fn cluster(&self, user: &str) -> Cluster {
        Cluster::new(&Env::os(), self.transport(user), vec![Arc::new(self.transport(user))])
    }

    pub fn revision(&self) -> i64 {
        self.store.mvcc().revision()
    }

    pub async fn until(&self, what: &str, holds: impl AsyncFn() -> bool) {
        assert!(
            eventually(Duration::from_secs(60), Duration::from_millis(25), || holds()).await,
            "not in time: {what}"
        );
    }

    pub async fn read(&self, user: &str, path: &str) -> ClientResult<Value> {
        self.client(user).call(Method::GET, path, None).await
    }

    /// Null if there is no such object.
    pub async fn get(&self, object: &str) -> Value {
        match self.read(ADMIN, &path(object)).await {
            Err(error) if error.is_not_found() => Value::Null,
            found => found.unwrap(),
        }
    }

    /// A server-side apply by the manager `helm`, which takes no fields by force.
    pub async fn apply(&self, object: &str, mut body: Value) -> Value {
        let target = target(object);
        (body["apiVersion"], body["metadata"]["name"]) = (api_version(&target.kind).into(), target.name.into());
        body["kind"] = target.kind.into();
        let (path, body) =
            (format!("{}?fieldManager=helm", path(object)), Some(("application/apply-patch+yaml", &body)));
        self.client(ADMIN).call(Method::PATCH, &path, body).await.unwrap()
    }

    /// Waits until the object is gone.
    pub async fn delete(&self, object: &str) {
        match self
            .client(ADMIN)
            .call::<Value>(Method::DELETE, &format!("{}?propagationPolicy=Background", path(object)), None)
            .await
        {
            Err(error) if error.is_not_found() => {}
            deleted => drop(deleted.unwrap()),
        }
        self.until(object, async || self.get(object).await.is_null()).await;
    }

    pub async fn namespace(&self, name: &str) {
        self.apply(&format!("Namespace/{name}"), json!({})).await;
        self.until(name, async || self.get(&format!("{name}/ServiceAccount/default")).await.is_object()).await;
    }

    pub async fn define_widgets(&self) {
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let spec = json!({
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        });
        self.apply("CustomResourceDefinition/widgets.example.com", json!({"spec": spec})).await;
        self.until("widgets", async || self.read(ADMIN, "/apis/example.com/v1/widgets").await.is_ok()).await;
    }

    /// Creates the claim `name` on a volume of its own, `NAMESPACE-NAME`, and waits until it is bound.
    pub async fn claim(&self, namespace: &str, name: &str, policy: &str) {
        let (modes, size, class) = (json!(["ReadWriteOnce"]), json!({"storage": "1Gi"}), format!("{namespace}-{name}"));
        let volume = json!({
            "accessModes": modes, "capacity": size, "storageClassName": class, "persistentVolumeReclaimPolicy": policy,
            "nfs": {"server": "files", "path": format!("/{class}")},
        });
        self.apply(&format!("PersistentVolume/{class}"), json!({"spec": volume})).await;
        let claim = format!("{namespace}/PersistentVolumeClaim/{name}");
        self.apply(
            &claim,
            json!({"spec": {"accessModes": modes, "resources": {"requests": size}, "storageClassName": class}}),
        )
        .await;
        self.bound(&claim).await;
    }

    /// Waits until a claim is bound, and returns its volume's name.
    pub async fn bound(&self, claim: &str) -> Value {
        self.until(claim, async || self.get(claim).await["status"]["phase"] == "Bound").await;
        self.get(claim).await["spec"]["volumeName"].take()
    }

    /// Binds a ClusterRole to a user, in a namespace or else everywhere.
    pub async fn grant(&self, user: &str, role: &str, namespace: &str) {
        let kind = if namespace.is_empty() { "ClusterRoleBinding".into() } else { format!("{namespace}/RoleBinding") };
        let role_ref = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role});
        let binding = json!({"roleRef": role_ref, "subjects": [{"kind": "User", "name": user}]});
        self.apply(&format!("{kind}/{user}-{role}"), binding).await;
        // A consistent list waits for the watch cache, from which the authorizer reads.
        self.read(ADMIN, "/apis/rbac.authorization.k8s.io/v1/rolebindings").await.unwrap();
    }

    pub async fn plan(&self, object: &str, revision: i64, options: Options) -> Plan {
        self.cluster(ADMIN).plan(&target(object), &revision.to_string(), options).await.unwrap()
    }

    /// Plans and applies an undo, whose writes must all succeed.
    pub async fn undo(&self, object: &str, revision: i64, options: Options) -> Plan {
        let plan = self.plan(object, revision, options).await;
        assert_eq!(self.cluster(ADMIN).apply(&plan, &|_| {}).await.failures, []);
        plan
    }

    /// All pages.
    pub async fn changes(&self, user: &str, query: &ChangeQuery) -> Result<Vec<Change>, Error> {
        let (cluster, mut all, mut below) = (self.cluster(user), Vec::new(), None);
        loop {
            let page = cluster.changes(query, below).await?;
            all.extend(page.items);
            let Some(next) = page.next else { return Ok(all) };
            below = Some(next.revision);
        }
    }
}

pub fn query(namespace: &str, resource: &str, name: &str) -> ChangeQuery {
    let mut query = ChangeQuery::default();
    (query.namespace, query.resource.resource, query.name) = (namespace.into(), resource.into(), name.into());
    query
}
