use std::{convert::Infallible, future::Future, net::SocketAddr, time::Duration};

use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use keelstone_env::{BoxedIo, ClientTls, Env};
use keelstone_ingress::{IngressConfig, run};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    task::JoinHandle,
    time::timeout,
};

use crate::fake::FakeApi;

const LONGEST: Duration = Duration::from_secs(20);
const SLICE: &str = "keelstone-ingress-w1";

/// A proxy at work, with the API that it follows.
pub struct Bed {
    pub api: FakeApi,
    pub http: SocketAddr,
    https: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

pub async fn eventually<F: Future<Output = bool>>(what: &str, is_so: impl Fn() -> F) {
    let held = keelstone_env::eventually(LONGEST, Duration::from_millis(20), is_so).await;
    assert!(held, "not in time: {what}");
}

impl Bed {
    pub async fn start() -> Self {
        let api = FakeApi::new();
        api.put("nodes", json!({"metadata": {"name": "w1"}}));
        let free = || "127.0.0.1:0".to_owned();
        let config = IngressConfig {
            node_name: "w1".into(),
            address: "127.0.0.1".parse().unwrap(),
            http: free(),
            https: free(),
            status: None,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let client = api.client();
        let task = tokio::spawn(async move {
            run(client, config, async { drop(stopped.await) }).await.unwrap();
        });
        eventually("the proxy says where it is", || async {
            api.get("endpointslices", "kube-system", SLICE).is_some()
        })
        .await;
        let slice = api.get("endpointslices", "kube-system", SLICE).unwrap();
        let at = |port: usize| {
            let number = slice["ports"][port]["port"].as_u64().unwrap();
            SocketAddr::from(([127, 0, 0, 1], u16::try_from(number).unwrap()))
        };
        Self { http: at(0), https: at(1), api, stop: Some(stop), task }
    }

    /// Whether new connections are sent here.
    pub fn is_ready(&self) -> Option<bool> {
        let slice = self.api.get("endpointslices", "kube-system", SLICE)?;
        slice["endpoints"][0]["conditions"]["ready"].as_bool()
    }

    pub fn ask_to_stop(&mut self) {
        self.stop.take().unwrap().send(()).unwrap();
    }

    pub async fn ended(self) {
        timeout(LONGEST, self.task).await.unwrap().unwrap();
    }

    /// A Service with these pods, each at a port of its own.
    pub fn service(&self, name: &str, pods: &[SocketAddr]) {
        let metadata =
            |name: &str| json!({"namespace": "n", "name": name, "labels": {"kubernetes.io/service-name": name}});
        self.api.put(
            "services",
            json!({"metadata": metadata(name), "spec": {"clusterIP": "10.96.0.9", "ports": [{"port": 80}]}}),
        );
        for (index, pod) in pods.iter().enumerate() {
            let mut metadata = metadata(name);
            metadata["name"] = format!("{name}-{index}").into();
            self.api.put("endpointslices", json!({
                "metadata": metadata, "addressType": "IPv4", "ports": [{"name": "", "port": pod.port(), "protocol": "TCP"}],
                "endpoints": [{"addresses": [pod.ip().to_string()], "conditions": {"ready": true}}]}));
        }
    }

    /// An Ingress that sends all requests for a host to a Service.
    pub fn ingress(&self, host: &str, service: &str, more: Value) {
        let backend = json!({"service": {"name": service, "port": {"number": 80}}});
        let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
        let mut spec = json!({"ingressClassName": "keelstone", "rules": [{"host": host, "http": {"paths": paths}}]});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        self.api.put("ingresses", json!({"metadata": {"namespace": "n", "name": host}, "spec": spec}));
    }

    pub async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.http).await.unwrap()
    }

    /// Connects by TLS to a host whose certificate must be signed by `ca`.
    pub async fn connect_tls(&self, host: &str, ca: &str) -> std::io::Result<BoxedIo> {
        let tls = Env::os().tls().client(&ClientTls { ca: ca.to_owned(), ..ClientTls::default() })?;
        let io = Box::new(TcpStream::connect(self.https).await?);
        Ok(tls.connect(io, host).await?.io)
    }

    /// Code and body of the answer to a GET on a new connection.
    pub async fn get(&self, host: &str, path: &str) -> (u16, String) {
        let answer = ask(&mut self.connect().await, host, path).await;
        (answer.code, answer.body)
    }
}

#[derive(Debug)]
pub struct Answer {
    pub code: u16,
    pub head: String,
    pub body: String,
}

/// Sends a GET and reads the answer, whose length must be told.
pub async fn ask(io: &mut (impl AsyncReadExt + AsyncWriteExt + Unpin), host: &str, path: &str) -> Answer {
    io.write_all(format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n").as_bytes()).await.unwrap();
    read(io).await
}

pub async fn read(io: &mut (impl AsyncReadExt + Unpin)) -> Answer {
    let mut text = Vec::new();
    let reading = async {
        loop {
            let shown = String::from_utf8_lossy(&text).to_lowercase();
            if let Some((head, body)) = shown.split_once("\r\n\r\n") {
                let length = head
                    .split_once("content-length: ")
                    .map_or(0, |(_, rest)| rest.lines().next().unwrap().trim().parse::<usize>().unwrap());
                if body.len() >= length {
                    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
                    return Answer { code, head: head.to_owned(), body: body.trim().to_owned() };
                }
            }
            let mut piece = [0; 4096];
            let count = io.read(&mut piece).await.unwrap();
            assert!(count > 0, "the connection ended after {shown:?}");
            text.extend(&piece[..count]);
        }
    };
    timeout(LONGEST, reading).await.expect("no answer in time")
}

/// A pod: it says its name and the client that asked; it gives bodies back as they come, also after a change of
/// protocol.
pub async fn pod(name: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service_fn(move |request| async move { Ok::<_, Infallible>(answer(name, request).await) });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service).with_upgrades());
        }
    });
    address
}

async fn answer(name: &str, mut request: Request<Incoming>) -> Response<BoxBody<bytes::Bytes, hyper::Error>> {
    let text = |text: String| Full::from(text).map_err(|never: Infallible| match never {}).boxed();
    if request.headers().contains_key(header::UPGRADE) {
        let upgrade = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            let (mut from, mut to) = tokio::io::split(TokioIo::new(upgrade.await.unwrap()));
            tokio::io::copy(&mut from, &mut to).await
        });
        let mut response = Response::new(text(String::new()));
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        response.headers_mut().insert(header::CONNECTION, "upgrade".parse().unwrap());
        response.headers_mut().insert(header::UPGRADE, "echo".parse().unwrap());
        return response;
    }
    match request.uri().path() {
        "/echo" => Response::new(request.into_body().boxed()),
        "/slow" => {
            tokio::time::sleep(Duration::from_millis(2_500)).await;
            Response::new(text(name.to_owned()))
        }
        path => {
            let of = |header: &str| request.headers().get(header).map_or("-", |value| value.to_str().unwrap());
            Response::new(text(format!("{name} {path} {} {}", of("x-forwarded-for"), of("x-forwarded-proto"))))
        }
    }
}
