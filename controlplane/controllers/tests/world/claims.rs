//! Claims that are made for pods: of volumes and of devices.

use std::{sync::Arc, time::Duration};

use crate::support::World;
use keelstone_client::{DeleteOptions, Patch, PatchOptions};
use keelstone_controllers::ControllersConfig;
use serde_json::{Value, json};

async fn start() -> World {
    let world = World::start().await;
    world.controllers(ControllersConfig { root_ca: "CERTIFICATE".into(), ..ControllersConfig::default() });
    world.until("an account", || async { world.get("serviceaccounts", "default", "default").await.is_some() }).await;
    world
}

fn pod(name: &str, spec: Value) -> Value {
    let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"},
        "spec": {"containers": [{"name": "c", "image": "i"}]}});
    pod["spec"].as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
    pod
}

#[tokio::test(start_paused = true)]
async fn a_volume_of_the_pods_own_gets_a_claim_that_goes_with_the_pod() {
    let world = start().await;
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": spec});
    let volumes = json!([{"name": "data", "ephemeral": {"volumeClaimTemplate": template}}]);
    world.create("pods", pod("web", json!({"volumes": volumes}))).await.unwrap();
    let claim = || async { world.get("persistentvolumeclaims", "default", "web-data").await };
    world.until("a claim", || async { claim().await.is_some() }).await;
    assert_eq!(claim().await.unwrap()["metadata"]["labels"]["a"], "b");
    world.delete("pods", "default", "web", DeleteOptions::default()).await;
    world.until("the claim is gone", || async { claim().await.is_none() }).await;
}

