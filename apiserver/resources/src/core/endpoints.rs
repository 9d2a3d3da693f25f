use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::{Column, Resource, WriteContext};
use serde_json::Value;

use crate::address;
use crate::check;
use crate::columns::{self, column};
use crate::equal;
use crate::json::{default_if_zero, has, int, items, items_mut, text};
use crate::strategy;
use crate::warnings;

/// Endpoints, v1.
pub struct EndpointsKind;

static INFO: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "Endpoints",
    list_kind: "",
    plural: "endpoints",
    singular: "endpoints",
    short_names: &["ep"],
    categories: &[],
    namespaced: true,
    verbs: strategy::VERBS,
    subresources: &[],
};

static COLUMNS: &[Column] =
    &[columns::NAME, column("Endpoints", "string", "Addresses and ports that are ready."), columns::AGE];

/// The ready addresses with each of their ports, as far as they are shown, and how many there are.
fn addresses(object: &Value) -> (Vec<String>, usize) {
    let (mut list, mut count) = (Vec::new(), 0);
    for subset in items(object, "subsets") {
        let addresses = items(subset, "addresses").iter().map(|a| text(a, "ip"));
        let ports = items(subset, "ports");
        count += addresses.len() * ports.len().max(1);
        let room = columns::SHOWN_MAX - list.len();
        if ports.is_empty() {
            list.extend(addresses.take(room).map(str::to_owned));
            continue;
        }
        let numbers = ports.iter().map(|port| int(port, "port").unwrap_or(0));
        list.extend(
            numbers.flat_map(|n| addresses.clone().map(move |address| columns::host_port(address, n))).take(room),
        );
    }
    (list, count)
}

/// Calls `visit` with the path and the value of each IP address, ready or not.
fn each_ip(object: &Value, mut visit: impl FnMut(&str, &Value)) {
    for (index, subset) in items(object, "subsets").iter().enumerate() {
        for list in ["addresses", "notReadyAddresses"] {
            for (at, address) in items(subset, list).iter().enumerate() {
                visit(&format!("subsets[{index}].{list}[{at}].ip"), &address["ip"]);
            }
        }
    }
}

fn validate_address(address: &Value, path: &str, causes: &mut Causes) {
    address::check_ip(causes, &format!("{path}.ip"), text(address, "ip"));
    if has(address, "nodeName") {
        check::dns_subdomain(causes, &format!("{path}.nodeName"), text(address, "nodeName"));
    }
    let hostname = text(address, "hostname");
    if !hostname.is_empty() {
        check::dns_label(causes, &format!("{path}.hostname"), hostname);
    }
}

fn validate_subset(subset: &Value, path: &str, causes: &mut Causes) {
    if items(subset, "addresses").is_empty() && items(subset, "notReadyAddresses").is_empty() {
        check::required(causes, path, "must specify `addresses` or `notReadyAddresses`");
    }
    for list in ["addresses", "notReadyAddresses"] {
        for (index, address) in items(subset, list).iter().enumerate() {
            validate_address(address, &format!("{path}.{list}[{index}]"), causes);
        }
    }
    let ports = items(subset, "ports");
    for (index, port) in ports.iter().enumerate() {
        let path = format!("{path}.ports[{index}]");
        let name = text(port, "name");
        if name.is_empty() && ports.len() > 1 {
            check::required(causes, &format!("{path}.name"), "");
        } else if !name.is_empty() {
            check::dns_label(causes, &format!("{path}.name"), name);
        }
        check::port(causes, &format!("{path}.port"), int(port, "port").unwrap_or(0));
        check::protocol(causes, &format!("{path}.protocol"), text(port, "protocol"));
        if has(port, "appProtocol") {
            check::qualified_name(causes, &format!("{path}.appProtocol"), text(port, "appProtocol"));
        }
    }
}

impl Resource for EndpointsKind {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn default(&self, object: &mut Value) {
        for subset in items_mut(object, "subsets") {
            for port in items_mut(subset, "ports") {
                default_if_zero(port, "protocol", "TCP");
            }
        }
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        for (index, subset) in items(object, "subsets").iter().enumerate() {
            validate_subset(subset, &format!("subsets[{index}]"), causes);
        }
    }

    fn validate_writer(&self, context: &WriteContext, new: &Value, old: Option<&Value>, causes: &mut Causes) {
        if old.is_none_or(|old| equal::changed(&INFO, "subsets", new, old)) {
            each_ip(new, |path, ip| address::check_endpoint(context, causes, path, ip));
        }
    }

    fn deprecation(&self) -> Option<&str> {
        Some("v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice")
    }

    fn allows_create_on_update(&self) -> bool {
        true
    }

    fn warnings(&self, new: &Value, _old: Option<&Value>) -> Vec<String> {
        let mut out = Vec::new();
        each_ip(new, |path, ip| out.extend(warnings::ip(path, ip)));
        out
    }

    fn columns(&self) -> &'static [Column] {
        COLUMNS
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        let shown = if items(object, "subsets").is_empty() {
            columns::NONE.to_owned()
        } else {
            let (first, count) = addresses(object);
            columns::first_of(&first, count)
        };
        vec![columns::name(object), shown.into(), columns::age(object, now_unix_s)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    #[test]
    fn shown_as_addresses_with_ports() {
        let object = json!({"metadata": {"name": "a"}, "subsets": [
            {"addresses": [{"ip": "10.0.0.1"}, {"ip": "10.0.0.2"}], "ports": [{"port": 80}, {"port": 443}]},
            {"addresses": [{"ip": "10.0.0.3"}]},
        ]});
        let expected = "10.0.0.1:80,10.0.0.2:80,10.0.0.1:443 + 2 more...";
        assert_eq!(cells(&EndpointsKind, &object, 0), vec!["a", expected, "<unknown>"]);
        assert_eq!(cells(&EndpointsKind, &json!({}), 0)[1], "<none>");
    }

    #[test]
    fn bad_addresses_and_ports() {
        let object =
            json!({"subsets": [{"addresses": [{"ip": "x"}], "ports": [{"port": 0}, {"port": 1, "name": "a"}]}]});
        assert_eq!(
            errors(&EndpointsKind, object),
            vec![
                "subsets[0].addresses[0].ip: Invalid value: \"x\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",
                "subsets[0].ports[0].name: Required value",
                "subsets[0].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive",
            ]
        );
    }

    #[test]
    fn the_pairs_of_addresses_and_ports_are_counted_and_not_listed() {
        let subset =
            json!({"addresses": vec![json!({"ip": "10.0.0.1"}); 20_000], "ports": vec![json!({"port": 1}); 20_000]});
        let shown = &cells(&EndpointsKind, &json!({"subsets": [subset]}), 0)[1];
        assert_eq!(shown, "10.0.0.1:1,10.0.0.1:1,10.0.0.1:1 + 399999997 more...");
    }
}
