use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use keelstone_machinery::{codec, status::ApiStatus};
use keelstone_storage::StoredObject;
use serde_json::Value;

use crate::{
    body::{self, Body},
    constants::{WARNING_BYTES_MAX, WARNING_CHARS_CUT, WARNINGS_MAX},
    list_body::ListBody,
    negotiate::{ACCEPTED, Encoding},
};

pub const JSON: HeaderValue = HeaderValue::from_static("application/json");
const YAML: HeaderValue = HeaderValue::from_static("application/yaml");
pub const PROTOBUF: HeaderValue = HeaderValue::from_static("application/vnd.kubernetes.protobuf");
const PROTOBUF_EVENTS: HeaderValue = HeaderValue::from_static("application/vnd.kubernetes.protobuf;stream=watch");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// How this request's answers are written.
#[derive(Clone, Copy, Debug)]
pub struct Style {
    pub encoding: Encoding,
    /// Indent JSON for people.
    pub pretty: bool,
}

impl Default for Style {
    fn default() -> Self {
        Self { encoding: Encoding::Json, pretty: false }
    }
}

/// An answer with one object.
pub fn object(code: StatusCode, object: &Value, style: Style) -> Response<Body> {
    match style.encoding {
        Encoding::Json => bytes(code, JSON, to_json(object, style.pretty)),
        Encoding::Yaml => match codec::encode_yaml(object) {
            Ok(text) => bytes(code, YAML, text.into()),
            Err(error) => status(&error, Style::default()),
        },
        Encoding::Protobuf => match codec::encode_protobuf(object) {
            Ok(encoded) => bytes(code, PROTOBUF, encoded.into()),
            Err(_) => status(&ApiStatus::not_acceptable(&ACCEPTED[..2]), Style::default()),
        },
    }
}

/// An answer with an object as it is stored, whose encoded forms all answers share.
pub fn stored(code: StatusCode, stored: &StoredObject, style: Style) -> Response<Body> {
    match style.encoding {
        Encoding::Json if !style.pretty => bytes(code, JSON, stored.to_json()),
        Encoding::Protobuf => match stored.protobuf() {
            Ok(encoded) => bytes(code, PROTOBUF, encoded.clone()),
            Err(error) => status(&error, Style::default()),
        },
        _ => object(code, stored.value(), style),
    }
}

/// An answer with JSON that is encoded already; re-encoded if the style asks for something else.
pub fn encoded(code: StatusCode, json: &Bytes, style: Style) -> Response<Body> {
    if style.encoding == Encoding::Json && !style.pretty {
        return bytes(code, JSON, json.clone());
    }
    match serde_json::from_slice(json) {
        Ok(value) => object(code, &value, style),
        Err(error) => status(&ApiStatus::internal(error.to_string()), Style::default()),
    }
}

