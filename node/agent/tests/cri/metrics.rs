//! What collectors read of a node.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};

use super::agent::{World, get, shell, with};

const MIB: u64 = 1 << 20;

#[tokio::test]
async fn collectors_get_the_figures_of_files_limits_and_the_node() {
    let Some(world) = World::new() else { return };
    let agent = world.agent().await;
    let text = "head -c 2097152 /dev/zero > /data/file; echo written; sleep 1000";
    let limits = json!({"limits": {"cpu": "500m", "memory": "64Mi"}});
    let mounts = ["data", "shm"].map(|name| json!({"name": name, "mountPath": format!("/{name}")}));
    let container = with(shell(text), json!({"resources": limits, "volumeMounts": mounts}));
    let in_memory = json!({"medium": "Memory", "sizeLimit": "8Mi"});
    let volumes = json!([{"name": "data", "emptyDir": {}}, {"name": "shm", "emptyDir": in_memory}]);
    world.pod("web", json!({"containers": [container], "volumes": volumes}));
    let summary = || async { serde_json::from_str::<Value>(&get(&agent, "/stats/summary").await).unwrap_or_default() };
    let has_log = || async { summary().await["pods"][0]["containers"][0]["logs"]["usedBytes"].as_u64() > Some(0) };
    let is_measured = keelstone_env::eventually(Duration::from_secs(120), Duration::from_millis(500), has_log).await;
    let summary = summary().await;
    assert!(is_measured, "{summary:#}");
    for (path, expected) in [
        ("/pods/0/volume/0/usedBytes", 2 * MIB..3 * MIB),
        ("/pods/0/volume/0/inodesUsed", 2..3),
        ("/pods/0/volume/1/capacityBytes", 8 * MIB..8 * MIB + 1),
        ("/pods/0/ephemeral-storage/usedBytes", 2 * MIB + 1..3 * MIB),
        ("/pods/0/memory/availableBytes", MIB..64 * MIB),
        ("/pods/0/containers/0/memory/availableBytes", MIB..64 * MIB),
        ("/pods/0/containers/0/rootfs/capacityBytes", MIB..u64::MAX),
        ("/node/rlimit/maxpid", 300..u64::MAX),
        ("/node/rlimit/curproc", 1..u64::MAX),
        ("/node/systemContainers/0/memory/rssBytes", MIB..u64::MAX),
        ("/node/systemContainers/1/memory/availableBytes", MIB..8 << 30),
    ] {
        let figure = summary.pointer(path).and_then(Value::as_u64);
        assert!(figure.is_some_and(|figure| expected.contains(&figure)), "{path} in {summary:#}");
    }

    let metrics = get(&agent, "/metrics/cadvisor").await;
    let value = |name: &str| {
        let line = metrics.lines().find(|line| line.starts_with(&format!("{name}{{container=\"main\"")));
        line.unwrap_or_else(|| panic!("no {name} in {metrics}")).split(' ').nth(1).unwrap().parse::<u64>().unwrap()
    };
    assert_eq!(["container_spec_cpu_quota", "container_spec_cpu_period"].map(value), [50_000, 100_000]);
    assert_eq!(["container_spec_memory_limit_bytes", "container_oom_events_total"].map(value), [64 * MIB, 0]);
    assert!(value("container_last_seen") > 1_700_000_000);
    // Prometheus drops a series that comes twice.
    let mut series = BTreeSet::new();
    for line in metrics.lines().filter(|line| !line.starts_with('#')) {
        assert!(series.insert(line.split(' ').next()), "{line}");
    }
}
