//! Only the selected controllers run.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use crate::support::{World, deployment};

const LONG: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_controller_works_without_the_others() {
    let world = World::start().await;
    world.selected_controllers("deployment");
    world.create("deployments", deployment("web", 1, "i:1")).await.unwrap();
    world.until("a ReplicaSet exists", || async { world.list("replicasets", "default").await.len() == 1 }).await;
    sleep(LONG).await;
    assert_eq!(world.names("pods", "default").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_controllers_keeps_its_lease() {
    let world = World::start().await;
    world.selected_controllers("-job");
    for _ in 0..LONG.as_secs() {
        sleep(Duration::from_secs(1)).await;
        let lease = world.get("leases", "kube-system", "kube-controller-manager").await.unwrap();
        assert_eq!(lease["spec"]["holderIdentity"], "one");
    }
}

#[tokio::test(start_paused = true)]
async fn a_part_of_a_controller_can_be_disabled() {
    for (list, jobs_left) in [("*", 0), ("*,-ttl-after-finished", 1)] {
        let world = World::start().await;
        world.selected_controllers(list);
        let template = json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}});
        let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a", "namespace": "default"},
            "spec": {"completions": 0, "ttlSecondsAfterFinished": 0, "template": template}});
        world.create("jobs", job).await.unwrap();
        sleep(LONG).await;
        let jobs = world.list("jobs", "default").await;
        assert_eq!(jobs.len(), jobs_left, "{list}");
        assert!(jobs.iter().all(|job| job["status"]["completionTime"].is_string()));
    }
}
