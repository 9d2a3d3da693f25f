//! The items that NetworkPolicies and pods need in a table.

use std::{collections::BTreeMap, fmt::Write, sync::Arc};

use keelstone_proxy::{
    Family,
    policy::{frame, plan::Policies, pod::Pod, rules::Policy},
};
use proptest::{prelude::*, sample::select};
use serde_json::{Value, json};

/// `policies.txt` has cases (`== TITLE`) of objects, each with what is wanted below it.
#[test]
#[allow(clippy::disallowed_methods)] // what is planned now is written where it can be compared
fn every_policy_has_its_rules() {
    let golden = include_str!("policies.txt");
    let mut now = String::new();
    let (mut policies, mut pods, mut namespaces) = (Vec::new(), Vec::new(), BTreeMap::new());
    for line in golden.lines().filter(|line| !line.starts_with("    ")) {
        writeln!(now, "{line}").unwrap();
        let mut words = line.split(' ');
        let (word, name) = (words.next().unwrap(), words.next().unwrap_or_default());
        match word {
            "" | "#" => {}
            "==" => {
                policies.clear();
                pods.clear();
                namespaces.clear();
            }
            "namespace" => drop(namespaces.insert(name.to_owned(), labels(words))),
            "pod" => pods.push(Arc::new(pod(name, words.next().unwrap(), labels(words)))),
            "policy" => {
                let spec: Value = serde_json::from_str(line.splitn(3, ' ').nth(2).unwrap()).unwrap();
                let policy = json!({"metadata": {"namespace": "n", "name": name}, "spec": spec});
                policies.push(Policy::read(&serde_json::from_value(policy).unwrap()));
            }
            "wanted" => {
                let family = super::family(name);
                for line in wanted(&policies, &pods, &namespaces, family).lines() {
                    writeln!(now, "    {line}").unwrap();
                }
            }
            other => panic!("unknown word {other}"),
        }
    }
    let there = std::env::temp_dir().join("keelstone-proxy-policies.txt");
    if now != golden {
        std::fs::write(&there, &now).unwrap();
    }
    assert!(now == golden, "what is planned now is in {}", there.display());
}

