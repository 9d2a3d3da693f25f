//! Lets the traffic of pods through a host's firewall that drops by default, as those of Docker and ufw do.
//!
//! A packet must pass every table at a hook, so an accept in the proxy's own tables does not help: it has to stand in the
//! firewall's, which is that of `iptables`. For the same reason network policies still hold. The rules come last in their
//! chain, so that the operator's own come first.

use std::{collections::BTreeSet, io, path::Path};

use ipnet::IpNet;
use keelstone_programs::output;
use serde_json::Value;

use crate::{
    config::{PodTraffic, ProxyConfig},
    family::Family,
    nft::{said, succeed},
};

/// The built-in chains that pods need. Each gets a chain `KEELSTONE-<hook>`.
const HOOKS: [&str; 2] = ["FORWARD", "INPUT"];
/// Matches a connection to a Service from outside the pods' ranges ([`crate::frame::MASQUERADE`]).
const MASQUERADED: &str = "-m mark --mark 0x4000/0x4000";

/// Adds the rules where they are needed and missing. Returns what still stands in the pods' way.
pub async fn open(config: &ProxyConfig) -> BTreeSet<String> {
    let mut obstacles = BTreeSet::new();
    for family in Family::ALL.into_iter().filter(|family| is_used(config, *family)) {
        for program in programs(family) {
            // Without the program, or without its kernel's side, no such firewall is there.
            let Ok(listed) = succeed(program, &["-w", "-S"]).await else { continue };
            let table = Table(&listed);
            let changes: String = HOOKS.map(|hook| table.opening(hook, &accepts(hook, family, config))).concat();
            if let Err(error) = restore(program, &changes).await {
                obstacles.insert(format!("the firewall drops by default, and cannot be opened: {error}"));
            }
            obstacles.extend(table.obstacle(family, config).map(|obstacle| format!("{program}: {obstacle}")));
        }
    }
    obstacles
}

/// Takes away the chains that [`open`] has made.
pub async fn clean_up() -> io::Result<()> {
    for program in Family::ALL.into_iter().flat_map(programs) {
        if let Ok(listed) = succeed(program, &["-w", "-S"]).await {
            restore(program, &HOOKS.map(|hook| Table(&listed).removal(hook)).concat()).await?;
        }
    }
    Ok(())
}

/// The chains of nftables that drop forwarded packets by default. Their owner replaces its table as a whole, so they are
/// only named.
pub async fn closed_chains() -> Vec<String> {
    closed_in(&succeed("nft", &["--json", "list", "chains"]).await.unwrap_or_default())
}

fn closed_in(listed: &str) -> Vec<String> {
    let listed: Value = serde_json::from_str(listed).unwrap_or_default();
    let chains = listed["nftables"].as_array().into_iter().flatten().map(|entry| &entry["chain"]);
    let closed = chains.filter(|chain| chain["hook"] == "forward" && chain["policy"] == "drop");
    let names = closed.map(|chain| ["family", "table", "name"].map(|key| chain[key].as_str().unwrap_or_default()));
    let is_of_iptables = |name: &[&str; 3]| matches!(name, ["ip" | "ip6", "filter", "FORWARD"]);
    names.filter(|name| !is_of_iptables(name)).map(|name| name.join(" ")).collect()
}

fn is_used(config: &ProxyConfig, family: Family) -> bool {
    config.service_cidrs.iter().any(|range| family.has(&range.addr()))
}

/// The machine's `iptables`, and the older kind beside it if some program uses that: a mere listing would load it.
fn programs(family: Family) -> Vec<&'static str> {
    let (both, tables) = match family {
        Family::V4 => (["iptables", "iptables-legacy"], "ip_tables_names"),
        Family::V6 => (["ip6tables", "ip6tables-legacy"], "ip6_tables_names"),
    };
    let loaded = keelstone_env::Env::os().disk().read(&Path::new("/proc/thread-self/net").join(tables));
    let is_loaded = String::from_utf8_lossy(&loaded.unwrap_or_default()).lines().any(|table| table == "filter");
    both[..=usize::from(is_loaded)].to_vec()
}

