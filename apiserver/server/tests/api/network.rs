//! Over the network: TLS, HTTP/1.1 and HTTP/2, certificates and tokens, logs fetched from a node's agent.

use std::{sync::Arc, time::Duration};

use crate::support::{TOKEN_KEY, pki::Pki};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelstone_access::authn::{Audience, Claims, KubernetesClaims, TokenKeys};
use keelstone_apiserver::{ApiServer, ApiServerConfig, RunningApiServer};
use keelstone_env::{ClientTls, Env};
use keelstone_storage::testing::MemoryKv;
use rcgen::DnType;
use serde_json::json;
use sha2::{Digest, Sha256};

const READY_POLL: Duration = Duration::from_millis(20);

async fn start(env: &Env, pki: &Pki) -> RunningApiServer {
    start_with(env, pki, |_| {}).await
}

async fn start_with(env: &Env, pki: &Pki, change: impl FnOnce(&mut ApiServerConfig)) -> RunningApiServer {
    let mut config = ApiServerConfig::new("m1", TOKEN_KEY);
    config.listen = Some("127.0.0.1:0".into());
    config.tls = Some(pki.server(false));
    config.static_tokens = "secret,alice,1,\"dev\"\n".into();
    config.node_client = Some(pki.client(Some(("kube-apiserver", "system:masters")), "http/1.1"));
    change(&mut config);
    let running = ApiServer::start(env.clone(), config, MemoryKv::new()).await.unwrap();
    while !running.is_ready().await {
        tokio::time::sleep(READY_POLL).await;
    }
    running
}

/// Sends one request over a connection of its own.
async fn send(env: &Env, address: &str, tls: &ClientTls, request: Request<Full<Bytes>>) -> Response<Incoming> {
    let (host, port) = address.rsplit_once(':').unwrap();
    let io = env.net().connect(host, port.parse().unwrap()).await.unwrap();
    let stream = env.tls().client(tls).unwrap().connect(io, host).await.unwrap();
    if stream.alpn.as_deref() == Some("h2") {
        let io = TokioIo::new(stream.io);
        let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
        env.spawn(connection);
        return sender.send_request(request).await.unwrap();
    }
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream.io)).await.unwrap();
    env.spawn(connection);
    sender.send_request(request).await.unwrap()
}

async fn text(response: Response<Incoming>) -> (u16, String) {
    let code = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (code, String::from_utf8_lossy(&body).into_owned())
}

fn get(address: &str, path: &str) -> http::request::Builder {
    Request::get(format!("https://{address}{path}")).header("host", address)
}

#[tokio::test]
async fn callers_are_who_they_prove_to_be() {
    let (env, pki) = (Env::os(), Pki::new());
    let running = start(&env, &pki).await;
    let address = running.address().unwrap().to_owned();
    let pods = "/api/v1/namespaces/default/pods";
    for alpn in ["h2", "http/1.1"] {
        let admin = pki.client(Some(("root", "system:masters")), alpn);
        let nobody = pki.client(None, alpn);
        let request = || get(&address, pods);
        let (code, _) = text(send(&env, &address, &admin, request().body(Full::default()).unwrap()).await).await;
        assert_eq!(code, 200, "{alpn}");
        let bearer = request().header("authorization", "Bearer secret").body(Full::default()).unwrap();
        let (code, status) = text(send(&env, &address, &nobody, bearer).await).await;
        assert_eq!(code, 403);
        assert!(status.contains("User \\\"alice\\\" cannot list"), "{status}");
        let wrong = request().header("authorization", "Bearer wrong").body(Full::default()).unwrap();
        let (code, status) = text(send(&env, &address, &nobody, wrong).await).await;
        assert_eq!(code, 401);
        assert!(status.contains("\"reason\":\"Unauthorized\""), "{status}");
        let (code, status) = text(send(&env, &address, &nobody, request().body(Full::default()).unwrap()).await).await;
        assert_eq!(code, 403);
        assert!(status.contains("system:anonymous"), "{status}");
        let healthy = get(&address, "/healthz").body(Full::default()).unwrap();
        assert_eq!(text(send(&env, &address, &nobody, healthy).await).await, (200, "ok".into()));
    }
    running.shutdown().await;
}

