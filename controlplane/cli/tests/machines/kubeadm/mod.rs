//! `keelstone import`, with a cluster that kubeadm has made and Kubernetes' own programs have filled (`make e2e-import`).

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    MACHINES, api,
    common::{Running, eventually, fails, ok},
    site::Site,
};

const MASTER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/machines/kubeadm/master");
const NETWORK: &str = "ip link set lo up && ip link add eth0 up type veth && ip link set veth0 up && \
                       ip address add 10.0.0.11/24 dev eth0 && ip route add default via 10.0.0.1 && exec \"$0\"";

#[test]
#[ignore = "needs kubeadm, kubectl, Kubernetes' servers and etcd on PATH: make e2e-import"]
fn a_kubeadm_cluster_moves_in_with_its_objects_and_credentials() {
    ["RSA-2048", "ECDSA-P384"].into_iter().for_each(move_in);
}

fn move_in(algorithm: &str) {
    let (site, old) = (Site::new().expect("root"), TempDir::new().unwrap());
    let old = old.path();
    let mut master = Command::new("unshare");
    master.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]).env("ALGORITHM", algorithm);
    assert!(master.args(["timeout", "10m", "sh", "-c", NETWORK, MASTER]).env("OUT", old).status().unwrap().success());

    import(&site, old);
    let _running: Vec<_> = MACHINES[..3].iter().map(|(name, address)| site.install(name, address)).collect();
    for (_, address) in &MACHINES[..3] {
        eventually("the master serves", || api(&site, address, "/api/v1/nodes/w1", None)["kind"] == "Node");
    }
    check_objects(&site, old);
    check_credentials(&site, old);
    check_cluster_goes_on(&site, old);
    check_nodes_reach_it(&site, old);
    check_life_cycle(&site, old);
}

fn import(site: &Site, old: &Path) {
    let [snapshot, from, dir] =
        [old.join("snapshot.db"), old.join("kubernetes"), site.cluster()].map(|path| path.display().to_string());
    let masters: Vec<_> = MACHINES[..3].iter().map(|(name, address)| format!("--master={name}={address}")).collect();
    let mut arguments = vec!["import", &snapshot, "--from", &from, "--dir", &dir];
    arguments.extend(masters.iter().map(String::as_str));

    // A first try with a key too few makes no cluster, and does not hinder the second.
    let keys = old.join("kubernetes/pki/encryption.yaml");
    let right = fs::read_to_string(&keys).unwrap();
    fs::write(&keys, right.replace("name: one", "name: other")).unwrap();
    let said = fails(&arguments);
    assert!(said.contains("/registry/secrets/shop/word: encrypted with the aescbc key one"), "{said}");
    fs::write(&keys, right).unwrap();

    // Nor does one with a key that no master could sign tokens with.
    let key = old.join("kubernetes/pki/sa.key");
    let right = fs::read_to_string(&key).unwrap();
    fs::write(&key, "no key").unwrap();
    assert!(fails(&arguments).contains("kubeadm's sa.key cannot be imported"));
    fs::write(&key, right).unwrap();

    let said = ok(&arguments);
    println!("{said}");
    assert!(said.contains(":\n\n  kube-apiserver --event-ttl=2h\n\n"), "{said}");
    assert!(fails(&arguments).contains("already contains a cluster"));
    assert!(fails(&["machines", "--dir", &dir, "--worker", "w2=10.0.0.22"]).contains("kubeadm join"));
    let stored = fs::read(site.cluster().join("snapshot.db")).unwrap();
    let has = |text: &str| stored.windows(text.len()).any(|bytes| bytes == text.as_bytes());
    assert!(has("\"web:1\"") && !has("c3dvcmRmaXNo"), "Secrets stay encrypted");
}

/// kubectl with the kubeconfig of the old cluster.
fn kubectl(site: &Site, old: &Path, arguments: &str) -> Result<String, String> {
    run(site, old, "kubectl", arguments)
}

fn run(site: &Site, old: &Path, program: &str, arguments: &str) -> Result<String, String> {
    let mut command = site.outside(program);
    command.env("HOME", old).env("KUBECONFIG", old.join("kubernetes/admin.conf"));
    let output = command.args(arguments.split(' ')).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    output.status.success().then(|| text(&output.stdout)).ok_or_else(|| text(&output.stderr))
}

