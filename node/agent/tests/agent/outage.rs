//! A node lives on what it knows: containers restart without masters, and without the objects that they were made from.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use keelstone_agent::{
    NodeOptions,
    images::{Credential, Image, ImageStore},
    runtime::{ContainerSpec, RuntimeError, SandboxSpec},
};
use keelstone_client::{Body, Client, Transport, TransportError};
use keelstone_env::TlsFiles;
use serde_json::{Value, json};

use super::{
    Agent, Arc, Duration, Env, World,
    fake::{FakeApi, Fault},
    may_mount,
    odd_runtime::Odd,
    plain,
    threads::Threads,
};

const PASSWORD: &str = "a-secret-password";
const TOKEN: &str = "a-secret-token";

/// An agent whose containers see files, as a process that can be killed.
pub struct Process {
    _agent: Agent,
    runtime: Arc<Odd>,
    threads: Threads,
}

impl Process {
    pub async fn start(world: &World) -> Self {
        Self::with_images(world, None).await
    }

    async fn with_images(world: &World, images: Option<Arc<dyn ImageStore>>) -> Self {
        let client = Client::new(Env::os(), WithTokens(world.api.clone()));
        Self::with(world, NodeOptions::default(), client, Odd { images, ..Odd::new(world.hollow()) }).await
    }

    async fn with(world: &World, options: NodeOptions, client: Client, runtime: Odd) -> Self {
        let (runtime, threads) = (Arc::new(Odd { files: true, ..runtime }), Threads::default());
        let agent = Agent::start_with(threads.env(), world.config(), options, client, runtime.clone()).await.unwrap();
        Self { _agent: agent, runtime, threads }
    }

    /// Dropping the agent stops its tasks, but not the file writes that they have started.
    pub fn kill(self) {
        self.threads.stop();
    }

    pub fn last_spec(&self) -> ContainerSpec {
        self.runtime.specs.lock().unwrap().last().cloned().expect("a container was started")
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.last_spec().env.into_iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// A file as the last container sees it.
    fn file(&self, volume: &str, name: &str) -> String {
        let mount = self.last_spec().mounts.into_iter().find(|mount| mount.container_path == volume).unwrap();
        fs::read_to_string(mount.host_path.join(name)).unwrap()
    }
}

/// The API with the subresource `token`, which answers whenever the rest does.
struct WithTokens(FakeApi);

#[async_trait]
impl Transport for WithTokens {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if !request.uri().path().ends_with("/token") {
            return self.0.send(request).await;
        }
        self.0.send(Request::get("/api/v1/serviceaccounts").body(Bytes::new()).unwrap()).await?;
        let answer = json!({"status": {"token": TOKEN, "expirationTimestamp": "2100-01-01T00:00:00Z"}});
        Ok(Response::new(Full::new(answer.to_string().into()).map_err(|never| match never {}).boxed_unsync()))
    }
}

/// A registry with one image, for those who know the password.
#[derive(Default)]
pub struct PrivateImage {
    is_pulled: AtomicBool,
}

#[async_trait]
impl ImageStore for PrivateImage {
    async fn image(&self, _: &str) -> Result<Option<Image>, RuntimeError> {
        Ok(self.is_pulled.load(Ordering::SeqCst).then(|| Image { id: "id".into(), ..Image::default() }))
    }

    async fn pull(&self, _: &str, credential: Option<&Credential>, _: &SandboxSpec) -> Result<String, RuntimeError> {
        credential.filter(|given| given.password == PASSWORD).ok_or(RuntimeError::Failed("unauthorized".into()))?;
        self.is_pulled.store(true, Ordering::SeqCst);
        Ok("id".into())
    }

    async fn images(&self) -> Result<Vec<Image>, RuntimeError> {
        Ok(self.image("").await?.into_iter().collect())
    }

    async fn used(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(vec!["id".into()])
    }

    async fn remove(&self, _: &str) -> Result<(), RuntimeError> {
        Err(RuntimeError::Failed("it is in use".into()))
    }

    async fn folder(&self) -> Result<Option<PathBuf>, RuntimeError> {
        Ok(None)
    }
}

