//! Through an API server into pods: `exec`, `attach`, `portforward` to an agent, and `proxy` to pods, services and nodes.
//! The test plays the agent and the pods.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use crate::support::{
    net::{MemoryNet, answer, head, read_head},
    pki::Pki,
    start_on,
};
use keelstone_apiserver::{KubeletTrust, RunningApiServer};
use keelstone_env::{Env, Io, ServerTls};
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::timeout,
};

const WAIT: Duration = Duration::from_secs(10);
const UPGRADE: &str = "upgrade: websocket\r\nsec-websocket-protocol: v5.channel.k8s.io\r\nsec-websocket-key: k\r\n";

struct World {
    net: Arc<MemoryNet>,
    running: RunningApiServer,
    /// The heads of the requests that the agent has had.
    asked: Arc<Mutex<Vec<String>>>,
    pod_port: u16,
}

/// Says back what it hears, if that is asked for, until the other side ends.
async fn serve(io: &mut (impl Io + ?Sized), head: &str) {
    let path = head.split(' ').nth(1).unwrap();
    if path.starts_with("/attach") {
        let refused = "container not found (\"c\")";
        let answer = format!("HTTP/1.1 500 Oh\r\ncontent-length: {}\r\n\r\n{refused}", refused.len());
        return io.write_all(answer.as_bytes()).await.unwrap();
    }
    if path.contains("redirect") {
        return io.write_all(b"HTTP/1.1 302 Found\r\nlocation: /elsewhere\r\ncontent-length: 0\r\n\r\n").await.unwrap();
    }
    if head.contains("upgrade: websocket") {
        io.write_all(b"HTTP/1.1 101 Switching\r\nconnection: Upgrade\r\nupgrade: websocket\r\nx-from: agent\r\n\r\n")
            .await
            .unwrap();
        let mut piece = [0; 100];
        while let Ok(length @ 1..) = io.read(&mut piece).await {
            io.write_all(&piece[..length]).await.unwrap();
            if piece[..length].ends_with(b"end") {
                return;
            }
        }
        return;
    }
    if let Some((_, length)) = head.split_once("content-length: ") {
        let length = length.split_once('\r').unwrap().0.parse().unwrap();
        let read = tokio::io::copy(&mut (&mut *io).take(length), &mut tokio::io::sink()).await.unwrap();
        assert_eq!(read, length);
    }
    let page = format!("<a href=\"/next\">{path}</a>");
    let kind = if path.contains("page") { "text/html" } else { "text/plain" };
    let location = if path.contains("moved") { "location: /there\r\n" } else { "" };
    let answer =
        format!("HTTP/1.1 200 OK\r\ncontent-type: {kind}\r\n{location}content-length: {}\r\n\r\n{page}", page.len());
    io.write_all(answer.as_bytes()).await.unwrap();
}

impl World {
    async fn new() -> Self {
        Self::with_kubelet_of(None).await
    }

    /// With an agent whose serving certificate is of this CA, if one is given, instead of the cluster's.
    async fn with_kubelet_of(other: Option<&Pki>) -> Self {
        let (env, net) = MemoryNet::env();
        let (pki, asked) = (Pki::new(), Arc::<Mutex<Vec<String>>>::default());
        let running = start_on(env.clone(), MemoryKv::new(), |config| {
            config.listen = Some("x:0".into());
            config.static_tokens = "admin,root,1,\"system:masters\"\nreader,alice,2,\"dev\"\n".into();
            config.node_client = Some(pki.client(Some(("kube-apiserver", "system:masters")), "h2"));
        })
        .await;
        let serving = other.unwrap_or(&pki).server_of("system:node:w1", true);
        let serving = ServerTls { client_ca: Some(pki.ca.clone()), ..serving };
        let agent_port = Self::play(&env, Some(serving), asked.clone()).await;
        let pod_port = Self::play(&env, None, asked.clone()).await;
        let world = Self { net, running, asked, pod_port };
        world.fill(agent_port).await;
        world
    }

