//! Pure: takes the host ports of a worker's pods out of iptables, which it shares with other programs.

use crate::host::POD_NETWORK_NAME;

/// The chains that the CNI plug-in `portmap` has for the host ports of all networks.
const SHARED: &str = "CNI-HOSTPORT-";
/// Its chain for one pod.
const OF_A_POD: &str = "CNI-DN-";

/// The input for `iptables-restore --noflush` that removes ours from what `iptables-save` has printed.
pub fn removal(saved: &str) -> String {
    saved.split("COMMIT\n").filter_map(of_table).collect()
}

fn of_table(saved: &str) -> Option<String> {
    let table = saved.lines().find(|line| line.starts_with('*'))?;
    let rules: Vec<&str> = saved.lines().filter_map(|line| line.strip_prefix("-A ")).collect();
    let of_network = format!("name: \\\"{POD_NETWORK_NAME}\\\" ");
    let is_marked = |rule: &str| rule.contains(&of_network);
    let target = |rule: &str| rule.rsplit_once(" -j ").map(|(_, target)| target.to_owned()).unwrap_or_default();
    let mut chains: Vec<String> = rules.iter().filter(|rule| is_marked(rule)).map(|rule| target(rule)).collect();
    chains.retain(|chain| chain.starts_with(OF_A_POD));
    // A pod's ports of two protocols lead to one chain.
    chains.sort();
    chains.dedup();
    let declared = || saved.lines().filter_map(|line| line.strip_prefix(':')?.split(' ').next());
    if declared().filter(|chain| chain.starts_with(OF_A_POD)).count() == chains.len() {
        chains.extend(declared().filter(|chain| chain.starts_with(SHARED)).map(str::to_owned));
    }
    let stays = |rule: &str| !chains.iter().any(|chain| rule.split(' ').next() == Some(chain));
    let deleted = rules.iter().filter(|rule| stays(rule) && (is_marked(rule) || chains.contains(&target(rule))));
    let mut changes: String = deleted.map(|rule| format!("-D {rule}\n")).collect();
    changes.extend(["-F", "-X"].iter().flat_map(|verb| chains.iter().map(move |chain| format!("{verb} {chain}\n"))));
    (!changes.is_empty()).then(|| format!("{table}\n{changes}COMMIT\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: &str = r#"*nat
:CNI-DN-aa - [0:0]
:CNI-HOSTPORT-DNAT - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT
-A PREROUTING -j DOCKER
-A CNI-DN-aa -p tcp -j DNAT --to-destination 10.88.1.2:80
-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \"keelstone\" id: \"x\"" -j CNI-DN-aa
"#;

    #[test]
    fn the_shared_chains_go_with_their_last_user() {
        let expected = "*nat\n-D PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT\n\
                        -F CNI-DN-aa\n-F CNI-HOSTPORT-DNAT\n-X CNI-DN-aa\n-X CNI-HOSTPORT-DNAT\nCOMMIT\n";
        assert_eq!(removal(&format!("*filter\n-A INPUT -j DROP\nCOMMIT\n{OURS}COMMIT\n")), expected);
    }

    #[test]
    fn the_host_ports_of_another_network_stay() {
        let other = r#"-A CNI-HOSTPORT-DNAT -m comment --comment "dnat name: \"podman\" id: \"y\"" -j CNI-DN-bb"#;
        let changes = removal(&format!("{OURS}:CNI-DN-bb - [0:0]\n{other}\nCOMMIT\n"));
        let ours = OURS.lines().last().unwrap().replace("-A ", "-D ");
        assert_eq!(changes, format!("*nat\n{ours}\n-F CNI-DN-aa\n-X CNI-DN-aa\nCOMMIT\n"));
    }
}
