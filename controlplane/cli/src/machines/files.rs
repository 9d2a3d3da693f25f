//! Pure: the text of what a machine is given.

use serde_json::json;

use super::plan::{Leaving, Machine, Plan, Worker, API_PORT, STORE_CLIENT_PORT, STORE_PEER_PORT};

pub const SERVER_UNIT: &str = "keelstone-server.service";
pub const AGENT_UNIT: &str = "keelstone-agent.service";
pub const INGRESS_UNIT: &str = "keelstone-ingress.service";
pub const POD_NETWORK: &str = "10-keelstone.conflist";

/// The files of the folder `pki` that a master needs.
pub fn master_keys(name: &str) -> Vec<String> {
    let pairs =
        [name, &format!("{name}-store"), "ca", "kubelet-client", "scheduler", "controller-manager", "store-client"];
    let mut files: Vec<String> = pairs.iter().flat_map(|pair| [format!("{pair}.crt"), format!("{pair}.key")]).collect();
    files.extend(["store-ca.crt".to_owned(), "sa.key".into()]);
    files
}

pub fn server_unit(plan: &Plan, master: &Machine) -> String {
    let joins = plan.joining.contains(&master.name);
    // The masters that begin the cluster do not wait for masters that join later.
    let members = plan.masters.iter().filter(|m| joins || !plan.joining.contains(&m.name));
    let members: Vec<String> = members.map(|m| format!("{}={}", m.name, m.at(STORE_PEER_PORT))).collect();
    let servers: Vec<String> = plan.masters.iter().map(|m| m.at(API_PORT)).collect();
    let mut flags = vec![
        ("--name", master.name.clone()),
        ("--data-dir", "/var/lib/keelstone/master".into()),
        ("--pki-dir", "/etc/keelstone/pki".into()),
        ("--listen", master.at(API_PORT)),
        ("--listen-store-client", master.at(STORE_CLIENT_PORT)),
        ("--initial-cluster", members.join(",")),
    ];
    flags.extend(joins.then(|| ("--initial-cluster-state", "existing".to_owned())));
    flags.extend([("--masters", servers.join(",")), ("--pod-routes", String::new())]);
    flags.extend(plan.load_balancer_range.iter().map(|range| ("--load-balancer-range", range.clone())));
    unit(&format!("Keelstone's master {}", master.name), "", "", "server", &flags)
}

pub fn ingress_unit(worker: &Machine) -> String {
    unit(
        &format!("Keelstone's Ingresses on {}", worker.name),
        "",
        "",
        "ingress",
        &[
            ("--name", worker.name.clone()),
            ("--address", worker.address.to_string()),
            ("--kubeconfig", "/etc/keelstone/ingress.kubeconfig".into()),
        ],
    )
}

pub fn agent_unit(plan: &Plan, worker: &Worker) -> String {
    unit(
        &format!("Keelstone's node {}", worker.machine.name),
        "Wants=containerd.service\nAfter=containerd.service\n",
        "# Containers outlive the agent, which finds them again.\nKillMode=process\n",
        "agent",
        &[
            ("--name", worker.machine.name.clone()),
            ("--address", worker.machine.address.to_string()),
            ("--kubeconfig", "/etc/keelstone/node.kubeconfig".into()),
            ("--services-kubeconfig", "/etc/keelstone/services.kubeconfig".into()),
            ("--root-dir", "/var/lib/keelstone/node".into()),
            ("--pod-cidr", worker.pod_cidr.to_string()),
            ("--cluster-cidr", plan.cluster_cidr.to_string()),
            ("--pod-routes", String::new()),
        ],
    )
}

/// The administrator's own flags are in a file that no installation writes.
fn unit(description: &str, order: &str, more: &str, command: &str, flags: &[(&str, String)]) -> String {
    let flags: String =
        flags.iter().map(|(flag, value)| format!(" \\\n  {flag} {value}").trim_end().to_owned()).collect();
    format!(
        "[Unit]\nDescription={description}\nWants=network-online.target\nAfter=network-online.target\n{order}\
         StartLimitIntervalSec=0\n\n\
         [Service]\nEnvironment=FLAGS=\nEnvironmentFile=-/etc/keelstone/{command}.flags\n\
         ExecStart=/usr/local/bin/keelstone {command}{flags} \\\n  $FLAGS\nRestart=always\nRestartSec=1\nLimitNOFILE=1048576\n{more}\n\
         [Install]\nWantedBy=multi-user.target\n"
    )
}

