//! What the keys of an installed cluster may do, and where they lie.

use std::{fs, process::Command};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{
    api, api_as,
    common::{eventually, ok},
    site::Site,
};

const MASTER: &str = "10.0.0.12";

/// Needs the running pod `a`.
pub fn check_rights(site: &Site) {
    assert_eq!(api_as(site, "kubelet-client", MASTER, "/api/v1/secrets", None)["code"], 403);
    assert_eq!(api(site, MASTER, "/api/v1/nodes/w1/proxy/pods", None)["items"][0]["metadata"]["name"], "a");
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let admin = api(site, MASTER, "/apis/authentication.k8s.io/v1/selfsubjectreviews", Some(&review));
    assert_eq!(admin["status"]["userInfo"]["groups"], json!(["keelstone:cluster-admins", "system:authenticated"]));
    let authority = fs::read_to_string(site.cluster().join("pki/front-proxy-ca.crt")).unwrap();
    eventually("aggregated API servers are told of the front proxy's authority alone", || {
        let map =
            api(site, MASTER, "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication", None);
        map["data"]["requestheader-client-ca-file"] == *authority
            && map["data"]["requestheader-allowed-names"] == r#"["front-proxy-client"]"#
    });
}

pub fn check_files(site: &Site) {
    for copy in ["m2/pki", "w1/node.kubeconfig", "w1/services.kubeconfig"] {
        assert!(!site.cluster().join(copy).exists(), "{copy} outlasts the installation");
    }
    let [secret, open] = ["in a Secret.", "in a ConfigMap."].map(|text| STANDARD.encode(text));
    for (resource, value) in [("secrets", &secret), ("configmaps", &open)] {
        let object = json!({"metadata": {"name": "stored"}, "data": {"key": value}});
        let made = api(site, MASTER, &format!("/api/v1/namespaces/default/{resource}"), Some(&object));
        assert_eq!(made["data"]["key"], **value);
    }
    let is_on_disk = |text: &str| {
        let data = site.disk("m2").join("var/lib/keelstone");
        Command::new("grep").args(["-rqF", text]).arg(data).status().unwrap().success()
    };
    eventually("the later write is on the disk", || is_on_disk(&open));
    assert!(!is_on_disk(&secret) && !is_on_disk("in a Secret."));
}

/// Removes w2, whose agent goes on running.
pub fn check_removal(site: &Site) {
    let dir = site.cluster().display().to_string();
    let said = ok(&["machines", "--dir", &dir, "--remove", "w2"]);
    let file = format!("{dir}/removed-workers.json");
    assert!(said.contains(&format!("apply -f {file}")), "{said}");
    let map: Value = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    let is_refused = |user| api_as(site, user, MASTER, "/api/v1/services", None)["code"] == 403;
    assert!(!is_refused("w2.services") && !is_refused("w2.ingress"));
    assert_eq!(api(site, MASTER, "/api/v1/namespaces/kube-system/configmaps", Some(&map))["kind"], "ConfigMap");
    eventually("its keys are refused", || is_refused("w2.services") && is_refused("w2.ingress"));
    assert!(!is_refused("w1") && !is_refused("w1.services") && !is_refused("w1.ingress"));
}