fn labels<'a>(words: impl Iterator<Item = &'a str>) -> BTreeMap<String, String> {
    words.filter_map(|word| word.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

/// `name` may have a namespace in front: `other/a`. Its port 8080 is called `http`.
fn pod(name: &str, location: &str, labels: BTreeMap<String, String>) -> Pod {
    let (namespace, name) = name.split_once('/').unwrap_or(("n", name));
    let (address, node) = location.split_once('@').unwrap();
    let ports = json!([{"name": "http", "containerPort": 8080}]);
    serde_json::from_value(json!({"metadata": {"namespace": namespace, "name": name, "labels": labels},
        "spec": {"nodeName": node, "containers": [{"name": "c", "ports": ports}]},
        "status": {"phase": "Running", "podIPs": [{"ip": address}]}}))
    .unwrap()
}

fn wanted(
    policies: &[Policy],
    pods: &[Arc<Pod>],
    namespaces: &BTreeMap<String, BTreeMap<String, String>>,
    family: Family,
) -> String {
    let here: Vec<Arc<Pod>> = pods.iter().filter(|pod| &*pod.node == "here").cloned().collect();
    let plan = Policies::new(policies.iter().cloned(), &here, namespaces.clone());
    let mut text = plan.sets(family).to_string();
    plan.keys().for_each(|key| text += &plan.policy(key, family).to_string());
    pods.iter().for_each(|pod| text += &plan.pod(pod, &[], &*pod.node == "here", family).to_string());
    text
}

/// The rules of a policy that lets so many selectors of peers reach so many ports.
fn rules_of(peers: usize, ports: usize) -> usize {
    let from: Vec<Value> =
        (0..peers).map(|n| json!({"podSelector": {"matchLabels": {"app": n.to_string()}}})).collect();
    let ports: Vec<Value> = (1..=ports).map(|port| json!({"port": port})).collect();
    let policy =
        json!({"metadata": {"namespace": "n", "name": "p"}, "spec": {"ingress": [{"from": from, "ports": ports}]}});
    let policies = [Policy::read(&serde_json::from_value(policy).unwrap())];
    let pods = [Arc::new(pod("a", "10.88.1.2@here", BTreeMap::new()))];
    let table = Table::read(&wanted(&policies, &pods, &BTreeMap::new(), Family::V4));
    assert!(table.elements.contains_key("ingress-pods: 10.88.1.2"), "the pod is isolated");
    table.chains.iter().filter(|(name, _)| !name.contains("-pods-")).map(|(_, rules)| rules.len()).sum()
}

#[test]
fn peers_and_ports_add_up_and_a_policy_past_a_bound_allows_nothing() {
    assert_eq!(rules_of(50, 50), 100);
    assert_eq!([rules_of(100, 900), rules_of(100, 901), rules_of(101, 1)], [1_000, 0, 0]);
}

#[test]
fn names_come_from_sha_256_and_tables_of_earlier_releases_are_still_known() {
    assert_eq!(keelstone_proxy::table::digest("abc"), "e71fa2190541574b");
    assert_eq!(keelstone_proxy::table::name_hash("abc"), "ba7816bf8f01cfea414140de5dae2223");
    assert_eq!(frame::frame(Family::V4).mark(), "frame-5cefa4312e1573a2");
}

/// The senders and receivers: pods of two namespaces, here and elsewhere, and two addresses outside of the cluster.
const ENDS: [(&str, &str, &str); 6] = [
    ("n/a", "10.88.1.2@here", "app=a"),
    ("n/b", "10.88.1.3@here", "app=b"),
    ("m/a", "10.88.1.4@here", "app=a"),
    ("m/b", "10.88.2.5@there", "app=b"),
    ("", "192.0.2.5@", ""),
    ("", "192.0.2.70@", ""),
];
const TEAMS: [(&str, &str); 2] = [("n", "x"), ("m", "y")];

#[derive(Clone, Copy, Debug)]
struct Packet {
    from: usize,
    to: usize,
    protocol: &'static str,
    port: u16,
}

fn policy() -> impl Strategy<Value = Value> {
    let apps = || select(vec![json!({}), json!({"matchLabels": {"app": "a"}}), json!({"matchLabels": {"app": "b"}})]);
    let teams =
        || select(vec![json!({}), json!({"matchLabels": {"team": "x"}}), json!({"matchLabels": {"team": "y"}})]);
    let peer = prop_oneof![
        apps().prop_map(|pods| json!({"podSelector": pods})),
        teams().prop_map(|namespaces| json!({"namespaceSelector": namespaces})),
        (apps(), teams()).prop_map(|(pods, names)| json!({"podSelector": pods, "namespaceSelector": names})),
        Just(json!({"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.64/26"]}})),
    ];
    let port = select(vec![
        json!({"port": 80}),
        json!({"port": "http"}),
        json!({"port": 80, "endPort": 90}),
        json!({"port": 53, "protocol": "UDP"}),
        json!({"protocol": "TCP"}),
    ]);
    let rules =
        proptest::collection::vec((proptest::collection::vec(peer, 0..3), proptest::collection::vec(port, 0..3)), 0..3);
    let types = select(vec![json!(null), json!(["Ingress"]), json!(["Egress"]), json!(["Ingress", "Egress"])]);
    (select(vec!["n", "m"]), apps(), types, rules.clone(), rules).prop_map(
        |(namespace, pods, types, ingress, egress)| {
            let rules = |peers: &str, rules: Vec<(Vec<Value>, Vec<Value>)>| -> Vec<Value> {
                rules.into_iter().map(|(among, ports)| json!({peers: among, "ports": ports})).collect()
            };
            json!({"metadata": {"namespace": namespace}, "spec": {"podSelector": pods, "policyTypes": types,
            "ingress": rules("from", ingress), "egress": rules("to", egress)}})
        },
    )
}

