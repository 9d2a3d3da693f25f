//! A whole proxy on stored objects that validation would refuse today, or that are too large. Only the rules are checked: no
//! packet is sent.

use std::{sync::Arc, time::Duration};

use keelstone_proxy::ProxyConfig;
use serde_json::{Value, json};

use crate::{
    fake::FakeApi,
    model::{Model, Table},
};

struct Proxy {
    api: FakeApi,
    model: Arc<Model>,
}

impl Proxy {
    fn start() -> Self {
        let (api, model) = (FakeApi::new(), Arc::new(Model::default()));
        let mut config = ProxyConfig::new("here", Vec::new(), vec!["10.96.0.0/16".parse().unwrap()]);
        (config.health_address, config.metrics_address) = (None, None);
        tokio::spawn(keelstone_proxy::run_on(api.client(), config, model.clone()));
        Self { api, model }
    }

    /// A Service whose ports begin at 80, with its endpoints.
    fn service(&self, name: &str, mut spec: Value, ports: u16, endpoints: &[String]) {
        let ports: Vec<Value> =
            (80..80 + ports).map(|port| json!({"name": format!("p{port}"), "port": port})).collect();
        spec["ports"] = json!(ports);
        let metadata = json!({"namespace": "n", "name": name, "labels": {"kubernetes.io/service-name": name}});
        let endpoints: Vec<Value> = endpoints.iter().map(|address| json!({"addresses": [address]})).collect();
        let slice = json!({"metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints});
        self.api.put("endpointslices", slice);
        self.api.put("services", json!({"metadata": metadata, "spec": spec}));
    }

    async fn table(&self) -> Table {
        tokio::time::sleep(Duration::from_secs(5)).await;
        self.model.table.lock().unwrap().clone().unwrap()
    }

    /// Where the Services with one endpoint lead.
    async fn targets(&self) -> Vec<String> {
        self.table().await.sets["endpoints-1"].iter().map(|(key, to)| format!("{key} -> {to}")).collect()
    }

    /// The reasons of the events about a Service.
    fn events(&self, name: &str) -> Vec<Value> {
        let uid = self.api.get("services", "n", name).unwrap()["metadata"]["uid"].clone();
        let about = self.api.all("events").into_iter().filter(|event| event["involvedObject"]["uid"] == uid);
        about.map(|event| event["reason"].clone()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn special_addresses_get_no_rules() {
    let proxy = Proxy::start();
    let mut addresses = ["127.0.0.2", "169.254.0.1", "0.0.0.0", "224.0.0.251"].map(String::from).to_vec();
    addresses.push("192.0.2.1".into());
    proxy.service("s", json!({"clusterIP": "10.96.0.1", "externalIPs": addresses}), 1, &addresses);
    let table = format!("{:?}", proxy.table().await.sets);
    assert!(addresses[..4].iter().all(|address| !table.contains(address)), "{table}");
    let expected = ["10.96.0.1 . tcp . 80 . 0 -> 192.0.2.1 . 80", "192.0.2.1 . tcp . 80 . 0 -> 192.0.2.1 . 80"];
    assert_eq!(proxy.targets().await, expected);
    assert_eq!(proxy.events("s"), ["ExternalIPIgnored"]);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_ip_belongs_to_its_own_service() {
    let proxy = Proxy::start();
    // The address of DNS, which the proxy does not see, and one of a range that it was not told.
    let spec = json!({"clusterIP": "10.96.0.1", "externalIPs": ["10.96.0.10", "10.97.0.2"]});
    proxy.service("a", spec, 1, &["10.88.0.1".into()]);
    let of_a = "10.96.0.1 . tcp . 80 . 0 -> 10.88.0.1 . 80";
    let alone = [of_a, "10.97.0.2 . tcp . 80 . 0 -> 10.88.0.1 . 80"];
    assert_eq!(proxy.targets().await, alone);
    proxy.service("b", json!({"clusterIP": "10.97.0.2"}), 1, &["10.88.0.2".into()]);
    assert_eq!(proxy.targets().await, [of_a, "10.97.0.2 . tcp . 80 . 0 -> 10.88.0.2 . 80"]);
    proxy.api.remove("services", "n", "b");
    assert_eq!(proxy.targets().await, alone);
}

#[tokio::test(start_paused = true)]
async fn a_service_past_the_bound_is_refused_and_gets_an_event() {
    let proxy = Proxy::start();
    let pods = |count: u16| -> Vec<String> { (0..count).map(|n| format!("10.88.{}.{}", n / 256, n % 256)).collect() };
    // Ten addresses times ten ports times the endpoints; those of the other family cost the test nothing.
    let external: Vec<String> = (1..10).map(|number| format!("2001:db8::{number}")).collect();
    let spec = json!({"clusterIP": "10.96.0.1", "externalIPs": external});
    proxy.service("s", spec.clone(), 10, &pods(1_000));
    assert_eq!(proxy.table().await.sets["service-ips"].len(), 10);
    assert!(proxy.events("s").is_empty());
    proxy.service("s", spec, 10, &pods(1_001));
    let table = proxy.table().await;
    assert_eq!((table.sets["service-ips"].len(), table.sets["cluster-ips"].len()), (0, 1));
    assert_eq!(proxy.events("s"), ["ServiceTooLarge"]);
}
