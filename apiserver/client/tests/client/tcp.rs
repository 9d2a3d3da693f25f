//! The transport over real sockets: reuse, failover, and what is repeated and what is not.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use crate::fake::{FakeApi, Fault};
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use k8s_openapi::api::core::v1::ConfigMap;
use keelstone_client::{
    Body, ChangingTransport, Client, Informer, InformerOptions, ListOptions, TcpOptions, TcpTransport, Transport,
    TransportError,
    constants::{HTTP2_CONNECTIONS_MAX, PROBE_INTERVAL_MS, STREAMS_PER_CONNECTION_MAX},
};
use keelstone_env::{BoxedIo, ClientTls, Env, Listener, Net, ServerTls, TlsAcceptor, TlsStream};
use keelstone_machinery::fence::FENCE_HEADER;
use serde_json::json;
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, sleep, timeout},
};

const STREAMS_OF_KUBE_APISERVER: u32 = 100;

/// A master that serves a fake API on a free port.
struct Master {
    address: String,
    connections: Arc<AtomicUsize>,
    http2: Arc<AtomicBool>,
    /// Requests are read, but never answered.
    frozen: Arc<AtomicBool>,
    /// Everything is answered with 503.
    unready: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<()>,
}

impl Master {
    async fn start(api: &FakeApi, tls: Option<Arc<dyn TlsAcceptor>>) -> Self {
        let listener = Env::os().net().bind("127.0.0.1:0").await.unwrap();
        let (connections, http2) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
        let (frozen, unready) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let address = listener.address();
        let (api, seen, flags) = (api.clone(), connections.clone(), (frozen.clone(), unready.clone(), http2.clone()));
        let task = tokio::spawn(async move {
            let mut serving = tokio::task::JoinSet::new();
            loop {
                let (io, _) = listener.accept().await.unwrap();
                seen.fetch_add(1, Ordering::Relaxed);
                let (api, flags, tls) = (api.clone(), flags.clone(), tls.clone());
                serving.spawn(async move {
                    let io = match tls {
                        None => io,
                        Some(tls) => match tls.accept(io).await {
                            Ok(session) => session.io,
                            Err(_) => return,
                        },
                    };
                    let service = service_fn(move |request| answer(api.clone(), flags.clone(), request));
                    let mut builder = auto::Builder::new(TokioExecutor::new());
                    builder.http2().max_concurrent_streams(STREAMS_OF_KUBE_APISERVER);
                    let _ = builder.serve_connection(TokioIo::new(io), service).await;
                });
            }
        });
        Self { address, connections, http2, frozen, unready, task }
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

type Flags = (Arc<AtomicBool>, Arc<AtomicBool>, Arc<AtomicBool>);

async fn answer(
    api: FakeApi,
    (frozen, unready, http2): Flags,
    request: Request<Incoming>,
) -> Result<Response<Body>, String> {
    http2.store(request.version() == http::Version::HTTP_2, Ordering::Relaxed);
    if frozen.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
    if unready.load(Ordering::Relaxed) || request.uri().path() == "/readyz" {
        let body = http_body_util::Full::new(Bytes::new()).map_err(|never| match never {}).boxed_unsync();
        let code = if unready.load(Ordering::Relaxed) { 503 } else { 200 };
        return Ok(Response::builder().status(code).body(body).unwrap());
    }
    let (parts, body) = request.into_parts();
    let body = body.collect().await.map_err(|e| e.to_string())?.to_bytes();
    api.send(Request::from_parts(parts, body)).await.map_err(|e| e.to_string())
}

fn client(masters: &[&Master], change: impl FnOnce(&mut TcpOptions)) -> Client {
    let mut options = TcpOptions::new(masters.iter().map(|m| m.address.clone()).collect());
    options.read_attempt_timeout = Duration::from_millis(300);
    change(&mut options);
    Client::tcp(&Env::os(), options).unwrap()
}

fn config(name: &str) -> ConfigMap {
    serde_json::from_value(json!({"metadata": {"name": name, "namespace": "n"}})).unwrap()
}

#[tokio::test]
async fn connections_are_reused_with_both_protocols() {
    for http2 in [false, true] {
        let api = FakeApi::new();
        let master = Master::start(&api, None).await;
        let client = client(&[&master], |o| o.http2_plain = http2);
        for i in 0..5 {
            client.resource().create(&config(&format!("c{i}"))).await.unwrap();
        }
        let all = client.resource::<ConfigMap>().list(&ListOptions::default()).await.unwrap();
        assert_eq!(all.items.len(), 5);
        assert_eq!(master.connections(), 1);
        let maps = client.namespaced::<ConfigMap>("n");
        let both = futures::future::join_all((0..8).map(|_| maps.get("c1"))).await;
        assert!(both.iter().all(Result::is_ok));
        assert_eq!(master.connections() == 1, http2);
        assert_eq!(master.http2.load(Ordering::Relaxed), http2);
    }
}

#[tokio::test]
async fn watches_that_fill_a_connection_hold_no_request_up() {
    let master = Master::start(&FakeApi::new(), None).await;
    let options = TcpOptions { http2_plain: true, ..TcpOptions::new(vec![master.address.clone()]) };
    let transport = TcpTransport::new(&Env::os(), options).unwrap();
    let watch = || async {
        let request = Request::get("/api/v1/configmaps?watch=true").body(Bytes::new()).unwrap();
        timeout(Duration::from_secs(20), transport.send(request)).await.expect("no request waits for a watch")
    };
    let mut open = Vec::new();
    for watches in 1..=HTTP2_CONNECTIONS_MAX * STREAMS_PER_CONNECTION_MAX {
        open.push(watch().await.unwrap());
        assert_eq!(master.connections(), watches.div_ceil(STREAMS_PER_CONNECTION_MAX));
    }
    assert!(watch().await.unwrap_err().to_string().contains("too many requests are open"));
    open.pop();
    assert!(watch().await.is_ok());
    assert_eq!(master.connections(), HTTP2_CONNECTIONS_MAX);
}

#[tokio::test]
async fn a_client_with_longer_timeouts_leaves_an_unready_master_later() {
    let api = FakeApi::new();
    let (one, two) = (Master::start(&api, None).await, Master::start(&api, None).await);
    let options = TcpOptions::new(vec![one.address.clone(), two.address.clone()]);
    let [prompt, slow] =
        [1, 2].map(|factor| TcpTransport::with_timeout_factor(&Env::os(), options.clone(), factor).unwrap());
    let begin = Instant::now();
    for transport in [&prompt, &slow] {
        transport.send(Request::get("/readyz").body(Bytes::new()).unwrap()).await.unwrap();
    }
    one.unready.store(true, Ordering::Relaxed);
    // Two probes have to fail.
    for (transport, intervals) in [(prompt, 2), (slow, 4)] {
        while transport.current_address() == one.address {
            assert!(begin.elapsed() < Duration::from_secs(60));
            sleep(Duration::from_millis(50)).await;
        }
        assert!(begin.elapsed() >= Duration::from_millis(intervals * PROBE_INTERVAL_MS));
    }
}

#[tokio::test]
async fn a_dead_master_is_left_also_by_writes_that_were_not_sent() {
    let api = FakeApi::new();
    let (one, two) = (Master::start(&api, None).await, Master::start(&api, None).await);
    let client = client(&[&one, &two], |_| {});
    client.resource().create(&config("a")).await.unwrap();
    assert_eq!((one.connections(), two.connections()), (1, 0));
    one.task.abort();
    sleep(Duration::from_millis(50)).await;
    client.resource().create(&config("b")).await.unwrap();
    client.namespaced::<ConfigMap>("n").get("b").await.unwrap();
    assert_eq!(two.connections(), 1);
}

#[tokio::test]
async fn a_broken_write_is_not_repeated_but_a_read_is() {
    let api = FakeApi::new();
    let (one, two) = (Master::start(&api, None).await, Master::start(&api, None).await);
    let client = client(&[&one, &two], |_| {});
    // The fake breaks the connection after it has acted.
    api.fail_next(Method::POST, Fault::LoseAnswer);
    let error = client.resource().create(&config("a")).await.unwrap_err();
    assert!(error.is_outcome_unknown(), "{error:?}");
    assert_eq!(api.writes().len(), 1);
    api.fail_next(Method::GET, Fault::LoseAnswer);
    client.namespaced::<ConfigMap>("n").get("a").await.unwrap();
}

#[tokio::test]
async fn frozen_and_unready_masters_are_left_by_reads() {
    let api = FakeApi::new();
    let (one, two) = (Master::start(&api, None).await, Master::start(&api, None).await);
    let client = client(&[&one, &two], |_| {});
    client.resource().create(&config("a")).await.unwrap();
    one.frozen.store(true, Ordering::Relaxed);
    let began = Instant::now();
    client.namespaced::<ConfigMap>("n").get("a").await.unwrap();
    assert!(began.elapsed() < Duration::from_secs(3));
    one.frozen.store(false, Ordering::Relaxed);
    two.unready.store(true, Ordering::Relaxed);
    client.namespaced::<ConfigMap>("n").get("a").await.unwrap();
    one.unready.store(true, Ordering::Relaxed);
    assert_eq!(client.namespaced::<ConfigMap>("n").get("a").await.unwrap_err().code(), 503);
}

#[tokio::test]
async fn a_watch_leaves_a_master_that_is_no_longer_ready() {
    tokio::join!(watch_leaves_unready_master(false), watch_leaves_unready_master(true));
}

async fn watch_leaves_unready_master(http2: bool) {
    let (old, new) = (FakeApi::new(), FakeApi::new());
    let (one, two) = (Master::start(&old, None).await, Master::start(&new, None).await);
    let client = client(&[&one, &two], |o| o.http2_plain = http2);
    let informer = Informer::spawn(client.resource::<ConfigMap>(), InformerOptions::default());
    informer.wait_synced().await;
    sleep(Duration::from_millis(100)).await;
    // From now on the first master's watch is silent, and its probe says why.
    one.unready.store(true, Ordering::Relaxed);
    new.put("configmaps", json!({"metadata": {"name": "a", "namespace": "n"}}));
    informer.store().wait_for("101", Duration::from_secs(15)).await.unwrap();
    assert_eq!(informer.store().keys(), ["n/a"]);
}

#[tokio::test]
async fn a_watch_returns_to_the_preferred_master_once_that_is_ready() {
    let (own, other) = (FakeApi::new(), FakeApi::new());
    let (one, two) = (Master::start(&own, None).await, Master::start(&other, None).await);
    one.unready.store(true, Ordering::Relaxed);
    let options = TcpOptions { http2_plain: true, ..TcpOptions::new(vec![one.address.clone(), two.address.clone()]) };
    let client = Client::new(Env::os(), TcpTransport::new(&Env::os(), options).unwrap().preferring_first());
    let informer = Informer::spawn(client.resource::<ConfigMap>(), InformerOptions::default());
    informer.wait_synced().await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(two.connections(), 1, "the other master is kept meanwhile");
    one.unready.store(false, Ordering::Relaxed);
    own.put("configmaps", json!({"metadata": {"name": "a", "namespace": "n"}}));
    informer.store().wait_for("101", Duration::from_secs(15)).await.unwrap();
    assert_eq!(informer.store().keys(), ["n/a"]);
}

/// What a scripted master does with a request.
#[derive(Clone, Copy, Debug)]
enum Reply {
    Status(u16),
    /// 200 with the header of a master that knows fences.
    Fenced,
    /// GOAWAY that names no stream as taken, although the request has come.
    GoAway,
    /// GOAWAY that names the request's stream as taken, and then the connection's end.
    GoAwayAfterIt,
    Reset(h2::Reason),
    /// The head of an answer, and then the connection's end.
    BrokenBody,
}

/// An HTTP/2 master that gives the first request of each connection the next of `replies`; returns its address.
async fn scripted(replies: Vec<Reply>) -> String {
    /// Empty SETTINGS, and GOAWAY with the last stream 0 and no error.
    const GO_AWAY: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    const MOMENT: Duration = Duration::from_millis(30);
    let listener = Env::os().net().bind("127.0.0.1:0").await.unwrap();
    let address = listener.address();
    tokio::spawn(async move {
        for reply in replies {
            let (mut io, _) = listener.accept().await.unwrap();
            if let Reply::GoAway = reply {
                sleep(MOMENT).await;
                io.write_all(GO_AWAY).await.unwrap();
                tokio::spawn(async move { tokio::io::copy(&mut io, &mut tokio::io::sink()).await });
                continue;
            }
            let mut connection = h2::server::handshake(io).await.unwrap();
            let (_request, mut respond) = connection.accept().await.unwrap().unwrap();
            let head = Response::builder();
            let _body = match reply {
                Reply::Status(code) => respond.send_response(head.status(code).body(()).unwrap(), true).ok(),
                Reply::Fenced => respond.send_response(head.header(FENCE_HEADER, "1").body(()).unwrap(), true).ok(),
                Reply::BrokenBody => respond.send_response(head.body(()).unwrap(), false).ok(),
                Reply::Reset(reason) => {
                    respond.send_reset(reason);
                    None
                }
                Reply::GoAway | Reply::GoAwayAfterIt => {
                    connection.graceful_shutdown();
                    None
                }
            };
            // Sends all that.
            let _ = timeout(MOMENT, connection.accept()).await;
            drop(connection);
        }
    });
    address
}

async fn transport_to(masters: Vec<Vec<Reply>>) -> TcpTransport {
    let addresses = futures::future::join_all(masters.into_iter().map(scripted)).await;
    TcpTransport::new(&Env::os(), TcpOptions { http2_plain: true, ..TcpOptions::new(addresses) }).unwrap()
}

fn write() -> http::request::Builder {
    Request::post("/api/v1/namespaces/n/configmaps")
}

#[tokio::test]
async fn only_a_write_that_was_turned_down_is_sent_again() {
    for (reply, is_sent_again) in [
        (Reply::GoAway, true),
        (Reply::Reset(h2::Reason::REFUSED_STREAM), true),
        (Reply::GoAwayAfterIt, false),
        (Reply::Reset(h2::Reason::INTERNAL_ERROR), false),
    ] {
        let transport = transport_to(vec![vec![reply], vec![Reply::Status(201)]]).await;
        match transport.send(write().body(Bytes::new()).unwrap()).await {
            Ok(response) => assert!(is_sent_again && response.status() == 201, "{reply:?}"),
            Err(error) => {
                assert!(!is_sent_again && matches!(error, TransportError::Unanswered(_)), "{reply:?}: {error}")
            }
        }
    }
}

#[tokio::test]
async fn all_requests_that_wait_for_one_connection_learn_why_it_failed() {
    // It reserves the port without listening.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let closed = socket.local_addr().unwrap().to_string();
    let transport = TcpTransport::new(&Env::os(), TcpOptions::new(vec![closed])).unwrap();
    for sent in futures::future::join_all((0..3).map(|_| transport.send(write().body(Bytes::new()).unwrap()))).await {
        let error = sent.map(drop).unwrap_err().to_string();
        assert!(error.contains("refused"), "{error}");
    }
}

#[tokio::test]
async fn a_fenced_write_passes_a_master_of_a_release_without_fences() {
    let fenced = || write().header(FENCE_HEADER, "1").body(Bytes::new()).unwrap();
    let transport = transport_to(vec![vec![Reply::Status(421)], vec![Reply::Fenced]]).await;
    assert_eq!(transport.send(fenced()).await.unwrap().status(), 200);
    let transport = transport_to(vec![vec![Reply::Status(421)]]).await;
    assert!(matches!(transport.send(fenced()).await, Err(TransportError::NotSent(_))));
}

#[tokio::test]
async fn a_master_whose_connection_breaks_under_a_watch_is_not_dialled_first() {
    let transport = transport_to(vec![vec![Reply::BrokenBody, Reply::Status(500)], vec![Reply::Status(200)]]).await;
    let watch = || transport.send(Request::get("/api/v1/configmaps?watch=true").body(Bytes::new()).unwrap());
    watch().await.unwrap().into_body().collect().await.unwrap_err();
    assert_eq!(watch().await.unwrap().status(), 200);
}

#[tokio::test]
async fn tls_negotiates_http2_and_checks_the_server() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["127.0.0.1".into()]).unwrap().self_signed(&key).unwrap();
    let tls = ServerTls {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
        alpn: vec!["h2".into(), "http/1.1".into()],
        ..ServerTls::default()
    };
    let api = FakeApi::new();
    let master = Master::start(&api, Some(Env::os().tls().server(&tls).unwrap())).await;
    let trusting = ClientTls { ca: certificate.pem(), ..ClientTls::default() };
    let client = client(&[&master], |o| *o = o.clone().tls(trusting).token("secret"));
    client.resource().create(&config("a")).await.unwrap();
    assert!(master.http2.load(Ordering::Relaxed));