/// Changes the table `filter` in one transaction.
async fn restore(program: &str, changes: &str) -> io::Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let program = format!("{program}-restore");
    let output = output(&program, &["-w", "--noflush"], format!("*filter\n{changes}COMMIT\n")).await?;
    match output.status.success() {
        true => Ok(()),
        false => Err(said(&program, &output)),
    }
}

fn ranges(all: &[IpNet], family: Family) -> impl Iterator<Item = IpNet> + '_ {
    all.iter().filter(move |range| family.has(&range.addr())).map(IpNet::trunc)
}

/// The matches for packets from pods and to pods; none if they cannot be told from others.
fn pods(config: &ProxyConfig, family: Family) -> Vec<[String; 2]> {
    let is_name = |name: &str| name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.*".contains(letter));
    match &config.pods {
        PodTraffic::From(all) => {
            ranges(all, family).map(|range| ["-s", "-d"].map(|o| format!("{o} {range}"))).collect()
        }
        PodTraffic::Through(name) if !name.is_empty() && is_name(name) => {
            vec![["-i", "-o"].map(|o| format!("{o} {}", name.replace('*', "+")))]
        }
        PodTraffic::Through(_) => Vec::new(),
    }
}

/// What a hook's chain accepts, in the words in which `iptables -S` lists it.
fn accepts(hook: &str, family: Family, config: &ProxyConfig) -> Vec<String> {
    let pods = pods(config, family);
    let mut matches: Vec<String> = match hook {
        "FORWARD" => pods.concat(),
        // Cluster DNS, and Services whose endpoint is the node itself. The node's other ports stay closed to pods.
        _ => {
            let from_pods =
                |services| pods.iter().map(move |[from, _]| format!("{from} -m conntrack --ctorigdst {services}"));
            ranges(&config.service_cidrs, family).flat_map(from_pods).collect()
        }
    };
    matches.extend([MASQUERADED, "-m conntrack --ctstate RELATED,ESTABLISHED"].map(str::to_owned));
    matches
}

/// The table `filter`, as `iptables -S` lists it.
struct Table<'a>(&'a str);

impl Table<'_> {
    fn has(&self, line: &str) -> bool {
        self.0.lines().any(|listed| listed == line)
    }

    fn rules(&self, chain: &str) -> Vec<&str> {
        self.0.lines().filter_map(|line| line.strip_prefix("-A ")?.strip_prefix(chain)?.strip_prefix(' ')).collect()
    }

    /// The changes by which a hook accepts these matches. A hook that has never dropped by default is left alone.
    fn opening(&self, hook: &str, accepts: &[String]) -> String {
        let chain = format!("KEELSTONE-{hook}");
        let mut changes = String::new();
        if !self.has(&format!("-P {hook} DROP")) && !self.has(&format!("-N {chain}")) {
            return changes;
        }
        let rules: Vec<String> = accepts.iter().map(|matches| format!("{matches} -j ACCEPT")).collect();
        if self.rules(&chain) != rules {
            // The declaration of a chain empties it.
            changes += &format!(":{chain} - [0:0]\n");
            changes.extend(rules.iter().map(|rule| format!("-A {chain} {rule}\n")));
        }
        if !self.has(&format!("-A {hook} -j {chain}")) {
            changes += &format!("-A {hook} -j {chain}\n");
        }
        changes
    }

    fn removal(&self, hook: &str) -> String {
        let chain = format!("KEELSTONE-{hook}");
        let jumps = self.rules(hook).into_iter().filter(|rule| *rule == format!("-j {chain}"));
        let jumps: String = jumps.map(|jump| format!("-D {hook} {jump}\n")).collect();
        match self.has(&format!("-N {chain}")) {
            true => format!("{jumps}-F {chain}\n-X {chain}\n"),
            false => String::new(),
        }
    }

    /// What the rules of [`Self::opening`] do not get past.
    fn obstacle(&self, family: Family, config: &ProxyConfig) -> Option<String> {
        let pods = pods(config, family);
        let accepts_pods = |rule: &str| pods.iter().any(|[from, _]| rule == format!("{from} -j ACCEPT"));
        for hook in HOOKS {
            let jump = format!("-j KEELSTONE-{hook}");
            let rules = self.rules(hook).into_iter().map(|rule| (rule, uncommented(rule)));
            let mut before = rules.take_while(|(_, bare)| *bare != jump && !accepts_pods(bare));
            if let Some((rule, _)) = before.find(|(_, bare)| bare == "-j DROP" || bare.starts_with("-j REJECT")) {
                return Some(format!(
                    "the rule `-A {hook} {rule}` blocks all traffic: accept the pods' range before it"
                ));
            }
        }
        let is_closed = self.has("-P FORWARD DROP") && pods.is_empty();
        is_closed.then(|| "the policy of FORWARD is DROP, and the pods' range is unknown: give --cluster-cidr".into())
    }
}

