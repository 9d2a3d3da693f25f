//! The masters are restarted in turn, one in each round, under clients that never repeat a request.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures::future::join_all;
use http::Method;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{run::Run, table::time};
use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint},
    machines::workload::{PROBE, collection, config_map, create_namespace},
};

pub const REQUESTS: &str = "requests";
pub const FAILED: &str = "failed requests";
pub const SLOWEST: &str = "slowest request";
/// The balancer hands connections to the masters in turn, so each master has two of these clients.
const CLIENTS: usize = 6;
const CREATE_INTERVAL: Duration = Duration::from_millis(60);
/// The clients run for this time before the stop.
const WARM_UP: Duration = Duration::from_millis(300);

pub async fn measure(run: &Run<'_>) -> Outcome<()> {
    let mut machines = run.start(run.layout()?).await?;
    let balancer = machines.balancer.clone();
    create_namespace(&balancer, PROBE).await?;
    for (round, master) in (1..=run.rounds).zip(machines.masters.clone().iter().cycle()) {
        let role = if machines.store_leader().await?.master == *master { ", the store's leader," } else { "" };
        let is_over = Cell::new(false);
        let restart = async {
            sleep(WARM_UP).await;
            machines.stop(master).await?;
            run.reboot(&mut machines, master).await?;
            is_over.set(true);
            Ok::<_, Failure>(())
        };
        let clients = async { Ok(join_all((0..CLIENTS).map(|_| create_until(&balancer, &is_over))).await.concat()) };
        let ((), requests) = tokio::try_join!(restart, clients)?;
        let errors: Vec<&String> = requests.iter().filter_map(|(_, error)| error.as_ref()).collect();
        let slowest = requests.iter().map(|(took, _)| took.as_secs_f64() * 1e3).fold(0.0, f64::max);
        run.record.add(&[(REQUESTS, requests.len() as f64), (FAILED, errors.len() as f64), (SLOWEST, slowest)])?;
        let first = errors.first().map(|error| format!(" (the first: {error})")).unwrap_or_default();
        let (failed, all, slowest) = (errors.len(), requests.len(), time(slowest));
        run.show(
            round,
            &format!("{master}{role} restarted: {failed} of {all} requests failed{first}, the slowest took {slowest}"),
        );
    }
    Ok(())
}

/// Creates ConfigMaps on one kept connection; returns the time and the error of each request.
async fn create_until(endpoint: &Endpoint, is_over: &Cell<bool>) -> Vec<(Duration, Option<String>)> {
    let (mut connection, path, object) = (Connection::new(endpoint), collection("configmaps"), config_map());
    let (mut ticks, mut requests) = (interval(CREATE_INTERVAL), Vec::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !is_over.get() {
        ticks.tick().await;
        let sent = Instant::now();
        let error = connection.send(Method::POST, &path, Some(&object), REQUEST_MAX).await.success().err();
        requests.push((sent.elapsed(), error));
    }
    requests
}
