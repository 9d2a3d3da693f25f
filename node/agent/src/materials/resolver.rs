//! How a pod looks names up (`/etc/resolv.conf`): from its DNS policy, the cluster's DNS and the machine's own resolver.

use std::{net::IpAddr, path::Path};

use k8s_openapi::api::core::v1::{Pod, PodDNSConfigOption};
use keelstone_client::Object;
use keelstone_env::Env;

use crate::{
    config::AgentConfig,
    constants::{DNS_DOMAIN_LETTERS_MAX, DNS_SEARCH_LETTERS_MAX, DNS_SEARCHES_MAX, DNS_SERVERS_MAX},
};

const MACHINE: &str = "/etc/resolv.conf";
/// Where systemd-resolved keeps the servers behind its own address.
const BEHIND_SYSTEMD: &str = "/run/systemd/resolve/resolv.conf";
/// Names with fewer dots are looked up in the search list first: `my-service.my-namespace` has one.
const CLUSTER_OPTION: &str = "ndots:5";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolver {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    /// `name` or `name:value`.
    pub options: Vec<String>,
}

/// An event's reason and message.
pub type Warning = (&'static str, String);

/// The machine's own resolver.
pub fn of_machine(env: &Env, config: &AgentConfig) -> Resolver {
    let read = |path: &Path| {
        let text = env.disk().read(path).ok()?;
        Some(parse(&String::from_utf8_lossy(&text)))
    };
    if let Some(path) = &config.settings.resolv_conf {
        return read(path).unwrap_or_default();
    }
    let own = read(Path::new(MACHINE)).unwrap_or_default();
    match own.servers.iter().all(|s| is_loopback(s)) {
        true => read(Path::new(BEHIND_SYSTEMD)).unwrap_or(own),
        false => own,
    }
}

fn is_loopback(server: &str) -> bool {
    server.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn parse(text: &str) -> Resolver {
    let mut resolver = Resolver::default();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        match words.next() {
            Some("nameserver") => resolver.servers.extend(words.next().map(str::to_owned)),
            // The last line counts.
            Some("search") => {
                let domains = words.filter(|d| *d != ".");
                resolver.searches = domains.map(|d| d.strip_suffix('.').unwrap_or(d).to_owned()).collect();
            }
            Some("options") => words.for_each(|option| set_option(&mut resolver.options, option.to_owned())),
            _ => {}
        }
    }
    resolver
}

/// A later option takes the place of an earlier one of its name.
fn set_option(options: &mut Vec<String>, option: String) {
    fn name(option: &str) -> &str {
        option.split(':').next().unwrap_or_default()
    }
    match options.iter_mut().find(|known| name(known) == name(&option)) {
        Some(known) => *known = option,
        None => options.push(option),
    }
}

fn add(list: &mut Vec<String>, more: impl IntoIterator<Item = String>) {
    for item in more {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

/// The pod's resolver, and what its owner should know about it.
pub fn of_pod(config: &AgentConfig, pod: &Pod, machine: Resolver) -> (Resolver, Vec<Warning>) {
    let spec = pod.spec.clone().unwrap_or_default();
    let on_host = spec.host_network == Some(true);
    let mut warnings = Vec::new();
    let policy = spec.dns_policy.as_deref().unwrap_or("ClusterFirst");
    let mut wants_cluster = policy == "ClusterFirst" && !on_host || policy == "ClusterFirstWithHostNet";
    if wants_cluster && config.cluster_dns.is_empty() {
        let said = "no cluster DNS is configured on this node: falling back to the DNS policy Default";
        warnings.push(("MissingClusterDNS", said.to_owned()));
        wants_cluster = false;
    }
    let mut resolver = if policy == "None" {
        Resolver::default()
    } else if wants_cluster {
        let zone = &config.cluster_domain;
        let mut searches = match zone.as_str() {
            "" => Vec::new(),
            _ => vec![format!("{}.svc.{zone}", pod.namespace()), format!("svc.{zone}"), zone.clone()],
        };
        add(&mut searches, machine.searches);
        Resolver { servers: config.cluster_dns.clone(), searches, options: vec![CLUSTER_OPTION.into()] }
    } else {
        let mut machine = machine;
        // A loopback address is another place inside a pod.
        machine.servers.retain(|server| on_host || !is_loopback(server));
        machine
    };
    if let Some(own) = spec.dns_config {
        add(&mut resolver.servers, own.nameservers.unwrap_or_default());
        add(&mut resolver.searches, own.searches.unwrap_or_default());
        own.options.iter().flatten().filter_map(option).for_each(|o| set_option(&mut resolver.options, o));
    }
    warnings.extend(cut_servers(&mut resolver.servers));
    warnings.extend(cut_searches(&mut resolver.searches));
    // Runtimes take a configuration with nothing in it for none, and copy the machine's file.
    if resolver == Resolver::default() {
        resolver.searches.push(".".into());
    }
    (resolver, warnings)
}

fn option(option: &PodDNSConfigOption) -> Option<String> {
    let name = option.name.clone()?;
    Some(match option.value.as_deref() {
        None | Some("") => name,
        Some(value) => format!("{name}:{value}"),
    })
}

fn cut_servers(servers: &mut Vec<String>) -> Option<Warning> {
    let is_over = servers.len() > DNS_SERVERS_MAX;
    servers.truncate(DNS_SERVERS_MAX);
    let said = || format!("more than {DNS_SERVERS_MAX} nameservers; these are used: {}", servers.join(" "));
    is_over.then(|| ("DNSConfigForming", said()))
}

fn cut_searches(searches: &mut Vec<String>) -> Option<Warning> {
    let asked = searches.len();
    searches.truncate(DNS_SEARCHES_MAX);
    // Longer ones end programs of some C libraries.
    searches.retain(|domain| domain.len() <= DNS_DOMAIN_LETTERS_MAX);
    while searches.join(" ").len() > DNS_SEARCH_LETTERS_MAX {
        searches.pop();
    }
    let said = || format!("the search list is too long; this part is used: {}", searches.join(" "));
    (searches.len() < asked).then(|| ("DNSConfigForming", said()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const MACHINES: &str = "# made by hand\nnameserver 127.0.0.53\nnameserver 192.0.2.1\nsearch a.\n\
                            search corp.example. .\noptions ndots:2 rotate\noptions ndots:1\n";

    /// As the lines of `/etc/resolv.conf`, and the reasons of the warnings.
    fn shown(cluster_dns: &[&str], mut spec: Value) -> String {
        spec["containers"] = json!([]);
        let pod = serde_json::from_value(json!({"metadata": {"name": "p", "namespace": "ns"}, "spec": spec})).unwrap();
        let config = AgentConfig {
            cluster_dns: cluster_dns.iter().map(|s| (*s).to_owned()).collect(),
            ..AgentConfig::example()
        };
        let (resolver, warnings) = of_pod(&config, &pod, parse(MACHINES));
        let line = |words: &[String]| words.join(" ");
        let told: Vec<&str> = warnings.iter().map(|(reason, _)| *reason).collect();
        format!(
            "{} | {} | {} | {}",
            line(&resolver.servers),
            line(&resolver.searches),
            line(&resolver.options),
            told.join(" ")
        )
    }

    #[test]
    fn each_policy_has_its_resolvers() {
        let cluster = "10.96.0.10 | ns.svc.cluster.local svc.cluster.local cluster.local corp.example | ndots:5 | ";
        let machine = "192.0.2.1 | corp.example | ndots:1 rotate | ";
        let on_host = "127.0.0.53 192.0.2.1 | corp.example | ndots:1 rotate | ";
        let own = json!({"nameservers": ["192.0.2.9"], "searches": ["x", "corp.example"],
                         "options": [{"name": "ndots", "value": "3"}, {"name": "edns0"}]});
        for (spec, expected) in [
            (json!({}), cluster),
            (json!({"dnsPolicy": "ClusterFirst", "hostNetwork": true}), on_host),
            (json!({"dnsPolicy": "ClusterFirstWithHostNet", "hostNetwork": true}), cluster),
            (json!({"dnsPolicy": "Default"}), machine),
            (json!({"dnsPolicy": "None", "dnsConfig": own}), "192.0.2.9 | x corp.example | ndots:3 edns0 | "),
            (json!({"dnsPolicy": "None"}), " | . |  | "),
            (
                json!({"dnsPolicy": "Default", "dnsConfig": own}),
                "192.0.2.1 192.0.2.9 | corp.example x | ndots:3 rotate edns0 | ",
            ),
        ] {
            assert_eq!(shown(&["10.96.0.10"], spec.clone()), expected, "{spec}");
        }
        assert_eq!(shown(&[], json!({})), format!("{machine}MissingClusterDNS"));
    }

    #[test]
    fn what_is_over_a_limit_is_cut_and_told() {
        let servers: Vec<String> = (1..=4).map(|n| format!("192.0.2.{n}")).collect();
        let of = |own: Value| shown(&[], json!({"dnsPolicy": "None", "dnsConfig": own}));
        assert_eq!(of(json!({"nameservers": servers[..3]})), "192.0.2.1 192.0.2.2 192.0.2.3 |  |  | ");
        assert_eq!(of(json!({"nameservers": servers})), "192.0.2.1 192.0.2.2 192.0.2.3 |  |  | DNSConfigForming");
        let searches = |list: Vec<String>| {
            let text = of(json!({"searches": list}));
            let parts: Vec<&str> = text.split(" | ").collect();
            (parts[1].split(' ').count(), parts[1].len(), !parts[3].is_empty())
        };
        let numbered = |count: usize, letters: usize| (10..10 + count).map(|n| format!("{n:0letters$}")).collect();
        assert_eq!(searches(numbered(32, 2)), (32, 95, false));
        assert_eq!(searches(numbered(33, 2)), (32, 95, true));
        // 2048 letters with the spaces, and one domain more.
        assert_eq!(searches(numbered(17, 119)), (17, 2039, false));
        assert_eq!(searches(numbered(18, 119)), (17, 2039, true));
        assert_eq!(searches(vec!["a".repeat(253), "b".repeat(254)]), (1, 253, true));
    }
}