#[tokio::test]
async fn a_certificate_of_another_authority_names_nobody_and_a_token_may_stand_in() {
    let (env, pki) = (Env::os(), Pki::new());
    let running = start(&env, &pki).await;
    let address = running.address().unwrap().to_owned();
    let stranger = |alpn| ClientTls { ca: pki.ca.clone(), ..Pki::new().client(Some(("root", "system:masters")), alpn) };
    for tls in ["h2", "http/1.1"].map(stranger) {
        let bearer = get(&address, "/api/v1/pods").header("authorization", "Bearer secret");
        let (code, status) = text(send(&env, &address, &tls, bearer.body(Full::default()).unwrap()).await).await;
        assert!(code == 403 && status.contains("User \\\"alice\\\" cannot list"), "{status}");
        // Not even what anonymous users may read.
        let bare = get(&address, "/healthz").body(Full::default()).unwrap();
        assert_eq!(send(&env, &address, &tls, bare).await.status(), 401);
    }
    // The server ends the connection, so that the client's next try has its certificate verified again.
    let io = env.net().connect("127.0.0.1", address.rsplit_once(':').unwrap().1.parse().unwrap()).await.unwrap();
    let io = env.tls().client(&stranger("h2")).unwrap().connect(io, "127.0.0.1").await.unwrap().io;
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(io));
    let (mut sender, connection) = handshake.await.unwrap();
    let connection = env.spawn(connection);
    let refused = sender.send_request(get(&address, "/api").body(Full::<Bytes>::default()).unwrap()).await.unwrap();
    assert_eq!(text(refused).await.0, 401);
    assert!(tokio::time::timeout(Duration::from_secs(20), connection).await.is_ok());
    running.shutdown().await;
}

#[tokio::test]
async fn a_certificate_gives_its_user_a_uid_and_a_credential_id() {
    let (env, pki) = (Env::os(), Pki::new());
    let running = start(&env, &pki).await;
    let address = running.address().unwrap().to_owned();
    let (name, uid) = (DnType::CommonName, DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]));
    for (subject, token, expected) in [
        ([(name.clone(), "ann"), (uid.clone(), "7")], "", json!([201, "ann", "7"])),
        ([(name.clone(), "ann"), (DnType::OrganizationName, "dev")], "secret", json!([201, "ann", null])),
        ([(name.clone(), "ann"), (uid.clone(), "")], "", json!([401, null, null])),
        ([(name.clone(), "ann"), (uid.clone(), "")], "secret", json!([201, "alice", "1"])),
        ([(name.clone(), ""), (uid.clone(), "7")], "secret", json!([201, "alice", "1"])),
    ] {
        let identity = pki.sign_subject(&subject);
        let der = STANDARD.decode(identity.0.lines().filter(|line| !line.starts_with('-')).collect::<String>());
        let digest: String = Sha256::digest(der.unwrap()).iter().map(|byte| format!("{byte:02x}")).collect();
        let tls = ClientTls { identity: Some(identity), ..pki.client(None, "h2") };
        let review = get(&address, "/apis/authentication.k8s.io/v1/selfsubjectreviews").method("POST");
        let review = if token.is_empty() { review } else { review.header("authorization", format!("Bearer {token}")) };
        let (code, answer) = text(send(&env, &address, &tls, review.body("{}".into()).unwrap()).await).await;
        let user = &serde_json::from_str::<serde_json::Value>(&answer).unwrap()["status"]["userInfo"];
        assert_eq!(json!([code, user["username"], user["uid"]]), expected, "{subject:?}");
        let credential = (user["username"] == "ann").then(|| [format!("X509SHA256={digest}")]);
        assert_eq!(user["extra"]["authentication.kubernetes.io/credential-id"], json!(credential));
    }
    running.shutdown().await;
}

