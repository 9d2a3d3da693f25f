//! Where a webhook is called: what its `clientConfig` says, or a kubeconfig.

use std::sync::Arc;

use base64::Engine as _;
use http::Uri;
use keelstone_access::Lister;
use keelstone_env::Env;
use serde_json::Value;

use super::authorities;
use crate::service_endpoints::{self, Whose, port_of};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// A `clientConfig`, read once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// `host:port` as the webhook's own URL has it; for a Service the name that its certificate bears.
    pub authority: String,
    /// The name that the certificate must bear.
    pub server_name: String,
    pub path: String,
    /// As PEM; empty: the authorities of this machine.
    pub ca: String,
    /// This server's certificate and key, if it shows any.
    pub identity: Option<(String, String)>,
    /// The `Authorization` header; empty: none.
    pub authorization: String,
    /// Without TLS.
    pub is_plain: bool,
    /// The HTTP proxy that tunnels to it; its `authorization` is sent as `Proxy-Authorization`.
    pub proxy: Option<Box<Target>>,
    destination: Destination,
}

impl Default for Destination {
    fn default() -> Self {
        Self::Host(String::new(), HTTPS_PORT)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Destination {
    Host(String, u16),
    Service { namespace: String, name: String, port: u16 },
}

impl Target {
    /// # Errors
    /// The reason why the configuration is invalid.
    pub fn read(config: &Value) -> Result<Self, String> {
        let ca = config["caBundle"].as_str().unwrap_or_default();
        let ca = base64::engine::general_purpose::STANDARD.decode(ca).map_err(|error| format!("caBundle: {error}"))?;
        let ca = String::from_utf8(ca).map_err(|_| "caBundle: not valid PEM")?.trim().to_owned();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if let Some(url) = config["url"].as_str() {
            return Ok(Self { ca, is_plain: false, ..Self::at(url)? });
        }
        let service = &config["service"];
        if !service.is_object() {
            return Err("webhook configuration must have either service or URL".into());
        }
        let (namespace, name) = (text(&service["namespace"]), text(&service["name"]));
        let port = port_of(&service["port"]).unwrap_or(HTTPS_PORT);
        let server_name = format!("{name}.{namespace}.svc");
        let path = match service["path"].as_str() {
            None | Some("") => "/".to_owned(),
            Some(path) if path.starts_with('/') => path.to_owned(),
            Some(path) => format!("/{path}"),
        };
        let authority = format!("{server_name}:{port}");
        let destination = Destination::Service { namespace, name, port };
        Ok(Self { authority, server_name, path, ca, destination, ..Self::default() })
    }

    /// The target that a URL leads to.
    ///
    /// # Errors
    /// The text is not a URL.
    pub fn at(url: &str) -> Result<Self, String> {
        let url: Uri = url.parse().map_err(|error| format!("Unparsable URL: {error}"))?;
        let is_plain = url.scheme_str() == Some("http");
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let port = url.port_u16().unwrap_or(if is_plain { HTTP_PORT } else { HTTPS_PORT });
        let authority = url.authority().map(ToString::to_string).unwrap_or_default();
        let destination = Destination::Host(host.clone(), port);
        Ok(Self { authority, server_name: host, path: url.path().to_owned(), is_plain, destination, ..Self::default() })
    }

    /// The URL of a path there.
    pub fn url(&self, path: &str) -> String {
        let scheme = if self.is_plain { "http" } else { "https" };
        format!("{scheme}://{}{path}", self.authority)
    }

    /// The authorities that may have signed the certificate, as PEM.
    ///
    /// # Errors
    /// The reason if there are none.
    pub async fn trusted(&self, env: &Env) -> Result<String, String> {
        if !self.ca.is_empty() {
            // Without a usable CA, the TLS client names the cause.
            let usable = authorities::usable(env, &self.ca);
            return Ok(if usable.is_empty() { self.ca.clone() } else { usable });
        }
        let ca = authorities::of_this_machine(env).await;
        if ca.is_empty() {
            return Err("x509: certificate signed by unknown authority".into());
        }
        Ok(ca)
    }

    /// Hosts and ports that serve it, in an order that spreads calls over them.
    ///
    /// # Errors
    /// Why there are none.
    pub async fn addresses(&self, env: &Env, lister: &Arc<dyn Lister>) -> Result<Vec<(String, u16)>, String> {
        let (namespace, name, port) = match &self.destination {
            Destination::Host(host, port) => return Ok(vec![(host.clone(), *port)]),
            Destination::Service { namespace, name, port } => (namespace, name, *port),
        };
        let found = match lister.get("", "services", namespace, name) {
            Some(found) => Some(found),
            None => lister.get_fresh("", "services", namespace, name).await.map_err(|error| error.message)?,
        };
        let found = found.ok_or_else(|| format!("service {name:?} not found"))?;
        if let Some(elsewhere) =
            found["spec"]["externalName"].as_str().filter(|_| found["spec"]["type"] == "ExternalName")
        {
            return Ok(vec![(elsewhere.to_owned(), port)]);
        }
        let port = service_endpoints::port_name(&found, port.into())?;
        let mut ready = service_endpoints::endpoints(lister, namespace, name, &port, Whose::Anybody);
        if ready.is_empty() {
            return Err(service_endpoints::no_endpoints(name));
        }
        let first = usize::try_from(env.random().below(ready.len() as u64)).unwrap_or(0);
        ready.rotate_left(first);
        Ok(ready)
    }
}

#[cfg(test)]
mod tests {
    use keelstone_access::FixedLister;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_is_known_by_its_name_in_the_cluster() {
        let target = Target::read(&json!({"service": {"namespace": "n", "name": "s", "port": 8443, "path": "check"}}));
        let target = target.unwrap();
        assert_eq!((target.authority.as_str(), target.server_name.as_str()), ("s.n.svc:8443", "s.n.svc"));
        assert_eq!(target.path, "/check");
    }

    #[test]
    fn a_url_names_host_port_and_path() {
        let read = |url: &str| Target::read(&json!({"url": url})).unwrap();
        let target = read("https://[::1]:8443/a/b");
        assert_eq!(target.destination, Destination::Host("::1".into(), 8443));
        assert_eq!((target.authority.as_str(), target.path.as_str()), ("[::1]:8443", "/a/b"));
        assert_eq!(read("https://hooks.example").destination, Destination::Host("hooks.example".into(), 443));
        assert!(Target::read(&json!({})).is_err());
        assert!(Target::read(&json!({"url": "https://a", "caBundle": "?"})).unwrap_err().starts_with("caBundle: "));
    }

    #[tokio::test]
    async fn a_service_that_leads_nowhere_says_so() {
        let mut fixed = FixedLister::default();
        let service = |name: &str, spec: Value| json!({"metadata": {"namespace": "n", "name": name}, "spec": spec});
        fixed.add("", "services", service("s", json!({"ports": [{"port": 443}]})));
        fixed.add("", "services", service("far", json!({"type": "ExternalName", "externalName": "a.example"})));
        let (env, lister) = (Env::os(), Arc::new(fixed) as Arc<dyn Lister>);
        let addresses = |name: &str| {
            let target = Target::read(&json!({"service": {"namespace": "n", "name": name}})).unwrap();
            let (env, lister) = (env.clone(), lister.clone());
            async move { target.addresses(&env, &lister).await }
        };
        assert_eq!(addresses("s").await.unwrap_err(), "no endpoints available for service \"s\"");
        assert_eq!(addresses("gone").await.unwrap_err(), "service \"gone\" not found");
        assert_eq!(addresses("far").await, Ok(vec![("a.example".to_owned(), 443)]));
    }
}
