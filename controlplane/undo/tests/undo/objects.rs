//! The kinds of objects that need more than being written again.

use keelstone_undo::{Options, Target, show};
use serde_json::{Value, json};

use crate::world::{ADMIN, World, reference, steps, target, template, workload};

#[tokio::test]
async fn an_operators_secret_comes_back_with_its_owner_and_its_crd() {
    let world = World::start().await;
    world.define_widgets().await;
    world.namespace("shop").await;
    let widget = world.apply("shop/Widget/db", json!({"spec": {"size": 3}})).await;
    let owned = json!({"metadata": {"ownerReferences": [reference(&widget, true)]}, "data": {"password": "c2VjcmV0"}});
    world.apply("shop/Secret/db", owned.clone()).await;
    world.apply("shop/ConfigMap/db", owned).await;
    let then = world.revision();
    let refused = world.plan("shop/ConfigMap/db", then, Options::default()).await;
    assert_eq!(refused.losses, ["configmap/db is managed by widget.example.com/db: undo the change there"]);
    world.delete("CustomResourceDefinition/widgets.example.com").await;
    world.delete("Namespace/shop").await;

    let plan = world.undo("shop/Widget/db", then, Options::default()).await;
    let definition = "create customresourcedefinition.apiextensions.k8s.io/widgets.example.com";
    assert_eq!(steps(&plan), ["create namespace/shop", definition, "create secret/db", "create widget.example.com/db"]);
    let (widget, secret) = (world.get("shop/Widget/db").await, world.get("shop/Secret/db").await);
    assert_eq!(secret["metadata"]["ownerReferences"], json!([reference(&widget, true)]));
    assert_eq!((&widget["spec"]["size"], &secret["data"]["password"]), (&json!(3), &json!("c2VjcmV0")));
    let shown = |shows_secrets| show::plan(&plan, shows_secrets, &jiff::tz::TimeZone::UTC).contains("c2VjcmV0");
    assert_eq!([shown(false), shown(true)], [false, true]);

    let then = world.revision();
    world.delete("CustomResourceDefinition/widgets.example.com").await;
    let plan = world.undo("crd/widgets.example.com", then, Options::default()).await;
    assert_eq!(steps(&plan), [definition, "create widget.example.com/db"]);
}

#[tokio::test]
async fn services_keep_the_addresses_and_ports_that_are_free() {
    let world = World::start().await;
    world.namespace("shop").await;
    let balanced = json!({"spec": {"type": "LoadBalancer", "selector": {"app": "a"}, "ports": [{"port": 80}]}});
    let places = async |service: &str| {
        let address = |service: &Value| service["status"]["loadBalancer"]["ingress"][0]["ip"].clone();
        world.until(service, async || address(&world.get(service).await).is_string()).await;
        let service = world.get(service).await;
        [service["spec"]["clusterIP"].clone(), service["spec"]["ports"][0]["nodePort"].clone(), address(&service)]
    };
    let mut old = Vec::new();
    // The first one leaves the lowest address free, which a Service would get if it did not ask for its own.
    for name in ["default/Service/first", "shop/Service/free", "shop/Service/taken"] {
        world.apply(name, balanced.clone()).await;
        old.push(places(name).await);
    }
    let then = world.revision();
    world.delete("default/Service/first").await;
    world.delete("Namespace/shop").await;
    let [address, port, balancer] = &old[2];
    let ports = json!([{"port": 80, "nodePort": port}]);
    let spec = json!({"type": "LoadBalancer", "clusterIP": address, "loadBalancerIP": balancer, "ports": ports});
    world.apply("default/Service/thief", json!({"spec": spec})).await;
    assert_eq!(places("default/Service/thief").await, old[2]);

    let plan = world.plan("Namespace/shop", then, Options::default()).await;
    let outcome = world.cluster(ADMIN).apply(&plan, &|_| {}).await;
    assert_eq!((outcome.failures, outcome.warnings.len()), (vec![], 3), "{:?}", outcome.warnings);
    assert!(outcome.warnings.iter().all(|warning| warning.starts_with("service/taken did not get its old")));
    assert_eq!(places("shop/Service/free").await, old[1]);
    assert!(places("shop/Service/taken").await.iter().zip(&old[2]).all(|(new, old)| new != old));
    assert!(!world.get("shop/Service/free").await.to_string().contains("metallb"));
}

