//! A connection to one master. It never retries, because a history must show what became of each single request.

use std::{io, sync::Arc};

use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::Full;
use keelstone_consistency::config_maps::Sent;
use keelstone_env::{Env, HttpClient, TlsConnector};
use serde_json::Value;
use tokio::time::timeout;

use crate::constants::{CALL_TIME_MAX, RESPONSE_BYTES_MAX};

/// With this group an impersonated user needs no binding of its own, which masters would learn of only after a delay.
const ADMIN_GROUP: &str = "keelstone:cluster-admins";

#[derive(Clone)]
pub struct Master {
    pub env: Env,
    pub tls: Arc<dyn TlsConnector>,
    pub name: String,
    /// `host:port`.
    pub address: String,
}

pub struct Connection<'a> {
    pub master: &'a Master,
    /// The user to impersonate.
    user: Option<&'a str>,
    client: Option<HttpClient<Full<Bytes>>>,
}

impl Master {
    pub fn connection<'a>(&'a self, user: Option<&'a str>) -> Connection<'a> {
        Connection { master: self, user, client: None }
    }

    async fn connect(&self) -> io::Result<HttpClient<Full<Bytes>>> {
        let (host, port) = keelstone_probe::split(&self.address)?;
        let stream = self.tls.connect(self.env.net().connect(host, port).await?, host).await?;
        HttpClient::new(stream.io).await.map_err(io::Error::other)
    }
}

impl Connection<'_> {
    /// A PATCH is a server-side apply.
    pub async fn send(&mut self, method: Method, path: &str, body: Option<&Value>) -> Sent {
        let request = match self.request(method, path, body) {
            Ok(request) => request,
            Err(error) => return Sent::Unsent(error.to_string()),
        };
        let mut client = match self.client.take() {
            Some(client) => client,
            None => match within_limit(self.master.connect()).await {
                Ok(client) => client,
                Err(error) => return Sent::Unsent(error),
            },
        };
        let response = within_limit(client.fetch(request, RESPONSE_BYTES_MAX)).await;
        let sent =
            response.map_or_else(Sent::Unanswered, |response| answer(response.status().as_u16(), response.body()));
        // Otherwise a late response could be taken for that of the next request.
        if matches!(sent, Sent::Answer { .. }) {
            self.client = Some(client);
        }
        sent
    }

    fn request(&self, method: Method, path: &str, body: Option<&Value>) -> http::Result<Request<Full<Bytes>>> {
        let content_type = if method == Method::PATCH { "application/apply-patch+yaml" } else { "application/json" };
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, &self.master.address)
            .header(header::USER_AGENT, "keelstone-experiment")
            .header(header::CONTENT_TYPE, content_type);
        if let Some(user) = self.user {
            request = request.header("impersonate-user", user).header("impersonate-group", ADMIN_GROUP);
        }
        request.body(Full::new(body.map(Value::to_string).unwrap_or_default().into()))
    }
}

async fn within_limit<T>(work: impl std::future::Future<Output = io::Result<T>>) -> Result<T, String> {
    let ended = timeout(CALL_TIME_MAX, work).await.map_err(|_| format!("no response within {CALL_TIME_MAX:?}"))?;
    ended.map_err(|error| error.to_string())
}

/// A list that is cut off must not pass for an empty one.
fn answer(code: u16, body: &[u8]) -> Sent {
    match serde_json::from_slice(body) {
        Ok(body) => Sent::Answer { code, body },
        Err(error) => Sent::Unanswered(format!("an incomplete response with status {code}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_is_cut_off_is_none() {
        let list = br#"{"items": []}"#;
        assert!(matches!(answer(200, list), Sent::Answer { code: 200, .. }));
        assert!(matches!(answer(200, &list[..list.len() - 1]), Sent::Unanswered(_)));
    }
}
