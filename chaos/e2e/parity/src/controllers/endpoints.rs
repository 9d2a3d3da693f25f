//! The content of Endpoints and EndpointSlices, in an order that is the same in both clusters.

use serde_json::{Value, json};

use crate::plain::items;

/// Controllers group addresses differently, so this has one item for each address and port.
pub(super) fn of_endpoints(object: &Value) -> Value {
    let mut all = Vec::new();
    for subset in items(&object["subsets"]) {
        let ports =
            subset["ports"].as_array().filter(|ports| !ports.is_empty()).map_or(&[Value::Null][..], Vec::as_slice);
        for (list, is_ready) in [("addresses", true), ("notReadyAddresses", false)] {
            for address in items(&subset[list]).map(with_target_name) {
                let item = |port: &Value| json!({"address": address, "isReady": is_ready, "port": port});
                all.extend(ports.iter().map(item));
            }
        }
    }
    sorted(all)
}

pub(super) fn of_slice(slice: &Value) -> Value {
    json!({
        "addressType": slice["addressType"],
        "ports": sorted(items(&slice["ports"]).cloned().collect()),
        "endpoints": sorted(items(&slice["endpoints"]).map(with_target_name).collect()),
    })
}

fn with_target_name(address: &Value) -> Value {
    let mut address = address.clone();
    address["targetRef"] = address["targetRef"]["name"].take();
    address
}

fn sorted(mut all: Vec<Value>) -> Value {
    all.sort_by_cached_key(Value::to_string);
    all.into()
}
