//! The agent's server over TLS: who may ask for what, and that clients without credentials keep no master out.

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use keelstone_agent::{AgentConfig, constants::CONNECTIONS_MAX};
use keelstone_client::{Body, Client, Transport, TransportError};
use keelstone_env::{BoxedIo, ClientTls, ServerTls};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Agent, Arc, Env, WAIT, World, fake::FakeApi};

struct Authority {
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let (mut params, key) =
            (CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { certificate: params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// A certificate and its key.
    fn issue(&self, name: &str, group: &str) -> (String, String) {
        let (mut params, key) = (
            CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        params.distinguished_name.push(DnType::CommonName, name);
        params.distinguished_name.push(DnType::OrganizationName, group);
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    async fn connect(&self, port: u16, identity: Option<(String, String)>) -> BoxedIo {
        let env = Env::os();
        let tls = env.tls().client(&ClientTls { ca: self.certificate.clone(), identity, alpn: Vec::new() }).unwrap();
        tls.connect(env.net().connect("127.0.0.1", port).await.unwrap(), "127.0.0.1").await.unwrap().io
    }
}

/// The status code of the answer, which is short.
async fn get(connection: &mut BoxedIo, path: &str) -> String {
    connection.write_all(format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n").as_bytes()).await.unwrap();
    let mut answer = [0; 4096];
    let length = connection.read(&mut answer).await.unwrap();
    String::from_utf8_lossy(&answer[..length]).split(' ').nth(1).unwrap_or_default().to_owned()
}

/// An API in which each user may use the subresource of nodes that he is named after.
struct NamedRights(FakeApi);

#[async_trait]
impl Transport for NamedRights {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if !request.uri().path().ends_with("/subjectaccessreviews") {
            return self.0.send(request).await;
        }
        let spec = serde_json::from_slice::<Value>(request.body()).unwrap()["spec"].take();
        let answer = json!({"status": {"allowed": spec["user"] == spec["resourceAttributes"]["subresource"]}});
        Ok(Response::new(Full::new(answer.to_string().into()).map_err(|never| match never {}).boxed_unsync()))
    }
}

async fn agent(world: &World, authority: &Authority) -> Agent {
    let (certificate, key) = authority.issue("system:node:n1", "system:nodes");
    let tls = ServerTls { certificate, key, client_ca: Some(authority.certificate.clone()), ..ServerTls::default() };
    let config = AgentConfig { server_tls: Some(tls), ..world.config() };
    let runtime = Arc::new(world.hollow());
    Agent::start(Env::os(), config, Client::new(Env::os(), NamedRights(world.api.clone())), runtime).await.unwrap()
}

#[tokio::test]
async fn each_path_takes_the_right_that_a_kubelet_asks_for() {
    let (world, authority) = (World::new(), Authority::new());
    let agent = agent(&world, &authority).await;
    for (path, rights) in [
        ("/healthz", &["healthz", "proxy"][..]),
        ("/pods", &["pods", "proxy"]),
        ("/runningpods/", &["pods", "proxy"]),
        ("/configz", &["configz", "proxy"]),
        ("/metrics", &["metrics"]),
    ] {
        for right in ["healthz", "pods", "configz", "metrics", "proxy"] {
            let mut connection = authority.connect(agent.port(), Some(authority.issue(right, "users"))).await;
            let expected = if rights.contains(&right) { "200" } else { "403" };
            assert_eq!(get(&mut connection, path).await, expected, "{path} with nodes/{right}");
        }
    }
}

#[tokio::test]
async fn idle_clients_without_credentials_keep_no_master_out() {
    let (world, authority) = (World::new(), Authority::new());
    let agent = agent(&world, &authority).await;
    let asking = async {
        let mut early = authority.connect(agent.port(), Some(authority.issue("admin", "system:masters"))).await;
        assert_eq!(get(&mut early, "/pods").await, "200");
        let mut idle = Vec::new();
        for _ in 0..=CONNECTIONS_MAX {
            let mut connection = authority.connect(agent.port(), None).await;
            assert_eq!(get(&mut connection, "/healthz").await, "200");
            idle.push(connection);
        }
        let api_server = authority.issue("kube-apiserver-kubelet-client", "none");
        assert_eq!(get(&mut authority.connect(agent.port(), Some(api_server)).await, "/pods").await, "200");
        assert_eq!(get(&mut early, "/pods").await, "200");
        assert_eq!(get(&mut idle[CONNECTIONS_MAX], "/pods").await, "401");
        assert_eq!(idle[0].read(&mut [0]).await.unwrap_or(0), 0, "the oldest has made room");
    };
    tokio::time::timeout(WAIT, asking).await.expect("every client is answered");
}
