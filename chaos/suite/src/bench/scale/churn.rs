//! A soak test: namespaces with pods and a Service come and go at a steady pace, which shows whether a master leaks.

use std::time::{Duration, Instant};

use http::Method;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};

use super::{STEP_MAX, Scale, deployment, ready_replicas, sum};
use crate::{
    failure::{Failure, Outcome},
    machines::workload::{create, create_namespace},
};

const ROUND: Duration = Duration::from_secs(10);
const PODS_A_ROUND: u32 = 10;
const ROWS: u32 = 12;

impl Scale {
    pub(super) async fn churn(&mut self, length: Duration) -> Outcome<()> {
        println!("\n| minute | pods so far | memory, MB | open files | tasks | disk, MB |\n|---|---|---|---|---|---|");
        let (begun, mut pace, mut rounds) = (Instant::now(), interval(ROUND), 0);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for row in 1..=ROWS {
            while begun.elapsed() < length * row / ROWS {
                self.round(&format!("churn-{rounds}")).await?;
                rounds += 1;
                pace.tick().await;
            }
            let metrics = self.get("/metrics").await?;
            let (minute, pods) = (begun.elapsed().as_secs() / 60, rounds * PODS_A_ROUND);
            let files = sum(&metrics, "process_open_fds");
            let tasks = sum(&metrics, "keelstone_tasks") + sum(&metrics, "go_goroutines");
            let [memory, disk] =
                [self.machines.resident_bytes(), self.machines.disk_bytes()].map(|bytes| bytes / 1_000_000);
            println!("| {minute} | {pods} | {memory} | {files} | {tasks} | {disk} |");
        }
        Ok(())
    }

    /// Every name is new, so that nothing which is kept by name can hide.
    async fn round(&mut self, namespace: &str) -> Outcome<()> {
        let endpoint = self.connection.endpoint.clone();
        let (path, deployments) =
            (format!("/api/v1/namespaces/{namespace}"), format!("/apis/apps/v1/namespaces/{namespace}/deployments"));
        let deployment = deployment(0, PODS_A_ROUND);
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": namespace},
            "spec": {"selector": deployment["metadata"]["labels"], "ports": [{"port": 80}]},
        });
        create_namespace(&endpoint, namespace).await?;
        create(&endpoint, &format!("{path}/services"), &service).await?;
        create(&endpoint, &deployments, &deployment).await?;
        self.until("pods run", &deployments, PODS_A_ROUND.into(), ready_replicas).await?;
        self.connection.send(Method::DELETE, &path, None, STEP_MAX).await.success().map(drop).map_err(Failure::Broken)
    }
}
