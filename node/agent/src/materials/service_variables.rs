//! Variables by which a container finds services without DNS.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::Service;
use keelstone_client::Object;

/// The API server is known to every pod.
const API: (&str, &str) = ("default", "kubernetes");

/// The variables of a pod of this namespace: the API server's, and with `links` the variables of the namespace's own
/// services.
pub fn service_variables(services: &[Arc<Service>], namespace: &str, links: bool) -> BTreeMap<String, String> {
    let is_api = |s: &Service| (s.namespace(), s.name()) == API;
    let api = services.iter().filter(|s| is_api(s));
    let own = services.iter().filter(|s| links && s.namespace() == namespace);
    // A service of the namespace's own that has the API server's name counts.
    api.chain(own).flat_map(|service| of_service(service)).collect()
}

fn of_service(service: &Service) -> Vec<(String, String)> {
    let spec = service.spec.clone().unwrap_or_default();
    let (Some(ip), Some(ports)) = (spec.cluster_ip.filter(|ip| !ip.is_empty() && ip != "None"), spec.ports) else {
        return Vec::new();
    };
    let upper = |name: &str| name.replace('-', "_").to_uppercase();
    let prefix = upper(service.name());
    let host = if ip.contains(':') { format!("[{ip}]") } else { ip.clone() };
    let mut variables = vec![(format!("{prefix}_SERVICE_HOST"), ip.clone())];
    let mut add = |name: String, value: String| variables.push((name, value));
    for (index, port) in ports.iter().enumerate() {
        let protocol = port.protocol.as_deref().unwrap_or("TCP");
        let (number, scheme) = (port.port.to_string(), protocol.to_lowercase());
        let url = format!("{scheme}://{host}:{number}");
        if index == 0 {
            add(format!("{prefix}_SERVICE_PORT"), number.clone());
            add(format!("{prefix}_PORT"), url.clone());
        }
        if let Some(name) = port.name.as_deref().filter(|n| !n.is_empty()) {
            add(format!("{prefix}_SERVICE_PORT_{}", upper(name)), number.clone());
        }
        let of_port = format!("{prefix}_PORT_{number}_{}", protocol.to_uppercase());
        add(format!("{of_port}_PROTO"), scheme);
        add(format!("{of_port}_PORT"), number);
        add(format!("{of_port}_ADDR"), ip.clone());
        add(of_port, url);
    }
    variables
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn service(namespace: &str, name: &str, ip: &str, ports: Value) -> Arc<Service> {
        let spec = json!({"clusterIP": ip, "ports": ports});
        let object = json!({"metadata": {"name": name, "namespace": namespace}, "spec": spec});
        Arc::new(serde_json::from_value(object).unwrap())
    }

    #[test]
    fn services_are_found_by_their_variables() {
        let https = json!([{"name": "https", "port": 443}]);
        let ports = json!([{"name": "sql", "port": 5432}, {"name": "dns-udp", "port": 53, "protocol": "UDP"}]);
        let services = [
            service("default", "kubernetes", "10.96.0.1", https.clone()),
            service("ns", "my-db", "10.96.0.7", ports),
            service("ns", "six", "fd00::1", json!([{"port": 80}])),
            service("ns", "headless", "None", https.clone()),
            service("ns", "external", "", https.clone()),
            service("other", "far", "10.96.0.8", https),
        ];
        let lines = |links: bool| -> Vec<String> {
            service_variables(&services, "ns", links).iter().map(|(k, v)| format!("{k}={v}")).collect()
        };
        let api = [
            "KUBERNETES_PORT=tcp://10.96.0.1:443",
            "KUBERNETES_PORT_443_TCP=tcp://10.96.0.1:443",
            "KUBERNETES_PORT_443_TCP_ADDR=10.96.0.1",
            "KUBERNETES_PORT_443_TCP_PORT=443",
            "KUBERNETES_PORT_443_TCP_PROTO=tcp",
            "KUBERNETES_SERVICE_HOST=10.96.0.1",
            "KUBERNETES_SERVICE_PORT=443",
            "KUBERNETES_SERVICE_PORT_HTTPS=443",
        ];
        assert_eq!(lines(false), api);
        let all = lines(true);
        let of = |prefix: &str| -> Vec<&String> { all.iter().filter(|l| l.starts_with(prefix)).collect() };
        assert_eq!(of("KUBERNETES"), api.iter().collect::<Vec<_>>());
        assert_eq!(
            of("MY_DB"),
            [
                "MY_DB_PORT=tcp://10.96.0.7:5432",
                "MY_DB_PORT_53_UDP=udp://10.96.0.7:53",
                "MY_DB_PORT_53_UDP_ADDR=10.96.0.7",
                "MY_DB_PORT_53_UDP_PORT=53",
                "MY_DB_PORT_53_UDP_PROTO=udp",
                "MY_DB_PORT_5432_TCP=tcp://10.96.0.7:5432",
                "MY_DB_PORT_5432_TCP_ADDR=10.96.0.7",
                "MY_DB_PORT_5432_TCP_PORT=5432",
                "MY_DB_PORT_5432_TCP_PROTO=tcp",
                "MY_DB_SERVICE_HOST=10.96.0.7",
                "MY_DB_SERVICE_PORT=5432",
                "MY_DB_SERVICE_PORT_DNS_UDP=53",
                "MY_DB_SERVICE_PORT_SQL=5432",
            ]
        );
        assert_eq!(of("SIX_PORT=")[0], "SIX_PORT=tcp://[fd00::1]:80");
        assert_eq!(all.len(), 8 + 13 + 7);
    }
}
