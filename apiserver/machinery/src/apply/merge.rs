//! Lays a configuration over an object. Nothing that the configuration does not name is lost.

use std::collections::BTreeSet;

use serde_json::Value;

use super::typed::Node;

pub fn merge(node: Node, live: &Value, config: &Value) -> Value {
    match (live, config) {
        (Value::Object(live), Value::Object(config)) if node.is_map() => {
            let merged = |(name, value): (&String, &Value)| {
                (name.clone(), merge(node.entry(name), live.get(name).unwrap_or(&Value::Null), value))
            };
            let unnamed = live.iter().filter(|(name, _)| !config.contains_key(*name));
            let unnamed = unnamed.map(|(name, value)| (name.clone(), value.clone()));
            Value::Object(unnamed.chain(config.iter().map(merged)).collect())
        }
        (Value::Array(_), Value::Array(_)) if node.is_list() => merge_lists(node, live, config),
        // Null names no part, so it leaves all of them.
        (_, Value::Null) if node.has_parts(live) && !is_empty(live) => live.clone(),
        _ => config.clone(),
    }
}

fn is_empty(value: &Value) -> bool {
    value.as_object().is_some_and(|map| map.is_empty()) || value.as_array().is_some_and(Vec::is_empty)
}

/// The configuration's items in its order, and the others as near to their places as that allows.
fn merge_lists(node: Node, live: &Value, config: &Value) -> Value {
    let (known, config) = (node.items(live), node.elements(config));
    let named: BTreeSet<_> = config.iter().map(|(element, _)| element).collect();
    let mut rest = config.iter().map(|(element, item)| match known.get(element).map(Vec::as_slice) {
        Some([only]) => merge(node.item(), only, item),
        // Several items with this key are replaced by one.
        _ => (*item).clone(),
    });
    let mut shared = config.iter().enumerate().filter(|(_, (element, _))| known.contains_key(element)).peekable();
    let (mut out, mut placed) = (Vec::new(), 0);
    for (element, item) in node.elements(live) {
        let through = match shared.peek() {
            _ if !named.contains(&element) => {
                out.push(item.clone());
                continue;
            }
            Some((at, (next, _))) if *next == element => at + 1,
            // Its turn comes later.
            Some(_) => continue,
            // The repetition of an item that is placed leaves its place to the next one.
            None => placed + 1,
        };
        shared.next();
        out.extend(rest.by_ref().take(through - placed));
        placed = through;
    }
    out.into_iter().chain(rest).collect()
}
