//! What the node imposes on every pod.

use std::sync::Arc;

use keelstone_agent::{Agent, NodeOptions};
use keelstone_env::Env;
use serde_json::json;

use super::agent::{World, shell};

#[tokio::test]
async fn a_pod_gets_no_more_processes_than_the_limit() {
    let Some(world) = World::new() else { return };
    let runtime = Arc::new(world.bed.fresh_runtime().with_pod_pids_max(Some(40)));
    let _agent = Agent::start(Env::os(), world.config(), world.api.client(), runtime).await.unwrap();
    for (name, count) in [("few", 25), ("many", 60), ("later", 25)] {
        // The inner shell ends at the first fork that fails.
        let forks = format!("i=0; while [ $i -lt {count} ]; do sleep 1000 & i=$((i+1)); echo child; done");
        world.pod(name, json!({"containers": [shell(&format!("sh -c '{forks}'; echo ended; exec sleep 1000"))]}));
        world.until(name, || world.log_of(name).contains("ended")).await;
        let (log, is_limited) = (world.log_of(name), count > 40);
        let children = log.matches("F child").count();
        assert!(if is_limited { (30..40).contains(&children) } else { children == count }, "{log}");
    }
}

#[tokio::test]
async fn the_default_seccomp_profile_is_for_containers_that_name_none() {
    let Some(world) = World::new() else { return };
    // Where this test itself runs under a filter, containers inherit it.
    let own = std::fs::read_to_string("/proc/self/status").unwrap();
    let Some(own) = own.lines().find_map(|line| line.strip_prefix("Seccomp_filters:\t")?.parse::<u32>().ok()) else {
        return keelstone_skip::test("the kernel does not count seccomp filters");
    };
    let mut options = NodeOptions::default();
    options.seccomp_default = true;
    let _agent = world.agent_with(world.config(), options).await;
    let unconfined = json!({"seccompProfile": {"type": "Unconfined"}});
    for (name, security, filters) in [("plain", json!({}), own + 1), ("free", unconfined, own)] {
        let containers = [shell("grep Seccomp_filters /proc/self/status; exec sleep 1000")];
        world.pod(name, json!({"containers": containers, "securityContext": security}));
        world.until(name, || world.log_of(name).contains("Seccomp_filters")).await;
        assert!(world.log_of(name).contains(&format!("Seccomp_filters:\t{filters}")), "{}", world.log_of(name));
    }
}
