//! Pure: takes the host ports of a worker's pods out of the table that the CNI plugin `portmap` has for all networks.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use crate::host::network::text;

/// `portmap` uses this table on a machine without iptables.
pub const TABLE: &str = "cni_hostport";

/// The input for `nft --file -` that removes the host ports of the pods in `networks`, and the table with its last user.
/// `listed` is the table as `nft --json` lists it.
pub fn removal(family: &str, listed: &[Value], networks: &[IpNet]) -> String {
    // A container's rules have its ID as their comment, and only their destination shows its network.
    let rules = || listed.iter().map(|entry| &entry["rule"]).filter(|rule| rule["comment"].is_string());
    let leads_to_pod = |rule: &&Value| {
        let steps = rule["expr"].as_array().into_iter().flatten();
        let mut destinations = steps.filter_map(|step| step["dnat"]["addr"].as_str()?.parse::<IpAddr>().ok());
        destinations.any(|address| networks.iter().any(|network| network.contains(&address)))
    };
    let pods: Vec<&Value> = rules().filter(leads_to_pod).map(|rule| &rule["comment"]).collect();
    let is_ours = |rule: &&Value| pods.contains(&&rule["comment"]);
    if !listed.is_empty() && rules().all(|rule| is_ours(&rule)) {
        return format!("delete table {family} {TABLE}\n");
    }
    let delete =
        |rule: &Value| format!("delete rule {family} {TABLE} {} handle {}\n", text(&rule["chain"]), rule["handle"]);
    rules().filter(is_ours).map(delete).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn removed(containers: &[(&str, &str)]) -> String {
        let mut rules = vec![json!({"chain": "output", "expr": [{"jump": {"target": "hostports"}}]})];
        for (id, address) in containers {
            rules.push(json!({"chain": "hostports", "comment": id, "expr": [{"dnat": {"addr": address, "port": 80}}]}));
            rules.push(json!({"chain": "masquerading", "comment": id, "expr": [{"masquerade": null}]}));
        }
        rules.iter_mut().zip(1..).for_each(|(rule, handle)| rule["handle"] = handle.into());
        let listed: Vec<Value> = rules.iter().map(|rule| json!({"rule": rule})).collect();
        removal("ip", &listed, &["10.88.1.0/24".parse().unwrap()])
    }

    #[test]
    fn the_table_goes_with_its_last_user() {
        assert_eq!(removed(&[]), "delete table ip cni_hostport\n");
        assert_eq!(removed(&[("pod", "10.88.1.2")]), "delete table ip cni_hostport\n");
        assert_eq!(removal("ip", &[], &[]), "");
    }

    #[test]
    fn the_host_ports_of_another_network_stay() {
        assert_eq!(removed(&[("other", "10.4.0.2")]), "");
        assert_eq!(
            removed(&[("other", "10.4.0.2"), ("pod", "10.88.1.2")]),
            "delete rule ip cni_hostport hostports handle 4\ndelete rule ip cni_hostport masquerading handle 5\n"
        );
    }
}
