//! The API servers of a person's kubeconfig, of which any may be down.

use std::{
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use bytes::Bytes;
use futures::{stream::FuturesUnordered, StreamExt};
use http::{header, HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use keelstone_apiserver::machine_authorities;
use keelstone_client::{Body, TcpOptions, TcpTransport, Transport};
use keelstone_env::{ClientTls, Env};
use keelstone_status::ClusterStatus;
use serde_json::Value;
use tokio::time::{timeout_at, Instant};

use crate::{
    failure::Failure,
    kubeconfig::{KubeconfigArguments, UserConfig},
};

pub const STATUS_PATH: &str = "/statusz/cluster";
const NO_ANSWER_ADVICE: &str =
    "Check the kubeconfig, and that a master runs: `systemctl status keelstone-server`, or `keelstone up`.";
/// Longer than a master waits for the others.
const STATUS_TIME_MAX: Duration = Duration::from_millis(1_400);
/// After an answer without a leader, the time that a master on the other side of a partition has for a better one.
const BETTER_ANSWER_TIME: Duration = Duration::from_millis(200);
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// A token that is refused is read anew, at most this often.
const LOGIN_INTERVAL: Duration = Duration::from_secs(10);

pub struct Servers {
    config: Arc<UserConfig>,
    tls: ClientTls,
    headers: RwLock<(Instant, HeaderMap)>,
    each: Vec<TcpTransport>,
    /// Fails over among them.
    pub any: TcpTransport,
}

impl Servers {
    pub async fn connect(arguments: &KubeconfigArguments) -> Result<Self, Failure> {
        let (env, config) = (Env::os(), arguments.read().map_err(Failure::Usage)?);
        let login = config.login().map_err(Failure::Usage)?;
        let ca = match config.ca.clone() {
            Some(ca) => ca,
            None => machine_authorities(&env).await,
        };
        let tls = ClientTls { ca, identity: login.identity, alpn: Vec::new() };
        Ok(Self {
            each: config
                .servers
                .iter()
                .map(|server| transport(&tls, vec![server.clone()]))
                .collect::<Result<_, _>>()?,
            any: transport(&tls, config.servers.clone())?,
            headers: RwLock::new((Instant::now(), login.headers)),
            config: Arc::new(config),
            tls,
        })
    }

    /// A master that the cluster itself has named.
    pub fn master(&self, address: &str) -> Result<TcpTransport, Failure> {
        transport(&self.tls, vec![address.to_owned()])
    }

    /// Asks all servers at once, so that a silent one costs no time. Returns the best view and the server that has it.
    pub async fn status(&self) -> Result<(ClusterStatus, &TcpTransport), String> {
        let end = Instant::now() + STATUS_TIME_MAX;
        let ask = |server| async move { (self.status_at(server, end).await, server) };
        let mut answers: FuturesUnordered<_> = self.each.iter().map(ask).collect();
        let (mut best, mut errors) = (None::<(ClusterStatus, _)>, Vec::new());
        let mut deadline = end + BETTER_ANSWER_TIME;
        while let Ok(Some((answer, server))) = timeout_at(deadline, answers.next()).await {
            match answer {
                Ok(status) if status.store_leader.is_some() => return Ok((status, server)),
                Ok(status) => {
                    best = best.into_iter().chain([(status, server)]).max_by_key(|(status, _)| status.rank());
                    deadline = deadline.min(Instant::now() + BETTER_ANSWER_TIME);
                }
                Err(error) if !errors.contains(&error) => errors.push(error),
                Err(_) => {}
            }
        }
        errors.sort();
        best.ok_or_else(|| format!("no master tells the cluster's status: {}. {NO_ANSWER_ADVICE}", errors.join("; ")))
    }

    async fn status_at(&self, server: &TcpTransport, deadline: Instant) -> Result<ClusterStatus, String> {
        let body = self.read(server, STATUS_PATH, "application/json", deadline).await?;
        serde_json::from_slice(&body).map_err(|error| format!("{STATUS_PATH}: {error}"))
    }

    /// The body of a successful answer.
    pub async fn read(
        &self,
        server: &TcpTransport,
        path: &str,
        accept: &str,
        deadline: Instant,
    ) -> Result<Vec<u8>, String> {
        let read = async {
            let (head, body) = self.get(server, path, accept).await?.into_parts();
            let body = read_body(body).await?;
            if head.status.is_success() {
                return Ok(body);
            }
            let said = serde_json::from_slice::<Value>(&body)
                .ok()
                .and_then(|status| Some(status["message"].as_str()?.to_owned()));
            let said = said.unwrap_or_else(|| String::from_utf8_lossy(&body).trim().to_owned());
            Err(match head.status {
                StatusCode::FORBIDDEN if path == STATUS_PATH => {
                    format!("{said} (the ClusterRole system:monitoring allows it)")
                }
                StatusCode::NOT_FOUND => {
                    format!("{} has no {path}: it is older, or not Keelstone", server.current_address())
                }
                _ => said,
            })
        };
        timeout_at(deadline, read)
            .await
            .unwrap_or_else(|_| Err(format!("{} does not answer", server.current_address())))
    }

    /// The answer, with any status.
    pub async fn get(&self, server: &TcpTransport, path: &str, accept: &str) -> Result<Response<Body>, String> {
        let request = Request::get(path).header(header::ACCEPT, accept).body(Bytes::new());
        let mut request = request.map_err(|error| error.to_string())?;
        request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static("keelstone"));
        request.headers_mut().extend(self.headers.read().unwrap_or_else(PoisonError::into_inner).1.clone());
        let response = server.send(request).await.map_err(|error| error.to_string())?;
        if response.status() == StatusCode::UNAUTHORIZED {
            self.login_again().await;
        }
        Ok(response)
    }

    /// For a dashboard that outlasts a token. Its page repeats what has failed.
    async fn login_again(&self) {
        {
            let (logged_in, _) = &mut *self.headers.write().unwrap_or_else(PoisonError::into_inner);
            if logged_in.elapsed() < LOGIN_INTERVAL {
                return;
            }
            *logged_in = Instant::now();
        }
        let config = self.config.clone();
        match Env::os().offload(move || config.login()).await {
            Ok(login) => self.headers.write().unwrap_or_else(PoisonError::into_inner).1 = login.headers,
            Err(why) => eprintln!("keelstone: {why}"),
        }
    }
}

async fn read_body(mut body: Body) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        bytes.extend(frame.map_err(|error| error.to_string())?.into_data().unwrap_or_default());
        if bytes.len() > ANSWER_BYTES_MAX {
            return Err(format!("the answer has more than {ANSWER_BYTES_MAX} bytes"));
        }
    }
    Ok(bytes)
}

fn transport(tls: &ClientTls, addresses: Vec<String>) -> Result<TcpTransport, Failure> {
    let transport = TcpTransport::new(&Env::os(), TcpOptions::new(addresses).tls(tls.clone()));
    transport.map_err(|error| Failure::Usage(format!("the kubeconfig cannot be used: {error}")))
}
