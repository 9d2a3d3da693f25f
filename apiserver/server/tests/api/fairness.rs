//! An ordinary user floods the server, whose store is slow; the cluster and other users go on.

use std::{sync::Arc, time::Duration};

use crate::support::{admin, slow::SlowKv, start_on, user};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use keelstone_access::User;
use keelstone_apiserver::RunningApiServer;
use keelstone_env::Env;
use keelstone_storage::testing::MemoryKv;
use tokio::time::{Instant, sleep};
use tower::ServiceExt;

const WRITE_TIME: Duration = Duration::from_millis(100);
const FLOOD_CLIENTS: usize = 2000;
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

async fn create(server: &RunningApiServer, who: User, path: &str, body: &str) -> (u16, String) {
    let request = Request::post(path).body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap();
    let response = server.local_service(who).oneshot(request).await.unwrap();
    let code = response.status().as_u16();
    (code, String::from_utf8_lossy(&response.into_body().collect().await.unwrap().to_bytes()).into_owned())
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_one_user_stops_neither_the_control_plane_nor_other_users() {
    let kv = SlowKv::new(MemoryKv::new(), "/registry/core/configmaps/default/", WRITE_TIME);
    let server = Arc::new(start_on(Env::os(), kv, |_| {}).await);
    let all = r#"{"metadata": {"name": "all"}, "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole",
        "name": "cluster-admin"}, "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name":
        "system:authenticated"}]}"#;
    let bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    assert_eq!(create(&server, admin(), bindings, all).await.0, 201);
    sleep(Duration::from_secs(1)).await;

    let map = r#"{"metadata": {"generateName": "m"}}"#;
    let flood = (0..FLOOD_CLIENTS).map(|_| {
        let server = server.clone();
        tokio::spawn(async move {
            loop {
                let (code, text) = create(&server, user("ann", ""), MAPS, map).await;
                assert!([201, 429].contains(&code), "{code}: {text}");
                if code == 429 {
                    sleep(WRITE_TIME).await;
                }
            }
        })
    });
    let flood: Vec<_> = flood.collect();
    sleep(WRITE_TIME / 2).await;
    let lease = r#"{"metadata": {"generateName": "l"}, "spec": {"holderIdentity": "x"}}"#;
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let (scheduler, controllers) = ("system:kube-scheduler", "system:kube-controller-manager");
    for _ in 0..3 {
        for (name, path, body) in [
            (scheduler, leases, lease),
            (scheduler, MAPS, map),
            (controllers, leases, lease),
            (controllers, MAPS, map),
            ("bob", MAPS, map),
        ] {
            let began = Instant::now();
            let (code, text) = create(&server, user(name, ""), path, body).await;
            assert_eq!(code, 201, "{name}: {text}");
            assert!(began.elapsed() < Duration::from_secs(1), "{name} {path}: {:?}", began.elapsed());
        }
    }
    assert!(flood.iter().all(|client| !client.is_finished()));
    flood.into_iter().for_each(|client| client.abort());
}
