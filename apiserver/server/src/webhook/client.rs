//! Calls of webhooks: over kept connections, within a time, with bounded answers, and not too many at once.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use keelstone_access::Lister;
use keelstone_env::{BoxedIo, ClientTls, Env, HttpClient, TlsConnector};
use keelstone_machinery::status::ApiStatus;
use serde_json::Value;
use tokio::{sync::Semaphore, time::timeout};

use super::Target;
use crate::{
    backend::Backend,
    constants::{
        WEBHOOK_ANSWER_BYTES_MAX, WEBHOOK_CALLS_MAX, WEBHOOK_ENDPOINTS_TRIED_MAX, WEBHOOK_IDLE_CONNECTIONS_MAX,
        WEBHOOK_TLS_CLIENTS_MAX,
    },
};

type Link = http1::SendRequest<Full<Bytes>>;

/// The authorities that are trusted, and the certificate and key that are shown.
type Trust = (String, Option<(String, String)>);

/// The key for reusing a connection: the same host, port and name, and the same trust, which is `None` without TLS.
#[derive(Clone, PartialEq, Eq)]
struct Key {
    host: String,
    port: u16,
    server_name: String,
    trust: Option<Trust>,
}

/// Calls webhooks.
pub struct Client {
    env: Env,
    lister: Arc<dyn Lister>,
    tls: Mutex<BTreeMap<Trust, Arc<dyn TlsConnector>>>,
    /// Connections that rest, the newest last.
    idle: Mutex<VecDeque<(Key, Link)>>,
    calls: Semaphore,
}

/// The answer to a GET.
pub enum Got {
    Json(Value),
    /// With its `Location`.
    Redirect(String),
}

/// Why a call has no answer that can be used.
struct Failed {
    why: String,
    /// A kept connection ended just then, so that the webhook has not seen the request.
    was_closed: bool,
}

impl From<String> for Failed {
    fn from(why: String) -> Self {
        Self { why, was_closed: false }
    }
}

impl Client {
    pub fn new(env: Env, lister: Arc<dyn Lister>) -> Self {
        let calls = Semaphore::new(WEBHOOK_CALLS_MAX);
        Self { env, lister, tls: Mutex::default(), idle: Mutex::default(), calls }
    }

    /// Posts a review and returns the answer.
    ///
    /// # Errors
    /// The reason in the words of Kubernetes' client, with the URL.
    pub async fn post(&self, target: &Target, review: &Value, within: Duration) -> Result<Value, String> {
        let body = Bytes::from(serde_json::to_vec(review).map_err(|error| error.to_string())?);
        let body = self.successful(target, &path(target, within), &body, within).await?;
        serde_json::from_slice(&body).map_err(|error| format!("couldn't get version/kind; json parse error: {error}"))
    }

    /// Posts JSON whose answer says nothing.
    ///
    /// # Errors
    /// As [`Client::post`].
    pub async fn tell(&self, target: &Target, body: &Bytes, within: Duration) -> Result<(), String> {
        self.successful(target, &path(target, within), body, within).await.map(drop)
    }

    /// The JSON at a path of a target, or where to ask instead. The caller bounds the time.
    ///
    /// # Errors
    /// The reason, with the URL.
    pub async fn get(&self, target: &Target, path: &str) -> Result<Got, String> {
        let failed = |why: String| format!("Get {:?}: {why}", target.url(path));
        let answer = self.answer(target, path, None).await.map_err(failed)?;
        let location = answer.headers().get(header::LOCATION).and_then(|location| location.to_str().ok());
        match (answer.status().as_u16(), location) {
            (301..=303 | 307 | 308, Some(location)) => Ok(Got::Redirect(location.to_owned())),
            (200..=299, _) => {
                serde_json::from_slice(answer.body()).map(Got::Json).map_err(|why| failed(why.to_string()))
            }
            _ => Err(failed(refusal(answer.status(), answer.body()))),
        }
    }

