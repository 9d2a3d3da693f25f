//! Mistakes on the command line and in files end in one line and exit code 2, before anything is made.

use std::{fs, path::Path};

use tempfile::TempDir;

use crate::common::{KEELSTONE, free_address, ok, run};

fn refusal(arguments: &[&str]) -> String {
    let output = run(arguments);
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!((output.status.code(), said.lines().count()), (Some(2), 1), "{said}");
    said
}

/// The folder `cluster` in `dir`, for one master.
fn cluster(dir: &Path) -> String {
    let cluster = dir.join("cluster").display().to_string();
    ok(&["machines", "--dir", &cluster, "--master", "m1=127.0.0.1"]);
    cluster
}

#[test]
fn a_mistyped_folder_makes_no_second_cluster() {
    let dir = TempDir::new().unwrap();
    let (cluster, typo) = (cluster(dir.path()), dir.path().join("clustr").display().to_string());
    for change in [["--master", "m4=10.0.0.14"], ["--worker", "w1=10.0.0.21"], ["--remove", "m1"]] {
        let said = refusal(&["machines", "--dir", &typo, change[0], change[1]]);
        assert!(said.contains(&format!("did you mean --dir {cluster}?")) && !Path::new(&typo).exists(), "{said}");
    }
    fs::create_dir(&typo).unwrap();
    assert!(ok(&["machines", "--dir", &typo, "--master", "m4=10.0.0.14"]).contains("holds a new cluster"));
}

#[test]
fn two_masters_are_accepted_with_a_warning() {
    let dir = TempDir::new().unwrap();
    let cluster = dir.path().join("cluster").display().to_string();
    let said = ok(&["machines", "--dir", &cluster, "--master", "m1=10.0.0.11", "--master", "m2=10.0.0.12"]);
    assert!(said.contains("Warning: 2 masters tolerate no more failures than 1."), "{said}");
    assert!(["m1", "m2"].iter().all(|master| Path::new(&cluster).join(master).join("install").is_file()));
    let said = ok(&["machines", "--dir", &cluster, "--master", "m3=10.0.0.13"]);
    assert!(!said.contains("Warning"), "{said}");
}

#[test]
fn a_lost_key_is_not_made_anew() {
    for key in ["ca.crt", "encryption.yaml"] {
        let dir = TempDir::new().unwrap();
        let cluster = cluster(dir.path());
        fs::remove_file(format!("{cluster}/pki/{key}")).unwrap();
        assert!(refusal(&["machines", "--dir", &cluster]).contains(&format!("{key} is missing")));
    }
}

#[test]
fn a_typo_in_a_file_of_access_starts_no_store() {
    let dir = TempDir::new().unwrap();
    let pki = cluster(dir.path()) + "/m1/pki";
    let [data, file] = ["data", "access.yaml"].map(|name| dir.path().join(name).display().to_string());
    let (api, clients, members) = (free_address(), free_address(), format!("m1={}", free_address()));
    for (flag, kind, typo) in [
        ("--authentication-config", "AuthenticationConfiguration", "anonymous: {enabeld: false}"),
        ("--authorization-config", "AuthorizationConfiguration", "authorizers: [{type: RBAC, name: a, enabeld: true}]"),
    ] {
        fs::write(&file, format!("apiVersion: apiserver.config.k8s.io/v1\nkind: {kind}\n{typo}\n")).unwrap();
        let addresses = ["--listen", &api, "--listen-store-client", &clients, "--initial-cluster", &members];
        let files = ["--data-dir", &data, "--pki-dir", &pki, flag, &file];
        let said = refusal(&[&["server", "--name", "m1"], &addresses[..], &files].concat());
        assert!(said.contains("enabeld") && !Path::new(&data).exists(), "{said}");
    }
}

#[test]
fn pods_become_host_processes_only_on_request() {
    let dir = TempDir::new().unwrap();
    let mut up = std::process::Command::new(KEELSTONE);
    // No program is found, so no containerd either.
    let output = up.args(["up", "--port", "0", "--dir"]).arg(dir.path()).env("PATH", dir.path()).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains("--runtime process"), "{said}");
    assert!(!dir.path().join("cluster.json").exists());
}

#[test]
fn a_mistake_in_the_configuration_file_is_named_with_its_place() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("config.yaml").display().to_string();
    let ingress = ["ingress", "--address", "127.0.0.1", "--config", &file];
    assert!(refusal(&ingress).contains(&format!("{file}: No such file")));
    for (text, expected) in [
        ("server:\n  virtualip: 10.0.0.10", ":2: server.virtualip: no such key; did you mean virtual-ip?"),
        ("ingress:\n  address: here", ":2: ingress.address: invalid value 'here'"),
        ("ingress:\n  kubeconfig: /no/such/file", ":2: ingress.kubeconfig)"),
    ] {
        fs::write(&file, text).unwrap();
        let said = refusal(&ingress);
        assert!(said.contains(&format!("{file}{expected}")), "{said}");
    }
}
