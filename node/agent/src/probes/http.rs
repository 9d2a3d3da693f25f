//! HTTP requests of probes and hooks.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, header};
use http_body_util::Empty;
use k8s_openapi::api::core::v1::{Container, HTTPGetAction, HTTPHeader};
use keelstone_env::{BoxedIo, Env, HttpClient};
use keelstone_machinery::percent;
use tokio::time::timeout;
use url::Position;

use super::check::{not_connected, port_of};

const BODY_BYTES_MAX: usize = 10 << 10;
const REDIRECTS_MAX: usize = 10;
/// The status codes whose location is followed.
const REDIRECTS: [u16; 5] = [301, 302, 303, 307, 308];
const LATE: &str = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)";

#[derive(Debug)]
pub enum Error {
    /// The port's name is unknown: nothing was asked.
    NoPort(String),
    /// There was no answer.
    Failed(String),
}

pub struct Answer {
    pub code: u16,
    /// The beginning of the answer's body.
    pub body: String,
    location: Option<String>,
}

/// Where a request goes.
#[derive(Clone, Debug)]
struct Url {
    is_https: bool,
    host: String,
    port: u16,
    /// With the query.
    path: String,
}

impl Url {
    fn authority(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    fn text(&self) -> String {
        format!("{}://{}{}", if self.is_https { "https" } else { "http" }, self.authority(), self.path)
    }

    /// Where a redirect leads; `None` if it is another host.
    fn follow(&self, location: &str) -> Result<Option<Self>, String> {
        let unreadable = |error| format!("failed to parse Location header {location:?}: {error}");
        let base = url::Url::parse(&self.text()).map_err(unreadable)?;
        let next = base.join(location).map_err(unreadable)?;
        if next.host() != base.host() {
            return Ok(None);
        }
        let (is_https, usual_port) = match next.scheme() {
            "http" => (false, 80),
            "https" => (true, 443),
            other => return Err(format!("unsupported protocol scheme {other:?}")),
        };
        let path = next[Position::BeforePath..Position::AfterQuery].to_owned();
        Ok(Some(Self { is_https, host: self.host.clone(), port: next.port().unwrap_or(usual_port), path }))
    }
}

/// One GET to the action's host, or the pod's. Redirects are followed as long as they stay at that host; nobody's
/// certificate is checked.
///
/// # Errors
/// If there is no answer within `limit`.
pub async fn get(
    env: &Env,
    container: &Container,
    action: &HTTPGetAction,
    address: &str,
    purpose: &str,
    limit: Duration,
) -> Result<Answer, Error> {
    let path = action.path.as_deref().unwrap_or_default();
    let mut url = Url {
        is_https: action.scheme.as_deref() == Some("HTTPS"),
        host: action.host.clone().filter(|h| !h.is_empty()).unwrap_or_else(|| address.to_owned()),
        port: port_of(container, &action.port).map_err(Error::NoPort)?,
        path: if path.starts_with('/') { path.to_owned() } else { format!("/{path}") },
    };
    let first = url.text();
    let asked = async {
        for _ in 0..REDIRECTS_MAX {
            let answer = ask(env, &url, action.http_headers.as_deref().unwrap_or_default(), purpose).await?;
            let location = answer.location.as_deref().filter(|l| !l.is_empty() && REDIRECTS.contains(&answer.code));
            match location.map_or(Ok(None), |location| url.follow(location))? {
                Some(next) => url = next,
                None => return Ok(answer),
            }
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects"))
    };
    let answer = timeout(limit, asked).await.unwrap_or_else(|_| Err(LATE.to_owned()));
    answer.map_err(|said| Error::Failed(format!("Get \"{first}\": {said}")))
}

async fn ask(env: &Env, url: &Url, headers: &[HTTPHeader], purpose: &str) -> Result<Answer, String> {
    let said = |error: &dyn std::fmt::Display| error.to_string();
    let request = request(url, headers, purpose)?;
    let io = env.net().connect(&url.host, url.port).await;
    let io = io.map_err(|error| not_connected(&url.host, url.port, Some(&error)))?;
    let io: BoxedIo = match url.is_https {
        true => env.tls().unverified().map_err(|e| said(&e))?.connect(io, &url.host).await.map_err(|e| said(&e))?.io,
        false => io,
    };
    let mut client = HttpClient::new(io).await.map_err(|e| said(&e))?;
    let (head, body) = client.fetch(request, BODY_BYTES_MAX).await.map_err(|e| said(&e))?.into_parts();
    let location = head.headers.get(header::LOCATION).and_then(|l| l.to_str().ok()).map(str::to_owned);
    Ok(Answer { code: head.status.as_u16(), body: String::from_utf8_lossy(&body).into_owned(), location })
}

/// The given headers replace the usual ones; an empty `Accept` removes it, `Host` names the host.
fn request(url: &Url, headers: &[HTTPHeader], purpose: &str) -> Result<Request<Empty<Bytes>>, String> {
    let path = percent::encode_except(&url.path, |byte| byte.is_ascii_graphic());
    let mut request = Request::get(path).body(Empty::new()).map_err(|e| e.to_string())?;
    let all = request.headers_mut();
    for given in headers {
        let name = HeaderName::try_from(&given.name).map_err(|e| e.to_string())?;
        all.append(name, HeaderValue::try_from(&given.value).map_err(|e| e.to_string())?);
    }
    let version = HeaderValue::try_from(format!("kube-{purpose}/1.37")).map_err(|e| e.to_string())?;
    all.entry(header::USER_AGENT).or_insert(version);
    if all.entry(header::ACCEPT).or_insert(HeaderValue::from_static("*/*")).is_empty() {
        all.remove(header::ACCEPT);
    }
    let host = HeaderValue::try_from(url.authority()).map_err(|e| e.to_string())?;
    all.entry(header::HOST).or_insert(host);
    all.entry(header::CONNECTION).or_insert(HeaderValue::from_static("close"));
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(host: &str, path: &str) -> Url {
        Url { is_https: false, host: host.into(), port: 8080, path: path.into() }
    }

    #[test]
    fn requests_are_as_kubernetes_makes_them() {
        let header = |name: &str, value: &str| HTTPHeader { name: name.into(), value: value.into() };
        let plain = request(&url("fd00::1", "/healthz?a=ü b"), &[], "probe").unwrap();
        assert_eq!(plain.uri(), "/healthz?a=%C3%BC%20b");
        assert_eq!(plain.headers()["host"], "[fd00::1]:8080");
        assert_eq!(
            (&plain.headers()["user-agent"], &plain.headers()["accept"]),
            (&"kube-probe/1.37".parse().unwrap(), &"*/*".parse().unwrap())
        );
        let own = [header("Accept", ""), header("Host", "example.com"), header("User-Agent", "mine")];
        let own = request(&url("10.0.0.1", "/"), &own, "probe").unwrap();
        assert!(!own.headers().contains_key("accept"));
        assert_eq!(
            (&own.headers()["host"], &own.headers()["user-agent"]),
            (&"example.com".parse().unwrap(), &"mine".parse().unwrap())
        );
        assert!(request(&url("10.0.0.1", "/"), &[header("a b", "")], "probe").is_err());
    }

    #[test]
    fn redirects_stay_at_their_host() {
        let at = url("10.0.0.1", "/a");
        let to = |location: &str| at.follow(location).unwrap().map(|url| url.text());
        assert_eq!(to("/b?c").as_deref(), Some("http://10.0.0.1:8080/b?c"));
        assert_eq!(to("https://10.0.0.1/b").as_deref(), Some("https://10.0.0.1:443/b"));
        assert_eq!((to("http://example.com/"), to("//example.com/")), (None, None));
        assert_eq!(to("//10.0.0.1:81").as_deref(), Some("http://10.0.0.1:81/"));
        assert!(at.follow("ftp://10.0.0.1/").is_err());
        let next = url("fd00::1", "/a/b?c").follow("d").unwrap().unwrap();
        assert_eq!(next.text(), "http://[fd00::1]:8080/a/d");
    }
}