/// Every object that kube-apiserver listed has its uid still, and all its fields; its `spec`, if it was written since.
fn check_objects(site: &Site, old: &Path) {
    let parse = |list: &str| serde_json::from_str::<Value>(list).unwrap()["items"].as_array().cloned().unwrap();
    let (mut unwritten, mut differences) = (BTreeMap::<String, usize>::new(), Vec::new());
    for before in fs::read_to_string(old.join("lists")).unwrap().lines().map(parse) {
        let Some(first) = before.first() else { continue };
        let [kind, api_version] = ["kind", "apiVersion"].map(|field| first[field].as_str().unwrap());
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let after = parse(
            &kubectl(site, old, &format!("get {kind}.{version}.{group} -A --show-managed-fields -o json")).unwrap(),
        );
        for before in &before {
            let name = format!("{kind} {}", before["metadata"]["name"]);
            let after = after.iter().find(|after| after["metadata"]["uid"] == before["metadata"]["uid"]);
            let after = after.unwrap_or_else(|| panic!("{name} is gone"));
            if after["metadata"]["resourceVersion"] == before["metadata"]["resourceVersion"] {
                compare(&name, before, after, &mut differences);
                *unwritten.entry(kind.to_owned()).or_default() += 1;
            } else if kind != "Lease" {
                compare(&name, &before["spec"], &after["spec"], &mut differences);
            }
        }
    }
    println!("compared whole: {unwritten:?}");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    // No controller writes these at its start.
    for kind in ["ConfigMap", "CustomResourceDefinition", "Event", "Mouse", "Secret", "Service", "Widget"] {
        assert!(unwritten.contains_key(kind), "no {kind} was compared");
    }
    assert!(kubectl(site, old, "get configmap gone -n shop").unwrap_err().contains("NotFound"));
}

/// A later API may add defaults, and changes nothing.
fn compare(path: &str, before: &Value, after: &Value, differences: &mut Vec<String>) {
    match (before, after) {
        (Value::Null, _) => {}
        (Value::Object(old), Value::Object(_)) => {
            old.iter().for_each(|(field, old)| compare(&format!("{path}.{field}"), old, &after[field], differences));
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            old.iter().zip(new).for_each(|(old, new)| compare(&format!("{path}[]"), old, new, differences));
        }
        _ => differences.extend((before != after).then(|| format!("{path}: {before} became {after}"))),
    }
}

fn check_credentials(site: &Site, old: &Path) {
    let in_secret =
        kubectl(site, old, "get secret reader -n shop -o go-template={{.data.token|base64decode}}").unwrap();
    let ca = old.join("kubernetes/pki/ca.crt");
    let server =
        format!("--kubeconfig=/dev/null --server=https://10.0.0.12:6443 --certificate-authority={}", ca.display());
    for token in [fs::read_to_string(old.join("token")).unwrap(), in_secret] {
        // Pods know the API by the first address of the Services' range, others by a name in its old certificate.
        for name in ["10.112.0.1", "api.example.com"] {
            let pods = kubectl(
                site,
                old,
                &format!("{server} --tls-server-name={name} --token={} get pods -n shop", token.trim()),
            );
            assert!(pods.as_ref().is_ok_and(|pods| pods.contains("database-0")), "{pods:?}");
        }
    }
    let kubelet = format!("--kubeconfig={} auth whoami", old.join("kubernetes/kubelet.conf").display());
    assert!(kubectl(site, old, &kubelet).unwrap().contains("system:node:m1"));
    let join = run(site, old, "kubeadm", "token create --print-join-command").unwrap();
    assert!(join.starts_with("kubeadm join 10.0.0.11:6443 --token "), "{join}");
}