/// The network of a worker's pods, for containerd. Routes join it with the pod networks of the other workers.
pub fn pod_network(worker: &Worker) -> String {
    let everywhere = if worker.pod_cidr.addr().is_ipv4() { "0.0.0.0/0" } else { "::/0" };
    let network = json!({
        "cniVersion": "0.4.0",
        "name": "keelstone",
        "plugins": [
            {"type": "bridge", "bridge": "keelstone0", "isGateway": true, "hairpinMode": true,
             "ipam": {"type": "host-local", "ranges": [[{"subnet": worker.pod_cidr.to_string()}]], "routes": [{"dst": everywhere}]}},
            {"type": "portmap", "capabilities": {"portMappings": true}},
        ],
    });
    format!("{network:#}\n")
}

/// How the store is asked: through these masters, with the keys in this folder.
fn store_member<'a>(masters: impl Iterator<Item = &'a Machine>, pki: &str) -> String {
    let endpoints: Vec<String> = masters.map(|master| master.at(STORE_CLIENT_PORT)).collect();
    format!(
        "keelstone store member --endpoints {} \\\n    --cacert {pki}/store-ca.crt --cert {pki}/store-client.crt --key {pki}/store-client.key",
        endpoints.join(",")
    )
}

pub fn install_master(plan: &Plan, master: &Machine) -> String {
    let pki = "/etc/keelstone/pki";
    let others = plan.masters.iter().filter(|other| other.name != master.name);
    let join = match plan.joining.contains(&master.name) {
        true => format!(
            "[ -n \"$known\" ] || {} \\\n    join {} https://{}\n",
            store_member(others, pki),
            master.name,
            master.at(STORE_PEER_PORT)
        ),
        false => String::new(),
    };
    // A new cluster serves once most of its masters run, so the first does not wait.
    let first = if join.is_empty() { "[ -n \"$known\" ] || exit 0\n" } else { "" };
    let wait = format!(
        "# The next master may be installed once this one takes part.\n{first}\
         for _ in $(seq 60); do\n  sleep 1\n  {} \\\n    list >/dev/null 2>&1 && exit 0\ndone\n\
         echo \"{} does not serve yet: journalctl -u {SERVER_UNIT}\" >&2\nexit 1\n",
        store_member(std::iter::once(master), pki),
        master.name
    );
    install(
        &format!("master {}", master.name),
        "",
        &format!("known=$(ls /var/lib/keelstone/master 2>/dev/null || true)\ncp -r pki /etc/keelstone/\n{join}"),
        &[SERVER_UNIT],
        &wait,
    )
}

pub fn install_worker(plan: &Plan, name: &str) -> String {
    let (kubeconfigs, units) = match plan.ingress {
        true => ("node.kubeconfig services.kubeconfig ingress.kubeconfig", &[AGENT_UNIT, INGRESS_UNIT][..]),
        false => ("node.kubeconfig services.kubeconfig", &[AGENT_UNIT][..]),
    };
    install(
        &format!("worker {name}"),
        "for program in containerd runc nft ip /usr/lib/cni/bridge; do\n  command -v \"$program\" >/dev/null || {\n    \
         echo \"$program is missing: apt-get install containerd runc nftables iproute2 containernetworking-plugins\" >&2\n    \
         exit 1\n  }\ndone\n",
        &format!(
            "install -m 0600 {kubeconfigs} /etc/keelstone/\n\
             install -D -m 0644 -t /etc/cni/net.d {POD_NETWORK}\n"
        ),
        units,
        "",
    )
}

fn install(what: &str, check: &str, place: &str, units: &[&str], wait: &str) -> String {
    let units = units.join(" ");
    format!(
        "#!/bin/sh\n# Installs {what} on this machine, or what has changed of it. Run it as root. The program `keelstone` is taken\n\
         # from this folder, if it is here.\nset -eu\ncd \"$(dirname \"$0\")\"\n{check}\
         [ ! -f keelstone ] || install -m 0755 keelstone /usr/local/bin/\n\
         install -d -m 0700 /etc/keelstone /var/lib/keelstone\n{place}\
         install -m 0644 {units} /etc/systemd/system/\n\
         systemctl daemon-reload\nsystemctl enable {units}\nsystemctl restart {units}\n{wait}"
    )
}