    /// Listens as the agent of the node `w1` (with TLS), or as a pod.
    async fn play(env: &Env, tls: Option<ServerTls>, asked: Arc<Mutex<Vec<String>>>) -> u16 {
        let listener = env.net().bind("x").await.unwrap();
        let tls = tls.map(|tls| env.tls().server(&tls).unwrap());
        let port = listener.port();
        env.clone().spawn(async move {
            while let Ok((mut io, _)) = listener.accept().await {
                let (tls, asked) = (tls.clone(), asked.clone());
                tokio::spawn(async move {
                    if let Some(tls) = tls {
                        let Ok(session) = tls.accept(io).await else { return };
                        assert_ne!(session.alpn.as_deref(), Some("h2"), "a kubelet takes h2 if it is offered");
                        io = session.io;
                    }
                    let head = read_head(&mut io).await.unwrap();
                    asked.lock().unwrap().push(head.clone());
                    serve(&mut io, &head).await;
                    let _ = io.shutdown().await;
                });
            }
        });
        port
    }

    async fn fill(&self, agent_port: u16) {
        let inside = "/api/v1/namespaces/default";
        let pod = json!({"metadata": {"name": "p"}, "spec": {"nodeName": "w1", "containers": [
            {"name": "c", "image": "i", "ports": [{"containerPort": self.pod_port}]},
        ]}});
        let two = json!({"metadata": {"name": "two"}, "spec": {"containers": [
            {"name": "a", "image": "i"}, {"name": "b", "image": "i"},
        ]}});
        let status =
            json!({"metadata": {"name": "p"}, "status": {"podIP": "10.1.0.5", "podIPs": [{"ip": "10.1.0.5"}]}});
        let rule = json!({"apiGroups": [""], "resources": ["pods/exec"], "verbs": ["get"]});
        let slice = json!({
            "metadata": {"name": "web-1", "labels": {"kubernetes.io/service-name": "web"}}, "addressType": "IPv4",
            "ports": [{"name": "http", "port": self.pod_port}],
            "endpoints": [{"addresses": ["10.1.0.5"], "conditions": {"ready": true},
                           "targetRef": {"kind": "Pod", "namespace": "default", "name": "p"}}],
        });
        let node = json!({"metadata": {"name": "w1"}, "status": {
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": agent_port}},
        }});
        let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
        for (method, path, object) in [
            ("POST", "/api/v1/nodes".to_owned(), node),
            ("POST", format!("{inside}/serviceaccounts"), json!({"metadata": {"name": "default"}})),
            ("POST", format!("{inside}/pods"), pod),
            ("POST", format!("{inside}/pods"), two),
            ("PATCH", format!("{inside}/pods/p/status"), status),
            (
                "POST",
                format!("{inside}/services"),
                json!({"metadata": {"name": "web"}, "spec": {"ports": [{"name": "http", "port": 80}]}}),
            ),
            ("POST", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices".into(), slice),
            ("POST", format!("{rbac}/roles"), json!({"metadata": {"name": "r"}, "rules": [rule]})),
            (
                "POST",
                format!("{rbac}/rolebindings"),
                json!({
                    "metadata": {"name": "r"}, "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"},
                    "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "alice"}],
                }),
            ),
        ] {
            let (code, said) = self.write(method, &path, &object).await;
            assert!([200, 201].contains(&code), "{path}: {said}");
        }
    }

    async fn write(&self, method: &str, path: &str, object: &Value) -> (u16, String) {
        let body = object.to_string();
        let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let headers = format!("content-type: {kind}\r\ncontent-length: {}\r\n", body.len());
        let mut io = self.dial();
        io.write_all(format!("{}{body}", head(method, path, "admin", &headers)).as_bytes()).await.unwrap();
        answer(&mut io).await
    }

    fn dial(&self) -> DuplexStream {
        let port = self.running.address().unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
        self.net.dial("192.0.2.7:5", port).unwrap()
    }

    /// Sends a request without a body on a connection that ends with it.
    async fn ask(&self, method: &str, path: &str, headers: &str) -> (u16, String) {
        let mut io = self.dial();
        io.write_all(head(method, path, "admin", headers).as_bytes()).await.unwrap();
        timeout(WAIT, answer(&mut io)).await.unwrap()
    }

    /// Sends a request that is to change the protocol; returns the head of the answer.
    async fn upgrade(&self, method: &str, path: &str, token: &str) -> (DuplexStream, String) {
        let mut io = self.dial();
        let head = head(method, path, token, UPGRADE).replace("connection: close", "connection: Upgrade");
        io.write_all(head.as_bytes()).await.unwrap();
        let answered = timeout(WAIT, read_head(&mut io)).await.unwrap().unwrap();
        (io, answered)
    }

