//! `keelstone machines`: the folders that it makes are installed on machines of one network, and a cluster comes of it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts processes

#[path = "../common/mod.rs"]
mod common;
mod keys;
mod kubeadm;
mod reset;
mod site;
mod typos;
mod virtual_ip;

use std::process::Command;

use common::{KEELSTONE, eventually, ok};
use serde_json::{Value, json};
use site::Site;

const MACHINES: [(&str, &str); 5] =
    [("m1", "10.0.0.11"), ("m2", "10.0.0.12"), ("m3", "10.0.0.13"), ("w1", "10.0.0.21"), ("w2", "10.0.0.22")];
const NAMESPACES: &str = "/api/v1/namespaces";

/// Asks a master as the administrator, from the machine outside.
fn api(site: &Site, master: &str, path: &str, body: Option<&Value>) -> Value {
    api_as(site, "admin", master, path, body)
}

/// The same with another certificate of the folder `pki`.
fn api_as(site: &Site, user: &str, master: &str, path: &str, body: Option<&Value>) -> Value {
    let pki = site.cluster().join("pki");
    let mut curl = site.outside("curl");
    curl.args(["-s", "--max-time", "5", "--cacert"]).arg(pki.join("ca.crt"));
    curl.arg("--cert").arg(pki.join(format!("{user}.crt"))).arg("--key").arg(pki.join(format!("{user}.key")));
    if let Some(body) = body {
        curl.args(["-H", "Content-Type: application/json", "-d", &body.to_string()]);
    }
    let output = curl.arg(format!("https://{master}:6443{path}")).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// The address of a pod that runs.
fn address(site: &Site, pod: &str) -> Option<String> {
    let pod = api(site, "10.0.0.12", &format!("/api/v1/namespaces/default/pods/{pod}"), None);
    let is_running = pod["status"]["phase"] == "Running";
    pod["status"]["podIP"].as_str().filter(|_| is_running).map(str::to_owned)
}

fn answers(command: &mut Command, address: &str) -> bool {
    let output = command.args(["-s", "--max-time", "2", &format!("http://{address}:8080/here")]).output().unwrap();
    output.stdout == b"hello"
}

#[test]
fn a_cluster_of_five_machines_is_installed_and_changes_its_masters() {
    let Some(site) = Site::new() else { return };
    let dir = site.cluster().display().to_string();
    let masters = MACHINES[..3].iter().flat_map(|(name, address)| ["--master".into(), format!("{name}={address}")]);
    let mut arguments: Vec<String> =
        ["machines", "--dir", &dir, "--worker", "w1=10.0.0.21"].map(str::to_owned).to_vec();
    arguments.extend(masters);
    let said = ok(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(said.contains(&format!("scp -r {dir}/w1 root@10.0.0.21:")), "{said}");
    // One more comes later.
    ok(&["machines", "--dir", &dir, "--worker", "w2=10.0.0.22"]);

    let mut running: Vec<_> = MACHINES.iter().map(|(name, address)| site.install(name, address)).collect();
    eventually("both nodes are ready", || {
        let nodes = api(&site, "10.0.0.11", "/api/v1/nodes", None);
        let nodes = nodes["items"].as_array().cloned().unwrap_or_default();
        let is_ready = |node: &&Value| {
            let conditions = node["status"]["conditions"].as_array().cloned().unwrap_or_default();
            conditions.iter().any(|c| c["type"] == "Ready" && c["status"] == "True")
        };
        nodes.iter().filter(is_ready).count() == 2
    });
    for (name, node) in [("a", "w1"), ("b", "w2")] {
        let serve = "echo -n hello >/tmp/here; exec /bin/busybox httpd -f -p 8080 -h /tmp";
        let container = json!({"name": "c", "image": "busybox", "command": ["/bin/busybox", "sh", "-c", serve]});
        let pod = json!({"metadata": {"name": name}, "spec": {"nodeName": node, "containers": [container]}});
        eventually("the pod is taken", || {
            api(&site, "10.0.0.11", "/api/v1/namespaces/default/pods", Some(&pod))["metadata"]["name"] == name
        });
    }
    let mut addresses = Vec::new();
    eventually("both pods run", || {
        addresses = ["a", "b"].iter().filter_map(|pod| address(&site, pod)).collect();
        addresses.len() == 2
    });
    assert!(addresses[0].starts_with("10.88.1.") && addresses[1].starts_with("10.88.2."), "{addresses:?}");
    for (from, to) in [("m1", 0), ("m3", 1), ("w1", 1), ("w2", 0)] {
        eventually("a pod is reached from other machines", || answers(&mut site.on(from, "curl"), &addresses[to]));
    }

    keys::check_rights(&site);
    keys::check_files(&site);
    keys::check_removal(&site);

    // Another master comes, and the first one's machine dies: the command says how to forget it.
    ok(&["machines", "--dir", &dir, "--master", "m4=10.0.0.14"]);
    let _fourth = site.install("m4", "10.0.0.14");
    eventually("the fourth master answers", || api(&site, "10.0.0.14", NAMESPACES, None)["items"].is_array());
    drop(running.remove(0));
    let said = ok(&["machines", "--dir", &dir, "--remove", "m1"]);
    let (begin, end) = (said.find("keelstone store").unwrap(), said.rfind("remove m1").unwrap());
    let forget = said[begin..end].replacen("keelstone", KEELSTONE, 1) + "remove m1";
    eventually("the dead master is forgotten", || {
        site.outside("sh").args(["-c", &forget]).output().unwrap().status.success()
    });
    let after = json!({"metadata": {"name": "after"}});
    eventually("the others take writes", || {
        api(&site, "10.0.0.14", NAMESPACES, Some(&after))["metadata"]["name"] == "after"
    });
    eventually("clients are told of those that are left", || {
        let endpoints = api(&site, "10.0.0.12", &format!("{NAMESPACES}/default/endpoints/kubernetes"), None);
        let addresses = endpoints["subsets"][0]["addresses"].as_array().cloned().unwrap_or_default();
        addresses.iter().map(|a| a["ip"].as_str().unwrap_or_default()).eq(["10.0.0.12", "10.0.0.13", "10.0.0.14"])
    });
}
