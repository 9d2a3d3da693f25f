//! Pure: the text of what a machine is given.

use ipnet::IpNet;
use keelstone_access::authz::removed;
use keelstone_lifecycle::{
    Role,
    layout::{ENCRYPTION, KUBELET_CA},
    plan::{API_PORT, Machine, Plan, STORE_CLIENT_PORT, STORE_PEER_PORT, Worker},
    record::Settings,
};
use serde_json::{Map, Value, json};

use crate::{
    config,
    host::{AGENT_UNIT, BACKUP_DIR, INGRESS_UNIT, POD_BRIDGE, POD_NETWORK, POD_NETWORK_NAME, PODS_UNIT, SERVER_UNIT},
};

/// The units as the package has them, without the flags of a machine.
const SERVER: &str = include_str!("../../units/keelstone-server.service");
const AGENT: &str = include_str!("../../units/keelstone-agent.service");
const INGRESS: &str = include_str!("../../units/keelstone-ingress.service");
const PODS: &str = include_str!("../../units/keelstone-pods.service");
/// The objects of an imported cluster, from which its first masters begin.
pub const SNAPSHOT: &str = "snapshot.db";
pub const REMOVED_WORKERS: &str = "removed-workers.json";
/// A worker's keys in its directory. Only one that serves Ingresses has the last.
pub const KUBECONFIGS: [&str; 3] = ["node.kubeconfig", "services.kubeconfig", "ingress.kubeconfig"];
const MASTER_DATA: &str = Role::Master.data_dir();

/// The files of the directory `pki` that a master needs.
pub fn master_keys(plan: &Plan, name: &str) -> Vec<String> {
    let clients = ["kubelet-client", "front-proxy-client", "scheduler", "controller-manager", "store-client"];
    let store = format!("{name}-store");
    let pairs = [name, &store, "ca"].into_iter().chain(clients);
    let mut files: Vec<String> = pairs.flat_map(|pair| [format!("{pair}.crt"), format!("{pair}.key")]).collect();
    files.extend(["store-ca.crt", "front-proxy-ca.crt", "sa.key"].map(str::to_owned));
    files.extend(plan.encrypted.then(|| ENCRYPTION.to_owned()));
    files.extend(plan.kubelet_ca().map(|_| KUBELET_CA.to_owned()));
    files
}

/// The units of a machine's role by their names, the role's own first; and last a worker's pod network.
pub fn of_machine(settings: &Settings, machine: &Machine, role: Role) -> Result<Vec<(&'static str, String)>, String> {
    let plan = &settings.plan;
    if role == Role::Master {
        return Ok(vec![(SERVER_UNIT, server_unit(settings, machine))]);
    }
    let worker = plan.worker(&machine.name)?;
    let mut files = vec![(AGENT_UNIT, agent_unit(plan, worker))];
    files.extend(plan.serves_ingresses(&machine.name).then(|| (INGRESS_UNIT, ingress_unit(machine))));
    files.extend([(PODS_UNIT, PODS.to_owned()), (POD_NETWORK, pod_network(&plan.pod_cidrs(worker)))]);
    Ok(files)
}

/// The ConfigMap by which masters refuse the keys of removed workers.
pub fn removed_workers(plan: &Plan) -> String {
    let names: Map<String, Value> = plan.removed_workers.iter().map(|name| (name.clone(), json!(""))).collect();
    let metadata = json!({"namespace": removed::NAMESPACE, "name": removed::NAME});
    format!("{:#}\n", json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": names}))
}

fn initial_cluster(plan: &Plan, master: &Machine) -> String {
    // The masters that begin the cluster do not wait for masters that join later.
    let members = plan.masters.iter().filter(|m| !plan.founds(master) || plan.founds(m));
    members.map(|m| format!("{}={}", m.name, m.at(STORE_PEER_PORT))).collect::<Vec<_>>().join(",")
}

/// A flag with its value, which is empty for a switch.
type Flag<'a> = (&'a str, String);

