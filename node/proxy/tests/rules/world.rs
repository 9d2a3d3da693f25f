//! Services and endpoints, written down shortly.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_proxy::{
    Family, ProxyConfig, frame,
    objects::{Node, Service, Slice},
    service,
    table::Part,
};
use serde_json::{Value, json};

pub const NODE: &str = "here";

#[derive(Default)]
pub struct World {
    pub services: BTreeMap<String, Service>,
    pub slices: BTreeMap<String, Vec<Arc<Slice>>>,
}

pub fn config() -> ProxyConfig {
    let cidrs = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
    ProxyConfig::new(NODE, cidrs(&["10.88.0.0/16", "fd88::/48"]), cidrs(&["10.96.0.0/16", "fd96::/108"]))
}

pub fn here() -> Node {
    let mut here = Node::named(NODE, ["192.168.77.1", "fd77::1"].map(|address| address.parse().unwrap()).into());
    here.zone = "east".into();
    here
}

/// `ADDRESS@NODE` with marks behind it: `,unready`, `,ending`, `,zone=Z`, `,node=N`.
fn endpoint(text: &str) -> Value {
    let mut marks = text.split(',');
    let (address, node) = marks.next().unwrap().split_once('@').unwrap();
    let mut endpoint = json!({"addresses": [address], "nodeName": node, "conditions": {}});
    for mark in marks {
        match mark.split_once('=') {
            Some(("zone", zone)) => endpoint["hints"]["forZones"] = json!([{"name": zone}]),
            Some(("node", node)) => endpoint["hints"]["forNodes"] = json!([{"name": node}]),
            _ if mark == "ending" => endpoint["conditions"] = json!({"ready": false, "terminating": true}),
            _ if mark == "unready" => endpoint["conditions"] = json!({"ready": false, "serving": false}),
            _ => panic!("unknown mark {mark}"),
        }
    }
    endpoint
}

impl World {
    /// A Service with this spec.
    pub fn service(&mut self, name: &str, mut object: Value) {
        object["metadata"]["namespace"] = "n".into();
        object["metadata"]["name"] = name.into();
        self.services.insert(name.into(), serde_json::from_value(object).unwrap());
    }

    /// Sets a Service's endpoints, at port 8080 for each of the Service's ports.
    pub fn endpoints<'a>(&mut self, name: &str, endpoints: impl Iterator<Item = &'a str>) {
        let ports: Vec<Value> = self
            .services
            .get(name)
            .into_iter()
            .flat_map(|service| &service.ports)
            .map(|port| json!({"name": port.name, "port": 8080, "protocol": port.protocol.to_string().to_uppercase()}))
            .collect();
        let slice = json!({"metadata": {"namespace": "n", "name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4", "ports": ports, "endpoints": endpoints.map(endpoint).collect::<Vec<_>>()});
        self.slices.insert(name.into(), vec![Arc::new(serde_json::from_value(slice).unwrap())]);
    }

    pub fn part(&self, name: &str, family: Family) -> Part {
        let slices = self.slices.get(name).map(Vec::as_slice).unwrap_or_default();
        let service = self.services.get(name);
        service.map(|service| service::part(service, slices, family, &config(), &here())).unwrap_or_default()
    }

    pub fn frame(family: Family) -> Part {
        frame::rules(family, &config(), &here())
    }
}