    fn last_asked(&self) -> String {
        self.asked.lock().unwrap().last().cloned().unwrap_or_default()
    }
}

const PODS: &str = "/api/v1/namespaces/default/pods";

#[tokio::test]
async fn a_kubelet_of_another_ca_is_reached_only_if_that_is_configured() {
    let (own, dir) = (Pki::new(), tempfile::tempdir().unwrap());
    let world = World::with_kubelet_of(Some(&own)).await;
    let log = async || world.ask("GET", &format!("{PODS}/p/log"), "").await.0;
    let file = |name: &str, ca: &str| {
        Env::os().disk().write_atomically(&dir.path().join(name), ca.as_bytes()).unwrap();
        KubeletTrust::CaFile(dir.path().join(name))
    };
    assert_eq!(log().await, 500);
    for (trust, code) in
        [(KubeletTrust::Unverified, 200), (file("wrong", &Pki::new().ca), 500), (file("right", &own.ca), 200)]
    {
        world.running.verify_kubelets(trust.clone()).unwrap();
        assert_eq!(log().await, code, "{trust:?}");
    }
    assert!(world.running.verify_kubelets(KubeletTrust::CaFile(dir.path().join("none"))).is_err());
    assert_eq!(log().await, 200);
}

#[tokio::test]
async fn clients_are_joined_with_the_agent() {
    let world = World::new().await;
    for (method, path, wanted) in [
        (
            "GET",
            "p/exec?command=a&command=b+c&stdin=true&stdout=true&tty=false",
            "/exec/default/p/c?input=1&output=1&command=a&command=b%20c",
        ),
        ("POST", "p/exec?container=c&command=id&stderr=true", "/exec/default/p/c?error=1&command=id"),
        ("GET", "p/portforward?ports=80", "/portForward/default/p?port=80"),
        ("POST", "p/portforward", "/portForward/default/p"),
    ] {
        let (mut io, answered) = world.upgrade(method, &format!("{PODS}/{path}"), "admin").await;
        assert!(answered.starts_with("HTTP/1.1 101 ") && answered.contains("x-from: agent"), "{answered}");
        let asked = world.last_asked();
        assert!(asked.starts_with(&format!("{method} {wanted} HTTP/1.1\r\n")), "{asked}");
        assert!(asked.contains("sec-websocket-protocol: v5.channel.k8s.io") && !asked.contains("Bearer"), "{asked}");
        io.write_all(b"hello, ").await.unwrap();
        io.write_all(b"end").await.unwrap();
        let mut heard = String::new();
        timeout(WAIT, io.read_to_string(&mut heard)).await.unwrap().unwrap();
        assert_eq!(heard, "hello, end");
    }
    // A server that stops ends what it passes on.
    let (mut io, _) = world.upgrade("GET", &format!("{PODS}/p/exec?command=id&stdout=1"), "admin").await;
    let World { running, .. } = world;
    running.shutdown().await;
    assert!(timeout(WAIT, io.read_to_end(&mut Vec::new())).await.is_ok());
}

#[tokio::test]
async fn refusals_are_answers() {
    let world = World::new().await;
    for (path, code, said) in [
        ("two/exec?command=id", "400", "a container name must be specified for pod two, choose one of: [a b]"),
        ("p/exec?command=id&container=x", "400", "container x is not valid for pod p"),
        ("two/exec?command=id&container=a", "400", "pod two does not have a host assigned"),
        ("gone/exec?command=id", "404", "pods \\\"gone\\\" not found"),
        ("p/attach?stdout=1", "500", "container not found"),
    ] {
        let (mut io, answered) = world.upgrade("GET", &format!("{PODS}/{path}"), "admin").await;
        assert!(answered.starts_with(&format!("HTTP/1.1 {code} ")), "{path}: {answered}");
        let mut body = vec![0; 1000];
        let length = io.read(&mut body).await.unwrap();
        let body = String::from_utf8_lossy(&body[..length]).into_owned();
        assert!(body.contains(said), "{path}: {body}");
    }
    let (code, said) = world.ask("GET", &format!("{PODS}/p/exec?command=id&stdout=1"), "").await;
    assert!(code == 400 && said.contains("Upgrade request required"), "{said}");
    // A user who may only read runs no commands.
    let (mut io, answered) = world.upgrade("GET", &format!("{PODS}/p/exec?command=id&stdout=1"), "reader").await;
    assert!(answered.starts_with("HTTP/1.1 403 "), "{answered}");
    let mut body = vec![0; 1000];
    let length = io.read(&mut body).await.unwrap();
    assert!(String::from_utf8_lossy(&body[..length]).contains("cannot create resource"), "{body:?}");
}

