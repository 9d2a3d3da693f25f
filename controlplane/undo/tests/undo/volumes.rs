//! A claim gets its old data, or the undo says that it has not.

use http::Method;
use keelstone_undo::{Options, Plan};
use serde_json::{Value, json};

use crate::world::{ADMIN, World, path, steps, target, workload};

fn assert_loss(plan: &Plan, words: &str) {
    assert!(matches!(&plan.losses[..], [loss] if loss.contains(words)), "{:?}", plan.losses);
}

#[tokio::test]
async fn a_stateful_set_is_not_given_an_empty_volume_unasked() {
    let world = World::start().await;
    world.namespace("shop").await;
    world.claim("shop", "data-db-0", "Delete").await;
    let mut set = workload(0);
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": spec}]);
    world.apply("shop/StatefulSet/db", set).await;
    let then = world.revision();
    world.delete("Namespace/shop").await;
    assert_loss(&world.plan("Namespace/shop", then, Options::default()).await, "the reclaim policy of its volume");
    world.delete("PersistentVolume/shop-data-db-0").await;
    assert_loss(&world.plan("pv/shop-data-db-0", then, Options::default()).await, "its data is gone");

    for object in ["shop/sts/db", "Namespace/shop"] {
        let plan = world.undo(object, then, Options::default()).await;
        assert_loss(&plan, "Only --empty-volumes restores persistentvolumeclaim/data-db-0 and statefulset.apps/db");
    }
    assert!(world.get("shop/StatefulSet/db").await.is_null());
    let mut options = Options::default();
    options.allows_empty_volumes = true;
    let plan = world.undo("Namespace/shop", then, options).await;
    assert_loss(&plan, "is lost: its volume shop-data-db-0 was deleted, with its data");
    assert_eq!(steps(&plan), ["create persistentvolumeclaim/data-db-0", "create statefulset.apps/db"]);
    let claim = world.get("shop/PersistentVolumeClaim/data-db-0").await;
    assert_eq!(claim["metadata"]["annotations"]["keelstone.io/replaces-volume"], "shop-data-db-0");
    assert!(claim["spec"]["volumeName"].is_null());
    assert_loss(&world.plan("Namespace/shop", then, Options::default()).await, "does not have its old data");
}

#[tokio::test]
async fn a_retained_volume_is_bound_again_by_whoever_may() {
    const CLAIM: &str = "shop/PersistentVolumeClaim/data";
    let world = World::start().await;
    world.namespace("shop").await;
    world.claim("shop", "data", "Retain").await;
    world.grant("ann", "cluster-admin", "shop").await;
    let (then, spec) = (world.revision(), world.get(CLAIM).await["spec"].take());
    world.delete(CLAIM).await;

    world.apply(CLAIM, json!({"spec": {"accessModes": spec["accessModes"], "resources": spec["resources"]}})).await;
    assert_loss(&world.undo(CLAIM, then, Options::default()).await, "which is still in the volume shop-data");
    world.delete(CLAIM).await;

    let ann = world.cluster("ann");
    let plan = ann.plan(&target(CLAIM), &then.to_string(), Options::default()).await.unwrap();
    assert_loss(&plan, "stays Pending");
    assert_eq!(ann.apply(&plan, &|_| {}).await.failures, []);
    assert_eq!(steps(&world.undo(CLAIM, then, Options::default()).await), ["change persistentvolume/shop-data"]);
    assert_eq!(world.bound(CLAIM).await, "shop-data");

    world.delete(CLAIM).await;
    world.delete("PersistentVolume/shop-data").await;
    assert_loss(&world.plan(CLAIM, then, Options::default()).await, "first undo persistentvolume/shop-data");
    world.undo("pv/shop-data", then, Options::default()).await;
    assert_eq!(world.undo(CLAIM, then, Options::default()).await.losses, [""; 0]);
    assert_eq!(world.bound(CLAIM).await, "shop-data");

    world.delete(CLAIM).await;
    let other = json!({"spec": {"claimRef": {"namespace": "default", "name": "other", "uid": null}}});
    let (path, client) = (path("PersistentVolume/shop-data"), world.client(ADMIN));
    client.call::<Value>(Method::PATCH, &path, Some(("application/merge-patch+json", &other))).await.unwrap();
    assert_loss(&world.plan(CLAIM, then, Options::default()).await, "now belongs to the claim default/other");
}
