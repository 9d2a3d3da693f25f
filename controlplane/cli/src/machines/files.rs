//! Pure: the text of what a machine is given.

use ipnet::IpNet;
use keelstone_access::authz::removed;
use keelstone_lifecycle::{
    layout::ENCRYPTION,
    plan::{Machine, Plan, Worker, API_PORT, STORE_CLIENT_PORT, STORE_PEER_PORT},
    Role,
};
use serde_json::{json, Map, Value};

use crate::host::{AGENT_UNIT, INGRESS_UNIT, PODS_UNIT, POD_BRIDGE, POD_NETWORK, POD_NETWORK_NAME, SERVER_UNIT};

/// The units as the package has them, without the flags of a machine.
const SERVER: &str = include_str!("../../units/keelstone-server.service");
const AGENT: &str = include_str!("../../units/keelstone-agent.service");
const INGRESS: &str = include_str!("../../units/keelstone-ingress.service");
pub const PODS: &str = include_str!("../../units/keelstone-pods.service");
/// The objects of an imported cluster, from which its first masters begin.
pub const SNAPSHOT: &str = "snapshot.db";
pub const REMOVED_WORKERS: &str = "removed-workers.json";
pub const MASTER_DATA: &str = Role::Master.data_dir();
/// Keeps the folder of another cluster from overwriting the keys without which this master's data cannot be read.
const SAME_CLUSTER: &str = "\
if [ -f pki/ca.crt ] && [ -f /etc/keelstone/pki/ca.crt ] && ! cmp -s pki/ca.crt /etc/keelstone/pki/ca.crt; then
  echo \"this machine has the keys of another cluster; to give that one up, move /etc/keelstone and /var/lib/keelstone away\" >&2
  exit 1
fi
";

/// The new program judges the machine before it replaces the one that runs.
const PREFLIGHT: &str = "\
program=keelstone
if [ -f keelstone ]; then
  chmod +x keelstone
  program=./keelstone
elif ! command -v keelstone >/dev/null; then
  echo \"the program keelstone is missing: install its package, or put it into this folder\" >&2
  exit 1
elif [ -f /usr/bin/keelstone ] && [ -f /usr/local/bin/keelstone ] && ! cmp -s /usr/bin/keelstone /usr/local/bin/keelstone; then
  echo \"/usr/local/bin/keelstone hides the package's /usr/bin/keelstone: remove one of them\" >&2
  exit 1
fi
$program preflight --fix \"$@\"";
/// How long `install` waits for an agent to listen.
const AGENT_START_S_MAX: u32 = 300;

/// The files of the folder `pki` that a master needs.
pub fn master_keys(plan: &Plan, name: &str) -> Vec<String> {
    let clients = ["kubelet-client", "front-proxy-client", "scheduler", "controller-manager", "store-client"];
    let store = format!("{name}-store");
    let pairs = [name, &store, "ca"].into_iter().chain(clients);
    let mut files: Vec<String> = pairs.flat_map(|pair| [format!("{pair}.crt"), format!("{pair}.key")]).collect();
    files.extend(["store-ca.crt", "front-proxy-ca.crt", "sa.key"].map(str::to_owned));
    files.extend(plan.encrypted.then(|| ENCRYPTION.to_owned()));
    files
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
pub type Flag<'a> = (&'a str, String);

pub fn server_unit(plan: &Plan, master: &Machine, more: &[Flag<'_>]) -> String {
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
        None => flags.extend([("--pod-routes", String::new()), ("--cluster-cidr", plan.cluster_cidr.to_string())]),
        Some(imported) => flags.extend(imported.flags.iter().map(|(flag, value)| (flag.as_str(), value.clone()))),
    }
    flags.extend(plan.encrypted.then(|| ("--encryption-provider-config", format!("/etc/keelstone/pki/{ENCRYPTION}"))));
    flags.extend(plan.load_balancer_range.iter().map(|range| ("--load-balancer-range", range.clone())));
    unit(SERVER, &master.name, &flags, more)
}

