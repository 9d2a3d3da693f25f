//! `keelstone status` and `support-bundle` while masters fail, and what the masters themselves tell of it.

use std::{fs, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    common::{KEELSTONE, Running, eventually, ok, run},
    masters::{CONFIG_MAPS, Cluster, words},
};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// The exit code, and the status or the error.
pub fn status(kubeconfig: &str) -> (i32, Value) {
    let output = run(&["status", "--kubeconfig", kubeconfig, "-o", "json"]);
    let error = || String::from_utf8_lossy(&output.stderr).into();
    (output.status.code().unwrap(), serde_json::from_slice(&output.stdout).unwrap_or_else(|_| error()))
}

fn events(cluster: &Cluster, master: usize) -> Vec<String> {
    let list = cluster.get(master, "/api/v1/namespaces/kube-system/events").unwrap_or_default();
    let all = list["items"].as_array().into_iter().flatten();
    all.map(|event| {
        format!("{} {}", event["reason"].as_str().unwrap(), event["involvedObject"]["name"].as_str().unwrap())
    })
    .collect()
}

#[test]
fn a_lost_master_and_a_lost_quorum_are_told_with_the_next_command() {
    // The masters of other tests log nothing.
    let (dir, mut up) = (TempDir::new().unwrap(), Command::new(KEELSTONE));
    up.args(["up", "--workers=0", "--runtime=hollow", "--port=0", "--dir"]).arg(dir.path());
    assert!(up.env("KEELSTONE_LOG", "info,openraft=off").output().unwrap().status.success());
    let cluster = Cluster::up_in(dir);
    let [dir, kubeconfig] = ["", "kubeconfig"].map(|name| cluster.path(name).display().to_string());
    let mut now = (0, Value::Null);
    eventually("all is well", || {
        now = status(&kubeconfig);
        now.0 == 0 && now.1["controllersLeader"].is_string()
    });
    assert_eq!((&now.1["spareFailures"], &now.1["nodes"]["count"]), (&1.into(), &0.into()), "{now:?}");
    assert!(ok(&["status", "--dir", &dir]).contains("m1\trunning\tpid "));
    let metric = |master, line: &str| cluster.ask(master, "GET", "/metrics", "").contains(line);
    eventually("every master has seen all", || {
        (0..3).all(|master| metric(master, "keelstone_cluster_spare_failures 1"))
    });

    let as_nobody = cluster.path("nobody").display().to_string();
    fs::write(&as_nobody, fs::read_to_string(&kubeconfig).unwrap().replace("  user:\n", "  user:\n    as: nobody\n"))
        .unwrap();
    let (code, error) = status(&as_nobody);
    assert!(code == 1 && error.to_string().contains("system:monitoring allows it"), "{error}");
    assert!(!error.to_string().contains("that a master runs"), "{error}");

    cluster.kill(&["balancer"]);
    eventually("the lost load balancer is named", || {
        let said = String::from_utf8(run(&["status", "--dir", &dir]).stderr).unwrap();
        said.contains("kubectl cannot reach its server") && said.contains("Healthy")
    });

    let lost = NAMES.iter().position(|name| now.1["storeLeader"] == *name).unwrap();
    let (frozen, left) = ((lost + 1) % 3, (lost + 2) % 3);
    cluster.kill(&[NAMES[lost]]);
    eventually("another master leads", || {
        now = status(&kubeconfig);
        now.0 == 3 && now.1["spareFailures"] == 0
    });
    assert!(now.1["problems"][0]["advice"].as_str().unwrap().starts_with("`keelstone up --dir "), "{now:?}");
    assert!(
        cluster.ask(left, "GET", "/api/v1/componentstatuses", "").contains(&format!("{} does not answer", NAMES[lost]))
    );
    let told = |reason: &str| events(&cluster, left).contains(&format!("{reason} apiserver-{}", NAMES[lost]));
    eventually("the loss is an event", || told("MasterLost"));

    cluster.kill(&["--stop", NAMES[frozen]]);
    eventually("the master that is left says so", || {
        now = status(&kubeconfig);
        now.0 == 4 && now.1["problems"][0]["reason"] == "QuorumLost"
    });
    assert_eq!(now.1["nodes"]["count"], 0, "{now:?}");
    let refused = cluster.ask(left, "POST", &format!("{CONFIG_MAPS}?timeout=600ms"), r#"{"metadata": {"name": "a"}}"#);
    let id = refused.lines().find_map(|line| line.strip_prefix("audit-id: ")).expect(&refused);
    let log = fs::read_to_string(cluster.path("logs").join(format!("{}.log", NAMES[left]))).unwrap();
    let line = log.lines().find(|line| line.contains(id)).expect(id);
    let quorum_ms = line.split(' ').find_map(|field| field.strip_prefix("quorum_ms=")?.parse::<u64>().ok());
    assert!(line.contains("a slow request") && quorum_ms > Some(0), "{line}");

    the_bundle_has_what_is_left_and_no_key(&cluster, NAMES[left], NAMES[lost]);
    cluster.kill(&["--continue", NAMES[frozen]]);
    ok(&["up", "--dir", &dir]);
    eventually("the return is an event", || told("MasterReturned") && status(&kubeconfig).0 == 0);
}

fn the_bundle_has_what_is_left_and_no_key(cluster: &Cluster, left: &str, lost: &str) {
    let [dir, archive] = ["", "bundle.tar.gz"].map(|name| cluster.path(name).display().to_string());
    let key = fs::read_to_string(cluster.path("pki/admin.key")).unwrap();
    fs::write(cluster.path("logs/careless.log"), format!("the key is {key}")).unwrap();
    ok(&["support-bundle", "--dir", &dir, "-o", &archive]);
    let tar =
        |flags: &str| String::from_utf8(Command::new("tar").args([flags, &archive]).output().unwrap().stdout).unwrap();
    let (names, all) = (tar("-tzf"), tar("-xzOf"));
    for name in ["status.json", &format!("logs/{lost}.log"), &format!("masters/{left}/store-metrics.txt")] {
        assert!(names.contains(name), "{name} in {names}");
    }
    assert!(all.contains("the key is [redacted]") && !all.contains("PRIVATE KEY") && !all.contains("key-data"));
}

/// Waits until the status has exactly these problems, each as its reason and its master. Returns the exit code.
fn wait_for_problems(cluster: &Cluster, expected: &[&str]) -> i32 {
    let (kubeconfig, mut code) = (cluster.path("kubeconfig").display().to_string(), 0);
    eventually(&format!("the problems are {expected:?}"), || {
        let now = status(&kubeconfig);
        let name = |problem: &Value| ["reason", "master"].map(|field| problem[field].as_str().unwrap()).join(" ");
        let problems: Option<Vec<String>> = now.1["problems"].as_array().map(|all| all.iter().map(name).collect());
        // Shown if the test fails.
        println!("{problems:?}");
        code = now.0;
        problems.is_some_and(|problems| problems == expected)
    });
    code
}

#[test]
fn a_master_with_other_settings_and_nodes_with_one_range_are_named() {
    let cluster = Cluster::up_in(TempDir::new().unwrap());
    let arguments = cluster.arguments("m3");
    cluster.kill(&["m3"]);
    let files = [
        ("admission-control-config-file", "apiserver.config.k8s.io/v1", "AdmissionConfiguration"),
        ("authentication-config", "apiserver.config.k8s.io/v1", "AuthenticationConfiguration"),
        ("scheduler-config", "kubescheduler.config.k8s.io/v1", "KubeSchedulerConfiguration"),
    ];
    let mut flags = vec!["--service-account-issuer=https://other.example".to_owned()];
    for (flag, version, kind) in files {
        fs::write(cluster.path(flag), json!({"apiVersion": version, "kind": kind}).to_string()).unwrap();
        flags.push(format!("--{flag}={}", cluster.path(flag).display()));
    }
    let odd = Running::start(&[words(&arguments), flags.iter().map(String::as_str).collect()].concat());
    assert_eq!(wait_for_problems(&cluster, &["SettingsDiffer m3"]), 3);
    let said = status(&cluster.path("kubeconfig").display().to_string()).1["problems"].to_string();
    assert!(flags.iter().all(|flag| said.contains(flag.split('=').next().unwrap())), "{said}");
    drop(odd);
    let _usual = Running::start(&words(&arguments));
    assert_eq!(wait_for_problems(&cluster, &[]), 0);

    for name in ["w1", "w2"] {
        let conditions = json!([{"type": "DiskPressure", "status": "True"}]);
        let node = json!({"metadata": {"name": name}, "spec": {"podCIDR": "10.88.2.0/24"}, "status": {"conditions": conditions}});
        assert!(cluster.ask(0, "POST", "/api/v1/nodes", &node.to_string()).contains(" 201 "));
    }
    wait_for_problems(&cluster, &["PodRangesOverlap ", "NodesUnderPressure ", "NodesNotReady "]);
}

#[test]
fn an_only_master_that_cannot_decrypt_is_not_healthy() {
    let cluster = Cluster::of_one();
    let (arguments, file) = (cluster.arguments("m1"), cluster.path("other-keys.yaml"));
    let start_with_key = |name: &str| {
        let key = json!({"name": name, "secret": name.repeat(32)});
        let rule = json!({"resources": ["configmaps"], "providers": [{"aesgcm": {"keys": [key]}}]});
        let keys =
            json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [rule]});
        fs::write(&file, keys.to_string()).unwrap();
        Running::start(&[words(&arguments), vec!["--encryption-provider-config", file.to_str().unwrap()]].concat())
    };
    cluster.kill(&["m1"]);
    let first = start_with_key("a");
    wait_for_problems(&cluster, &[]);
    assert!(cluster.creates(0, "one") && cluster.creates(0, "two"));
    drop(first);
    let second = start_with_key("b");
    let kubeconfig = cluster.path("kubeconfig").display().to_string();
    eventually("the status names the key", || {
        let (code, status) = status(&kubeconfig);
        code == 3 && status["problems"][0]["advice"].to_string().contains("Add the missing key")
    });
    drop(second);
    let _first = start_with_key("a");
    wait_for_problems(&cluster, &[]);
}