#[tokio::test]
async fn a_watch_streams_and_ends_with_the_server() {
    let (env, pki) = (Env::os(), Pki::new());
    let running = start(&env, &pki).await;
    let address = running.address().unwrap().to_owned();
    let admin = pki.client(Some(("root", "system:masters")), "h2");
    let watch = get(&address, "/api/v1/namespaces?watch=1").body(Full::default()).unwrap();
    let mut watch = send(&env, &address, &admin, watch).await.into_body();
    let first = watch.frame().await.unwrap().unwrap().into_data().unwrap();
    assert!(first.starts_with(b"{\"type\":\"ADDED\""));
    running.shutdown().await;
    // The rest of the stream ends.
    while let Some(Ok(_)) = watch.frame().await {}
}

#[tokio::test]
async fn a_server_that_drains_answers_and_says_that_it_stops() {
    let (env, pki) = (Env::os(), Pki::new());
    let running = start(&env, &pki).await;
    let address = running.address().unwrap().to_owned();
    let tls = pki.client(None, "http/1.1");
    let request = |path| get(&address, path).body(Full::<Bytes>::default()).unwrap();
    assert!(!send(&env, &address, &tls, request("/readyz")).await.headers().contains_key("connection"));
    running.drain().await;
    let (code, checks) = text(send(&env, &address, &tls, request("/readyz")).await).await;
    assert!(code == 500 && checks.contains("[-]shutdown failed"), "{checks}");

    // A connection that came in time, with a request that comes after the listener has closed.
    let port = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let io = env.net().connect("127.0.0.1", port).await.unwrap();
    let io = env.tls().client(&tls).unwrap().connect(io, "127.0.0.1").await.unwrap().io;
    let last = async {
        while env.net().connect("127.0.0.1", port).await.is_ok() {
            tokio::time::sleep(READY_POLL).await;
        }
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(io)).await.unwrap();
        env.spawn(connection);
        sender.send_request(request("/livez")).await.unwrap()
    };
    let ((), last) = tokio::join!(running.shutdown(), last);
    assert_eq!((last.status().as_u16(), last.headers()["connection"].as_bytes()), (200, &b"close"[..]));
}

/// A node's agent that answers every log with the path that it was asked for.
async fn agent(env: &Env, pki: &Pki) -> u16 {
    let listener = env.net().bind("127.0.0.1:0").await.unwrap();
    let tls = env.tls().server(&pki.server(true)).unwrap();
    let port = listener.port();
    let env_of_task = env.clone();
    env.spawn(async move {
        while let Ok((io, _)) = listener.accept().await {
            let tls = Arc::clone(&tls);
            env_of_task.spawn(async move {
                let stream = tls.accept(io).await.unwrap();
                assert_eq!(stream.peer.unwrap().common_name, "kube-apiserver");
                let service = service_fn(|request: Request<Incoming>| async move {
                    let path = request.uri().to_string();
                    let missing = path.contains("previous=true");
                    let code = if missing { 404 } else { 200 };
                    let body = if missing { "no previous container".to_owned() } else { format!("log of {path}\n") };
                    Ok::<_, std::convert::Infallible>(
                        Response::builder().status(code).body(Full::new(Bytes::from(body))).unwrap(),
                    )
                });
                let http = hyper::server::conn::http1::Builder::new();
                let _ = http.serve_connection(TokioIo::new(stream.io), service).await;
            });
        }
    });
    port
}

#[tokio::test]
async fn logs_come_from_the_nodes_agent() {
    let (env, pki) = (Env::os(), Pki::new());
    let running = start(&env, &pki).await;
    let address = running.address().unwrap().to_owned();
    let admin = pki.client(Some(("root", "system:masters")), "http/1.1");
    let port = agent(&env, &pki).await;
    let node = serde_json::json!({
        "metadata": {"name": "w1"},
        "status": {
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        },
    });
    let pod = serde_json::json!({
        "metadata": {"name": "p"}, "spec": {"nodeName": "w1", "containers": [{"name": "c", "image": "i"}]},
    });
    let account = serde_json::json!({"metadata": {"name": "default"}});
    let inside = "/api/v1/namespaces/default";
    for (path, object) in [
        ("/api/v1/nodes".to_owned(), node),
        (format!("{inside}/serviceaccounts"), account),
        (format!("{inside}/pods"), pod),
    ] {
        let body = Full::new(Bytes::from(object.to_string()));
        let request = Request::post(&path).header("host", &address).body(body).unwrap();
        let (code, answer) = text(send(&env, &address, &admin, request).await).await;
        assert_eq!(code, 201, "{path}: {answer}");
    }
    let log = |query: &str| get(&address, &format!("{inside}/pods/p/log{query}")).body(Full::default()).unwrap();
    let (code, answer) = text(send(&env, &address, &admin, log("?tailLines=3&follow=true")).await).await;
    assert_eq!((code, answer.as_str()), (200, "log of /containerLogs/default/p/c?follow=true&tailLines=3\n"));
    let (code, answer) = text(send(&env, &address, &admin, log("?previous=true")).await).await;
    assert_eq!(code, 404);
    assert!(answer.contains("no previous container"), "{answer}");
    running.shutdown().await;
}

