//! `clientConfig`: how a webhook is called, by the URL or the Service that it names.

use keelstone_machinery::{field::Causes, validation};
use serde_json::Value;

use crate::check;
use crate::constants::WEBHOOK_PORT_DEFAULT;
use crate::json::{at, default_if_absent, get_mut, has, int, text};

const FORM: &str = "; desired format: https://host[/path]";

/// Fills what `owner.clientConfig` leaves out.
pub fn default(owner: &mut Value) {
    let service = get_mut(owner, "clientConfig").and_then(|config| get_mut(config, "service"));
    if let Some(service) = service.filter(|service| service.is_object()) {
        default_if_absent(service, "port", WEBHOOK_PORT_DEFAULT);
    }
}

pub fn check(causes: &mut Causes, path: &str, config: &Value) {
    match (has(config, "url"), has(config, "service")) {
        (true, false) => check_url(causes, &format!("{path}.url"), text(config, "url")),
        (false, true) => check_service(causes, &format!("{path}.service"), at(config, "service")),
        _ => check::required(causes, path, "exactly one of url or service is required"),
    }
}

fn check_url(causes: &mut Causes, path: &str, url: &str) {
    let (url, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (url, query) = url.split_once('?').unwrap_or((url, ""));
    let (scheme, rest) = url.split_once("://").unwrap_or(("", ""));
    let authority = rest.split('/').next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host));
    let port = host.rsplit_once(':').map_or("", |(_, port)| port);
    let is_escape = |rest: &str| rest.as_bytes().get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
    if !(port.ends_with(']') || port.bytes().all(|byte| byte.is_ascii_digit()))
        || host.contains(' ')
        || !url.split('%').skip(1).all(is_escape)
    {
        return check::required(causes, path, &format!("url must be a valid URL{FORM}"));
    }
    let mut invalid = |value: &str, detail: &str| check::invalid(causes, path, &value.into(), detail);
    if !scheme.eq_ignore_ascii_case("https") {
        invalid(scheme, &format!("'https' is the only allowed URL scheme{FORM}"));
    }
    if host.is_empty() {
        invalid(host, &format!("host must be specified{FORM}"));
    }
    if let Some(user) = user {
        invalid(user, "user information is not permitted in the URL");
    }
    if !fragment.is_empty() {
        invalid(fragment, "fragments are not permitted in the URL");
    }
    if !query.is_empty() {
        invalid(query, "query parameters are not permitted in the URL");
    }
}

/// Checks a reference to a Service with a port and a path.
pub fn check_service(causes: &mut Causes, path: &str, service: &Value) {
    for field in ["name", "namespace"] {
        if text(service, field).is_empty() {
            check::required(causes, &format!("{path}.{field}"), "");
        }
    }
    let port = int(service, "port").unwrap_or(0);
    let wrong = validation::port_number(port);
    if !wrong.is_empty() {
        let detail = format!("port is not valid: {}", wrong.join(", "));
        check::invalid(causes, &format!("{path}.port"), &port.into(), &detail);
    }
    check_path(causes, &format!("{path}.path"), text(service, "path"));
}

fn check_path(causes: &mut Causes, path: &str, given: &str) {
    let mut invalid = |detail: &str| check::invalid(causes, path, &given.into(), detail);
    match given {
        "" | "/" => return,
        "//" => return invalid("segment[0] may not be empty"),
        _ => {}
    }
    let inner = given.strip_prefix('/').unwrap_or_else(|| {
        invalid("must start with a '/'");
        given
    });
    for (index, segment) in inner.strip_suffix('/').unwrap_or(inner).split('/').enumerate() {
        if segment.is_empty() {
            invalid(&format!("segment[{index}] may not be empty"));
            continue;
        }
        for message in validation::dns1123_subdomain(segment) {
            invalid(&format!("segment[{index}]: {message}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(config: Value) -> Vec<String> {
        let mut owner = json!({"clientConfig": config});
        default(&mut owner);
        let mut causes = Causes::new();
        check(&mut causes, "c", &owner["clientConfig"]);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    #[test]
    fn there_is_one_of_url_and_service() {
        let service = json!({"name": "s", "namespace": "n"});
        assert_eq!(errors(json!({"service": service})), [""; 0]);
        assert_eq!(errors(json!({"url": "https://a.example"})), [""; 0]);
        for config in [json!({}), json!({"url": "https://a", "service": service})] {
            assert_eq!(errors(config), ["c: Required value: exactly one of url or service is required"]);
        }
    }

    #[test]
    fn urls_have_a_host_and_a_path_alone() {
        for (url, wrong) in [
            ("https://127.0.0.1:8443/path/to", 0),
            ("http://a", 1),
            ("", 2),
            ("https:///path", 1),
            ("https://u:p@a", 1),
            ("https://a/x?q=1#f", 2),
        ] {
            assert_eq!(errors(json!({"url": url})).len(), wrong, "{url}");
        }
    }

    #[test]
    fn services_have_a_port_and_a_path_of_names() {
        let of = |field: &str, value: Value| {
            let mut service = json!({"name": "s", "namespace": "n"});
            service[field] = value;
            errors(json!({"service": service}))
        };
        for path in ["", "/", "/a", "/a/b.c/"] {
            assert_eq!(of("path", json!(path)), [""; 0], "{path}");
        }
        for path in ["a", "//", "/a//b", "/A"] {
            assert_eq!(of("path", json!(path)).len(), 1, "{path}");
        }
        assert_eq!(
            of("port", json!(65_536)),
            ["c.service.port: Invalid value: 65536: port is not valid: must be between 1 and 65535, inclusive"]
        );
        assert_eq!(of("name", json!("")), ["c.service.name: Required value"]);
    }
}
