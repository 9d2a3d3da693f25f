//! kill -9 of the master that leads the store: the time until a write is acknowledged again.

use std::time::Duration;

use http::Method;

use super::run::Run;
use crate::{
    failure::{Failure, Outcome},
    machines::{
        Fault, RECOVERY_MAX,
        hedge::{ApiClient, StoreClient},
        workload::{PROBE, collection, config_map, create_namespace},
    },
    report::eventually,
    writer::Writer,
};

pub const ELECTED: &str = "store elected";
pub const STORE_WRITE: &str = "etcd API write";
pub const API_WRITE: &str = "Kubernetes API write";
/// What a plain client sees, whose write may hang while a hedged one gets through.
const SERIAL_WRITE: &str = "write of a client without hedging";
/// The plain client writes for this time before the kill.
const WARM_UP: Duration = Duration::from_millis(200);

pub async fn measure(run: &Run<'_>) -> Outcome<()> {
    let mut machines = run.start(run.layout()?).await?;
    let (balancer, path, object) = (machines.balancer.clone(), collection("configmaps"), config_map());
    create_namespace(&balancer, PROBE).await?;
    let writer = Writer::start(&balancer, PROBE);
    for round in 1..=run.rounds {
        let api = ApiClient::connect(vec![balancer.clone()]).await?;
        tokio::time::sleep(WARM_UP).await;
        let leader = machines.store_leader().await?;
        let store = StoreClient::connect(&machines, &leader.master).await?;
        let killed = machines.inject(Fault::Kill, &leader.master)?;
        let (elected, put, created) =
            tokio::try_join!(store.elected_after(&leader), store.put(), api.write(Method::POST, &path, &object, None))?;
        let (serial, _) = eventually(SERIAL_WRITE, RECOVERY_MAX, || async {
            let first = writer.record().acknowledged.into_iter().find(|(sent, _)| *sent > killed);
            first.map(|(_, answered)| answered).ok_or("none is acknowledged".to_owned())
        })
        .await?;
        let moments = [(ELECTED, elected), (STORE_WRITE, put), (API_WRITE, created), (SERIAL_WRITE, serial)];
        run.times(round, &format!("{} killed", leader.master), killed, &moments)?;
        run.reboot(&mut machines, &leader.master).await?;
    }
    writer.stop_and_verify(&balancer).await.map(drop).map_err(Failure::Broken)
}