/// Whether the policies allow a packet, as the API defines them.
fn is_allowed(policies: &[Value], packet: Packet) -> bool {
    let direction = |end: usize, peer: usize, kind: &str, peers: &str| {
        let holding: Vec<&Value> = policies.iter().filter(|policy| is_about(policy, end, kind)).collect();
        let rules = holding.iter().flat_map(|policy| {
            let rules = policy["spec"][kind.to_lowercase()].as_array().into_iter().flatten();
            rules.map(|rule| (&policy["metadata"]["namespace"], rule))
        });
        let matches = |(namespace, rule): (&Value, &Value)| {
            let peers = rule[peers].as_array().unwrap();
            let ports = rule["ports"].as_array().unwrap();
            (peers.is_empty() || peers.iter().any(|selector| is_peer(selector, namespace, peer)))
                && (ports.is_empty() || ports.iter().any(|port| is_port(port, packet)))
        };
        holding.is_empty() || rules.into_iter().any(matches)
    };
    direction(packet.from, packet.to, "Egress", "to") && direction(packet.to, packet.from, "Ingress", "from")
}

fn has(selector: &Value, key: &str, value: &str) -> bool {
    selector["matchLabels"][key].as_str().is_none_or(|wanted| wanted == value)
}

/// A policy isolates the pod at this end, which is of this node.
fn is_about(policy: &Value, end: usize, kind: &str) -> bool {
    let (name, location, labels) = ENDS[end];
    let spec = &policy["spec"];
    let has_egress = !spec["egress"].as_array().unwrap().is_empty();
    let kinds = spec["policyTypes"].as_array().cloned();
    location.ends_with("@here")
        && name.starts_with(policy["metadata"]["namespace"].as_str().unwrap())
        && has(&spec["podSelector"], "app", &labels[4..])
        && kinds.map_or(kind == "Ingress" || has_egress, |kinds| kinds.contains(&json!(kind)))
}

fn is_peer(selector: &Value, namespace: &Value, end: usize) -> bool {
    let (name, location, labels) = ENDS[end];
    if selector.get("ipBlock").is_some() {
        return location == "192.0.2.5@";
    }
    let Some((own, _)) = name.split_once('/') else { return false };
    let team = TEAMS.iter().find(|(name, _)| *name == own).unwrap().1;
    let in_namespace = match selector.get("namespaceSelector") {
        None => namespace == own,
        Some(teams) => has(teams, "team", team),
    };
    in_namespace && has(&selector["podSelector"], "app", &labels[4..])
}

fn is_port(port: &Value, packet: Packet) -> bool {
    let number = match &port["port"] {
        Value::Null => true,
        // Pods call their port 8080 so.
        Value::String(_) => packet.port == 8080 && !ENDS[packet.to].0.is_empty(),
        first => (first.as_u64().unwrap()..=port["endPort"].as_u64().or(first.as_u64()).unwrap())
            .contains(&packet.port.into()),
    };
    number && packet.protocol == port["protocol"].as_str().unwrap_or("TCP").to_lowercase()
}

/// A table as its text says.
#[derive(Default)]
struct Table {
    chains: BTreeMap<String, Vec<String>>,
    /// By `set: key`.
    elements: BTreeMap<String, String>,
}

impl Table {
    fn read(text: &str) -> Self {
        let (mut table, mut chain) = (Self::default(), String::new());
        for line in text.lines() {
            if let Some(name) = line.strip_prefix("chain ") {
                chain = name.to_owned();
                table.chains.insert(chain.clone(), Vec::new());
            } else if let Some(rule) = line.strip_prefix("    ") {
                table.chains.get_mut(&chain).unwrap().push(rule.to_owned());
            } else if !line.starts_with("set ") {
                let (element, to) = line.split_once(" -> ").unwrap_or((line, ""));
                table.elements.insert(element.into(), to.into());
            }
        }
        table
    }

