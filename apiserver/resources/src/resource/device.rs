//! One device of a slice.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::{capacity, names, resource_slice::fits, taints};
use crate::check;
use crate::json::{at, entries, has, items, size, text};

/// Attributes and capacities together.
const PROPERTIES_MAX: usize = 32;
const VALUE_BYTES_MAX: usize = 64;
const TAINTS_MAX: usize = 16;
/// Counter sets that one device consumes of.
const CONSUMPTIONS_MAX: usize = 2;
const COUNTERS_MAX: usize = 32;

pub fn check(device: &Value, path: &str, causes: &mut Causes) {
    check::dns_label(causes, &format!("{path}.name"), text(device, "name"));
    let properties = size(device, "attributes") + size(device, "capacity");
    if properties > PROPERTIES_MAX {
        let detail = format!("the total number of attributes and capacities must not exceed {PROPERTIES_MAX}");
        check::invalid(causes, path, &properties.into(), &detail);
    }
    for (name, attribute) in entries(device, "attributes") {
        names::qualified(causes, &format!("{path}.attributes"), name);
        check_attribute(attribute, &format!("{path}.attributes[{name}]"), causes);
    }
    for (name, capacity) in entries(device, "capacity") {
        names::qualified(causes, &format!("{path}.capacity"), name);
        let shared = at(device, "allowMultipleAllocations") == true;
        capacity::check(capacity, shared, &format!("{path}.capacity[{name}]"), causes);
    }
    let all = items(device, "taints");
    if all.len() > TAINTS_MAX {
        check::too_many(causes, &format!("{path}.taints"), all.len(), TAINTS_MAX);
    } else {
        for (index, taint) in all.iter().enumerate() {
            taints::check_taint(taint, &format!("{path}.taints[{index}]"), causes);
        }
    }
    let (consumed, counters) = (items(device, "consumesCounters"), format!("{path}.consumesCounters"));
    if consumed.len() > CONSUMPTIONS_MAX {
        check::too_many(causes, &counters, consumed.len(), CONSUMPTIONS_MAX);
    } else {
        check_counter_sets(consumed, &counters, "counterSet", causes);
    }
    taints::check_binding_conditions(device, path, causes);
}

/// The rules of sets of counters, which `name` names.
pub fn check_counter_sets(sets: &[Value], path: &str, name: &str, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, set) in sets.iter().enumerate() {
        let (path, of) = (format!("{path}[{index}]"), text(set, name));
        match of {
            "" => check::required(causes, &format!("{path}.{name}"), ""),
            of => check::dns_label(causes, &format!("{path}.{name}"), of),
        }
        if size(set, "counters") == 0 {
            check::required(causes, &format!("{path}.counters"), "");
        } else if fits(set, "counters", COUNTERS_MAX, &path, causes) {
            for (counter, _) in entries(set, "counters") {
                check::dns_label(causes, &format!("{path}.counters"), counter);
            }
        }
        if !seen.insert(of) {
            check::duplicate(causes, &path, of);
        }
    }
}

fn check_attribute(attribute: &Value, path: &str, causes: &mut Causes) {
    let set = ["bool", "int", "string", "version"].into_iter().filter(|field| has(attribute, field));
    let set: Vec<&str> = set.collect();
    if set.len() != 1 {
        check::invalid(causes, path, attribute, "exactly one value must be specified");
    }
    for field in set.into_iter().filter(|field| ["string", "version"].contains(field)) {
        let (path, value) = (format!("{path}.{field}"), text(attribute, field));
        if field == "version" && !is_version(value) {
            check::invalid(causes, &path, &value.into(), "must be a string compatible with semver.org spec 2.0.0");
        }
        if value.len() > VALUE_BYTES_MAX {
            check::too_long(causes, &path, VALUE_BYTES_MAX);
        }
    }
}

/// `1.2.3`, perhaps with `-` and a preliminary version, and with `+` and a build.
fn is_version(text: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let is_number = |part: &str| {
        part.bytes().all(|b| b.is_ascii_digit()) && !part.is_empty() && (part == "0" || !part.starts_with('0'))
    };
    let (rest, build) = text.split_once('+').map_or((text, None), |(rest, build)| (rest, Some(build)));
    let (core, preliminary) = rest.split_once('-').map_or((rest, None), |(core, part)| (core, Some(part)));
    let is_preliminary = |part: &str| is_part(part) && (is_number(part) || !part.bytes().all(|b| b.is_ascii_digit()));
    core.split('.').count() == 3
        && core.split('.').all(is_number)
        && preliminary.is_none_or(|parts| parts.split('.').all(is_preliminary))
        && build.is_none_or(|parts| parts.split('.').all(is_part))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Map, json};

    fn errors(more: Value) -> usize {
        let mut device = json!({"name": "a"});
        device.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let mut causes = Causes::new();
        check(&device, "d", &mut causes);
        causes.len()
    }

    #[test]
    fn versions() {
        for good in ["1.2.3", "0.0.0-alpha.1", "1.0.0+build.01", "1.0.0-a-b+c"] {
            assert!(is_version(good), "{good}");
        }
        for bad in ["1.2", "01.2.3", "1.2.3-", "1.2.3-01", "1.2.3+", "v1.2.3", ""] {
            assert!(!is_version(bad), "{bad}");
        }
    }

    #[test]
    fn attributes() {
        let one = |attribute: Value| errors(json!({"attributes": {"e.com/a": attribute}}));
        assert_eq!((one(json!({"int": 0})), one(json!({})), one(json!({"int": 0, "bool": true}))), (0, 1, 1));
        let long = |bytes: usize| one(json!({"string": "x".repeat(bytes)}));
        assert_eq!((long(VALUE_BYTES_MAX), long(VALUE_BYTES_MAX + 1)), (0, 1));
        let many = |count: usize| {
            let all: Map<_, _> = (0..count).map(|i| (format!("a{i}"), json!({"int": 1}))).collect();
            errors(json!({"attributes": all}))
        };
        assert_eq!((many(PROPERTIES_MAX), many(PROPERTIES_MAX + 1)), (0, 1));
    }

    #[test]
    fn counters_and_taints_at_their_bounds() {
        let consumed = |sets: usize, counters: usize| {
            let counters: Map<_, _> = (0..counters).map(|i| (format!("c{i}"), json!({"value": "1"}))).collect();
            let one = |i| json!({"counterSet": format!("s{i}"), "counters": counters});
            errors(json!({"consumesCounters": (0..sets).map(one).collect::<Vec<_>>()}))
        };
        assert_eq!((consumed(2, 32), consumed(3, 1), consumed(1, 33), consumed(1, 0)), (0, 1, 1, 1));
        let taints = |count: usize| errors(json!({"taints": vec![json!({"key": "a", "effect": "None"}); count]}));
        assert_eq!((taints(TAINTS_MAX), taints(TAINTS_MAX + 1)), (0, 1));
    }
}