pub fn ingress_unit(worker: &Machine, more: &[Flag<'_>]) -> String {
    unit(
        INGRESS,
        &worker.name,
        &[
            ("--name", worker.name.clone()),
            ("--address", worker.address.to_string()),
            ("--kubeconfig", "/etc/keelstone/ingress.kubeconfig".into()),
        ],
        more,
    )
}

pub fn agent_unit(plan: &Plan, worker: &Worker, more: &[Flag<'_>]) -> String {
    unit(
        AGENT,
        &worker.machine.name,
        &[
            ("--name", worker.machine.name.clone()),
            ("--address", worker.machine.address.to_string()),
            ("--kubeconfig", "/etc/keelstone/node.kubeconfig".into()),
            ("--services-kubeconfig", "/etc/keelstone/services.kubeconfig".into()),
            ("--root-dir", Role::Worker.data_dir().into()),
            ("--pod-cidr", worker.pod_cidr.to_string()),
            ("--cluster-cidr", plan.cluster_cidr.to_string()),
            ("--pod-routes", String::new()),
        ],
        more,
    )
}

/// A packaged unit with the name and the flags of a machine. The administrator's own flags follow them, from a file that no
/// installation writes.
fn unit(packaged: &str, name: &str, flags: &[Flag<'_>], more: &[Flag<'_>]) -> String {
    let flags: String =
        flags.iter().chain(more).map(|(flag, value)| format!(" \\\n  {flag} {value}").trim_end().to_owned()).collect();
    let line = |line: &str| match line.split_once('=') {
        Some(("Description", _)) => format!("{line} {name}\n"),
        Some(("ExecStart", _)) => line.replacen(" $", &format!("{flags} \\\n  $"), 1) + "\n",
        _ => format!("{line}\n"),
    };
    packaged.lines().map(line).collect()
}

/// The network of a worker's pods, for containerd. Routes join it with the pod networks of the other workers.
pub fn pod_network(pod_cidr: IpNet) -> String {
    let everywhere = if pod_cidr.addr().is_ipv4() { "0.0.0.0/0" } else { "::/0" };
    let network = json!({
        "cniVersion": "0.4.0",
        "name": POD_NETWORK_NAME,
        "plugins": [
            {"type": "bridge", "bridge": POD_BRIDGE, "isGateway": true, "hairpinMode": true,
             "ipam": {"type": "host-local", "ranges": [[{"subnet": pod_cidr.to_string()}]], "routes": [{"dst": everywhere}]}},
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

pub fn install_master(plan: &Plan, master: &Machine) -> String {
    let pki = "/etc/keelstone/pki";
    let others = plan.masters.iter().filter(|other| other.name != master.name);
    let join = match plan.joining.contains(&master.name) && plan.masters.len() > 1 {
        true => format!(
            "# Does nothing for a master that has its data.\n\
             [ ! -f /etc/systemd/system/{SERVER_UNIT} ] || systemctl stop {SERVER_UNIT}\n\
             {} \\\n    join {} https://{} --data-dir {MASTER_DATA}\n",
            store_member(others, pki),
            master.name,
            master.at(STORE_PEER_PORT)
        ),
        false => String::new(),
    };
    // A new cluster serves once most of its masters run, so the first does not wait.
    let (known, first) = match plan.founds(master) {
        false => (String::new(), ""),
        true => (format!("known=$(ls {MASTER_DATA} 2>/dev/null || true)\n"), "[ -n \"$known\" ] || exit 0\n"),
    };
    let wait = format!(
        "# The next master may be installed once this one takes part.\n{first}\
         for _ in $(seq 60); do\n  sleep 1\n  {} \\\n    list >/dev/null 2>&1 && exit 0\ndone\n\
         echo \"{} does not serve yet: journalctl -u {SERVER_UNIT}\" >&2\nexit 1\n",
        store_member(std::iter::once(master), pki),
        master.name
    );
    let keys = move_keys("pki", "cp -r pki /etc/keelstone/", "-r pki");
    let check = format!("{SAME_CLUSTER}{PREFLIGHT} {SERVER_UNIT}\n");
    install(
        &format!("master {}", master.name),
        &check,
        &format!("{known}{keys}{join}{}", restore(plan, master)),
        &[SERVER_UNIT],
        &wait,
    )
}

/// Without the snapshot, a first master of an imported cluster would begin an empty one.
fn restore(plan: &Plan, master: &Machine) -> String {
    if plan.imported.is_none() || !plan.founds(master) {
        return String::new();
    }
    format!(
        "[ -e {MASTER_DATA}/store ] || keelstone store snapshot restore {SNAPSHOT} --for-server \\\n    \
         --data-dir {MASTER_DATA} --name {} --initial-cluster {}\nrm -f {SNAPSHOT}\n",
        master.name,
        initial_cluster(plan, master)
    )
}

pub fn install_worker(plan: &Plan, worker: &Machine) -> String {
    let Machine { name, address } = worker;
    let (kubeconfigs, units) = match plan.serves_ingresses(name) {
        true => ("node.kubeconfig services.kubeconfig ingress.kubeconfig", &[AGENT_UNIT, INGRESS_UNIT][..]),
        false => ("node.kubeconfig services.kubeconfig", &[AGENT_UNIT][..]),
    };
    let mut place =
        move_keys("node.kubeconfig", &format!("install -m 0600 {kubeconfigs} /etc/keelstone/"), "-f ./*.kubeconfig");
    place += &format!("install -m 0644 {PODS_UNIT} /etc/systemd/system/\n");
    if plan.ingress && !plan.serves_ingresses(name) {
        place += &format!(
            "[ ! -f /etc/systemd/system/{INGRESS_UNIT} ] || systemctl disable --now {INGRESS_UNIT}\n\
             rm -f /etc/systemd/system/{INGRESS_UNIT} /etc/keelstone/ingress.kubeconfig\n"
        );
    }
    let check = format!(
        "{PREFLIGHT} --kubeconfig node.kubeconfig --pod-network {POD_NETWORK} --images images \\\n  {}\n",
        units.join(" ")
    );
    let socket = if address.is_ipv6() { format!("'[{address}]'") } else { address.to_string() };
    let wait = format!(
        "# systemd would start an agent that fails again and again. This process must come to listen.\n\
         pid=$(systemctl show --value --property MainPID {AGENT_UNIT})\n\
         for _ in $(seq {AGENT_START_S_MAX}); do\n  [ \"$pid\" != 0 ] && [ -e \"/proc/$pid\" ] || break\n  \
         ! ss -Hlntp src {socket} | grep -q \"pid=$pid,\" || {{ echo \"{name} runs\"; exit 0; }}\n  sleep 1\ndone\n\
         journalctl --no-pager --lines 20 --unit {AGENT_UNIT} >&2\n\
         echo \"{name} does not start: journalctl -u {AGENT_UNIT}\" >&2\nexit 1\n"
    );
    install(&format!("worker {name}"), &check, &place, units, &wait)
}

/// Copies the keys to /etc/keelstone and removes them from the machine's folder, if `first` of them is still there: an
/// upgrade runs the script again without them.
fn move_keys(first: &str, copy: &str, remove: &str) -> String {
    format!(
        "if [ -e {first} ]; then\n  {copy}\n  rm {remove}\nelif [ ! -e /etc/keelstone/{first} ]; then\n  \
         echo \"the keys are missing: call keelstone machines, and copy this machine's folder again\" >&2\n  exit 1\nfi\n"
    )
}

fn install(what: &str, check: &str, place: &str, units: &[&str], wait: &str) -> String {
    let units = units.join(" ");
    format!(
        "#!/bin/sh\n# Installs {what} on this machine, or what has changed of it. Run it as root. The program `keelstone` is taken\n\
         # from this folder, if it is here. Arguments go to `keelstone preflight`: --ignore CHECKS.\nset -eu\n\
         cd \"$(dirname \"$0\")\"\n# As systemd looks for programs.\nPATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:$PATH\n{check}\
         [ ! -f keelstone ] || install -m 0755 keelstone /usr/local/bin/\n\
         install -d -m 0700 /etc/keelstone /var/lib/keelstone\n{place}\
         install -m 0644 {units} /etc/systemd/system/\n\
         systemctl daemon-reload\nsystemctl enable {units}\nsystemctl restart {units}\n{wait}"
    )
}

#[cfg(test)]
mod tests {
    use keelstone_lifecycle::{encryption, plan};

    use super::{super::steps::next_steps, *};

    fn machine(text: &str) -> Machine {
        Machine::parse(text).unwrap()
    }

    fn check(golden: &str, texts: &[String]) {
        let text = texts.join("----\n");
        let path = format!("{}/src/machines/{golden}.txt", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert_eq!(text, std::fs::read_to_string(path).unwrap(), "{text}");
    }

    fn first() -> plan::Change {
        let request = plan::PlanRequest {
            masters: vec![machine("m1=10.0.0.11"), machine("m2=10.0.0.12"), machine("m3=10.0.0.13")],
            workers: vec![machine("w1=10.0.0.21")],
            ..plan::PlanRequest::default()
        };
        plan::join(None, request).unwrap()
    }

    /// All files that a master and a worker are given, as one golden file.
    #[test]
    fn machines_get_what_is_written() {
        let change = first();
        let plan = change.plan.clone();
        let (master, worker) = (&plan.masters[0], &plan.nodes[0]);
        let texts = [
            server_unit(&plan, master, &[]),
            install_master(&plan, master),
            agent_unit(&plan, worker, &[]),
            pod_network(worker.pod_cidr),
            install_worker(&plan, &worker.machine),
            next_steps("cluster", &change, true),
            encryption::with_key(&[0; 32]),
        ];
        check("files", &texts);
    }

    #[test]
    fn the_last_master_has_nobody_to_join() {
        let request = plan::PlanRequest {
            masters: vec![machine("m4=10.0.0.14")],
            removed: ["m1", "m2", "m3"].map(Into::into).into(),
            ..plan::PlanRequest::default()
        };
        let plan = plan::join(Some(first().plan), request).unwrap().plan;
        assert!(!install_master(&plan, &plan.masters[0]).contains("join"));
    }

    #[test]
    fn only_the_first_masters_of_an_imported_cluster_begin_from_its_snapshot() {
        let mut plan = first().plan;
        (plan.imported, plan.joining) = (Some(plan::Imported::default()), vec!["m3".into()]);
        let restores = |master: usize| install_master(&plan, &plan.masters[master]).contains("snapshot restore");
        assert_eq!([0, 1, 2].map(restores), [true, true, false]);
        // A folder that is there without a store, such as a mounted disk, must not pass for the master's data.
        assert!(install_master(&plan, &plan.masters[0]).contains(&format!("[ -e {MASTER_DATA}/store ] ||")));
    }

    /// A master that comes while two machines leave, load balancers and Ingresses.
    #[test]
    fn a_cluster_changes() {
        let request = plan::PlanRequest {
            masters: vec![machine("m4=10.0.0.14")],
            workers: vec![machine("w2=10.0.0.22"), machine("w3=10.0.0.23")],
            removed: vec!["m1".into(), "w1".into()],
            load_balancer_range: Some("10.0.0.64/27".into()),
            ingress_workers: Some(vec!["w2".into()]),
            ..plan::PlanRequest::default()
        };
        let change = plan::join(Some(first().plan), request).unwrap();
        let plan = change.plan.clone();
        let texts = [
            server_unit(&plan, &plan.masters[0], &[]),
            server_unit(&plan, &plan.masters[2], &[]),
            install_master(&plan, &plan.masters[2]),
            install_worker(&plan, &plan.nodes[0].machine),
            install_worker(&plan, &plan.nodes[1].machine),
            ingress_unit(&plan.nodes[0].machine, &[]),
            next_steps("cluster", &change, false),
            removed_workers(&plan),
        ];
        check("changes", &texts);
    }
}
