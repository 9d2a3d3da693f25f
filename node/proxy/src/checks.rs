//! Health check node ports: where load balancers ask which nodes have endpoints of a Service.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use http::HeaderValue;
use keelstone_client::split_key;
use keelstone_env::Env;
use serde_json::json;

use crate::{
    http::{Answer, Server, answer, verdict},
    vitals::Vitals,
};

pub struct Checks {
    env: Env,
    vitals: Arc<Vitals>,
    /// By the Service's key.
    checks: BTreeMap<String, Check>,
}

struct Check {
    port: u16,
    /// Ready endpoints on this node.
    endpoints: Arc<AtomicUsize>,
    _server: Server,
}

impl Checks {
    pub fn new(env: &Env, vitals: &Arc<Vitals>) -> Self {
        Self { env: env.clone(), vitals: vitals.clone(), checks: BTreeMap::new() }
    }

    /// A Service has so many ready endpoints here, and wants to be asked for them at a port, or no longer.
    pub async fn put(&mut self, service: &str, port: Option<u16>, endpoints: usize) {
        let Some(port) = port else {
            self.checks.remove(service);
            return;
        };
        if let Some(check) = self.checks.get(service).filter(|check| check.port == port) {
            check.endpoints.store(endpoints, Relaxed);
            return;
        }
        self.checks.remove(service);
        let count = Arc::new(AtomicUsize::new(endpoints));
        let (name, ready, vitals) = (service.to_owned(), count.clone(), self.vitals.clone());
        let says = move |_: &str| says(&name, ready.load(Relaxed), vitals.is_healthy());
        let server = Server::start_when_free(&self.env, format!("0.0.0.0:{port}"), says).await;
        self.checks.insert(service.into(), Check { port, endpoints: count, _server: server });
    }
}

fn says(service: &str, endpoints: usize, is_healthy: bool) -> Answer {
    let (namespace, name) = split_key(service);
    let body = json!({"service": {"namespace": namespace, "name": name},
        "localEndpoints": endpoints, "serviceProxyHealthy": is_healthy});
    let mut response = answer(verdict(endpoints > 0 && is_healthy), "application/json", body.to_string());
    response.headers_mut().insert("X-Load-Balancing-Endpoint-Weight", HeaderValue::from(endpoints));
    response
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::StatusCode;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        time::{sleep, timeout},
    };

    use super::*;

    #[tokio::test]
    async fn a_port_that_a_host_process_has_taken_is_served_once_it_is_free() {
        let env = Env::os();
        let other = env.net().bind("127.0.0.1:0").await.unwrap();
        let port = other.port();
        let mut checks = Checks::new(&env, &Arc::new(Vitals::new(&env, Arc::default())));
        checks.put("n/s", Some(port), 1).await;
        checks.put("n/s", Some(port), 2).await;
        drop(other);
        let ask = async {
            loop {
                match env.net().connect("127.0.0.1", port).await {
                    Ok(connection) => return connection,
                    Err(_) => sleep(Duration::from_millis(50)).await,
                }
            }
        };
        let mut connection = timeout(Duration::from_secs(20), ask).await.expect("nobody listens");
        connection.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        connection.read_to_string(&mut answer).await.unwrap();
        assert!(answer.contains(r#""localEndpoints":2"#), "{answer}");
    }

    #[test]
    fn a_node_without_endpoints_gets_no_traffic() {
        for (endpoints, is_healthy, status) in [
            (2, true, StatusCode::OK),
            (0, true, StatusCode::SERVICE_UNAVAILABLE),
            (2, false, StatusCode::SERVICE_UNAVAILABLE),
        ] {
            let response = says("n/s", endpoints, is_healthy);
            assert_eq!(response.status(), status);
            assert_eq!(response.headers()["x-load-balancing-endpoint-weight"], endpoints.to_string());
        }
    }
}