fn put(world: &World, resource: &str, name: &str, mut object: Value) -> Value {
    object["metadata"] = json!({"name": name, "namespace": "default"});
    world.api.put(resource, object)
}

/// Runs the pod `web`, which uses everything that a start asks the API for.
async fn run_web(world: &World, images: &Arc<PrivateImage>) -> Process {
    put(world, "configmaps", "settings", json!({"data": {"COLOR": "red"}}));
    put(world, "secrets", "keys", json!({"data": {"password": STANDARD.encode(PASSWORD)}}));
    let login = json!({"auths": {"r.example": {"username": "u", "password": PASSWORD}}});
    let data = json!({".dockerconfigjson": STANDARD.encode(login.to_string())});
    put(world, "secrets", "login", json!({"type": "kubernetes.io/dockerconfigjson", "data": data}));
    put(world, "services", "db", json!({"spec": {"clusterIP": "10.96.0.7", "ports": [{"port": 5432}]}}));
    world.api.put("runtimeclasses", json!({"metadata": {"name": "vm"}, "handler": "kata"}));
    let claim = json!({"spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}});
    let claim = put(world, "persistentvolumeclaims", "data", claim);
    let folder = world.dir.path().join("claims/pvc-1");
    let spec = json!({"local": {"path": folder}, "claimRef": {"uid": claim["metadata"]["uid"]}});
    world.api.put("persistentvolumes", json!({"metadata": {"name": "pv"}, "spec": spec}));
    let mounts = ["settings", "keys", "token", "data"].map(|name| json!({"name": name, "mountPath": name}));
    let process = Process::with_images(world, Some(images.clone())).await;
    world.pod(
        "web",
        json!({
            "serviceAccountName": "default", "runtimeClassName": "vm",
            "imagePullSecrets": [{"name": "never-made"}, {"name": "login"}],
            "containers": [{
                "name": "main", "image": "r.example/web:1", "volumeMounts": mounts,
                "envFrom": [{"configMapRef": {"name": "settings"}}],
                "env": [
                    {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "password"}}},
                    {"name": "URL", "value": "$(DB_SERVICE_HOST)/$(COLOR)"},
                ],
            }],
            "volumes": [
                {"name": "settings", "configMap": {"name": "settings"}},
                {"name": "keys", "secret": {"secretName": "keys"}},
                {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}},
                {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
            ],
        }),
    );
    world.phase("web", "Running").await;
    fs::write(folder.join("table"), "rows").unwrap();
    process
}

fn assert_web_has_everything(process: &Process) {
    assert_eq!(process.variable("PASSWORD").as_deref(), Some(PASSWORD));
    assert_eq!(process.variable("URL").as_deref(), Some("10.96.0.7/red"));
    let files = [("settings", "COLOR"), ("keys", "password"), ("token", "token"), ("data", "table")];
    assert_eq!(files.map(|(volume, name)| process.file(volume, name)), ["red", PASSWORD, TOKEN, "rows"]);
}

/// The files below a folder in which a text occurs.
fn files_with(text: &str, folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let has_text = |path: &PathBuf| fs::read_to_string(path).is_ok_and(|content| content.contains(text));
    let found = |path: PathBuf| match path.is_dir() {
        true => files_with(text, &path),
        false => Vec::from_iter(Some(path).filter(has_text)),
    };
    paths.flat_map(found).collect()
}

