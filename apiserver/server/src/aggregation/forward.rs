//! Passes a request on to the API server that serves it.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, header};
use keelstone_access::User;
use keelstone_machinery::percent;

use super::remote::Remote;
use crate::{
    backend::{remove_connections_headers, remove_credentials},
    body::Body,
    context::Context,
    respond,
    state::State,
};

/// Headers that say whose request it is. Only this server may.
const REMOTE: &str = "x-remote-";

/// The answer of the other server; 503 without one; 502 for a redirect, which a client would follow with its credentials.
pub async fn forward(state: &Arc<State>, remote: &Remote, context: &Context, body: Body) -> Response<Body> {
    match passed_on(state, remote, context, body).await {
        Ok(answer) if answer.status().is_redirection() && answer.headers().contains_key(header::LOCATION) => {
            let text = "the backend attempted to redirect this request, which is not permitted\n";
            respond::text(StatusCode::BAD_GATEWAY, text.into())
        }
        Ok(answer) => answer,
        Err(why) => {
            tracing::debug!(path = %context.info.path, %why, "an extension API server did not respond");
            respond::text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
        }
    }
}

async fn passed_on(
    state: &Arc<State>,
    remote: &Remote,
    context: &Context,
    body: Body,
) -> Result<Response<Body>, String> {
    if !remote.is_available {
        return Err("service unavailable".into());
    }
    let backend = remote.backends(state).await?.into_iter().next().ok_or("service unavailable")?;
    // The hash in the URL of an OpenAPI document is this server's. The other would redirect to its own, which is refused.
    let query = context.raw_query.as_deref().filter(|_| !context.info.path.starts_with("/openapi/"));
    let query = query.map(|query| format!("?{query}")).unwrap_or_default();
    let url = format!("{}{query}", context.info.path).parse::<Uri>().map_err(|error| error.to_string())?;
    let mut request = Request::new(body);
    *request.method_mut() = context.method.clone();
    *request.uri_mut() = url;
    *request.headers_mut() = headers(context, &backend.authority());
    backend.pass_on(state, request, context.upgrade.clone()).await
}

fn headers(context: &Context, host: &str) -> HeaderMap {
    let mut headers = context.headers.clone();
    if context.upgrade.is_none() {
        remove_connections_headers(&mut headers);
    }
    remove_credentials(&mut headers);
    let from = context.connection.as_ref().map(|connection| connection.address().to_string());
    for (name, text) in [(header::HOST, Some(host.to_owned())), (HeaderName::from_static("x-forwarded-for"), from)] {
        if let Some(value) = text.and_then(|text| HeaderValue::from_str(&text).ok()) {
            headers.insert(name, value);
        }
    }
    introduce(&mut headers, &context.user);
    headers
}

/// Says whose request it is, in the place of whatever the client said.
pub fn introduce(headers: &mut HeaderMap, user: &User) {
    let said: Vec<HeaderName> = headers.keys().filter(|name| name.as_str().starts_with(REMOTE)).cloned().collect();
    said.iter().for_each(|name| drop(headers.remove(name)));
    let mut add = |name: &str, value: &str| {
        let name = HeaderName::from_bytes(format!("{REMOTE}{name}").as_bytes());
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_str(value)) {
            headers.append(name, value);
        }
    };
    add("user", &user.name);
    if !user.uid.is_empty() {
        add("uid", &user.uid);
    }
    user.groups.iter().for_each(|group| add("group", group));
    for (key, values) in &user.extra {
        values.iter().for_each(|value| add(&format!("extra-{}", escaped(key)), value));
    }
}

/// A key as the name of a header: other characters, and the percent sign, are percent-encoded.
fn escaped(key: &str) -> String {
    percent::encode_except(key, |byte| byte.is_ascii_alphanumeric() || b"!#$&'*+-.^_`|~".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_server_says_whose_request_it_is() {
        let mut headers = HeaderMap::new();
        for name in ["x-remote-user", "x-remote-group", "x-remote-extra-a"] {
            headers.insert(name, HeaderValue::from_static("system:masters"));
        }
        headers.insert("accept", HeaderValue::from_static("*/*"));
        let mut user = User::new("ann", &["a", "b"]);
        user.extra.insert("example.com/key".into(), vec!["1".into()]);
        introduce(&mut headers, &user);
        let mut shown: Vec<String> =
            headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        shown.sort();
        assert_eq!(
            shown,
            [
                "accept: */*",
                "x-remote-extra-example.com%2fkey: 1",
                "x-remote-group: a",
                "x-remote-group: b",
                "x-remote-user: ann"
            ]
        );
    }
}
