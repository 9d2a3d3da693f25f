//! Requests of nodes for their certificates.

use std::time::Duration;

use k8s_openapi::ByteString;
use keelstone_controllers::ControllersConfig;
use serde_json::json;
use tokio::time::sleep;

use crate::support::{World, gvr};

const REQUESTS: &str = "certificatesigningrequests";

async fn grant(world: &World, user: &str, role: &str) {
    let group = "rbac.authorization.k8s.io";
    let binding = json!({"metadata": {"name": format!("{user}-{role}")},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": role},
        "subjects": [{"apiGroup": group, "kind": "User", "name": user}]});
    world.create("clusterrolebindings", binding).await.unwrap();
}

fn request_of_a_node() -> ByteString {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "system:nodes");
    params.distinguished_name.push(rcgen::DnType::CommonName, "system:node:w1");
    let request =
        params.serialize_request(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap();
    ByteString(request.pem().unwrap().into_bytes())
}

#[tokio::test(start_paused = true)]
async fn a_request_is_approved_when_its_user_gets_the_right_later() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    grant(&world, "joiner", "system:node-bootstrapper").await;
    sleep(Duration::from_secs(5)).await;
    let request = json!({"metadata": {"name": "w1"}, "spec": {"request": request_of_a_node(),
        "signerName": "kubernetes.io/kube-apiserver-client-kubelet", "usages": ["digital signature", "client auth"]}});
    world.user("joiner").dynamic(&gvr(REQUESTS)).create(&request.into()).await.unwrap();
    let is_approved =
        || async { world.get(REQUESTS, "", "w1").await.unwrap()["status"]["conditions"][0]["type"] == "Approved" };
    sleep(Duration::from_secs(10)).await;
    assert!(!is_approved().await);
    grant(&world, "joiner", "system:certificates.k8s.io:certificatesigningrequests:nodeclient").await;
    world.until("the approval", is_approved).await;
}
