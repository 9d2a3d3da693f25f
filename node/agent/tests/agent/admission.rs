//! The pods that a node takes, and the reasons for which it refuses others.

use serde_json::{Value, json};

use super::{Agent, Arc, Duration, Env, NODE, World, plain};

/// An agent that reads its Node only once by itself.
async fn agent(world: &World) -> Agent {
    let mut config = world.config();
    config.status_period = Duration::from_secs(3600);
    let runtime = Arc::new(world.hollow());
    let agent = Agent::start(Env::os(), config, world.api.client(), runtime).await.unwrap();
    let is_ready = || world.api.get("nodes", "", NODE).is_some_and(|node| node["status"]["conditions"].is_array());
    world.until("the node is registered", is_ready).await;
    agent
}

fn with(field: &str, value: Value) -> Value {
    let mut spec = plain();
    spec[field] = value;
    spec
}

fn in_zone(zone: &str) -> Value {
    let terms = json!([{"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]}]);
    with(
        "affinity",
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}),
    )
}

#[tokio::test(start_paused = true)]
async fn a_label_that_the_node_has_just_got_counts() {
    let world = World::new();
    let _agent = agent(&world).await;
    world.edit("nodes", "", NODE, |node| node["metadata"]["labels"]["disk"] = json!("fast"));
    world.pod("web", with("nodeSelector", json!({"disk": "fast"})));
    world.phase("web", "Running").await;
}

#[tokio::test(start_paused = true)]
async fn refusals_have_the_kubelets_reasons() {
    let world = World::new();
    let taints = json!([{"key": "gpu", "effect": "NoExecute"}, {"key": "other", "effect": "NoSchedule"}]);
    world.api.put("nodes", json!({"metadata": {"name": NODE, "labels": {"zone": "a"}}, "spec": {"taints": taints}}));
    let _agent = agent(&world).await;
    for (name, spec, reason) in [
        ("windows", with("os", json!({"name": "windows"})), "PodOSNotSupported"),
        ("selector", with("nodeSelector", json!({"zone": "b"})), "NodeAffinity"),
        ("affinity", in_zone("b"), "NodeAffinity"),
        ("intolerant", in_zone("a"), "TaintToleration"),
    ] {
        world.pod(name, spec);
        world.phase(name, "Failed").await;
        assert_eq!(world.status(name)["reason"], reason, "{name}");
    }
    let mut spec = with("tolerations", json!([{"key": "gpu", "operator": "Exists"}]));
    // Charts for both systems have these.
    spec["containers"][0]["securityContext"] = json!({"windowsOptions": {"runAsUserName": "ContainerUser"}});
    world.pod("tolerant", spec);
    world.phase("tolerant", "Running").await;
}

#[tokio::test(start_paused = true)]
async fn a_critical_pod_takes_the_place_of_as_few_others_as_it_needs() {
    let world = World::new();
    let _agent = agent(&world).await;
    let asking = |cpu: &str, priority: i32| {
        let mut spec = with("priority", json!(priority));
        spec["containers"][0]["resources"] = json!({"requests": {"cpu": cpu}});
        spec
    };
    for (name, cpu) in [("idle", "0"), ("small", "100m"), ("large", "1500m")] {
        world.pod(name, asking(cpu, 0));
        world.phase(name, "Running").await;
    }
    world.pod("critical", asking("1", 2_000_000_000));
    world.phase("critical", "Running").await;
    world.phase("large", "Failed").await;
    assert_eq!(world.status("large")["reason"], "Preempting");
    world.pod("too-large", asking("1500m", 2_000_000_000));
    world.phase("too-large", "Failed").await;
    assert_eq!([world.status("idle"), world.status("small")].map(|status| status["phase"].clone()), ["Running"; 2]);
}