/// A rule without its comment, which is listed last among the matches.
fn uncommented(rule: &str) -> String {
    let ends =
        rule.split_once("-m comment --comment ").and_then(|(matches, rest)| Some((matches, rest.rsplit_once(" -j ")?)));
    ends.map_or_else(|| rule.to_owned(), |(matches, (_, target))| format!("{matches}-j {target}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pods: &[&str]) -> ProxyConfig {
        ProxyConfig::new("n", pods.iter().map(|range| range.parse().unwrap()).collect(), Vec::new())
    }

    #[test]
    fn an_open_firewall_gets_no_rules_and_a_right_one_no_changes() {
        let accepts = ["-s 10.88.0.0/16".to_owned()];
        assert_eq!(Table("-P INPUT DROP\n-P FORWARD ACCEPT\n").opening("FORWARD", &accepts), "");
        let chain = "-P FORWARD DROP\n-N KEELSTONE-FORWARD\n-A KEELSTONE-FORWARD -s 10.88.0.0/16 -j ACCEPT\n";
        let jump = Table(chain).opening("FORWARD", &accepts);
        assert_eq!(jump, "-A FORWARD -j KEELSTONE-FORWARD\n");
        assert_eq!(Table(&format!("{chain}{jump}")).opening("FORWARD", &accepts), "");
    }

    #[test]
    fn what_cannot_be_opened_is_named() {
        let obstacle = |listed, pods: &[&str]| Table(listed).obstacle(Family::V4, &config(pods)).unwrap_or_default();
        assert!(obstacle("-P FORWARD DROP\n", &["fd00::/64"]).contains("--cluster-cidr"));
        assert!(obstacle("-A FORWARD -j REJECT --reject-with x\n", &["10.88.0.0/16"]).contains("-j REJECT"));
        assert_eq!(obstacle("-P FORWARD DROP\n-A FORWARD -i eth1 -j DROP\n", &["10.88.0.0/16"]), "");
        // As RHEL ends its chains: cluster DNS is cut off too.
        let last = "-A INPUT -m comment --comment \"the -j rest\" -j DROP\n";
        assert!(obstacle(last, &["10.88.0.0/16"]).contains("`-A INPUT -m comment"));
        let mended = "-A FORWARD -s 10.88.0.0/16 -m comment --comment pods -j ACCEPT\n-A FORWARD -j REJECT\n";
        assert_eq!(obstacle(mended, &["10.88.0.0/16"]), "", "the advice was followed");
        let chain = |family, name, policy| serde_json::json!({"chain": {"family": family, "table": "filter", "name": name, "hook": "forward", "policy": policy}});
        let chains =
            [chain("ip", "FORWARD", "drop"), chain("inet", "forward", "drop"), chain("inet", "open", "accept")];
        assert_eq!(closed_in(&serde_json::json!({"nftables": chains}).to_string()), ["inet filter forward"]);
    }

    #[test]
    fn an_interface_is_matched_only_by_a_name() {
        let of = |name: &str| pods(&ProxyConfig { pods: PodTraffic::Through(name.into()), ..config(&[]) }, Family::V4);
        assert_eq!(of("veth*"), [["-i veth+", "-o veth+"]]);
        assert!(of("a\n-F").is_empty() && of("").is_empty());
    }
}
