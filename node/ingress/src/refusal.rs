use http::{HeaderValue, Response, StatusCode, header};

use crate::body::{self, Body};

/// Why a request is not answered by a pod.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    /// The text for the reader of the answer; it says nothing of the cluster that the client did not ask for.
    pub text: &'static str,
}

pub const NO_HOST: Refusal = Refusal { status: StatusCode::BAD_REQUEST, text: "the request names no host" };
pub const NO_TUNNELS: Refusal = Refusal { status: StatusCode::METHOD_NOT_ALLOWED, text: "CONNECT is not served" };
pub const NO_RULE: Refusal =
    Refusal { status: StatusCode::NOT_FOUND, text: "no Ingress has a rule for this host and path" };
pub const NO_POD: Refusal = Refusal { status: StatusCode::SERVICE_UNAVAILABLE, text: "no pod is ready to answer" };
pub const UNREACHED: Refusal = Refusal { status: StatusCode::BAD_GATEWAY, text: "no pod accepts a connection" };
pub const BROKEN: Refusal =
    Refusal { status: StatusCode::BAD_GATEWAY, text: "the pod closed the connection without a response" };
pub const SILENT: Refusal = Refusal { status: StatusCode::GATEWAY_TIMEOUT, text: "the pod did not answer in time" };

impl Refusal {
    pub fn response(&self) -> Response<Body> {
        let mut response = Response::new(body::of(format!("{}\n", self.text)));
        *response.status_mut() = self.status;
        let plain = HeaderValue::from_static("text/plain; charset=utf-8");
        response.headers_mut().insert(header::CONTENT_TYPE, plain);
        response
    }
}
