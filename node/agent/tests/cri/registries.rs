//! Pulls from registries and mirrors that listen in containerd's own network, which has no way out.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_agent::{
    NodeOptions,
    containerd::SANDBOX_IMAGE,
    images::{CredentialProviders, ImageStore},
};
use keelstone_env::Env;
use serde_json::{Value, json};

use super::agent::{World, shell, with};

/// Serves one image under every path that starts with `prefix`, to clients with this `user:password`.
#[derive(Clone)]
struct Registry {
    host: String,
    /// Each request's path, and its `user:password`.
    requests: Arc<Mutex<Vec<(String, String)>>>,
}

impl Registry {
    fn start(archive: &Path, prefix: &'static str, login: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let registry = Self { host: listener.local_addr().unwrap().to_string(), requests: Arc::default() };
        let (own, archive) = (registry.clone(), archive.to_owned());
        // An error is a client that has gone away.
        std::thread::spawn(move || {
            listener.incoming().for_each(|io| drop(own.answer(io.unwrap(), &archive, prefix, login)))
        });
        registry
    }

    fn answer(&self, mut io: TcpStream, archive: &Path, prefix: &str, login: &str) -> std::io::Result<()> {
        let mut reader = BufReader::new(io.try_clone()?);
        // containerd 2 tries TLS first.
        if !matches!(reader.fill_buf()?.first(), Some(b'G' | b'H')) {
            return io.write_all(b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\n");
        }
        let head: Vec<String> = reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let path = head[0].split([' ', '?']).nth(1).unwrap();
        let given = head.iter().find_map(|line| STANDARD.decode(line.strip_prefix("Authorization: Basic ")?).ok());
        let given = String::from_utf8(given.unwrap_or_default()).unwrap();
        self.requests.lock().unwrap().push((path.to_owned(), given.clone()));
        let file = |name: &str| Command::new("tar").arg("-xOf").arg(archive).arg(name).output().unwrap().stdout;
        let manifest = serde_json::from_slice::<Value>(&file("index.json"))?["manifests"][0].take();
        let digest = path.split_once("/blobs/").map_or(manifest["digest"].as_str().unwrap(), |(_, digest)| digest);
        let (status, body) = match (given == login, path.starts_with(prefix)) {
            (false, _) => ("401 Unauthorized\r\nwww-authenticate: Basic realm=\"test\"", Vec::new()),
            (true, false) => ("404 Not Found", Vec::new()),
            (true, true) => ("200 OK", file(&format!("blobs/{}", digest.replace(':', "/")))),
        };
        let (kind, length) = (manifest["mediaType"].as_str().unwrap(), body.len());
        write!(io, "HTTP/1.1 {status}\r\ncontent-type: {kind}\r\ndocker-content-digest: {digest}\r\n")?;
        write!(io, "content-length: {length}\r\nconnection: close\r\n\r\n")?;
        io.write_all(if head[0].starts_with("HEAD") { &[] } else { &body })
    }

    fn logins(&self) -> BTreeSet<String> {
        self.requests.lock().unwrap().iter().map(|(_, login)| login.clone()).filter(|login| !login.is_empty()).collect()
    }

    fn was_asked_for(&self, part: &str) -> bool {
        self.requests.lock().unwrap().iter().any(|(path, _)| path.contains(part))
    }
}

/// A provider that has the logins of these hosts.
fn providers(dir: &Path, logins: &[(&str, &str)]) -> CredentialProviders {
    let entry = |(host, user): &(&str, &str)| ((*host).to_owned(), json!({"username": user, "password": "pw"}));
    let version = "credentialprovider.kubelet.k8s.io/v1";
    let answer = json!({"apiVersion": version, "kind": "CredentialProviderResponse", "cacheKeyType": "Global",
        "auth": logins.iter().map(entry).collect::<serde_json::Map<_, _>>()});
    fs::write(dir.join("provider"), format!("#!/bin/sh\necho '{answer}'\n")).unwrap();
    fs::set_permissions(dir.join("provider"), fs::Permissions::from_mode(0o700)).unwrap();
    let hosts: Vec<&str> = logins.iter().map(|(host, _)| *host).collect();
    let provider =
        json!({"name": "provider", "apiVersion": version, "matchImages": hosts, "defaultCacheDuration": "1h"});
    let config =
        json!({"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [provider]});
    fs::write(dir.join("providers.json"), config.to_string()).unwrap();
    CredentialProviders::read(&Env::os(), &dir.join("providers.json"), dir).unwrap()
}

async fn pulls(world: World) {
    let [busybox, pause] = ["busybox", "pause"].map(|name| world.bed.dir.path().join(format!("images/{name}.tar")));
    let origin = Registry::start(&busybox, "/v2/", "origin:pw");
    let mirror = Registry::start(&busybox, "/v2/cache/mirrored/", "mirror:pw");
    let of_sandboxes = Registry::start(&pause, "/v2/pause/", "");
    let mut options = NodeOptions::default();
    options.credential_providers =
        providers(world.bed.dir.path(), &[(&origin.host, "origin"), (&mirror.host, "mirror")]);
    let mirrors = [
        format!("{}=http://127.0.0.1:1", origin.host),
        format!("{}=http://{}/v2/cache", origin.host, mirror.host),
        format!("keelstone.local=http://{}", of_sandboxes.host),
    ];
    options.registry_mirrors = mirrors.map(|text| text.parse().unwrap()).into();
    world.bed.runtime.remove(SANDBOX_IMAGE).await.unwrap();
    let _agent = world.agent_with(world.config(), options).await;

    let secret = json!({"auths": {&origin.host: {"username": "tenant", "password": "pw"}}}).to_string();
    let secret = json!({"metadata": {"name": "pull", "namespace": "default"}, "type": "kubernetes.io/dockerconfigjson",
        "data": {".dockerconfigjson": STANDARD.encode(secret)}});
    world.api.put("secrets", secret);
    for name in ["mirrored", "unmirrored"] {
        let container = with(shell("exec sleep 1000"), json!({"image": format!("{}/{name}:1", origin.host)}));
        world.pod(name, json!({"containers": [container], "imagePullSecrets": [{"name": "pull"}]}));
        world.phase(name, "Running").await;
        assert!(mirror.was_asked_for(&format!("/{name}/")));
        assert_eq!(origin.was_asked_for(&format!("/{name}/")), name == "unmirrored");
    }
    assert!(of_sandboxes.was_asked_for("/pause/manifests/1") && of_sandboxes.logins().is_empty());
    assert_eq!(mirror.logins(), ["mirror:pw".to_owned()].into());
    assert_eq!(origin.logins(), ["origin:pw", "tenant:pw"].map(str::to_owned).into());
    assert_eq!(fs::read_dir(world.root().join("mirror-pulls")).unwrap().count(), 0);
}

#[test]
fn mirrors_come_first_and_each_server_gets_only_its_own_credentials() {
    // The registries, the agent and its programs inherit the network of a thread that no other test uses.
    let test = async {
        let Some(world) = World::new() else { return };
        world.bed.enter_network();
        pulls(world).await;
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let own = std::thread::Builder::new().name(std::thread::current().name().unwrap_or_default().to_owned());
    own.spawn(move || runtime.block_on(test)).unwrap().join().unwrap();
}
