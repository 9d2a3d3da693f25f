//! The subresource `proxy` of pods, services and nodes: HTTP to what runs in the cluster, through this server.

pub mod html;
mod target;
pub mod urls;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use keelstone_machinery::status::{ApiResult, ApiStatus};
use serde_json::json;
use target::Target;
use urls::Prefix;

use super::Call;
use crate::{
    backend::{Upgrade, remove_connections_headers, remove_credentials},
    body::{self, Body},
    constants::HTML_BYTES_MAX,
    unread,
};

/// The CORS headers: browsers get this server's values for them, not a backend's.
const OF_THIS_SERVER: [HeaderName; 4] = [
    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
    header::ACCESS_CONTROL_ALLOW_HEADERS,
    header::ACCESS_CONTROL_ALLOW_METHODS,
    header::ACCESS_CONTROL_ALLOW_ORIGIN,
];

impl Call<'_> {
    pub(super) async fn proxy(&self, body: Body) -> ApiResult<Response<Body>> {
        let context = self.context;
        let path = urls::after(&context.info.path, context.info.rest.len());
        self.admit_connection(&mut json!({"path": path.trim_start_matches('/')})).await?;
        let target = Target::of(self).await?;
        let prefix = context.info.path.strip_suffix(path).unwrap_or_default();
        let query = context.raw_query.as_deref().map(|query| format!("?{query}")).unwrap_or_default();
        let upgrade = context.upgrade.clone();
        if path.is_empty() && upgrade.is_none() && [Method::GET, Method::HEAD].contains(&context.method) {
            // So that the links of the page lead to where its own address is.
            return moved(&format!("{}/{query}", context.info.path));
        }
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        let url = format!("{path}{query}").parse::<Uri>().map_err(|e| ApiStatus::bad_request(e.to_string()))?;
        let host = context.headers.get(header::HOST).and_then(|v| v.to_str().ok()).unwrap_or_default();
        let prefix = Prefix { host, path: prefix, backend: target.backend.authority() };
        let mut request = Request::new(body);
        *request.method_mut() = context.method.clone();
        *request.uri_mut() = url;
        *request.headers_mut() = self.forwarded(&prefix, &path, upgrade.as_ref());
        let answer = target.backend.pass_on(self.state, request, upgrade).await;
        let answer =
            answer.map_err(|why| ApiStatus::service_unavailable(format!("error trying to reach service: {why}")))?;
        if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(answer);
        }
        self.rewritten(answer, &prefix).await
    }

    /// The client's headers without its credentials, and where it has come from.
    fn forwarded(&self, prefix: &Prefix<'_>, path: &str, upgrade: Option<&Upgrade>) -> HeaderMap {
        let mut headers = self.context.headers.clone();
        if upgrade.is_none() {
            remove_connections_headers(&mut headers);
        }
        remove_credentials(&mut headers);
        let before = headers.get("x-forwarded-for").and_then(|v| v.to_str().ok()).map(|list| format!("{list}, "));
        let address = self.context.connection.as_ref().map(|connection| connection.address());
        let from = address.map(|address| format!("{}{address}", before.unwrap_or_default()));
        let texts = [("x-forwarded-for", from), ("x-forwarded-uri", Some(format!("{}{path}", prefix.path)))];
        for (name, text) in texts {
            if let Some(value) = text.and_then(|text| HeaderValue::from_str(&text).ok()) {
                headers.insert(name, value);
            }
        }
        headers
    }

    /// Leads the backend's own URLs through this server: the location that it sends the client to, and links in its pages.
    async fn rewritten(&self, mut answer: Response<Body>, prefix: &Prefix<'_>) -> ApiResult<Response<Body>> {
        let headers = answer.headers_mut();
        OF_THIS_SERVER.iter().for_each(|name| drop(headers.remove(name)));
        let location =
            headers.get(header::LOCATION).and_then(|v| v.to_str().ok()).map(|location| prefix.lead(location));
        if let Some(location) = location.and_then(|location| HeaderValue::from_str(&location).ok()) {
            headers.insert(header::LOCATION, location);
            return Ok(answer);
        }
        let kind = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or_default();
        let is_page = kind.split(';').next().is_some_and(|kind| kind.trim() == "text/html");
        if !is_page || headers.contains_key(header::CONTENT_ENCODING) {
            return Ok(answer);
        }
        // The page is in memory from now until the client has read it, and its size may not be known before.
        let (state, user) = (self.state, &self.context.user);
        let class = state.flow.classify(&self.context.info.attributes(user), true);
        let mut room = state.answers.room(class.level(), &user.name);
        let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        let expected = HTML_BYTES_MAX.min(length.unwrap_or(usize::MAX));
        room.grow(expected)?;
        let (mut head, body) = answer.into_parts();
        let page = match body::first_bytes(body, HTML_BYTES_MAX).await? {
            Ok(page) => page,
            Err(long) => return Ok(unread::holding(Response::from_parts(head, long), room)),
        };
        let (host, path, backend) = (prefix.host.to_owned(), prefix.path.to_owned(), prefix.backend.clone());
        let rewrite = move || {
            let prefix = Prefix { host: &host, path: &path, backend };
            html::rewrite(&page, |url| prefix.lead(url))
        };
        let page = state.env.offload(rewrite).await;
        room.grow(page.len().saturating_sub(expected))?;
        head.headers.remove(header::CONTENT_LENGTH);
        Ok(unread::holding(Response::from_parts(head, body::full(Bytes::from(page))), room))
    }
}

fn moved(location: &str) -> ApiResult<Response<Body>> {
    let location = HeaderValue::from_str(location).map_err(|error| ApiStatus::bad_request(error.to_string()))?;
    let mut response = Response::new(body::empty());
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    response.headers_mut().insert(header::LOCATION, location);
    Ok(response)
}
