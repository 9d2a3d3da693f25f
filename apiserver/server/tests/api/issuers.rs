//! How an OIDC issuer is reached: after redirects, and through a proxy.

use std::sync::{Arc, Mutex};

use keelstone_access::authn::{Audience, Claims, TokenKeys};
use keelstone_apiserver::{HttpsProxy, constants::ISSUER_REDIRECTS_MAX};
use keelstone_env::{BoxedIo, Env, ServerTls};
use keelstone_storage::testing::MemoryKv;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::support::{
    TOKEN_KEY, TestServer, admin,
    net::{MemoryNet, read_head},
    pki::Pki,
    start_on,
};

/// The name in the certificates of tests. The network in memory leads all names to one machine.
const HOST: &str = "hook.default.svc";

/// Serves an issuer whose discovery is redirected to `location`; `/hops/N` leads on to `/hops/0`, which answers.
async fn issuer(env: &Env, pki: &Pki, location: String) -> String {
    let listener = env.net().bind("").await.unwrap();
    let tls = env.tls().server(&ServerTls { client_ca: None, ..pki.server(false) }).unwrap();
    let url = format!("https://{HOST}:{}", listener.port());
    let discovery = json!({"issuer": url, "jwks_uri": format!("{url}/keys")});
    let location = location.replace("PORT", &listener.port().to_string());
    let serve = async move |mut io: BoxedIo| {
        while let Ok(head) = read_head(&mut io).await {
            assert!(!head.contains("authorization"), "{head}");
            let path = head.split(' ').nth(1).unwrap();
            let moved = |to: &str| (format!("302 Found\r\nlocation: {to}"), String::new());
            let (status, body) = match path.strip_prefix("/hops/").map(|hops| hops.parse::<usize>().unwrap()) {
                Some(0) => ("200 OK".into(), discovery.to_string()),
                Some(hops) => moved(&(hops - 1).to_string()),
                None if path == "/keys" => {
                    ("200 OK".into(), TokenKeys::from_pem(TOKEN_KEY).unwrap().jwks().to_string())
                }
                None => moved(&location),
            };
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            io.write_all(answer.as_bytes()).await.unwrap();
        }
    };
    env.spawn(async move {
        while let Ok((io, _)) = listener.accept().await {
            if let Ok(stream) = tls.accept(io).await {
                serve(stream.io).await;
            }
        }
    });
    url
}

/// A proxy for the user `ann` with the password `p@ss`: its port, and the first lines of its requests.
async fn proxy(env: &Env) -> (u16, Arc<Mutex<Vec<String>>>) {
    let listener = env.net().bind("").await.unwrap();
    let (port, asked) = (listener.port(), Arc::new(Mutex::new(Vec::new())));
    let (net, told) = (env.net().clone(), asked.clone());
    env.spawn(async move {
        while let Ok((mut io, _)) = listener.accept().await {
            let head = read_head(&mut io).await.unwrap();
            told.lock().unwrap().push(head.lines().next().unwrap().to_owned());
            if !head.contains("proxy-authorization: Basic YW5uOnBAc3M=") {
                io.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\ncontent-length: 0\r\n\r\n").await.unwrap();
                continue;
            }
            let (host, port) = head.split(' ').nth(1).unwrap().split_once(':').unwrap();
            let mut far = net.connect(host, port.parse().unwrap()).await.unwrap();
            io.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut io, &mut far).await });
        }
    });
    (port, asked)
}

/// Reviews a token of the issuer: nothing if it is accepted, else the reason.
async fn refusal(env: &Env, url: &str, ca: &str, proxy: Option<HttpsProxy>) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let issuer = json!({"url": url, "audiences": ["kubernetes"], "certificateAuthority": ca});
    let trusted = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": [{"issuer": issuer, "claimMappings": {"username": {"claim": "sub", "prefix": ""}}}],
    });
    env.disk().write_atomically(file.path(), trusted.to_string().as_bytes()).unwrap();
    let kv = MemoryKv::new();
    let running = start_on(env.clone(), kv.clone(), |config| {
        (config.authentication_file, config.issuer_proxy) = (Some(file.path().into()), proxy);
    });
    let server = TestServer { running: running.await, kv };
    let (aud, exp) = (Audience::One("kubernetes".into()), env.unix_time_s() + 600);
    let claims = Claims { iss: url.into(), sub: "ann".into(), aud, exp, ..Claims::default() };
    let review = json!({"spec": {"token": TokenKeys::from_pem(TOKEN_KEY).unwrap().sign(&claims)}});
    let (_, review) = server.json(admin(), "POST", "/apis/authentication.k8s.io/v1/tokenreviews", &review).await;
    server.stop().await;
    let why = review["status"]["error"].as_str().unwrap_or_default().to_owned();
    assert_eq!(review["status"]["authenticated"] == true, why.is_empty(), "{review}");
    why
}

#[tokio::test]
async fn redirects_are_followed_up_to_their_bound_and_only_over_tls() {
    let ((env, _), pki) = (MemoryNet::env(), Pki::new());
    for (location, expected) in [
        (format!("/hops/{}", ISSUER_REDIRECTS_MAX - 1), ""),
        (format!("/hops/{ISSUER_REDIRECTS_MAX}"), "stopped after 10 redirects"),
        (format!("http://{HOST}:PORT/hops/0"), "is not an https URL"),
    ] {
        let why = refusal(&env, &issuer(&env, &pki, location).await, &pki.ca, None).await;
        assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{why}");
    }
}

#[tokio::test]
async fn a_proxy_tunnels_to_the_issuer_whose_certificate_is_still_checked() {
    let ((env, _), pki, other) = (MemoryNet::env(), Pki::new(), Pki::new());
    let (port, asked) = proxy(&env).await;
    for (password, no_proxy, ca, expected) in [
        ("p%40ss", "", &pki.ca, ""),
        ("wrong", ".svc", &pki.ca, ""),
        ("wrong", "", &pki.ca, "responded with 407"),
        ("p%40ss", "", &other.ca, "invalid peer certificate"),
    ] {
        let url = issuer(&env, &pki, "/hops/0".into()).await;
        let proxy = HttpsProxy::new(&format!("http://ann:{password}@proxy.example:{port}"), no_proxy);
        let why = refusal(&env, &url, ca, Some(proxy)).await;
        assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{why}");
        let connect = no_proxy.is_empty().then(|| format!("CONNECT {} HTTP/1.1", &url["https://".len()..]));
        assert_eq!(std::mem::take(&mut *asked.lock().unwrap()).first(), connect.as_ref());
    }
}
