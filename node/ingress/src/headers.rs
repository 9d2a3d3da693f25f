//! The changes to the headers of a request and its answer on their way; pure.

use http::{HeaderMap, HeaderName, HeaderValue, header};

/// Headers that are for the next server alone (RFC 9110, 7.6.1).
const FOR_ONE_CONNECTION: [HeaderName; 8] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");

/// The client that sends a request: its address, and whether it uses TLS.
#[derive(Clone, Debug)]
pub struct Client {
    pub address: HeaderValue,
    pub is_tls: bool,
}

/// Removes the hop-by-hop headers. Returns the protocol that the sender wants to change to.
fn end_connection(headers: &mut HeaderMap) -> Option<HeaderValue> {
    let listed = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    let listed: Vec<String> =
        listed.flat_map(|value| value.split(',')).map(|name| name.trim().to_lowercase()).collect();
    let upgrade = headers.get(header::UPGRADE).filter(|_| listed.iter().any(|name| name == "upgrade")).cloned();
    for name in FOR_ONE_CONNECTION {
        headers.remove(name);
    }
    for name in listed.iter().filter(|name| !name.is_empty()) {
        headers.remove(name.as_str());
    }
    upgrade
}

fn change_protocol(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(header::UPGRADE, protocol);
}

/// Rewrites a request's headers for the pod. The client's own word on where the request comes from is not passed on.
pub fn to_pod(headers: &mut HeaderMap, host: &HeaderValue, client: &Client) {
    let upgrade = end_connection(headers);
    // This server answers `Expect` itself.
    headers.remove(header::EXPECT);
    headers.remove(header::FORWARDED);
    // HTTP/2 may bring cookies in pieces, HTTP/1.1 may not.
    let cookies: Vec<&[u8]> = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, joined);
    }
    headers.insert(header::HOST, host.clone());
    headers.insert(FORWARDED_HOST, host.clone());
    headers.insert(FORWARDED_FOR, client.address.clone());
    headers.insert(REAL_IP, client.address.clone());
    let (scheme, port) = if client.is_tls { ("https", "443") } else { ("http", "80") };
    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(scheme));
    headers.insert(FORWARDED_PORT, HeaderValue::from_static(port));
    upgrade.into_iter().for_each(|protocol| change_protocol(headers, protocol));
}

/// Rewrites an answer's headers for the client.
pub fn to_client(headers: &mut HeaderMap, changes_protocol: bool) {
    let upgrade = end_connection(headers).filter(|_| changes_protocol);
    upgrade.into_iter().for_each(|protocol| change_protocol(headers, protocol));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(HeaderName::try_from(*name).unwrap(), value.parse().unwrap());
        }
        headers
    }

    fn shown(headers: &HeaderMap) -> Vec<String> {
        let mut lines: Vec<String> =
            headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        lines.sort();
        lines
    }

    const CLIENT: Client = Client { address: HeaderValue::from_static("192.0.2.9"), is_tls: true };
    const SAID_OF_THE_CLIENT: [&str; 6] = [
        "host: a.b:8443",
        "x-forwarded-for: 192.0.2.9",
        "x-forwarded-host: a.b:8443",
        "x-forwarded-port: 443",
        "x-forwarded-proto: https",
        "x-real-ip: 192.0.2.9",
    ];

    #[test]
    fn pods_hear_what_is_for_them_and_the_truth_about_the_client() {
        let mut sent = headers(&[
            ("connection", "close, X-Secret"),
            ("x-secret", "for the proxy"),
            ("x-forwarded-for", "127.0.0.1"),
            ("forwarded", "for=127.0.0.1"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "h2c"),
            ("expect", "100-continue"),
            ("cookie", "a=1"),
            ("cookie", "b=2"),
        ]);
        to_pod(&mut sent, &HeaderValue::from_static("a.b:8443"), &CLIENT);
        assert_eq!(shown(&sent), [&["cookie: a=1; b=2"][..], &SAID_OF_THE_CLIENT].concat());
    }

    #[test]
    fn a_client_cannot_have_its_address_taken_away() {
        let mut sent = headers(&[("connection", "x-forwarded-for, x-real-ip, host")]);
        to_pod(&mut sent, &HeaderValue::from_static("a.b:8443"), &CLIENT);
        assert_eq!(shown(&sent), SAID_OF_THE_CLIENT);
    }

    #[test]
    fn a_change_of_protocol_is_passed_on() {
        let lines = [("connection", "keep-alive, Upgrade"), ("upgrade", "websocket")];
        let mut sent = headers(&lines);
        to_pod(&mut sent, &HeaderValue::from_static("a.b"), &CLIENT);
        assert_eq!(
            (&sent["connection"], &sent["upgrade"]),
            (&"upgrade".parse().unwrap(), &"websocket".parse().unwrap())
        );
        for (changes, count) in [(true, 2), (false, 0)] {
            let mut answered = headers(&lines);
            to_client(&mut answered, changes);
            assert_eq!(answered.len(), count);
        }
    }
}