fn server_unit(settings: &Settings, master: &Machine) -> String {
    let plan = &settings.plan;
    let servers: Vec<String> = plan.masters.iter().map(|m| m.at(API_PORT)).collect();
    let mut flags = vec![
        ("--name", master.name.clone()),
        ("--data-dir", MASTER_DATA.into()),
        ("--pki-dir", "/etc/keelstone/pki".into()),
        ("--listen", master.at(API_PORT)),
        ("--listen-store-client", master.at(STORE_CLIENT_PORT)),
        ("--initial-cluster", initial_cluster(plan, master)),
    ];
    flags.extend((!plan.founds(master)).then(|| ("--initial-cluster-state", "existing".to_owned())));
    flags.push(("--masters", servers.join(",")));
    match &plan.imported {
        None => flags.extend([("--pod-routes", String::new()), ("--cluster-cidr", joined(&plan.cluster_cidrs()))]),
        Some(imported) => flags.extend(imported.flags.iter().map(|(flag, value)| (flag.as_str(), value.clone()))),
    }
    flags.extend((!plan.ranges.is_default()).then(|| ("--service-cluster-ip-range", joined(&plan.service_cidrs()))));
    let kubelet_ca = plan.kubelet_ca().map(|_| format!("/etc/keelstone/pki/{KUBELET_CA}"));
    flags.extend(kubelet_ca.map(|file| ("--kubelet-certificate-authority", file)));
    flags.extend(plan.encrypted.then(|| ("--encryption-provider-config", format!("/etc/keelstone/pki/{ENCRYPTION}"))));
    flags.extend(plan.load_balancer_range.iter().map(|range| ("--load-balancer-range", range.clone())));
    flags.push(("--backup-dir", BACKUP_DIR.into()));
    flags.extend(settings.virtual_ip.map(|address| ("--virtual-ip", address.to_string())));
    unit(SERVER, &master.name, &flags)
}

fn ingress_unit(worker: &Machine) -> String {
    unit(
        INGRESS,
        &worker.name,
        &[
            ("--name", worker.name.clone()),
            ("--address", worker.address.to_string()),
            ("--kubeconfig", "/etc/keelstone/ingress.kubeconfig".into()),
        ],
    )
}

fn agent_unit(plan: &Plan, worker: &Worker) -> String {
    let mut flags = vec![
        ("--name", worker.machine.name.clone()),
        ("--address", worker.machine.address.to_string()),
        ("--kubeconfig", "/etc/keelstone/node.kubeconfig".into()),
        ("--services-kubeconfig", "/etc/keelstone/services.kubeconfig".into()),
        ("--root-dir", Role::Worker.data_dir().into()),
        ("--pod-cidr", worker.pod_cidr.to_string()),
        ("--cluster-cidr", joined(&plan.cluster_cidrs())),
        ("--pod-routes", String::new()),
    ];
    if !plan.ranges.is_default() {
        flags.push(("--service-cidr", joined(&plan.service_cidrs())));
        flags.extend(plan.dns_address().map(|address| ("--cluster-dns", address.to_string())));
        flags.extend(plan.pod_cidrs(worker).get(1).map(|range| ("--pod-cidr-ipv6", range.to_string())));
    }
    unit(AGENT, &worker.machine.name, &flags)
}