    async fn successful(&self, target: &Target, path: &str, body: &Bytes, within: Duration) -> Result<Bytes, String> {
        let answer = timeout(within, self.answer(target, path, Some(body))).await;
        let answer = answer.unwrap_or_else(|_| Err("context deadline exceeded".into()));
        let (head, answer) = answer.map_err(|why| format!("Post {:?}: {why}", target.url(path)))?.into_parts();
        head.status.is_success().then_some(()).ok_or_else(|| refusal(head.status, &answer))?;
        Ok(answer)
    }

    async fn answer(&self, target: &Target, path: &str, body: Option<&Bytes>) -> Result<Response<Bytes>, String> {
        // It is never closed.
        let _call = self.calls.acquire().await.map_err(|error| error.to_string())?;
        let addresses = target.addresses(&self.env, &self.lister).await?;
        let mut last = String::new();
        for (host, port) in addresses.into_iter().take(WEBHOOK_ENDPOINTS_TRIED_MAX) {
            let trust = (!target.is_plain).then(|| (target.ca.clone(), target.identity.clone()));
            let key = Key { host, port, server_name: target.server_name.clone(), trust };
            let link = match self.rested(&key) {
                Some(link) => match self.send(&key, link, target, path, body).await {
                    Err(Failed { was_closed: true, .. }) => self.connect(&key, target).await,
                    answered => return answered.map_err(|failed| failed.why),
                },
                None => self.connect(&key, target).await,
            };
            match link {
                Ok(link) => return self.send(&key, link, target, path, body).await.map_err(|failed| failed.why),
                // Nothing was sent, so another endpoint may be asked.
                Err(why) => last = why,
            }
        }
        Err(last)
    }

