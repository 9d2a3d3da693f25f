//! HTTP/1.1 to one server, on `Env`'s network and TLS.

use std::{
    error::Error,
    path::PathBuf,
    sync::{Mutex, PoisonError},
};

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header::HOST};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::SendRequest;
use keelstone_env::{ClientTls, Env, HttpClient};

use super::credentials::read_text;
use crate::constants::ANSWER_BYTES_MAX;

type Failed = Box<dyn Error + Send + Sync>;

/// The certificate authorities that verify the server.
#[derive(Clone)]
pub enum Authorities {
    /// A PEM file, which is read for each connection.
    File(PathBuf),
    Pem(String),
}

/// A connection that is kept between requests, and made again when it breaks.
pub(super) struct Connection {
    env: Env,
    authorities: Authorities,
    idle: Mutex<Option<SendRequest<Full<Bytes>>>>,
}

impl Connection {
    pub fn new(env: &Env, authorities: Authorities) -> Self {
        Self { env: env.clone(), authorities, idle: Mutex::default() }
    }

    /// The answer to one request. A successful one is read no further than just beyond `bytes_max`.
    pub async fn exchange(
        &self,
        method: Method,
        url: &str,
        header: Option<(&str, &str)>,
        content: Bytes,
        bytes_max: usize,
    ) -> Result<(StatusCode, Bytes), Failed> {
        let url: Uri = url.parse()?;
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(sender) = &mut idle
            && sender.ready().await.is_err()
        {
            idle = None;
        }
        let mut sender = match idle {
            Some(sender) => sender,
            None => self.connect(&url).await?,
        };
        let request = Request::builder()
            .method(method)
            .uri(url.path_and_query().map_or("/", |target| target.as_str()))
            .header(HOST, url.authority().map_or("", |authority| authority.as_str()));
        let request = header.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        let request = request.body(Full::new(content))?;
        let (head, mut body) = sender.send_request(request).await?.into_parts();
        let bytes_max = if head.status.is_success() { bytes_max } else { ANSWER_BYTES_MAX };
        let mut answer = Vec::new();
        while let Some(frame) = body.frame().await {
            answer.extend_from_slice(&frame?.into_data().unwrap_or_default());
            if answer.len() > bytes_max {
                return Ok((head.status, answer.into()));
            }
        }
        *self.idle.lock().unwrap_or_else(PoisonError::into_inner) = Some(sender);
        Ok((head.status, answer.into()))
    }

    async fn connect(&self, url: &Uri) -> Result<SendRequest<Full<Bytes>>, Failed> {
        let has_tls = url.scheme_str() == Some("https");
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let mut io = self.env.net().connect(host, url.port_u16().unwrap_or(if has_tls { 443 } else { 80 })).await?;
        if has_tls {
            let ca = match &self.authorities {
                Authorities::File(path) => read_text(&self.env, path).await?,
                Authorities::Pem(text) => text.clone(),
            };
            let hint = |error| format!("TLS: {error}; --backup-s3-ca-file names the server's certificate authority");
            let tls = ClientTls { ca, identity: None, alpn: vec!["http/1.1".into()] };
            let connector = self.env.tls().client(&tls).map_err(hint)?;
            io = connector.connect(io, host).await.map_err(hint)?.io;
        }
        Ok(HttpClient::new(io).await?.spawn(&self.env, host.to_owned()))
    }
}
