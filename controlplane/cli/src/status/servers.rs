//! The API servers of a person's kubeconfig, with that person's credentials.

use std::{
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use keelstone_apiserver::machine_authorities;
use keelstone_client::{Body, TcpOptions, TcpTransport, Transport, TransportError};
use keelstone_env::{ClientTls, Env};
use keelstone_monitor::Server;
use tokio::time::Instant;

use crate::{
    failure::Failure,
    kubeconfig::{KubeconfigArguments, UserConfig},
};

/// A token that is refused is read anew, at most this often.
const LOGIN_INTERVAL: Duration = Duration::from_secs(10);
/// The client's own timeouts suit a process that retries forever. With them, a command gives up on a busy master.
pub const COMMAND_TIMEOUT_FACTOR: u32 = 4;

pub struct Servers {
    pub each: Vec<UserServer>,
    /// Fails over among them.
    pub any: UserServer,
}

pub struct UserServer {
    transport: TcpTransport,
    user: Arc<User>,
}

struct User {
    config: UserConfig,
    tls: ClientTls,
    timeout_factor: u32,
    /// With the time of the last login.
    headers: RwLock<(Instant, HeaderMap)>,
}

impl Servers {
    pub async fn connect(arguments: &KubeconfigArguments) -> Result<Self, Failure> {
        Self::with_timeout_factor(arguments, COMMAND_TIMEOUT_FACTOR).await
    }

    /// See [`TcpTransport::with_timeout_factor`].
    pub async fn with_timeout_factor(arguments: &KubeconfigArguments, timeout_factor: u32) -> Result<Self, Failure> {
        let (env, config) = (Env::os(), arguments.read().map_err(Failure::Usage)?);
        let login = config.login().map_err(Failure::Usage)?;
        let ca = match config.ca.clone() {
            Some(ca) => ca,
            None => machine_authorities(&env).await,
        };
        let tls = ClientTls { ca, identity: login.identity, alpn: Vec::new() };
        let user =
            Arc::new(User { config, tls, timeout_factor, headers: RwLock::new((Instant::now(), login.headers)) });
        let each = user.config.servers.iter().map(|address| user.server(vec![address.clone()]));
        Ok(Self { each: each.collect::<Result<_, _>>()?, any: user.server(user.config.servers.clone())? })
    }

    /// That of the kubeconfig's context.
    pub fn namespace(&self) -> Option<&str> {
        self.any.user.config.namespace.as_deref()
    }

    /// A master that the cluster itself has named.
    pub fn master(&self, address: &str) -> Result<UserServer, Failure> {
        self.any.user.server(vec![address.to_owned()])
    }
}

#[async_trait]
impl Server for UserServer {
    fn address(&self) -> &str {
        self.transport.current_address()
    }

    async fn answer(&self, request: Request<Bytes>) -> Result<Response<Body>, String> {
        self.send(request).await.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Transport for UserServer {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        request.headers_mut().extend(self.user.headers.read().unwrap_or_else(PoisonError::into_inner).1.clone());
        let response = self.transport.send(request).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            self.user.login_again().await;
        }
        Ok(response)
    }
}

impl User {
    fn server(self: &Arc<Self>, addresses: Vec<String>) -> Result<UserServer, Failure> {
        let options = TcpOptions::new(addresses).tls(self.tls.clone());
        let transport = TcpTransport::with_timeout_factor(&Env::os(), options, self.timeout_factor);
        let transport = transport.map_err(|error| Failure::Usage(format!("the kubeconfig cannot be used: {error}")))?;
        Ok(UserServer { transport, user: self.clone() })
    }

    /// For a dashboard that outlasts a token. Its page repeats what has failed.
    async fn login_again(self: &Arc<Self>) {
        {
            let (logged_in, _) = &mut *self.headers.write().unwrap_or_else(PoisonError::into_inner);
            if logged_in.elapsed() < LOGIN_INTERVAL {
                return;
            }
            *logged_in = Instant::now();
        }
        let user = self.clone();
        match Env::os().offload(move || user.config.login()).await {
            Ok(login) => self.headers.write().unwrap_or_else(PoisonError::into_inner).1 = login.headers,
            Err(why) => eprintln!("keelstone: {why}"),
        }
    }
}