/// Serves what an identity provider publishes; returns its URL.
async fn identity_provider(env: &Env, pki: &Pki) -> String {
    let listener = env.net().bind("127.0.0.1:0").await.unwrap();
    let tls = env.tls().server(&keelstone_env::ServerTls { client_ca: None, ..pki.server(false) }).unwrap();
    let url = format!("https://127.0.0.1:{}", listener.port());
    let published = url.clone();
    env.spawn(async move {
        while let Ok((io, _)) = listener.accept().await {
            let stream = tls.accept(io).await.unwrap();
            let url = published.clone();
            let answer = service_fn(move |request: Request<Incoming>| {
                let said = match request.uri().to_string().as_str() {
                    "/.well-known/openid-configuration" => {
                        json!({"issuer": url, "jwks_uri": format!("{url}/keys?policy=1")})
                    }
                    "/keys?policy=1" => TokenKeys::from_pem(TOKEN_KEY).unwrap().jwks(),
                    other => panic!("{other} was asked for"),
                };
                async move { Ok::<_, std::convert::Infallible>(Response::new(Full::new(Bytes::from(said.to_string())))) }
            });
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream.io), answer));
        }
    });
    url
}

#[tokio::test]
async fn users_of_an_identity_provider_come_in() {
    let (env, pki, dir) = (Env::os(), Pki::new(), tempfile::tempdir().unwrap());
    let url = identity_provider(&env, &pki).await;
    let file = dir.path().join("authentication.json");
    let authority = json!({"url": url, "audiences": ["kubernetes"], "certificateAuthority": pki.ca});
    let trusted = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": [{"issuer": authority, "claimMappings": {"username": {"claim": "sub", "prefix": "login:"}}}],
        "anonymous": {"enabled": true, "conditions": [{"path": "/livez"}]},
    });
    env.disk().write_atomically(&file, trusted.to_string().as_bytes()).unwrap();
    let running = start_with(&env, &pki, |config| config.authentication_file = Some(file.clone())).await;
    let address = running.address().unwrap().to_owned();
    let nobody = pki.client(None, "h2");
    let asked = async |path: &str, token: Option<String>| {
        let request = get(&address, path);
        let request = match token {
            Some(token) => request.header("authorization", format!("Bearer {token}")),
            None => request,
        };
        text(send(&env, &address, &nobody, request.body(Full::default()).unwrap()).await).await
    };
    let now = env.unix_time_s();
    let token = |audience: &str| {
        let claims = Claims {
            iss: url.clone(),
            sub: "ann".into(),
            aud: Audience::One(audience.into()),
            exp: now + 600,
            iat: now,
            nbf: now,
            jti: "1".into(),
            kubernetes: KubernetesClaims::default(),
        };
        Some(TokenKeys::from_pem(TOKEN_KEY).unwrap().sign(&claims))
    };
    let (code, status) = asked("/api/v1/pods", token("kubernetes")).await;
    assert!(code == 403 && status.contains("User \\\"login:ann\\\" cannot list"), "{status}");
    assert_eq!(asked("/api/v1/pods", token("other")).await.0, 401);
    assert_eq!(asked("/livez", None).await.0, 200);
    assert_eq!(asked("/version", None).await.0, 401);
    running.shutdown().await;
}