#[tokio::test]
async fn newer_objects_stay_and_a_concurrent_change_is_a_conflict() {
    let world = World::start().await;
    let value = |text: &str| json!({"metadata": {"labels": {"app": "web"}}, "data": {"value": text}});
    let record = |status: &str| json!({"metadata": {"labels": {"owner": "helm", "name": "web", "status": status}}});
    let mut job = json!({"spec": {"completions": 0, "template": template()}});
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    world.apply("default/Job/migrate", job).await;
    world
        .until("the Job", async || world.get("default/Job/migrate").await["status"]["completionTime"].is_string())
        .await;
    world.apply("default/Deployment/web", workload(0)).await;
    world.apply("default/ConfigMap/a", value("1")).await;
    world.apply("default/Secret/sh.helm.release.v1.web.v1", record("deployed")).await;
    let then = world.revision();
    world.delete("default/Job/migrate").await;
    world.apply("default/Deployment/web", workload(1)).await;
    world.apply("default/ConfigMap/a", value("2")).await;
    world.apply("default/ConfigMap/new", value("2")).await;
    world.apply("default/Secret/sh.helm.release.v1.web.v1", record("superseded")).await;
    world.apply("default/Secret/sh.helm.release.v1.web.v2", record("deployed")).await;

    let mut labeled = Target::default();
    (labeled.namespace, labeled.selector) = ("default".into(), "app=web".into());
    let plan = world.cluster(ADMIN).plan(&labeled, &then.to_string(), Options::default()).await.unwrap();
    assert_eq!(steps(&plan), ["change configmap/a"]);

    let plan = world.plan("Namespace/default", then, Options::default()).await;
    let notes = [
        "configmap/new was created since, and stays; --prune deletes it",
        "job.batch/migrate had finished, and is left out so that it does not run again",
    ];
    assert_eq!(plan.warnings, notes);
    world.apply("default/ConfigMap/a", value("3")).await;
    // A newer status is no conflict.
    world.until("the pod", async || world.get("default/Deployment/web").await["status"]["replicas"] == 1).await;
    let failures = world.cluster(ADMIN).apply(&plan, &|_| {}).await.failures;
    assert!(matches!(&failures[..], [(id, why)] if id.name == "a" && why.starts_with("conflict")), "{failures:?}");
    assert_eq!(world.get("default/ConfigMap/a").await["data"]["value"], "3");
    assert_eq!(world.get("default/Deployment/web").await["spec"]["replicas"], 0);
    assert!(world.get("default/ConfigMap/new").await.is_object());
    assert!(world.get("default/Secret/sh.helm.release.v1.web.v2").await.is_null());
    assert_eq!(world.get("default/Secret/sh.helm.release.v1.web.v1").await["metadata"]["labels"]["status"], "deployed");
    // It would fail with a conflict if the undo had kept the field.
    world.apply("default/Deployment/web", workload(2)).await;

    let missing = world.cluster(ADMIN).plan(&target("default/cm/none"), &then.to_string(), Options::default()).await;
    assert!(missing.unwrap_err().to_string().starts_with("configmap/none does not exist, and did not exist"));
}

#[tokio::test]
async fn a_pruned_owner_is_deleted_only_after_older_objects_are_released() {
    let world = World::start().await;
    world.apply("default/Secret/old", json!({})).await;
    let then = world.revision();
    let owned_by = |owner: &Value| json!({"metadata": {"ownerReferences": [reference(owner, true)]}});
    let new = world.apply("default/ConfigMap/new", json!({})).await;
    let between = world.apply("default/ConfigMap/between", owned_by(&new)).await;
    let adopted = world.apply("default/Secret/old", owned_by(&between)).await;
    let mut pruning = Options::default();
    pruning.prunes = true;

    let plan = world.plan("Namespace/default", then, pruning).await;
    assert_eq!(steps(&plan), ["change secret/old", "delete configmap/new"]);
    let mut changed = owned_by(&between);
    changed["data"] = json!({"key": "YQ=="});
    world.apply("default/Secret/old", changed).await;
    let failures = world.cluster(ADMIN).apply(&plan, &|_| {}).await.failures;
    assert_eq!(failures[1].1, "not attempted, because secret/old has failed");

    world.undo("Namespace/default", then, pruning).await;
    world.until("the cascade", async || world.get("default/ConfigMap/between").await.is_null()).await;
    assert_eq!(world.get("default/Secret/old").await["metadata"]["uid"], adopted["metadata"]["uid"]);
}
