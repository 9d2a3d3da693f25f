//! The start of a control plane that has many objects.

use std::time::{Duration, Instant};

use keelstone_bench::{Failure, Outcome, load::Servers};
use tokio::time::sleep;

use crate::{
    client::{Client, JSON},
    constants::{CLIENTS, REST, START_TIME_MAX},
    control_plane::ControlPlane,
    objects::{collection, config_map, name},
    rows::{creates, make_namespace},
};

const NAMESPACE: &str = "stored";

pub struct Restart {
    /// Until the last object is answered from the watch cache.
    pub took: Duration,
    pub resident_bytes: u64,
}

/// Fills the control plane, ends it, and has `start` start it on the same folder.
pub async fn measure(
    plane: ControlPlane,
    objects: u64,
    start: impl AsyncFn() -> Outcome<ControlPlane>,
) -> Outcome<Restart> {
    let clients = Client::open_many(&plane.access, CLIENTS).await?;
    make_namespace(&clients[0], NAMESPACE).await?;
    creates(&plane, &clients, NAMESPACE, "configmaps", objects, |n| config_map(n, ""))
        .await
        .all_created("ConfigMaps")?;
    drop((clients, plane));

    let begin = Instant::now();
    let plane = start().await?;
    let (client, last) = (Client::open(&plane.access).await?, name(objects - 1));
    // kube-apiserver refuses a list with a selector until its cache is filled; it would answer a get from etcd.
    let path = collection(NAMESPACE, "configmaps");
    let path = format!("{path}?resourceVersion=0&fieldSelector=metadata.name%3D{last}");
    while !client.get(&path, JSON).await.is_ok_and(|list| String::from_utf8_lossy(&list).contains(&last)) {
        if begin.elapsed() > START_TIME_MAX {
            return Err(Failure::Failed(format!("{last} is not listed {START_TIME_MAX:?} after the start")));
        }
        sleep(Duration::from_millis(50)).await;
    }
    let took = begin.elapsed();
    sleep(REST).await;
    Ok(Restart { took, resident_bytes: plane.resident_bytes() })
}