/// The commands that the user types next.
pub fn next_steps(dir: &str, plan: &Plan, leaving: &[Leaving]) -> String {
    let workers = plan.workers();
    let copy = |machine: &Machine| {
        let (name, address) = (&machine.name, machine.address);
        format!("  scp -r {dir}/{name} root@{address}: && ssh root@{address} {name}/install\n")
    };
    let leave = |leaving: &Leaving| {
        let Machine { name, address } = leaving.machine();
        let stop = |unit: &str| format!("ssh root@{address} systemctl disable --now {unit}");
        let steps = match leaving {
            Leaving::Master(_) => {
                let store = store_member(plan.masters.iter(), &format!("{dir}/pki"));
                [format!("{store} \\\n    remove {name}"), stop(SERVER_UNIT)]
            }
            Leaving::Worker(_) => {
                let units = if plan.ingress { format!("{AGENT_UNIT} {INGRESS_UNIT}") } else { AGENT_UNIT.to_owned() };
                [stop(&units), format!("kubectl --kubeconfig {dir}/kubeconfig delete node {name}")]
            }
        };
        format!(
            "{name} leaves the cluster (nothing can be stopped on a machine that is lost):\n\n  {}\n\n",
            steps.join("\n  ")
        )
    };
    let lines: String = plan.masters.iter().chain(&workers).map(copy).collect();
    let leaving: String = leaving.iter().map(leave).collect();
    format!(
        "{leaving}Each machine has a folder in {dir}. Put the program `keelstone` into each, or into /usr/local/bin there, and install\n\
         one after the other:\n\n{lines}\nThen: kubectl --kubeconfig {dir}/kubeconfig get nodes\n"
    )
}

#[cfg(test)]
mod tests {
    use super::{super::plan, *};

    fn machine(text: &str) -> Machine {
        super::super::machine(text).unwrap()
    }

    fn check(golden: &str, texts: &[String]) {
        let text = texts.join("----\n");
        let path = format!("{}/src/machines/{golden}.txt", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert_eq!(text, std::fs::read_to_string(path).unwrap(), "{text}");
    }

    fn first() -> Plan {
        let wanted = plan::Wanted {
            masters: vec![machine("m1=10.0.0.11"), machine("m2=10.0.0.12")],
            workers: vec![machine("w1=10.0.0.21")],
            ..plan::Wanted::default()
        };
        plan::join(None, wanted).unwrap().plan
    }

    /// All files that three machines are given, as one golden file.
    #[test]
    fn machines_get_what_is_written() {
        let plan = first();
        let (master, worker) = (&plan.masters[0], &plan.nodes[0]);
        let texts = [
            server_unit(&plan, master),
            install_master(&plan, master),
            agent_unit(&plan, worker),
            pod_network(worker),
            install_worker(&plan, "w1"),
            next_steps("cluster", &plan, &[]),
        ];
        check("files", &texts);
    }

    /// A master that comes while two machines leave, load balancers and Ingresses.
    #[test]
    fn a_cluster_changes() {
        let wanted = plan::Wanted {
            masters: vec![machine("m3=10.0.0.13")],
            workers: vec![machine("w2=10.0.0.22")],
            removed: vec!["m1".into(), "w1".into()],
            load_balancer_range: Some("10.0.0.64/27".into()),
            ingress: true,
            ..plan::Wanted::default()
        };
        let plan::Change { plan, leaving, .. } = plan::join(Some(first()), wanted).unwrap();
        let texts = [
            server_unit(&plan, &plan.masters[0]),
            server_unit(&plan, &plan.masters[1]),
            install_master(&plan, &plan.masters[1]),
            install_worker(&plan, "w2"),
            ingress_unit(&plan.nodes[0].machine),
            next_steps("cluster", &plan, &leaving),
        ];
        check("changes", &texts);
    }
}