    /// The verdict of a chain; `None` if it says nothing.
    fn walk(&self, chain: &str, packet: Packet) -> Option<bool> {
        for rule in &self.chains[chain] {
            let Some(verdict) = self.verdict(rule, packet) else { continue };
            match verdict.split_once(' ') {
                None => return Some(verdict == "accept"),
                Some(("goto", chain)) => return self.walk(chain, packet),
                Some((_, chain)) => {
                    if let Some(verdict) = self.walk(chain, packet) {
                        return Some(verdict);
                    }
                }
            }
        }
        None
    }

    /// The verdict of a rule on a packet that it matches.
    fn verdict(&self, rule: &str, packet: Packet) -> Option<String> {
        let address = |end: usize| ENDS[end].1.split_once('@').unwrap().0;
        let field = |name: &str| match name {
            "saddr" => address(packet.from),
            _ => address(packet.to),
        };
        let words: Vec<&str> = rule.split(' ').collect();
        let mut rest = &words[..];
        loop {
            let (matches, used) = match rest {
                ["ct", ..] => (false, 0),
                ["ip", "saddr", ".", "ip", "daddr", "@loops", ..] => (packet.from == packet.to, 6),
                ["ip", name, "vmap", map] => {
                    return self.elements.get(&format!("{}: {}", &map[1..], field(name))).cloned();
                }
                ["ip", "daddr", ".", protocol, "dport", set, ..] => {
                    let element = format!("{}: {} . {}", &set[1..], field("daddr"), packet.port);
                    (*protocol == packet.protocol && self.elements.contains_key(&element), 6)
                }
                ["ip", name, "!=", "{", range, "}", ..] => (!within(field(name), range), 6),
                ["ip", name, "{", range, "}", ..] => (within(field(name), range), 5),
                ["ip", name, set, ..] => (self.elements.contains_key(&format!("{}: {}", &set[1..], field(name))), 3),
                ["meta", "l4proto", protocol, ..] => (*protocol == packet.protocol, 3),
                [protocol, "dport", ports, ..] => {
                    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
                    let ports = first.parse().unwrap()..=last.parse().unwrap();
                    (*protocol == packet.protocol && ports.contains(&packet.port), 3)
                }
                verdict => return Some(verdict.join(" ")),
            };
            if !matches {
                return None;
            }
            rest = &rest[used..];
        }
    }
}

fn within(address: &str, range: &str) -> bool {
    range.parse::<keelstone_proxy::IpNet>().unwrap().contains(&address.parse::<std::net::IpAddr>().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]
    #[test]
    fn packets_pass_as_the_api_says(policies in proptest::collection::vec(policy(), 0..4)) {
        let named = policies.iter().enumerate().map(|(number, policy)| {
            let mut policy = policy.clone();
            policy["metadata"]["name"] = format!("p{number}").into();
            Policy::read(&serde_json::from_value(policy).unwrap())
        });
        let pods = ENDS.iter().filter(|(name, ..)| !name.is_empty());
        let pods: Vec<Arc<Pod>> =
            pods.map(|(name, location, app)| Arc::new(pod(name, location, labels([*app].into_iter())))).collect();
        let teams = TEAMS.map(|(name, team)| (name.to_owned(), BTreeMap::from([("team".to_owned(), team.to_owned())])));
        let text = wanted(&named.collect::<Vec<_>>(), &pods, &teams.into(), Family::V4);
        let table = Table::read(&(text + &frame::rules(Family::V4).to_string()));
        for (from, to) in (0..ENDS.len()).flat_map(|from| (0..ENDS.len()).map(move |to| (from, to))) {
            for (protocol, port) in [("tcp", 80), ("tcp", 85), ("tcp", 8080), ("udp", 53), ("udp", 80)] {
                let packet = Packet { from, to, protocol, port };
                let passes = table.walk("forward", packet);
                // A pod always reaches itself.
                prop_assert_eq!(passes, Some(from == to || is_allowed(&policies, packet)), "{:?}", packet);
            }
        }
    }
}
