//! The servers that a script is sent to.

use std::{collections::BTreeMap, io, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderValue, Request, Response, header};
use http_body_util::Full;
use keelstone_env::{Env, HttpClient};
use serde_json::Value;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

use crate::{
    openapi, plain,
    script::{Answer, Case, Script},
    webhook::Webhook,
};

/// How often a request with `Until` or `Setup` is sent, and the pause between the attempts.
const TRIES_MAX: usize = 300;
const TRY_AFTER: Duration = Duration::from_millis(100);
/// A connection is not used again after this time, which is far below that after which the servers close it.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 64 << 20;

#[async_trait]
pub trait Server: Send + Sync {
    /// Sends a request as an administrator.
    async fn send(&self, request: Request<Bytes>) -> io::Result<Response<Vec<u8>>>;
}

/// A server on loopback that was started for the comparison, so its certificate is not checked.
pub struct Remote {
    env: Env,
    port: u16,
    token: String,
    /// With the time of their last use.
    idle: Mutex<Vec<(HttpClient<Full<Bytes>>, Instant)>>,
}

impl Remote {
    const HOST: &str = "127.0.0.1";

    pub fn new(env: Env, port: u16, token: &str) -> Self {
        Self { env, port, token: token.to_owned(), idle: Mutex::default() }
    }

    async fn connect(&self) -> io::Result<HttpClient<Full<Bytes>>> {
        let io = self.env.net().connect(Self::HOST, self.port).await?;
        let stream = self.env.tls().unverified()?.connect(io, Self::HOST).await?;
        HttpClient::new(stream.io).await.map_err(io::Error::other)
    }
}

#[async_trait]
impl Server for Remote {
    async fn send(&self, mut request: Request<Bytes>) -> io::Result<Response<Vec<u8>>> {
        let own = [
            (header::HOST, format!("{}:{}", Self::HOST, self.port)),
            (header::AUTHORIZATION, format!("Bearer {}", self.token)),
        ];
        for (name, value) in own {
            request.headers_mut().insert(name, HeaderValue::from_str(&value).map_err(io::Error::other)?);
        }
        let idle = self.idle.lock().await.pop().filter(|(_, used)| used.elapsed() < IDLE_TIME_MAX);
        let mut client = match idle {
            Some((client, _)) => client,
            None => self.connect().await?,
        };
        // A request that fails is not repeated, because it may have taken effect.
        let response = client.fetch(request.map(Full::new), RESPONSE_BYTES_MAX).await?;
        if response.headers().get(header::CONNECTION).is_none_or(|value| value != "close") {
            self.idle.lock().await.push((client, Instant::now()));
        }
        Ok(response)
    }
}

/// One script on its way through one server.
pub struct Session<'a> {
    server: &'a dyn Server,
    /// All that the script sends.
    sent: String,
    variables: BTreeMap<String, Value>,
}

impl<'a> Session<'a> {
    pub fn new(server: &'a dyn Server, script: &Script) -> Self {
        Self { server, sent: script.requests(), variables: BTreeMap::new() }
    }

    /// Defines `${webhook}` and `${ca}`.
    #[must_use]
    pub fn with_webhook(mut self, webhook: &Webhook) -> Self {
        self.variables.extend([("webhook".into(), webhook.url().into()), ("ca".into(), webhook.ca_bundle().into())]);
        self
    }

    /// Sends the case's request, and again until the response is the one that it waits for. `None` for a `Setup`.
    ///
    /// # Errors
    /// If the case is malformed, or the awaited response does not come.
    pub async fn ask(&mut self, case: &Case) -> io::Result<Option<Answer>> {
        let failed = |why: String| io::Error::other(format!("{}: {why}", case.title));
        let asked = case.asked(&self.variables).map_err(failed)?;
        let mut last = String::new();
        for _ in 0..TRIES_MAX {
            let response = self.server.send(asked.request.clone()).await?;
            let (status, mut answer) = (response.status(), Answer::read(&response));
            if asked.until.is_some_and(|wanted| wanted != status) || (asked.is_setup && !status.is_success()) {
                last = answer.as_value().to_string();
                sleep(TRY_AFTER).await;
                continue;
            }
            for (name, pointer) in &asked.saves {
                let value = answer.body.iter().find_map(|document| document.pointer(pointer));
                self.variables.insert(name.clone(), value.cloned().unwrap_or_default());
            }
            for document in &mut answer.body {
                self.name_saved_ports(document);
                if let Some(prefix) = asked.schemas.as_ref().filter(|_| status.is_success()) {
                    *document = openapi::schemas(document.take(), prefix);
                }
            }
            sleep(asked.pause).await;
            return Ok((!asked.is_setup).then(|| plain::answer(answer, &self.sent)));
        }
        Err(failed(format!("the awaited response did not come; the last one was {last}")))
    }

    /// A mask would hide whether a Service has kept a node port or got another one.
    fn name_saved_ports(&self, service: &mut Value) {
        let count = service["spec"]["ports"].as_array().map_or(0, Vec::len);
        let ports = (0..count).map(|index| format!("/spec/ports/{index}/nodePort"));
        for pointer in ports.chain(["/spec/healthCheckNodePort".into()]) {
            let Some(port) = service.pointer_mut(&pointer).filter(|port| port.as_u64() > Some(0)) else { continue };
            if let Some((name, _)) = self.variables.iter().find(|(_, saved)| *saved == port) {
                *port = format!("${{{name}}}").into();
            }
        }
    }
}
