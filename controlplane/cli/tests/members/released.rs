//! The data that a released program stored opens whole. `released/record` makes the archives.

use std::{fs, net::SocketAddr, os::unix::fs::MetadataExt, path::Path, process::Command, sync::Arc};

use keelstone_backup::archive::Target;
use keelstone_engine::MemEngine;
use keelstone_env::Env;
use keelstone_lifecycle::{
    Identity,
    master::MasterKeys,
    pki::{DAY_S, Pki},
    recovery::Trial,
};
use keelstone_offsite::TrialCheck;
use keelstone_store_server::Restore;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    common::{eventually, free_address},
    masters::Cluster,
};

const WEB: &str = "/apis/apps/v1/namespaces/shop/deployments/web";

#[test]
fn every_object_of_the_first_release_is_read_and_its_cluster_goes_on() {
    opens_whole_and_goes_on("dad875d", 18);
}

#[test]
fn every_object_of_the_second_release_is_read_and_its_cluster_goes_on() {
    opens_whole_and_goes_on("e72fb531", 26);
}

#[test]
fn every_object_of_0_2_0_is_read_and_its_cluster_goes_on() {
    opens_whole_and_goes_on("270713b7", 26);
}

/// `make e2e-recovery` starts and restores this cluster on real machines.
#[tokio::test]
async fn the_keys_and_the_backup_of_a_cluster_of_init_open() {
    let (env, dir) = (Env::os(), extracted("270713b7-init"));
    let keys = MasterKeys::open(&env, &dir.path().join("m1/etc/keelstone/pki")).unwrap().unwrap();
    assert_eq!(Vec::from_iter(keys.record.machine_names()), ["m1", "w1"]);
    let written = fs::metadata(keys.pki.path("m1.crt")).unwrap().mtime();
    let certificate = keys.pki.read("m1.crt").unwrap();
    keys.write_files(written).unwrap();
    assert_eq!(keys.pki.read("m1.crt").unwrap(), certificate, "an upgrade renews nothing");
    keys.write_files(written + 300 * DAY_S).unwrap();
    assert_ne!(keys.pki.read("m1.crt").unwrap(), certificate, "the release's CA signs a renewal");
    let worker = Identity::read(&Pki::at(&env, &dir.path().join("w1/etc/keelstone/node-pki"))).unwrap().unwrap();
    assert_eq!(keys.record.find("w1"), Some((worker.machine, worker.role)));

    let backup = dir.path().join("m1/var/lib/keelstone/backup");
    let restore = Restore::plan(&env, &backup, Target::Latest).await.unwrap();
    let contents = restore.contents(&env, Arc::new(MemEngine::volatile())).await.unwrap();
    assert!(contents.get(b"/registry/core/secrets/default/word").await.unwrap().is_some());
    let trial = Trial::new(&env, vec![keys.seal.clone()]);
    trial.check(&contents, &backup.join("keys")).await.unwrap();
    assert!(trial.check(&contents, &backup.join("none")).await.unwrap_err().contains("lacks the cluster's record"));
}

/// `kinds`: how many kinds of objects the release has stored.
fn opens_whole_and_goes_on(commit: &str, kinds: usize) {
    let cluster = Cluster::up_in(unpacked(commit));
    let lists = fs::read_to_string(cluster.path("lists")).unwrap();
    let lists = lists.lines().filter_map(|line| {
        let (path, list) = line.split_once(' ')?;
        Some((path, serde_json::from_str::<Value>(list).ok()?))
    });
    let is_stored = |list: &Value| list["metadata"]["resourceVersion"].is_string() && list["items"][0].is_object();
    let lists: Vec<_> = lists.filter(|(_, list)| is_stored(list)).collect();
    assert_eq!(lists.len(), kinds);
    for (path, old) in lists {
        // The controllers are at work again, so the question is for the same revision.
        let revision = old["metadata"]["resourceVersion"].as_str().unwrap();
        let mut new = cluster.get(0, &format!("{path}?resourceVersion={revision}&resourceVersionMatch=Exact")).unwrap();
        // The releases repeated the list's kind in each item.
        let (version, kind) = (new["apiVersion"].clone(), json!(new["kind"].as_str().unwrap().strip_suffix("List")));
        for item in new["items"].as_array_mut().unwrap().iter_mut().filter(|item| item["kind"].is_null()) {
            (item["apiVersion"], item["kind"]) = (version.clone(), kind.clone());
        }
        assert!(has_all_of(&new["items"], &old["items"]), "{path}: {new:#}\nwas {old:#}");
    }

    let scale = json!({"metadata": {"name": "web"}, "spec": {"replicas": 3}});
    assert!(cluster.ask(0, "PUT", &format!("{WEB}/scale"), &scale.to_string()).contains(" 200 "));
    eventually("the Deployment has grown", || {
        cluster.get(0, WEB).is_some_and(|web| web["status"]["readyReplicas"] == 3)
    });
    let sets = cluster.get(0, "/apis/apps/v1/namespaces/shop/replicasets").unwrap();
    assert_eq!(sets["items"].as_array().unwrap().len(), 2, "an upgrade starts no rollout");
}

fn extracted(name: &str) -> TempDir {
    let dir = TempDir::new().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/members/released/{name}.tar.gz"));
    assert!(Command::new("tar").arg("-xf").arg(archive).current_dir(&dir).status().unwrap().success());
    dir
}

/// The directory of a release, with ports that are free here.
fn unpacked(commit: &str) -> TempDir {
    let dir = extracted(commit);
    let file = dir.path().join("cluster.json");
    let mut spec: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let of_master = ["api_port", "store_client_port", "store_peer_port"].map(|port| format!("/masters/0/{port}"));
    for port in of_master.iter().map(String::as_str).chain(["/balancer_port", "/workers/0/agent_port"]) {
        *spec.pointer_mut(port).unwrap() = free_address().parse::<SocketAddr>().unwrap().port().into();
    }
    fs::write(file, spec.to_string()).unwrap();
    dir
}

/// Later releases may add defaults to what they read, and change nothing.
fn has_all_of(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(_), Value::Object(old)) => old.iter().all(|(field, old)| has_all_of(&new[field], old)),
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| has_all_of(new, old))
        }
        _ => new == old,
    }
}