    async fn send(
        &self,
        key: &Key,
        mut link: Link,
        target: &Target,
        path: &str,
        body: Option<&Bytes>,
    ) -> Result<Response<Bytes>, Failed> {
        let request = Request::builder()
            .method(if body.is_some() { Method::POST } else { Method::GET })
            .uri(path)
            .header(header::HOST, &target.authority)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json, */*")
            .header(header::USER_AGENT, "kube-apiserver-admission")
            .body(Full::new(body.cloned().unwrap_or_default()));
        let mut request = request.map_err(|error| error.to_string())?;
        if !target.authorization.is_empty() {
            let shown = target
                .authorization
                .parse()
                .map_err(|_| "the credentials are not a valid HTTP header value".to_owned())?;
            request.headers_mut().insert(header::AUTHORIZATION, shown);
        }
        let answer = link.send_request(request).await.map_err(|error| {
            let was_closed = error.is_canceled() || error.is_closed() || error.is_incomplete_message();
            Failed { why: if was_closed { "EOF".into() } else { error.to_string() }, was_closed }
        })?;
        let (head, body) = answer.into_parts();
        let body = read(body).await?;
        self.rest(key, link);
        Ok(Response::from_parts(head, body))
    }

    /// A connection that was kept.
    fn rested(&self, key: &Key) -> Option<Link> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|(_, link)| !link.is_closed());
        let newest = idle.iter().rposition(|(of, _)| of == key)?;
        idle.remove(newest).map(|(_, link)| link)
    }

    fn rest(&self, key: &Key, link: Link) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() >= WEBHOOK_IDLE_CONNECTIONS_MAX {
            idle.pop_front();
        }
        idle.push_back((key.clone(), link));
    }

    async fn connect(&self, key: &Key, target: &Target) -> Result<Link, String> {
        let backend = Backend {
            host: key.host.clone(),
            port: key.port,
            tls: match &key.trust {
                Some(trust) => Some(self.tls(trust, target).await?),
                None => None,
            },
            server_name: Some(key.server_name.clone()),
            common_name: None,
        };
        let io = match &target.proxy {
            Some(proxy) => {
                let tunnel = Box::pin(self.tunnel(proxy, &backend)).await;
                let tunnel = tunnel.map_err(|why| format!("the proxy {}: {why}", proxy.authority))?;
                backend.handshake(tunnel).await.map_err(|error| error.to_string())?
            }
            None => backend.connect(&self.env).await?,
        };
        let client = HttpClient::new(io).await.map_err(|error| error.to_string())?;
        let mut link = client.spawn(&self.env, backend.authority());
        link.ready().await.map_err(|error| error.to_string())?;
        Ok(link)
    }

    /// A connection to `backend` that a proxy has opened. The proxy's own certificate, if it has one, must be of an authority of
    /// this machine.
    async fn tunnel(&self, proxy: &Target, backend: &Backend) -> Result<BoxedIo, String> {
        let (host, port) = proxy.addresses(&self.env, &self.lister).await?.pop().ok_or("it has no address")?;
        let tls = if proxy.is_plain { None } else { Some(self.tls(&Trust::default(), proxy).await?) };
        let mut request = Request::connect(backend.authority()).header(header::HOST, backend.authority());
        if !proxy.authorization.is_empty() {
            request = request.header(header::PROXY_AUTHORIZATION, &proxy.authorization);
        }
        let request = request.body(crate::body::empty()).map_err(|error| error.to_string())?;
        let answer = Backend { host, port, tls, server_name: None, common_name: None }.send(&self.env, request).await?;
        if !answer.status().is_success() {
            return Err(format!("the server responded with {}", answer.status()));
        }
        Ok(Box::new(TokioIo::new(hyper::upgrade::on(answer).await.map_err(|error| error.to_string())?)))
    }

    async fn tls(&self, trust: &Trust, target: &Target) -> Result<Arc<dyn TlsConnector>, String> {
        let known = self.tls.lock().unwrap_or_else(PoisonError::into_inner).get(trust).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let trusted = target.trusted(&self.env).await?;
        let tls = ClientTls { ca: trusted, identity: target.identity.clone(), alpn: vec!["http/1.1".into()] };
        let made = self.env.tls().client(&tls).map_err(|error| format!("unable to load certificates: {error}"))?;
        let mut all = self.tls.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= WEBHOOK_TLS_CLIENTS_MAX {
            all.clear();
        }
        all.insert(trust.clone(), made.clone());
        Ok(made)
    }
}

/// The path to which reviews are posted. It says how long their sender waits.
///
/// Kubernetes' client cleans the path, and envtest relies on that: it configures `//validate`.
fn path(target: &Target, within: Duration) -> String {
    let mut segments = Vec::new();
    for segment in target.path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    format!("/{}?timeout={}s", segments.join("/"), within.as_millis().div_ceil(1000))
}

async fn read(mut body: Incoming) -> Result<Bytes, String> {
    let mut read = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| format!("unexpected EOF: {error}"))?;
        read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        if read.len() > WEBHOOK_ANSWER_BYTES_MAX {
            return Err(format!("the response exceeds {WEBHOOK_ANSWER_BYTES_MAX} bytes"));
        }
    }
    Ok(read.freeze())
}

/// The message of an answer other than 2xx: its Status's, or the text that Kubernetes' client makes of its code.
fn refusal(code: StatusCode, body: &[u8]) -> String {
    let status = serde_json::from_slice(body).ok().and_then(|answer| ApiStatus::from_value(&answer));
    if let Some(status) = status.filter(|status| !status.message.is_empty()) {
        return status.message;
    }
    let said = String::from_utf8_lossy(body).trim().to_owned();
    match code.as_u16() {
        401 => "the server has asked for the client to provide credentials".into(),
        403 => "the server does not allow access to the requested resource".into(),
        404 => "the server could not find the requested resource".into(),
        429 => "the server has received too many requests and has asked us to try again later".into(),
        503 => "the server is currently unable to handle the request".into(),
        504 => {
            "the server was unable to return a response in the time allotted, but may still be processing the request"
                .into()
        }
        500.. => format!("an error on the server ({said:?}) has prevented the request from succeeding"),
        400 => "the server rejected our request for an unknown reason".into(),
        other => format!("the server responded with the status code {other} but did not return more information"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_review_is_cleaned() {
        for (given, sent) in [("/", "/"), ("//validate", "/validate"), ("/a/./b/", "/a/b"), ("/../a/b/../c", "/a/c")] {
            let target = Target::read(&serde_json::json!({"service": {"namespace": "n", "name": "s", "path": given}}));
            let target = target.unwrap();
            assert_eq!(path(&target, Duration::from_millis(1500)), format!("{sent}?timeout=2s"));
        }
    }
}
