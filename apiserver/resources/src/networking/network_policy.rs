use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::address::{self, Cidr};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, child, default_if_absent, has, int, is_empty, items, items_mut, set, text};
use crate::kind::Kind;
use crate::strategy;
use crate::warnings;

static INFO: ResourceInfo = ResourceInfo {
    group: "networking.k8s.io",
    kind: "NetworkPolicy",
    plural: "networkpolicies",
    singular: "networkpolicy",
    short_names: &["netpol"],
    ..strategy::NAMESPACED
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Pod-Selector", "string", "The pods that the policy applies to; none selects all of the namespace."),
    columns::AGE,
];

/// The directions of traffic, each with the field that names its peers.
const DIRECTIONS: [(&str, &str, &str); 2] = [("Ingress", "ingress", "from"), ("Egress", "egress", "to")];

/// NetworkPolicy, networking.k8s.io/v1.
pub static NETWORK_POLICIES: Kind = Kind {
    revised: Some("spec"),
    default,
    check,
    warn: |new, _| {
        let mut out = Vec::new();
        for (_, direction, peers) in DIRECTIONS {
            for (rule, value) in items(new, &format!("spec.{direction}")).iter().enumerate() {
                for (peer, value) in items(value, peers).iter().enumerate() {
                    let path = format!("spec.{direction}[{rule}].{peers}[{peer}].ipBlock");
                    out.extend(warnings::range(&format!("{path}.cidr"), at(value, "ipBlock.cidr")));
                    for (index, except) in items(value, "ipBlock.except").iter().enumerate() {
                        out.extend(warnings::range(&format!("{path}.except[{index}]"), except));
                    }
                }
            }
        }
        out
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let pods = columns::selector(at(object, "spec.podSelector"));
        vec![columns::name(object), columns::or_none(&pods), columns::age(object, now)]
    })
};

fn default(object: &mut Value) {
    let Some(spec) = child(object, "spec") else { return };
    if is_empty(spec, "policyTypes") {
        let types = if is_empty(spec, "egress") { json!(["Ingress"]) } else { json!(["Ingress", "Egress"]) };
        set(spec, "policyTypes", types);
    }
    for (_, direction, _) in DIRECTIONS {
        for port in items_mut(spec, direction).flat_map(|rule| items_mut(rule, "ports")) {
            default_if_absent(port, "protocol", "TCP");
        }
    }
}

fn check(object: &Value, causes: &mut Causes) {
    check::label_selector(causes, "spec.podSelector", at(object, "spec.podSelector"));
    for (_, direction, peers) in DIRECTIONS {
        for (index, rule) in items(object, &format!("spec.{direction}")).iter().enumerate() {
            let path = format!("spec.{direction}[{index}]");
            for (index, port) in items(rule, "ports").iter().enumerate() {
                check_port(port, &format!("{path}.ports[{index}]"), causes);
            }
            for (index, peer) in items(rule, peers).iter().enumerate() {
                check_peer(peer, &format!("{path}.{peers}[{index}]"), causes);
            }
        }
    }
    let types = items(object, "spec.policyTypes");
    if types.len() > DIRECTIONS.len() {
        let detail = "may not specify more than two policyTypes";
        return check::invalid(causes, "spec.policyTypes", at(object, "spec.policyTypes"), detail);
    }
    for (index, of) in types.iter().enumerate() {
        let path = format!("spec.policyTypes[{index}]");
        check::one_of(causes, &path, of.as_str().unwrap_or(""), &["Egress", "Ingress"]);
    }
}

fn check_port(port: &Value, path: &str, causes: &mut Causes) {
    check::one_of(causes, &format!("{path}.protocol"), text(port, "protocol"), &["SCTP", "TCP", "UDP"]);
    let (first, end, end_path) = (at(port, "port"), int(port, "endPort"), format!("{path}.endPort"));
    if !first.is_null() {
        check::port_or_name(causes, &format!("{path}.port"), first);
    }
    let Some(end) = end else { return };
    match first {
        Value::Number(first) => {
            if end < first.as_i64().unwrap_or(0) {
                check::invalid(causes, &end_path, &end.into(), "must be greater than or equal to `port`");
            }
            check::port(causes, &end_path, end);
        }
        Value::Null => {
            check::invalid(causes, &end_path, &end.into(), "may not be specified when `port` is not specified");
        }
        _ => check::invalid(causes, &end_path, &end.into(), "may not be specified when `port` is non-numeric"),
    }
}