fn check_cluster_goes_on(site: &Site, old: &Path) {
    let kubectl = |arguments: &str| kubectl(site, old, arguments);
    kubectl("scale deployment web -n shop --replicas 3").unwrap();
    kubectl("wait deployment web -n shop --for jsonpath={.status.replicas}=3 --timeout 2m").unwrap();
    // New controllers must not take the old ones' templates for new ones.
    let templates = kubectl("get replicasets,controllerrevisions -A -o custom-columns=:.metadata.name,:.data").unwrap();
    assert_eq!(templates.lines().filter(|line| !line.trim().is_empty()).count(), 4, "{templates}");
    let taken = kubectl("create service nodeport second -n shop --tcp 80 --node-port 20080").unwrap_err();
    assert!(taken.contains("already allocated"), "{taken}");
    let address = kubectl("create service clusterip third -n shop --tcp 80 -o jsonpath={.spec.clusterIP}").unwrap();
    assert!("10.112.0.0/12".parse::<ipnet::IpNet>().unwrap().contains(&address.parse::<std::net::IpAddr>().unwrap()));
    let refused = kubectl(r#"patch widget small -n shop --type merge -p {"spec":{"size":10}}"#).unwrap_err();
    assert!(refused.contains("self.size < 10"), "{refused}");
    api(site, "10.0.0.13", "/api/v1/nodes", Some(&json!({"metadata": {"name": "w2"}})));
    kubectl("wait node w2 --for jsonpath={.spec.podCIDR}=10.244.1.0/24 --timeout 2m").unwrap();
}

/// By an address that kube-vip adds, and with a bootstrap token. The masters call a kubelet that has signed its own certificate.
fn check_nodes_reach_it(site: &Site, old: &Path) {
    assert!(site.on("m2", "ip").args(["address", "add", "10.0.0.100/32", "dev", "eth0"]).status().unwrap().success());
    let ca = old.join("kubernetes/pki/ca.crt");
    let server = format!(
        "--server=https://10.0.0.100:6443 --tls-server-name=api.example.com --certificate-authority={}",
        ca.display()
    );
    let who =
        kubectl(site, old, &format!("--kubeconfig=/dev/null {server} --token=abcdef.0123456789abcdef auth whoami"));
    assert!(who.as_ref().is_ok_and(|who| who.contains("system:bootstrap:abcdef")), "{who:?}");

    let files = format!("-keyout {0}/own.pem -out {0}/own.pem", old.display());
    run(site, old, "openssl", &format!("req -x509 -newkey rsa:2048 -nodes -subj /CN=w3 {files}")).unwrap();
    let serve = ["s_server", "-quiet", "-www", "-accept", "10.0.0.1:10250", "-cert", "own.pem"];
    let _kubelet = Running::spawn(site.outside("openssl").current_dir(old).args(serve));
    let status = json!({"addresses": [{"type": "InternalIP", "address": "10.0.0.1"}], "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}}});
    api(site, "10.0.0.11", "/api/v1/nodes", Some(&json!({"metadata": {"name": "w3"}, "status": status})));
    let pod =
        json!({"metadata": {"name": "p"}, "spec": {"nodeName": "w3", "containers": [{"name": "c", "image": "c"}]}});
    api(site, "10.0.0.11", "/api/v1/namespaces/default/pods", Some(&pod));
    for path in ["namespaces/default/pods/p/log", "nodes/w3/proxy/pods"] {
        let page = || kubectl(site, old, &format!("get --raw /api/v1/{path}"));
        eventually(&format!("the kubelet answers {path}"), || page().is_ok_and(|page| page.contains("s_server")));
    }
}

fn check_life_cycle(site: &Site, old: &Path) {
    let keelstone = |arguments: &str| {
        let output = site.installed("m1", "keelstone").args(arguments.split(' ')).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    assert!(keelstone("token --master").starts_with("keelstone join 10.0.0.11 --master"));
    let said = keelstone("remove m3");
    assert!(said.contains("m3 is removed"), "{said}");
    assert!(keelstone("certs rotate").contains("a kubelet cannot follow a rotation"));
    kubectl(site, old, "delete nodes --all").unwrap();
    let said = keelstone("certs rotate");
    assert!(said.contains("All machines have new certificates"), "{said}");
    assert!(kubectl(site, old, "get nodes").is_err(), "kubeadm's CA is no longer trusted");

    // Go follows the cross certificate from kubeadm's CA, and `kubeadm join` finds the new one.
    let (pki, ca) = (site.disk("m1").join("etc/keelstone/pki"), old.join("kubernetes/pki/ca.crt"));
    let admin = format!("--client-certificate={0}/admin.crt --client-key={0}/admin.key", pki.display());
    let client = format!(
        "--kubeconfig=/dev/null --server=https://10.0.0.12:6443 --certificate-authority={} {admin}",
        ca.display()
    );
    let info = kubectl(site, old, &format!("{client} get configmap cluster-info -n kube-public -o yaml")).unwrap();
    assert!(info.contains(&STANDARD.encode(fs::read(pki.join("ca.crt")).unwrap())), "{info}");
    assert!(site.disk("m1").join("var/lib/keelstone/backup/keys/record").exists());
}