/// Makes the writes with which the scheduler gives the claim's devices to a pod.
async fn give(world: &World, claim: &str, pod: &str) {
    let uid = world.get("pods", "default", pod).await.unwrap()["metadata"]["uid"].clone();
    let api = world.client.dynamic(&crate::support::gvr("resourceclaims")).within("default");
    let finalizers = json!({"metadata": {"finalizers": ["resource.kubernetes.io/delete-protection"]}});
    api.patch(claim, &Patch::Merge(finalizers), &PatchOptions::default()).await.unwrap();
    let device = json!({"request": "r", "driver": "d.example.com", "pool": "p", "device": "gpu"});
    let status = json!({"allocation": {"devices": {"results": [device]}},
        "reservedFor": [{"resource": "pods", "name": pod, "uid": uid}]});
    api.patch_status(claim, &Patch::Merge(json!({"status": status})), &PatchOptions::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn claims_of_devices_are_made_for_pods_and_freed_after_them() {
    let world = start().await;
    let devices = json!({"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}});
    let claims = json!([{"name": "own", "resourceClaimTemplateName": "one-gpu"}, {"name": "all", "resourceClaimName": "shared"}]);
    world.create("pods", pod("web", json!({"resourceClaims": claims}))).await.unwrap();
    let said = || async {
        let events = world.list("events", "default").await;
        events.iter().any(|event| event["reason"] == "FailedResourceClaimCreation")
    };
    world.until("the template is missing", said).await;
    let of = |kind: &str, name: &str, spec: &Value| json!({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name, "namespace": "default"}, "spec": spec});
    world.create("resourceclaims", of("ResourceClaim", "shared", &devices)).await.unwrap();
    world
        .create("resourceclaimtemplates", of("ResourceClaimTemplate", "one-gpu", &json!({"spec": devices})))
        .await
        .unwrap();
    let made = || async {
        let pod = world.get("pods", "default", "web").await.unwrap();
        pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"].as_str().map(str::to_owned)
    };
    world.until("the pod knows its claim", || async { made().await.is_some() }).await;
    let own = made().await.unwrap();
    assert!(own.starts_with("web-own-"), "{own}");
    assert_eq!(world.names("resourceclaims", "default").await.len(), 2);

    give(&world, "shared", "web").await;
    give(&world, &own, "web").await;
    world.node("w1").await;
    let phase = |phase: &'static str| {
        let world = &world;
        move || async move { world.get("pods", "default", "web").await.unwrap()["status"]["phase"] == phase }
    };
    world.until("the pod runs", phase("Running")).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let shared = world.get("resourceclaims", "default", "shared").await.unwrap();
    assert!(shared["status"]["allocation"].is_object(), "a running pod keeps its devices");

    world.patch("pods", "default", "web", json!({"metadata": {"labels": {"ends": "Succeeded"}}})).await;
    world
        .until("only the shared claim is left", || async {
            let claims = world.list("resourceclaims", "default").await;
            claims.len() == 1
                && claims[0]["status"]["allocation"].is_null()
                && claims[0]["metadata"]["finalizers"].is_null()
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn the_only_device_goes_from_one_pod_to_the_next() {
    let world = start().await;
    world.scheduler();
    world.node("w1").await;
    world.node("w2").await;
    let of = |kind: &str, spec: Value| json!({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": "gpu"}, "spec": spec});
    let selector = json!({"cel": {"expression": "device.attributes['d.example.com'].cores > 8"}});
    world.create("deviceclasses", of("DeviceClass", json!({"selectors": [selector]}))).await.unwrap();
    let devices = json!([{"name": "small", "attributes": {"cores": {"int": 8}}}, {"name": "big", "attributes": {"cores": {"int": 9}}}]);
    let slice = json!({"driver": "d.example.com", "nodeName": "w2", "devices": devices,
        "pool": {"name": "w2", "generation": 1, "resourceSliceCount": 1}});
    world.create("resourceslices", of("ResourceSlice", slice)).await.unwrap();
    let requests = json!({"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}});
    let mut template = of("ResourceClaimTemplate", json!({"spec": requests}));
    template["metadata"]["namespace"] = "default".into();
    world.create("resourceclaimtemplates", template).await.unwrap();

    let claims = json!({"resourceClaims": [{"name": "own", "resourceClaimTemplateName": "gpu"}]});
    world.create("pods", pod("first", claims.clone())).await.unwrap();
    let runs = |name: &'static str| {
        let world = &world;
        move || async move {
            let pod = world.get("pods", "default", name).await.unwrap();
            pod["status"]["phase"] == "Running" && pod["spec"]["nodeName"] == "w2"
        }
    };
    world.until("the first pod runs beside the device", runs("first")).await;
    let claim = &world.list("resourceclaims", "default").await[0];
    let result = &claim["status"]["allocation"]["devices"]["results"][0];
    assert_eq!((&result["device"], &result["pool"]), (&json!("big"), &json!("w2")));
    assert_eq!(claim["status"]["reservedFor"][0]["name"], "first");

    world.create("pods", pod("second", claims)).await.unwrap();
    world
        .until("the second pod waits", || async {
            let pod = world.get("pods", "default", "second").await.unwrap();
            pod["status"]["conditions"][0]["message"]
                .as_str()
                .is_some_and(|why| why.contains("cannot allocate all claims"))
        })
        .await;
    world.patch("pods", "default", "first", json!({"metadata": {"labels": {"ends": "Succeeded"}}})).await;
    world.until("the second pod has the device", runs("second")).await;

    let taint =
        json!({"deviceSelector": {"driver": "d.example.com"}, "taint": {"key": "broken", "effect": "NoExecute"}});
    world.create("devicetaintrules", of("DeviceTaintRule", taint)).await.unwrap();
    world
        .until("the second pod leaves the device", || async { world.get("pods", "default", "second").await.is_none() })
        .await;
    let told = || async {
        let rule = world.get("devicetaintrules", "", "gpu").await.unwrap();
        rule["status"]["conditions"][0]["reason"].as_str().unwrap_or_default().to_owned()
    };
    world.until("the rule says that it is done", || async { told().await == "Completed" }).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_keeps_its_devices_while_the_cache_shows_an_earlier_pod_of_its_name() {
    let world = World::start().await;
    let first = world.controllers(ControllersConfig::default());
    world.until("an account", || async { world.get("serviceaccounts", "default", "default").await.is_some() }).await;
    let web = pod("web", json!({"resourceClaims": [{"name": "all", "resourceClaimName": "shared"}]}));
    world.create("pods", web.clone()).await.unwrap();
    first.cancel();
    let stuck = |path: &str| path.starts_with("/api/v1/pods?") && path.contains("watch=true");
    world.controllers_through("two", ControllersConfig::default(), Arc::new(stuck));
    tokio::time::sleep(Duration::from_secs(30)).await;

    world.delete("pods", "default", "web", DeleteOptions::default().grace_period_s(0)).await;
    world.create("pods", web).await.unwrap();
    let devices = json!({"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}});
    let claim = json!({"metadata": {"name": "shared", "namespace": "default"}, "spec": devices});
    world.create("resourceclaims", claim).await.unwrap();
    give(&world, "shared", "web").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(world.get("resourceclaims", "default", "shared").await.unwrap()["status"]["allocation"].is_object());
}