/// The response for an error: a Status. Only 429 bears `Retry-After`: client-go silently
/// retries a 5xx response that bears one, and its user would wait for minutes to hear that the quorum is
/// lost.
pub fn status(error: &ApiStatus, style: Style) -> Response<Body> {
    let code = StatusCode::from_u16(error.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = object(code, &error.to_value(), style);
    if let Some(seconds) = error.retry_after_s().filter(|_| code == StatusCode::TOO_MANY_REQUESTS) {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    if code == StatusCode::UNAUTHORIZED {
        let realm = HeaderValue::from_static("Bearer realm=\"kubernetes\"");
        response.headers_mut().insert(header::WWW_AUTHENTICATE, realm);
    }
    response
}

pub fn text(code: StatusCode, text: String) -> Response<Body> {
    bytes(code, TEXT, text.into())
}

pub fn json(value: &Value, pretty: bool) -> Response<Body> {
    bytes(StatusCode::OK, JSON, to_json(value, pretty))
}

pub fn bytes(code: StatusCode, content_type: HeaderValue, bytes: Bytes) -> Response<Body> {
    answer(code, content_type, body::full(bytes))
}

pub fn list(content_type: HeaderValue, list: ListBody) -> Response<Body> {
    answer(StatusCode::OK, content_type, list.boxed_unsync())
}

fn answer(code: StatusCode, content_type: HeaderValue, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    response
}

/// The answer to a HEAD request: only its length is told. HTTP/2 would send the body, and clients cut such a stream.
pub fn without_body(response: Response<Body>) -> Response<Body> {
    let (mut head, body) = response.into_parts();
    // An answer that is passed on from another server has no body here either.
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        head.headers.entry(header::CONTENT_LENGTH).or_insert(HeaderValue::from(length));
    }
    Response::from_parts(head, body::empty())
}

/// The events of a watch: JSON documents, one a line, or frames of protobuf.
pub fn events(body: Body, encoding: Encoding) -> Response<Body> {
    let mut response = Response::new(body);
    let content_type = if encoding == Encoding::Protobuf { PROTOBUF_EVENTS } else { JSON };
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    response
}

/// Adds `Warning` headers (RFC 7234, code 299) to the headers that are there, as many as fit. Where not all fit, each
/// is cut short.
pub fn add_warnings(response: &mut Response<Body>, warnings: &[String]) {
    let there = response.headers().get_all(header::WARNING);
    let (count, bytes) = there.iter().fold((0, 0), |(count, bytes), value| (count + 1, bytes + value.len()));
    let mut bytes_left = WARNING_BYTES_MAX.saturating_sub(bytes);
    let chars_max =
        if warnings.iter().map(String::len).sum::<usize>() > bytes_left { WARNING_CHARS_CUT } else { usize::MAX };
    for warning in warnings.iter().take(WARNINGS_MAX.saturating_sub(count)) {
        let clean: String = warning.chars().take(chars_max).map(|c| if c.is_control() { ' ' } else { c }).collect();
        let text = format!("299 - \"{}\"", clean.replace('\\', "\\\\").replace('"', "\\\""));
        if text.len() > bytes_left {
            return;
        }
        bytes_left -= text.len();
        if let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
}

pub fn to_json(value: &Value, pretty: bool) -> Bytes {
    // A `Value` has string keys only and no non-finite numbers, so encoding cannot fail.
    if pretty {
        let mut text = serde_json::to_vec_pretty(value).unwrap_or_default();
        text.push(b'\n');
        text.into()
    } else {
        serde_json::to_vec(value).unwrap_or_default().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_stay_within_their_bounds() {
        let mut response = Response::new(body::empty());
        let warnings: Vec<String> = (0..WARNINGS_MAX + 1).map(|i| format!("w{i}")).collect();
        add_warnings(&mut response, &warnings);
        assert_eq!(response.headers().get_all(header::WARNING).iter().count(), WARNINGS_MAX);

        let mut response = Response::new(body::empty());
        add_warnings(&mut response, &["unknown field \"spec.x\"\n".into()]);
        add_warnings(&mut response, &["é".repeat(WARNING_BYTES_MAX)]);
        let all: Vec<_> = response.headers().get_all(header::WARNING).iter().map(HeaderValue::as_bytes).collect();
        let cut = format!("299 - \"{}\"", "é".repeat(WARNING_CHARS_CUT));
        assert_eq!(all, ["299 - \"unknown field \\\"spec.x\\\" \"".as_bytes(), cut.as_bytes()]);
        for _ in 0..WARNINGS_MAX {
            add_warnings(&mut response, &["z".repeat(WARNING_BYTES_MAX)]);
        }
        let bytes: usize = response.headers().get_all(header::WARNING).iter().map(HeaderValue::len).sum();
        assert!(bytes <= WARNING_BYTES_MAX);
    }

    #[test]
    fn errors_say_when_to_come_again() {
        let response = status(&ApiStatus::too_many_requests("busy", 1), Style::default());
        assert_eq!(response.status(), 429);
        assert_eq!(response.headers()[header::RETRY_AFTER], "1");
        let response = status(&ApiStatus::timeout("no quorum", 1), Style::default());
        assert!(!response.headers().contains_key(header::RETRY_AFTER));
    }
}