fn check_peer(peer: &Value, path: &str, causes: &mut Causes) {
    let selectors = ["podSelector", "namespaceSelector"].into_iter().filter(|field| has(peer, field));
    for field in selectors.clone() {
        check::label_selector(causes, &format!("{path}.{field}"), at(peer, field));
    }
    match (has(peer, "ipBlock"), selectors.count()) {
        (false, 0) => check::required(causes, path, "must specify a peer"),
        (true, others) => {
            check_block(at(peer, "ipBlock"), &format!("{path}.ipBlock"), causes);
            if others > 0 {
                check::forbidden(causes, path, "may not specify both ipBlock and another peer");
            }
        }
        _ => {}
    }
}

fn check_block(block: &Value, path: &str, causes: &mut Causes) {
    let cidr = text(block, "cidr");
    if cidr.is_empty() {
        return check::required(causes, &format!("{path}.cidr"), "");
    }
    address::check_cidr(causes, &format!("{path}.cidr"), cidr);
    let Some(whole) = Cidr::parse(cidr) else { return };
    for (index, except) in items(block, "except").iter().filter_map(Value::as_str).enumerate() {
        let path = format!("{path}.except[{index}]");
        address::check_cidr(causes, &path, except);
        if Cidr::parse(except).is_some_and(|part| !whole.strictly_contains(part)) {
            check::invalid(causes, &path, &except.into(), "must be a strict subset of `cidr`");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use keelstone_registry::Resource;

    fn policy(spec: Value) -> Vec<String> {
        errors(&NETWORK_POLICIES, json!({"spec": spec}))
    }

    #[test]
    fn types_follow_the_rules() {
        let types = |spec| {
            let mut object = json!({"spec": spec});
            NETWORK_POLICIES.default(&mut object);
            object["spec"]["policyTypes"].clone()
        };
        assert_eq!(types(json!({})), json!(["Ingress"]));
        assert_eq!(types(json!({"egress": [{}]})), json!(["Ingress", "Egress"]));
    }

    #[test]
    fn peers() {
        let from = |peer: Value| policy(json!({"ingress": [{"from": [peer]}]}));
        assert_eq!(from(json!({"podSelector": {}, "namespaceSelector": {}})), [""; 0]);
        assert_eq!(from(json!({})), ["spec.ingress[0].from[0]: Required value: must specify a peer"]);
        assert_eq!(from(json!({"podSelector": {}, "ipBlock": {"cidr": "10.0.0.0/8"}})).len(), 1);
        let block = |except: &str| from(json!({"ipBlock": {"cidr": "10.1.0.0/16", "except": [except]}}));
        assert_eq!(block("10.1.2.0/24"), [""; 0]);
        for outside in ["10.2.0.0/24", "10.1.0.0/16", "10.0.0.0/8", "::1/128", "::a01:200/120", "x"] {
            assert_eq!(block(outside).len(), 1, "{outside}");
        }
        for (all, except) in [("0.0.0.0/0", "10.0.0.0/8"), ("::/0", "fd00::/8")] {
            assert_eq!(from(json!({"ipBlock": {"cidr": all, "except": [except]}})), [""; 0], "{all}");
        }
    }

    #[test]
    fn ports() {
        let port = |port: Value| policy(json!({"egress": [{"ports": [port]}]}));
        assert_eq!(port(json!({"port": 80, "endPort": 90})), [""; 0]);
        for wrong in [json!({"port": 80, "endPort": 79}), json!({"endPort": 79}), json!({"port": "web", "endPort": 79})]
        {
            assert_eq!(port(wrong.clone()).len(), 1, "{wrong}");
        }
    }

    #[test]
    fn row() {
        let object = json!({"metadata": {"name": "p"}, "spec": {"podSelector": {"matchLabels": {"a": "b"}}}});
        assert_eq!(cells(&NETWORK_POLICIES, &object, 0), ["p", "a=b", "<unknown>"]);
    }
}
