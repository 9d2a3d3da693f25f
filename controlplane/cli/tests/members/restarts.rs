//! Masters that are stopped and started in turn, under clients that repeat no request.

use std::{
    error::Error,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use http::{Request, header};
use http_body_util::{BodyExt, Full};
use hyper::{
    body::Bytes,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelstone_client::{TcpOptions, TcpTransport, Transport};
use keelstone_env::{BoxedIo, ClientTls, Env, TlsConnector};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::{
    common::eventually,
    masters::{CONFIG_MAPS, Cluster, start},
};

/// A master that drains waits for the next request of each HTTP/1.1 client, so these come sooner than it gives up.
const PAUSE: Duration = Duration::from_millis(20);

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

enum Writer {
    /// Keeps its connection to the balancer until an answer says `Connection: close`.
    Http1(Dialer, Option<http1::SendRequest<Full<Bytes>>>),
    /// As client-go: only a request that was not sent, or that GOAWAY has turned down, goes to a new connection.
    Http2(Dialer, Option<http2::SendRequest<Full<Bytes>>>),
    Own(TcpTransport),
}

struct Dialer(Arc<dyn TlsConnector>, u16);

impl Dialer {
    async fn dial(&self) -> Outcome<TokioIo<BoxedIo>> {
        let io = Env::os().net().connect("127.0.0.1", self.1).await?;
        Ok(TokioIo::new(self.0.connect(io, "127.0.0.1").await?.io))
    }
}

impl Writer {
    /// The status code and the body of the answer.
    async fn send(&mut self, request: Request<Bytes>) -> Outcome<(u16, Bytes)> {
        let response = match self {
            Self::Http1(dialer, kept) => {
                let mut sender = match kept.take() {
                    Some(sender) => sender,
                    None => {
                        let (sender, connection) = http1::handshake(dialer.dial().await?).await?;
                        tokio::spawn(connection);
                        sender
                    }
                };
                sender.ready().await?;
                let response = sender.send_request(request.map(Full::new)).await?;
                *kept = response.headers().get(header::CONNECTION).is_none().then_some(sender);
                response
            }
            Self::Http2(dialer, kept) => loop {
                let mut sender = match kept.take() {
                    Some(sender) => sender,
                    None => {
                        let (sender, connection) = http2::handshake(TokioExecutor::new(), dialer.dial().await?).await?;
                        tokio::spawn(connection);
                        sender
                    }
                };
                let mut request = request.clone().map(Full::new);
                *request.uri_mut() = format!("https://127.0.0.1{}", request.uri()).parse()?;
                match sender.try_send_request(request).await {
                    Ok(response) => {
                        *kept = Some(sender);
                        break response;
                    }
                    Err(error) if error.message().is_some() || is_turned_down(error.error()) => {}
                    Err(error) => return Err(error.into_error().into()),
                }
            },
            Self::Own(transport) => {
                let response = transport.send(request).await?;
                return Ok((response.status().as_u16(), response.into_body().collect().await?.to_bytes()));
            }
        };
        Ok((response.status().as_u16(), response.into_body().collect().await?.to_bytes()))
    }

    /// Creates an object and updates it, again and again. Returns how long each request took.
    async fn run(mut self, name: &str, done: Arc<AtomicBool>) -> Outcome<Vec<Duration>> {
        let mut durations = Vec::new();
        while !done.load(Ordering::Relaxed) {
            let name = format!("{name}-{}", durations.len());
            let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
            for (request, expected) in
                [(Request::post(CONFIG_MAPS), 201), (Request::put(format!("{CONFIG_MAPS}/{name}")), 200)]
            {
                let request =
                    request.header(header::HOST, "127.0.0.1").header(header::CONTENT_TYPE, "application/json");
                let began = Instant::now();
                let (code, answer) = self.send(request.body(object.to_string().into())?).await?;
                durations.push(began.elapsed());
                object = serde_json::from_slice(&answer)?;
                if code != expected {
                    return Err(format!("{code}: {object}").into());
                }
                object["data"] = json!({"is": "updated"});
                tokio::time::sleep(PAUSE).await;
            }
        }
        Ok(durations)
    }
}

fn is_turned_down(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| cause.is_go_away() && cause.is_remote())
}

fn writers(cluster: &Cluster) -> [(&'static str, Writer); 4] {
    let read = |name: &str| fs::read_to_string(cluster.path(name)).unwrap();
    let tls = |alpn: &str| ClientTls {
        ca: read("pki/ca.crt"),
        identity: Some((read("pki/admin.crt"), read("pki/admin.key"))),
        alpn: vec![alpn.into()],
    };
    let spec: Value = serde_json::from_str(&read("cluster.json")).unwrap();
    let balancer = u16::try_from(spec["balancer_port"].as_u64().unwrap()).unwrap();
    let dialer = |alpn| Dialer(Env::os().tls().client(&tls(alpn)).unwrap(), balancer);
    let own = |ports: &[u16]| {
        let addresses = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        Writer::Own(TcpTransport::new(&Env::os(), TcpOptions::new(addresses).tls(tls("h2"))).unwrap())
    };
    [
        ("http1", Writer::Http1(dialer("http/1.1"), None)),
        ("http2", Writer::Http2(dialer("h2"), None)),
        ("own-by-balancer", own(&[balancer])),
        ("own-by-list", own(&[0, 1, 2].map(|master| cluster.port(master, "api_port")))),
    ]
}

/// Durations are shown and not judged: beside other tests they say little.
#[test]
fn a_rolling_restart_fails_no_request() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let (runtime, done) = (Runtime::new().unwrap(), Arc::new(AtomicBool::new(false)));
    let writers = writers(&cluster).map(|(name, writer)| (name, runtime.spawn(writer.run(name, done.clone()))));
    for (master, name) in ["m1", "m2", "m3"].into_iter().enumerate() {
        let pid = cluster.pid(name);
        let began = Instant::now();
        kill(Pid::from_raw(pid), Signal::SIGTERM).unwrap();
        eventually("the master has ended", || has_ended(pid));
        println!("{name} has stopped in {:?}", began.elapsed());
        start(&cluster.path(""));
        assert!(cluster.creates(master, name));
    }
    done.store(true, Ordering::Relaxed);
    for (name, writer) in writers {
        let mut durations = runtime.block_on(writer).unwrap().unwrap_or_else(|error| panic!("{name}: {error:?}"));
        durations.sort_by(|one, other| other.cmp(one));
        assert!(durations.len() > 6, "{name} has hardly written");
        println!("{name}: {} requests, the slowest took {:?}", durations.len(), &durations[..3]);
    }
}

/// True once nothing is left of a process but, at most, its entry for a parent that has not asked for it.
fn has_ended(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status"));
    status.map_or(true, |status| status.contains("State:\tZ") && status.contains("Threads:\t1\n"))
}
