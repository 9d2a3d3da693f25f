//! The past is no way around RBAC.

use http::Method;
use keelstone_undo::{Error, Options};
use serde_json::{Value, json};

use crate::world::{ADMIN, World, path, query, target};

async fn code(world: &World, user: &str, revision: i64, path: &str) -> u16 {
    world.read(user, &format!("/history/{revision}{path}")).await.map_or_else(|error| error.code(), |_| 200)
}

async fn names(world: &World, user: &str, namespace: &str) -> Vec<String> {
    let changes = world.changes(user, &query(namespace, "", "")).await.unwrap();
    changes.into_iter().map(|change| change.name).filter(|name| name.starts_with("of-")).collect()
}

#[tokio::test]
async fn the_past_needs_its_own_permission_and_todays_rights() {
    let world = World::start().await;
    let rules =
        |resources| json!({"rules": [{"apiGroups": ["*"], "resources": resources, "verbs": ["get", "list", "watch"]}]});
    world.apply("ClusterRole/auditor", rules(json!(["*"]))).await;
    world.apply("ClusterRole/maps", rules(json!(["configmaps"]))).await;
    world.namespace("shop").await;
    world.apply("shop/ConfigMap/of-first-team", json!({})).await;
    let first = world.revision();
    world.delete("Namespace/shop").await;
    world.namespace("shop").await;
    world.apply("shop/ConfigMap/of-second-team", json!({})).await;
    world.apply("shop/Secret/of-secret", json!({})).await;
    let (second, maps, secrets) = (world.revision(), path("shop/ConfigMap/"), path("shop/Secret/"));

    world.grant("auditor", "auditor", "").await;
    assert_eq!(code(&world, "auditor", second, &maps).await, 403);
    assert_eq!(code(&world, "auditor", second, "/apis").await, 403);
    assert!(matches!(world.changes("auditor", &query("shop", "", "")).await, Err(Error::NoPermission(_))));
    world.grant("auditor", "keelstone:history", "").await;
    assert_eq!(code(&world, "auditor", first, &maps).await, 200);
    assert_eq!(
        names(&world, "auditor", "shop").await,
        ["of-secret", "of-second-team", "of-first-team", "of-first-team"]
    );

    // Each of them has one of the two rights only in the namespace.
    for (user, reads_in, history_in) in [("ann", "shop", "shop"), ("bob", "", "shop"), ("cat", "shop", "")] {
        world.grant(user, "maps", reads_in).await;
        world.grant(user, "keelstone:history", history_in).await;
        let mut codes = Vec::new();
        for (revision, path) in [(second, &*maps), (second, "/apis?namespace=shop"), (first, &maps), (second, &secrets)]
        {
            codes.push(code(&world, user, revision, path).await);
        }
        assert_eq!(codes, [200, 200, 403, 403], "{user}");
        assert_eq!(code(&world, user, first, "/api/v1/configmaps?namespace=shop").await, 403, "{user}");
        assert_eq!(code(&world, user, first, &format!("{maps}?watch=1")).await, 403, "{user}");
        assert_eq!(names(&world, user, "shop").await, ["of-second-team"], "{user}");
        assert_eq!(world.changes(user, &query("shop", "configmaps", "of-first-team")).await.unwrap(), [], "{user}");
        assert!(world.changes(user, &query("shop", "secrets", "of-secret")).await.is_err(), "{user}");
    }
    assert_eq!(names(&world, "cat", "").await, [""; 0]);
    assert!(world.cluster("ann").reach("shop", None).await.unwrap().oldest.revision > first);

    // An undo writes as its user.
    world.delete("shop/ConfigMap/of-second-team").await;
    let ann = world.cluster("ann");
    let plan = ann.plan(&target("shop/cm/of-second-team"), &second.to_string(), Options::default()).await.unwrap();
    let failures = ann.apply(&plan, &|_| {}).await.failures;
    assert!(matches!(&failures[..], [(_, why)] if why.contains("cannot create")), "{failures:?}");
}

#[tokio::test]
async fn nothing_below_a_view_reaches_the_present() {
    let world = World::start().await;
    let map = world.apply("default/ConfigMap/a", json!({})).await;
    let (view, admin) = (format!("/history/{}", world.revision()), world.client(ADMIN));
    for (method, path) in [
        (Method::DELETE, "/api/v1/namespaces/default/configmaps/a"),
        (Method::DELETE, "/api/v1/namespaces/default/configmaps"),
        (Method::PUT, "/api/v1/namespaces/default/configmaps/a"),
        (Method::POST, "/api/v1/namespaces/default/configmaps"),
        (Method::POST, "/api/v1/namespaces/default/serviceaccounts/default/token"),
        (Method::GET, "/api/v1/namespaces/default/pods/a/exec"),
        (Method::GET, "/api/v1/namespaces/default/pods/a/log"),
        (Method::GET, "/api/v1/nodes/a/proxy/pods"),
    ] {
        let answer = admin.call::<Value>(method, &format!("{view}{path}"), Some(("application/json", &map))).await;
        assert_eq!(answer.unwrap_err().code(), 405, "{path}");
    }
    assert_eq!(world.get("default/ConfigMap/a").await, map);
    let review = json!({"spec": {"resourceAttributes": {"verb": "list", "resource": "pods"}}});
    let path = format!("{view}/apis/authorization.k8s.io/v1/selfsubjectaccessreviews");
    let answer: Value = admin.call(Method::POST, &path, Some(("application/json", &review))).await.unwrap();
    assert_eq!(answer["status"]["allowed"], true);
}
