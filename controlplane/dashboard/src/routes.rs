//! What the dashboard's server answers, and to whom.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::{BodyExt, Full};
use keelstone_client::Body;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{Cluster, files};

/// A header of its own makes a browser ask first before it lets another site send it, and that is never allowed.
const SECRET_HEADER: &str = "x-keelstone-secret";
const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];
const TEXT: &str = "text/plain; charset=utf-8";

pub struct Routes {
    pub cluster: Arc<dyn Cluster>,
    pub secret: String,
}

impl Routes {
    pub async fn answer<B>(&self, request: Request<B>) -> Response<Body> {
        let (head, _) = request.into_parts();
        let mut response = self.route(&head).await.unwrap_or_else(|(status, message)| {
            // As a Status of the API has it, so that the pages read all errors alike.
            whole(status, TEXT, json!({"message": message}).to_string().into())
        });
        for (name, value) in HEADERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        response
    }

    async fn route(&self, head: &Parts) -> Result<Response<Body>, (StatusCode, String)> {
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if !is_loopback(header("host")) {
            return Err((StatusCode::FORBIDDEN, "open the dashboard as 127.0.0.1 or localhost".into()));
        }
        if head.method != Method::GET {
            return Err((StatusCode::METHOD_NOT_ALLOWED, "the dashboard is read-only".into()));
        }
        if let Some((media_type, content)) = files::get(head.uri.path()) {
            return Ok(whole(StatusCode::OK, media_type, content.into()));
        }
        // By their hashes, so that the time of the comparison tells nothing.
        if Sha256::digest(header(SECRET_HEADER)) != Sha256::digest(&self.secret) {
            return Err((StatusCode::FORBIDDEN, "open the URL that `keelstone dashboard` has printed".into()));
        }
        if head.uri.path() == "/context" {
            let context = json!({"namespace": self.cluster.namespace(), "flags": self.cluster.flags()});
            return Ok(whole(StatusCode::OK, TEXT, context.to_string().into()));
        }
        let unanswered = |why| (StatusCode::BAD_GATEWAY, why);
        if head.uri.path() == "/status" {
            let status = self.cluster.status().await.map_err(unanswered)?;
            return Ok(whole(StatusCode::OK, TEXT, status.to_string().into()));
        }
        let path = head.uri.path_and_query().map(|path| path.as_str()).filter(|_| is_read(head.uri.path()));
        let path = path.ok_or((StatusCode::NOT_FOUND, "the dashboard reads only objects, logs and history".into()))?;
        let (answer, body) = self.cluster.get(path, header("accept")).await.map_err(unanswered)?.into_parts();
        Ok(response(answer.status, TEXT, body))
    }
}

/// Another name means that a foreign site has pointed its own name at this machine. A tunnel may have any port.
fn is_loopback(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
    ["127.0.0.1", "localhost", "[::1]"].contains(&name)
}

/// Discovery, lists, objects, logs and the history. A GET of another subresource, such as `proxy` or `exec`, may change
/// something.
fn is_read(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let is_plain = |part: &&str| !["", ".", ".."].contains(part) && !part.to_ascii_lowercase().contains("%2f");
    let rest = match &parts[..] {
        _ if !parts.iter().all(is_plain) => return false,
        ["api" | "apis" | "history"] | ["history", "changes"] => return true,
        ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
        _ => return false,
    };
    matches!(rest, [_] | [_, _] | ["namespaces", _, _] | ["namespaces", _, _, _] | ["namespaces", _, "pods", _, "log"])
}

fn whole(status: StatusCode, media_type: &'static str, body: Bytes) -> Response<Body> {
    response(status, media_type, Full::new(body).map_err(Into::into).boxed_unsync())
}

fn response(status: StatusCode, media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