    let other = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let stranger = rcgen::CertificateParams::new(vec!["127.0.0.1".into()]).unwrap().self_signed(&other).unwrap();
    let wary = self::client(&[&master], |o| {
        *o = o.clone().tls(ClientTls { ca: stranger.pem(), ..ClientTls::default() });
    });
    let refused = timeout(Duration::from_secs(5), wary.resource().create(&config("b"))).await.unwrap().unwrap_err();
    assert!(!refused.is_outcome_unknown(), "{refused:?}");
    assert!(api.get("configmaps", "n", "b").is_none());
}

#[tokio::test]
async fn a_changed_list_of_masters_is_followed_and_a_listed_master_is_kept() {
    let api = FakeApi::new();
    let (first, second) = (Master::start(&api, None).await, Master::start(&api, None).await);
    let (list, listed) = tokio::sync::watch::channel(vec![first.address.clone()]);
    let transport = ChangingTransport::new(&Env::os(), TcpOptions::new(Vec::new()), 1, listed).unwrap();
    let client = Client::new(Env::os(), transport);
    for (name, masters, reaches_second) in
        [("a", vec![&second, &first], false), ("b", vec![], false), ("c", vec![&second], true)]
    {
        list.send_replace(masters.iter().map(|master| master.address.clone()).collect());
        tokio::task::yield_now().await;
        client.resource().create(&config(name)).await.unwrap();
        assert_eq!(second.connections() > 0, reaches_second, "{name}");
    }
    drop(client);
    timeout(Duration::from_secs(20), list.closed()).await.expect("the task ends with its transport");
}