#[tokio::test]
async fn requests_are_passed_on_to_what_runs_in_the_cluster() {
    let world = World::new().await;
    let services = "/api/v1/namespaces/default/services";
    let port = world.pod_port;
    for (path, wanted) in [
        (format!("{PODS}/p/proxy/a%2Fb/?x=%20y"), "/a%2Fb/?x=%20y"),
        (format!("{PODS}/p:{port}/proxy/"), "/"),
        (format!("{PODS}/http:p:{port}/proxy/x"), "/x"),
        (format!("{services}/web:http/proxy/x"), "/x"),
        (format!("{services}/web:80/proxy/x"), "/x"),
        (format!("{services}/http:web:http/proxy/x"), "/x"),
        ("/api/v1/nodes/w1/proxy/pods?a=b".to_owned(), "/pods?a=b"),
    ] {
        let (code, said) = world
            .ask("GET", &path, "x-own: 1\r\nimpersonate-user: root\r\nimpersonate-group: system:masters\r\n")
            .await;
        assert!(code == 200 && said.ends_with(&format!(">{wanted}</a>")), "{path}: {said}");
        let asked = world.last_asked();
        assert!(asked.starts_with(&format!("GET {wanted} HTTP/1.1\r\n")), "{asked}");
        assert!(asked.contains("x-own: 1") && asked.contains("x-forwarded-for: 192.0.2.7"), "{asked}");
        assert!(!asked.contains("Bearer") && !asked.contains("impersonate"), "{asked}");
    }
    let base = format!("{PODS}/p/proxy");
    let (code, said) = world.ask("GET", &base, "").await;
    assert!(code == 301 && said.contains(&format!("location: {base}/\r\n")), "{said}");
    let said = world.ask("GET", &format!("{base}/page"), "").await.1;
    assert!(said.ends_with(&format!("<a href=\"{base}/next\">/page</a>")), "{said}");
    let said = world.ask("GET", &format!("{base}/moved"), "").await.1;
    assert!(said.contains(&format!("location: {base}/there\r\n")), "{said}");

    // A large body is passed on as it comes.
    let large = 8 << 20;
    let mut io = world.dial();
    let request = head("POST", &format!("{base}/upload"), "admin", &format!("content-length: {large}\r\n"));
    io.write_all(request.as_bytes()).await.unwrap();
    io.write_all(&vec![b'x'; large]).await.unwrap();
    assert_eq!(timeout(WAIT, answer(&mut io)).await.unwrap().0, 200);

    let (mut io, answered) = world.upgrade("GET", &format!("{base}/socket"), "admin").await;
    assert!(answered.starts_with("HTTP/1.1 101 "), "{answered}");
    io.write_all(b"end").await.unwrap();
    let mut heard = String::new();
    timeout(WAIT, io.read_to_string(&mut heard)).await.unwrap().unwrap();
    assert_eq!(heard, "end");

    for (path, wanted, said) in [
        (format!("{services}/web:81/proxy/"), 503, "no service port 81 found for service"),
        (format!("{services}/web/proxy/"), 503, "no endpoints available for service"),
        (format!("{services}/ftp:web:80/proxy/"), 400, "invalid service request"),
        (format!("{PODS}/two/proxy/"), 400, "address not allowed"),
        ("/api/v1/nodes/w1:22/proxy/".to_owned(), 400, "address not allowed"),
        (format!("{PODS}/p:9/proxy/"), 503, "error trying to reach service"),
    ] {
        let (code, answer) = world.ask("GET", &path, "").await;
        assert!(code == wanted && answer.contains(said), "{path}: {answer}");
    }
}

#[tokio::test]
async fn a_redirect_is_no_answer_to_an_upgrade() {
    let world = World::new().await;
    for (path, code) in [("p/exec?command=redirect&stdout=1", 500), ("p/proxy/redirect", 503)] {
        let (_, answered) = world.upgrade("GET", &format!("{PODS}/{path}"), "admin").await;
        assert!(answered.starts_with(&format!("HTTP/1.1 {code} ")) && !answered.contains("location"), "{answered}");
    }
}
