//! `--controllers` and `--manifests-dir` of a master.

use std::fs;

use serde_json::json;

use crate::{
    common::{Running, eventually},
    masters::{Cluster, words},
};

const APPS: &str = "/apis/apps/v1/namespaces/default";

#[test]
fn a_master_applies_any_manifest_and_runs_only_the_selected_controllers() {
    let cluster = Cluster::of_one();
    let (arguments, directory) = (cluster.arguments("m1"), cluster.path("manifests"));
    let labels = json!({"app": "a"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let workload = |kind: &str| {
        json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "a"},
            "spec": {"selector": {"matchLabels": labels}, "template": template}})
    };
    // The controllers' own identity may not create a StatefulSet.
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("a.yaml"), format!("{}\n---\n{}", workload("Deployment"), workload("StatefulSet")))
        .unwrap();
    cluster.kill(&["m1"]);
    let flags = vec!["--controllers", "-deployment,*", "--manifests-dir", directory.to_str().unwrap()];
    let _master = Running::start(&[words(&arguments), flags].concat());

    let observed = |path: &str| Some(cluster.get(0, &format!("{APPS}/{path}"))?["status"]["observedGeneration"] == 1);
    eventually("the StatefulSet is applied and reconciled", || observed("statefulsets/a") == Some(true));
    let deployment = cluster.get(0, &format!("{APPS}/deployments/a")).unwrap();
    assert_eq!(deployment["metadata"]["managedFields"][0]["manager"], "keelstone-manifests");
    assert_eq!(observed("deployments/a"), Some(false));
}