/// The time of a TCP connection over a distant link. Its handshake takes three times as long.
const ROUND_TRIP: Duration = Duration::from_millis(200);

struct Distant<T>(T);

#[async_trait::async_trait]
impl Net for Distant<Env> {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        sleep(ROUND_TRIP).await;
        self.0.net().connect(host, port).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.0.net().bind(address).await
    }
}

#[async_trait::async_trait]
impl TlsAcceptor for Distant<Arc<dyn TlsAcceptor>> {
    async fn accept(&self, io: BoxedIo) -> io::Result<TlsStream> {
        sleep(3 * ROUND_TRIP).await;
        self.0.accept(io).await
    }
}

#[tokio::test]
async fn a_distant_master_gets_time_for_its_handshake() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["127.0.0.1".into()]).unwrap().self_signed(&key).unwrap().pem();
    let tls = ServerTls { certificate: certificate.clone(), key: key.serialize_pem(), ..ServerTls::default() };
    let master = Master::start(&FakeApi::new(), Some(Arc::new(Distant(Env::os().tls().server(&tls).unwrap())))).await;
    let options = TcpOptions { connect_timeout: 3 * ROUND_TRIP, ..TcpOptions::new(vec![master.address.clone()]) };
    let options = options.tls(ClientTls { ca: certificate, ..ClientTls::default() });
    let client = Client::tcp(&Env::os().with_net(Arc::new(Distant(Env::os()))), options).unwrap();
    client.resource().create(&config("a")).await.unwrap();
}