async fn restarts_during(fault: Fault) {
    let (world, images) = (World::new(), Arc::default());
    let first = run_web(&world, &images).await;
    world.api.fail_all(Some(fault));
    world.crash_and_await_restart("web").await;
    assert_web_has_everything(&first);

    first.kill();
    let second = Process::with_images(&world, Some(images)).await;
    world.crash_and_await_restart("web").await;
    assert_web_has_everything(&second);
    assert_eq!(world.sandboxes().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn containers_restart_while_masters_refuse_also_under_a_new_agent() {
    if may_mount() {
        restarts_during(Fault::Refuse).await;
    }
}

#[tokio::test(start_paused = true)]
async fn containers_restart_while_masters_hang_also_under_a_new_agent() {
    if may_mount() {
        restarts_during(Fault::Hang).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_sandbox_is_made_anew_without_masters() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let process = run_web(&world, &Arc::default()).await;
    world.api.fail_all(Some(Fault::Unavailable));
    world.machine.power_off();
    world.until("web runs again", || !world.running("web").is_empty()).await;
    assert_web_has_everything(&process);
}

#[tokio::test(start_paused = true)]
async fn a_container_restarts_with_what_it_had_of_sources_that_are_gone() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let process = run_web(&world, &Arc::default()).await;
    for (resource, name) in [("configmaps", "settings"), ("secrets", "keys"), ("secrets", "login")] {
        world.api.remove(resource, "default", name);
    }
    // The agent shares recent answers among pods.
    tokio::time::sleep(Duration::from_secs(11)).await;
    world.crash_and_await_restart("web").await;
    assert_web_has_everything(&process);
    let said = r#"FailedRefresh: Using the last known variables of container main: configmap "settings" not found"#;
    world.until("the pod's owner is told", || world.events().iter().any(|event| event == said)).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_sees_new_values_and_a_source_that_is_gone_stops_no_other_volume() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let process = run_web(&world, &Arc::default()).await;
    put(&world, "configmaps", "settings", json!({"data": {"COLOR": "blue"}}));
    world.crash_and_await_restart("web").await;
    assert_eq!(process.variable("COLOR").as_deref(), Some("blue"));
    assert_eq!(process.file("settings", "COLOR"), "blue");

    world.api.remove("configmaps", "default", "settings");
    put(&world, "secrets", "keys", json!({"data": {"password": STANDARD.encode("new")}}));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!((process.file("settings", "COLOR"), process.file("keys", "password")), ("blue".into(), "new".into()));
}

#[tokio::test(start_paused = true)]
async fn pods_of_a_release_without_checkpoints_get_them_while_they_run() {
    if !may_mount() {
        return;
    }
    let (world, images) = (World::new(), Arc::default());
    run_web(&world, &images).await.kill();
    let uid = &world.sandboxes()[0].pod.uid;
    fs::remove_dir_all(world.dir.path().join("memory").join(uid).join(".checkpoint")).unwrap();
    let upgraded = Process::with_images(&world, Some(images)).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    world.api.fail_all(Some(Fault::Refuse));
    tokio::time::sleep(Duration::from_secs(20)).await;
    world.machine.power_off();
    world.until("web runs again", || !world.running("web").is_empty()).await;
    assert_web_has_everything(&upgraded);
}

#[tokio::test(start_paused = true)]
async fn a_reboot_leaves_no_secret_and_pods_wait_for_a_master() {
    if !may_mount() {
        return;
    }
    let (world, images) = (World::new(), Arc::default());
    run_web(&world, &images).await.kill();
    world.api.fail_all(Some(Fault::Refuse));
    world.machine.power_off();
    world.unmount();
    for secret in [PASSWORD, &STANDARD.encode(PASSWORD), TOKEN] {
        assert_eq!(files_with(secret, world.dir.path()), Vec::<PathBuf>::new());
    }
    let process = Process::with_images(&world, Some(images)).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(world.sandboxes().is_empty(), "the pod may run on another node by now");
    world.api.fail_all(None);
    tokio::time::sleep(Duration::from_secs(30)).await;
    world.until("web runs again", || !world.running("web").is_empty()).await;
    assert_web_has_everything(&process);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_was_deleted_while_the_agent_was_away_ends_once_a_master_answers() {
    if !may_mount() {
        return;
    }
    for fault in [None, Some(Fault::Refuse)] {
        let world = World::new();
        let first = Process::start(&world).await;
        world.pod("web", plain());
        world.phase("web", "Running").await;
        first.kill();
        world.crash("web");
        world.api.remove("pods", "default", "web");
        world.api.fail_all(fault);
        let second = Process::start(&world).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(second.runtime.specs.lock().unwrap().len(), usize::from(fault.is_some()), "starts");
        world.api.fail_all(None);
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(world.sandboxes().is_empty());
        assert_eq!(fs::read_dir(world.dir.path().join("memory")).unwrap().count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_whose_deletion_was_seen_is_not_restarted_by_a_new_agent() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let runtime = Odd { stubborn: true, ..Odd::new(world.hollow()) };
    let first = Process::with(&world, NodeOptions::default(), world.api.client(), runtime).await;
    world.pod("web", plain());
    world.phase("web", "Running").await;
    world.api.remove("pods", "default", "web");
    world.until("the container is asked to end", || !first.runtime.stops.lock().unwrap().is_empty()).await;
    first.kill();
    world.crash("web");
    world.api.fail_all(Some(Fault::Refuse));
    let second = Process::start(&world).await;
    world.until("the pod is gone", || world.sandboxes().is_empty()).await;
    assert!(second.runtime.specs.lock().unwrap().is_empty());
}

/// A master that counts the requests for Secrets, can answer them slowly, and can fail to read pods.
#[derive(Default)]
struct Quirks {
    secret_requests: AtomicUsize,
    is_slow: AtomicBool,
    warns: AtomicBool,
}

struct Quirky(FakeApi, Arc<Quirks>);

#[async_trait]
impl Transport for Quirky {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let Self(api, quirks) = self;
        if request.uri().path().contains("/secrets/") {
            quirks.secret_requests.fetch_add(1, Ordering::SeqCst);
            if quirks.is_slow.load(Ordering::SeqCst) {
                tokio::time::sleep(Duration::from_secs(3)).await;
            }
        }
        let mut response = api.send(request).await?;
        if quirks.warns.load(Ordering::SeqCst) {
            response.headers_mut().insert("warning", r#"299 - "objects are left out""#.parse().unwrap());
        }
        Ok(response)
    }
}

async fn with_quirks(world: &World, quirks: &Arc<Quirks>) -> Process {
    let client = Client::new(Env::os(), Quirky(world.api.clone(), quirks.clone()));
    Process::with(world, NodeOptions::default(), client, Odd::new(world.hollow())).await
}

/// Runs the pod `web` up to its init container. Its other containers take their variables from the Secret `keys`.
async fn run_init(world: &World, containers: usize, quirks: &Arc<Quirks>) -> Process {
    let process = with_quirks(world, quirks).await;
    let container =
        |n: usize| json!({"name": format!("c{n}"), "image": "i", "envFrom": [{"secretRef": {"name": "keys"}}]});
    let containers: Vec<Value> = (0..containers).map(container).collect();
    let init = json!({"name": "init", "image": "i", "command": ["sleep", "3600"]});
    world.pod("web", json!({"initContainers": [init], "containers": containers}));
    world.until("the init container runs", || !world.running("web").is_empty()).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    process
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_ends_at_its_bound() {
    if !may_mount() {
        return;
    }
    let (world, quirks) = (World::new(), Arc::<Quirks>::default());
    put(&world, "secrets", "keys", json!({"data": {"A": STANDARD.encode("a".repeat(3 << 20))}}));
    let _process = run_init(&world, 50, &quirks).await;
    world.until("the owner is told", || world.events().iter().any(|e| e.starts_with("CheckpointTooLarge"))).await;
    assert_eq!(
        files_with("aaaa", &world.dir.path().join("memory")).iter().filter(|f| !f.ends_with("pod.json")).count(),
        5
    );
    assert_eq!(quirks.secret_requests.load(Ordering::SeqCst), 6);
}

#[tokio::test(start_paused = true)]
async fn a_missing_source_is_asked_for_a_few_times_a_turn() {
    if !may_mount() {
        return;
    }
    let (world, quirks) = (World::new(), Arc::<Quirks>::default());
    let _process = run_init(&world, 50, &quirks).await;
    assert_eq!(quirks.secret_requests.load(Ordering::SeqCst), 4);
}

#[tokio::test(start_paused = true)]
async fn a_slow_source_ends_the_turn() {
    if !may_mount() {
        return;
    }
    let (world, quirks) = (World::new(), Arc::new(Quirks { is_slow: true.into(), ..Quirks::default() }));
    let _process = run_init(&world, 50, &quirks).await;
    assert_eq!(quirks.secret_requests.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_first_start_waits_for_what_an_init_container_has_written() {
    if !may_mount() {
        return;
    }
    let (world, quirks) = (World::new(), Arc::<Quirks>::default());
    put(&world, "secrets", "keys", json!({"data": {"A": STANDARD.encode("old")}}));
    let process = run_init(&world, 1, &quirks).await;
    assert_eq!(quirks.secret_requests.load(Ordering::SeqCst), 1, "the old value is saved");
    put(&world, "secrets", "keys", json!({"data": {"A": STANDARD.encode("new")}}));
    quirks.is_slow.store(true, Ordering::SeqCst);
    // The init container's hour is over.
    world.machine.sandboxes(i64::MAX / 2);
    world.phase("web", "Running").await;
    assert_eq!(process.variable("A").as_deref(), Some("new"));
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_a_list_lacks_runs_on_while_lists_warn_also_under_a_new_agent() {
    if !may_mount() {
        return;
    }
    let (world, quirks) = (World::new(), Arc::<Quirks>::default());
    let first = with_quirks(&world, &quirks).await;
    world.pod("web", plain());
    world.phase("web", "Running").await;
    let running = world.running("web");
    quirks.warns.store(true, Ordering::SeqCst);
    // No watch tells of this.
    world.api.remove("pods", "default", "web");
    world.api.compact();
    world.api.break_watches();
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert_eq!(world.running("web"), running);
    first.kill();
    let _second = with_quirks(&world, &quirks).await;
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert_eq!(world.running("web"), running);
    quirks.warns.store(false, Ordering::SeqCst);
    world.until("the pod is gone", || world.sandboxes().is_empty()).await;
}

/// The API with tokens of the form `KEY.NUMBER`.
struct WithKeys {
    api: FakeApi,
    key: Arc<AtomicUsize>,
    issued: Arc<AtomicUsize>,
}

#[async_trait]
impl Transport for WithKeys {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if !request.uri().path().ends_with("/token") {
            return self.api.send(request).await;
        }
        let token = format!("{}.{}", self.key.load(Ordering::SeqCst), self.issued.fetch_add(1, Ordering::SeqCst));
        let answer = json!({"status": {"token": token, "expirationTimestamp": "2100-01-01T00:00:00Z"}});
        Ok(Response::new(Full::new(answer.to_string().into()).map_err(|never| match never {}).boxed_unsync()))
    }
}

#[tokio::test(start_paused = true)]
async fn pods_get_new_tokens_and_root_certificates_soon_after_the_nodes_own_files_change() {
    if !may_mount() {
        return;
    }
    let (world, key, issued) = (World::new(), Arc::<AtomicUsize>::default(), Arc::<AtomicUsize>::default());
    let (ca, mut options) = (world.dir.path().join("ca.crt"), NodeOptions::default());
    options.tls_files = Some(TlsFiles { ca: Some(ca.clone()), ..TlsFiles::default() });
    let runtime = Odd::new(world.hollow());
    let client = Client::new(Env::os(), WithKeys { api: world.api.clone(), key: key.clone(), issued: issued.clone() });
    let process = Process::with(&world, options, client, runtime).await;
    put(&world, "configmaps", "root", json!({"data": {"ca.crt": "old"}}));
    let token = |path: &str| json!({"serviceAccountToken": {"path": path}});
    let sources = json!([token("a"), token("b"), {"configMap": {"name": "root"}}]);
    let container = json!({"name": "main", "image": "i", "volumeMounts": [{"name": "api", "mountPath": "api"}]});
    let volumes = json!([{"name": "api", "projected": {"sources": sources}}]);
    world.pod("web", json!({"serviceAccountName": "default", "containers": [container], "volumes": volumes}));
    world.phase("web", "Running").await;
    let pass = |seconds| tokio::time::sleep(Duration::from_secs(seconds));
    pass(2).await;
    assert_eq!(issued.load(Ordering::SeqCst), 2);

    fs::write(&ca, "new").unwrap();
    put(&world, "configmaps", "root", json!({"data": {"ca.crt": "new"}}));
    pass(20).await;
    assert_eq!(process.file("api", "ca.crt"), "new");
    key.store(1, Ordering::SeqCst);
    pass(10).await;
    assert!(["a", "b"].iter().all(|name| process.file("api", name).starts_with("1.")));

    pass(300).await;
    let at_rest = issued.load(Ordering::SeqCst);
    pass(100).await;
    assert_eq!(issued.load(Ordering::SeqCst), at_rest);
}
