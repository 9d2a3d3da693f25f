//! Fetches what OIDC issuers publish: over HTTPS alone, after redirects, and through a proxy if there is one.

use std::{fmt, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use keelstone_access::authn::Publisher;
use serde_json::Value;

use crate::{
    constants::{ISSUER_REDIRECTS_MAX, ISSUER_TIMEOUT},
    webhook::{Client, Got, Target},
};

/// The values of the variables `HTTPS_PROXY` and `NO_PROXY`.
#[derive(Clone)]
pub struct HttpsProxy {
    url: String,
    exceptions: String,
}

impl fmt::Debug for HttpsProxy {
    /// The URL may have a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpsProxy")
    }
}

impl HttpsProxy {
    pub fn new(https_proxy: &str, no_proxy: &str) -> Self {
        Self { url: https_proxy.to_owned(), exceptions: no_proxy.to_owned() }
    }

    /// The proxy for a URL; `None` if it is reached directly, as this machine itself always is.
    fn towards(&self, url: &Uri) -> Result<Option<Target>, String> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
        // Go also takes `*.example.com`, `example.com:8443`, and `*` for addresses; the matcher does not.
        let port = format!(":{}", url.port_u16().unwrap_or(443));
        let plain = |name: &str| {
            let name = name.strip_suffix(&port).unwrap_or(name).trim_matches(['[', ']']);
            name.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(name).to_owned()
        };
        let exceptions: Vec<String> = self.exceptions.split(',').map(str::trim).map(plain).collect();
        if is_local || exceptions.iter().any(|name| name == "*") {
            return Ok(None);
        }
        let matcher = Matcher::builder().https(&self.url).no(exceptions.join(",")).build_lossy();
        let Some(proxy) = matcher.intercept(url) else { return Ok(None) };
        if !matches!(proxy.uri().scheme_str(), Some("http" | "https")) {
            return Err(format!("HTTPS_PROXY is {}: name an HTTP proxy, or add {host} to NO_PROXY", proxy.uri()));
        }
        let mut target = Target::at(&proxy.uri().to_string())?;
        proxy.basic_auth().and_then(|shown| shown.to_str().ok()).unwrap_or("").clone_into(&mut target.authorization);
        Ok(Some(target))
    }
}

pub struct IssuerClient {
    pub client: Arc<Client>,
    pub proxy: Option<HttpsProxy>,
}

#[async_trait]
impl Publisher for IssuerClient {
    async fn fetch(&self, first: &str, authority: &str) -> Result<Value, String> {
        let follow = async {
            let mut next = first.to_owned();
            for _ in 0..=ISSUER_REDIRECTS_MAX {
                let url: Uri = next.parse().map_err(|error| format!("{next:?} is not a valid URL: {error}"))?;
                // Whoever can change the keys on their way can log in as anybody.
                if url.scheme_str() != Some("https") {
                    return Err(format!("{next} is not an https URL"));
                }
                let mut target = Target::at(&next)?;
                authority.trim().clone_into(&mut target.ca);
                if let Some(proxy) = &self.proxy {
                    target.proxy = proxy.towards(&url)?.map(Box::new);
                }
                let path = url.query().map_or(url.path().to_owned(), |query| format!("{}?{query}", url.path()));
                match self.client.get(&target, &path).await? {
                    Got::Json(document) => return Ok(document),
                    Got::Redirect(location) => next = resolve(&target.authority, url.path(), &location),
                }
            }
            Err(format!("Get {first:?}: stopped after {ISSUER_REDIRECTS_MAX} redirects"))
        };
        let fetched = tokio::time::timeout(ISSUER_TIMEOUT, follow).await;
        fetched.unwrap_or_else(|_| Err(format!("Get {first:?}: context deadline exceeded")))
    }
}

/// The URL that a `Location` names, in the answer for `path` at `authority` (RFC 3986, section 5.2).
fn resolve(authority: &str, path: &str, location: &str) -> String {
    let location = location.split('#').next().unwrap_or_default();
    let (reference, query) = location.split_at(location.find('?').unwrap_or(location.len()));
    let joined = match reference.split_once('/').map_or(reference, |(first, _)| first) {
        scheme if scheme.contains(':') => return location.to_owned(),
        _ if reference.starts_with("//") => return format!("https:{location}"),
        _ if reference.is_empty() => path.to_owned(),
        "" => reference.to_owned(),
        _ => format!("{}/{reference}", path.rsplit_once('/').map_or("", |(folder, _)| folder)),
    };
    let mut segments = Vec::new();
    for segment in joined.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    if joined.ends_with("/.") || joined.ends_with("/..") {
        segments.push("");
    }
    format!("https://{authority}/{}{query}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_relative_to_the_request() {
        for (location, url) in [
            ("http://b/x", "http://b/x"),
            ("//b/x?q", "https://b/x?q"),
            ("/x?to=https://b#part", "https://a/x?to=https://b"),
            ("x", "https://a/b/c/x"),
            ("?q", "https://a/b/c/d?q"),
            ("./x/", "https://a/b/c/x/"),
            ("..", "https://a/b/"),
            ("../../../x", "https://a/x"),
        ] {
            assert_eq!(resolve("a", "/b/c/d", location), url);
        }
    }

    #[test]
    fn no_proxy_is_read_as_go_reads_it() {
        for (no_proxy, host, is_direct) in [
            ("", "login.example", false),
            ("", "localhost", true),
            ("", "[::1]:8443", true),
            ("other, example", "login.example", true),
            ("gin.example", "login.example", false),
            ("*.example", "login.example", true),
            ("login.example:443", "login.example", true),
            ("login.example:443", "login.example:8443", false),
            ("192.0.2.0/24", "192.0.2.1", true),
            ("*", "192.0.2.1", true),
        ] {
            let proxy = HttpsProxy::new("proxy.example:3128", no_proxy);
            let found = proxy.towards(&format!("https://{host}/").parse().unwrap()).unwrap();
            assert_eq!(found.is_none(), is_direct, "{no_proxy} {host}");
        }
        let socks = HttpsProxy::new("socks5://ann:secret@proxy.example", "");
        let said = socks.towards(&Uri::from_static("https://login.example")).unwrap_err();
        assert!(said.contains("NO_PROXY") && !said.contains("secret"), "{said}");
    }
}
