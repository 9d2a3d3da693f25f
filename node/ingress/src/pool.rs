use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use http::{Request, Response};
use hyper::{body::Incoming, client::conn::http1::SendRequest};
use keelstone_env::{Env, HttpClient};
use tokio::time::{Instant, timeout};

use crate::{
    body::Body,
    constants::{ANSWER_TIMEOUT, CONNECT_TIMEOUT, CONNECT_TRIES, IDLE_MAX, IDLE_PER_POD_MAX, REST},
    passing::Passing,
    refusal::{BROKEN, Refusal, SILENT, UNREACHED},
};

/// Connections to pods.
pub struct Pool {
    env: Env,
    pods: Mutex<BTreeMap<SocketAddr, Pod>>,
    turn: AtomicUsize,
}

#[derive(Default)]
struct Pod {
    /// Connections without a request, with the time since when.
    idle: Vec<(SendRequest<Body>, Instant)>,
    /// The back-off of an endpoint that did not accept a connection: it is skipped until then.
    rests_until: Option<Instant>,
}

impl Pool {
    pub fn new(env: Env) -> Self {
        Self { env, pods: Mutex::default(), turn: AtomicUsize::new(0) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Pod>> {
        self.pods.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request to one of these pods: the first in turn that accepts a connection. The request itself is sent once.
    /// `sent` says when something of its body has passed: the time to answer begins with the end of it.
    pub async fn send(
        self: &Arc<Self>,
        pods: &[SocketAddr],
        request: Request<Body>,
        sent: &Passing,
    ) -> Result<Response<Incoming>, Refusal> {
        let mut request = request;
        for pod in self.in_turn(pods) {
            loop {
                let kept = self.take(pod);
                let is_new = kept.is_none();
                let connected = match kept {
                    Some(kept) => Ok(kept),
                    None => self.connect(pod).await,
                };
                let mut connection = match connected {
                    Ok(connection) => connection,
                    Err(error) => {
                        tracing::debug!(%pod, %error, "a pod does not accept connections");
                        self.lock().entry(pod).or_default().rests_until = Some(self.env.now() + REST);
                        break;
                    }
                };
                sent.note();
                let answered = tokio::select! {
                    answered = connection.try_send_request(request) => answered,
                    () = sent.ended(ANSWER_TIMEOUT) => return Err(SILENT),
                };
                match answered {
                    Ok(response) => {
                        self.keep(pod, connection);
                        return Ok(response);
                    }
                    Err(mut failed) => match failed.take_message() {
                        // The pod had ended the connection before anything was sent.
                        Some(unsent) => request = unsent,
                        None => {
                            tracing::debug!(%pod, error = %failed.error(), "a pod does not respond");
                            return Err(BROKEN);
                        }
                    },
                }
                if is_new {
                    break;
                }
            }
        }
        Err(UNREACHED)
    }

    /// Pods in the order in which they are tried. Pods that rest come last.
    fn in_turn(&self, pods: &[SocketAddr]) -> Vec<SocketAddr> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % pods.len().max(1);
        let mut order = [&pods[turn..], &pods[..turn]].concat();
        let (known, now) = (self.lock(), self.env.now());
        order.sort_by_key(|pod| known.get(pod).and_then(|pod| pod.rests_until).is_some_and(|until| until > now));
        order.truncate(CONNECT_TRIES);
        order
    }

    fn take(&self, pod: SocketAddr) -> Option<SendRequest<Body>> {
        let (mut pods, now) = (self.lock(), self.env.now());
        let idle = &mut pods.get_mut(&pod)?.idle;
        while let Some((connection, since)) = idle.pop() {
            if connection.is_ready() && now - since < IDLE_MAX {
                return Some(connection);
            }
        }
        None
    }

    async fn connect(&self, pod: SocketAddr) -> io::Result<SendRequest<Body>> {
        let host = pod.ip().to_string();
        let io = timeout(CONNECT_TIMEOUT, self.env.net().connect(&host, pod.port())).await??;
        Ok(HttpClient::new(io).await.map_err(io::Error::other)?.spawn(&self.env, pod))
    }

    /// Keeps a connection for further requests once the answer has been read.
    fn keep(self: &Arc<Self>, pod: SocketAddr, mut connection: SendRequest<Body>) {
        let pool = self.clone();
        self.env.spawn(async move {
            if connection.ready().await.is_ok() {
                let (mut pods, now) = (pool.lock(), pool.env.now());
                let pod = pods.entry(pod).or_default();
                pod.rests_until = None;
                if pod.idle.len() < IDLE_PER_POD_MAX {
                    pod.idle.push((connection, now));
                }
            }
        });
    }

    /// Ends connections that have been idle for too long; for ever.
    pub async fn tidy(&self) {
        loop {
            tokio::time::sleep(IDLE_MAX).await;
            let now = self.env.now();
            self.lock().retain(|_, pod| {
                pod.idle.retain(|(connection, since)| connection.is_ready() && now - *since < IDLE_MAX);
                !pod.idle.is_empty() || pod.rests_until.is_some_and(|until| until > now)
            });
        }
    }
}