fn joined(ranges: &[IpNet]) -> String {
    ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// A packaged unit with the name and the flags of a machine. The administrator's own flags follow them, from files that no
/// installation writes.
fn unit(packaged: &str, name: &str, flags: &[Flag<'_>]) -> String {
    let own = [("--config", config::DEFAULT_PATH.to_owned())];
    let flags: String =
        flags.iter().chain(&own).map(|(flag, value)| format!(" \\\n  {flag} {value}").trim_end().to_owned()).collect();
    let line = |line: &str| match line.split_once('=') {
        Some(("Description", _)) => format!("{line} {name}\n"),
        Some(("ExecStart", _)) => line.replacen(" $", &format!("{flags} \\\n  $"), 1) + "\n",
        _ => format!("{line}\n"),
    };
    packaged.lines().map(line).collect()
}

/// The network of a worker's pods, for containerd. Routes join it with the pod networks of the other workers.
pub fn pod_network(pod_cidrs: &[IpNet]) -> String {
    let ranges: Vec<Value> = pod_cidrs.iter().map(|range| json!([{"subnet": range.to_string()}])).collect();
    let everywhere = |range: &IpNet| json!({"dst": if range.addr().is_ipv4() { "0.0.0.0/0" } else { "::/0" }});
    let routes: Vec<Value> = pod_cidrs.iter().map(everywhere).collect();
    let network = json!({
        "cniVersion": "0.4.0",
        "name": POD_NETWORK_NAME,
        "plugins": [
            {"type": "bridge", "bridge": POD_BRIDGE, "isGateway": true, "hairpinMode": true,
             "ipam": {"type": "host-local", "ranges": ranges, "routes": routes}},
            {"type": "portmap", "capabilities": {"portMappings": true}},
        ],
    });
    format!("{network:#}\n")
}

/// How the store is asked: through these masters, with the keys in this folder.
pub fn store_member<'a>(masters: impl Iterator<Item = &'a Machine>, pki: &str) -> String {
    let endpoints: Vec<String> = masters.map(|master| master.at(STORE_CLIENT_PORT)).collect();
    format!(
        "keelstone store member --endpoints {} \\\n    --cacert {pki}/store-ca.crt --cert {pki}/store-client.crt --key {pki}/store-client.key",
        endpoints.join(",")
    )
}

/// The arguments by which a first master of an imported cluster gets its data.
pub fn restore_snapshot(plan: &Plan, master: &Machine) -> String {
    let (name, members) = (&master.name, initial_cluster(plan, master));
    format!(
        "store snapshot restore {SNAPSHOT} --for-server --data-dir {MASTER_DATA} --name {name} --initial-cluster {members}"
    )
}

/// The script that installs a machine. The new program judges the machine before it replaces the one that runs.
pub fn install(name: &str, role: Role) -> String {
    let flag = if role == Role::Master { " --master" } else { "" };
    format!(
        r#"#!/bin/sh
# Installs {role} {name} on this machine, or what has changed of it. Run it as root. The program `keelstone` is taken
# from this directory, if it is here. --ignore CHECKS turns these errors of `keelstone preflight` into warnings.
set -eu
cd "$(dirname "$0")"
# As systemd looks for programs.
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:$PATH
program=keelstone
if [ -f keelstone ]; then
  chmod +x keelstone
  program=./keelstone
elif ! command -v keelstone >/dev/null; then
  echo "the program keelstone is missing: install its package, or put it into this directory" >&2
  exit 1
elif [ -f /usr/bin/keelstone ] && [ -f /usr/local/bin/keelstone ] && ! cmp -s /usr/bin/keelstone /usr/local/bin/keelstone; then
  echo "/usr/local/bin/keelstone hides the package's /usr/bin/keelstone: remove one of them" >&2
  exit 1
fi
exec $program machines install{flag} "$@"
"#
    )
}

#[cfg(test)]
mod tests {
    use keelstone_lifecycle::{
        encryption,
        plan::{self, Change, PlanRequest},
    };

    use super::{super::steps::next_steps, *};

    fn machines(texts: &[&str]) -> Vec<Machine> {
        texts.iter().map(|text| Machine::parse(text).unwrap()).collect()
    }

    fn check(golden: &str, texts: &[String]) {
        let text = texts.join("----\n");
        let path = format!("{}/src/machines/{golden}.txt", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert_eq!(text, std::fs::read_to_string(path).unwrap(), "{text}");
    }

    fn first() -> Change {
        let mut request = PlanRequest::default();
        request.masters = machines(&["m1=10.0.0.11", "m2=10.0.0.12", "m3=10.0.0.13"]);
        request.workers = machines(&["w1=10.0.0.21"]);
        plan::join(None, request).unwrap()
    }

    fn settings(plan: &Plan) -> Settings {
        Settings::new(plan.clone(), None, 1)
    }

    /// All files that a master and a worker are given, as one golden file.
    #[test]
    fn machines_get_what_is_written() {
        let change = first();
        let (plan, worker) = (&change.plan, &change.plan.nodes[0]);
        let texts = [
            server_unit(&settings(plan), &plan.masters[0]),
            install("m1", Role::Master),
            agent_unit(plan, worker),
            pod_network(&[worker.pod_cidr]),
            install("w1", Role::Worker),
            restore_snapshot(plan, &plan.masters[0]) + "\n",
            next_steps("cluster", &change, true),
            encryption::with_key(&[0; 32]),
        ];
        check("files", &texts);
    }

    /// A master that comes while two machines leave, load balancers and Ingresses.
    #[test]
    fn a_cluster_changes() {
        let mut request = PlanRequest::default();
        request.masters = machines(&["m4=10.0.0.14"]);
        request.workers = machines(&["w2=10.0.0.22", "w3=10.0.0.23"]);
        request.removed = vec!["m1".into(), "w1".into()];
        request.load_balancer_range = Some("10.0.0.64/27".into());
        request.ingress_workers = Some(vec!["w2".into()]);
        let change = plan::join(Some(first().plan), request).unwrap();
        let plan = &change.plan;
        let names = |worker: &Worker| {
            let files = of_machine(&settings(plan), &worker.machine, Role::Worker).unwrap();
            files.into_iter().map(|(name, _)| format!("{name}\n")).collect()
        };
        let texts = [
            server_unit(&settings(plan), &plan.masters[0]),
            server_unit(&settings(plan), &plan.masters[2]),
            names(&plan.nodes[0]),
            names(&plan.nodes[1]),
            ingress_unit(&plan.nodes[0].machine),
            next_steps("cluster", &change, false),
            removed_workers(plan),
        ];
        check("changes", &texts);
    }
}
