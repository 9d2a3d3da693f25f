//! The tools of `keelstone store`, run on a member's host, and the documented steps that are made of them.

use std::{ops::Range, sync::Arc};

use keelstone_chaos_bed::{Failure, Host, Outcome};
use rand::{Rng, rngs::SmallRng};

use crate::{
    cluster::Cluster,
    constants::READY_TIME_MAX,
    retry::Retry,
    target::{client_address, peer_url},
};

/// A tool that is broken off gets SIGKILL after so many milliseconds.
const BROKEN_OFF_MS: Range<u32> = 10..400;

/// Runs `keelstone store` with `arguments` to its end; its output.
pub async fn store(cluster: &Cluster, host: &Arc<Host>, arguments: &[&str]) -> Outcome<String> {
    run(cluster, host, &READY_TIME_MAX.as_secs().to_string(), arguments).await
}

/// As [`store`], but the tool is killed early. True if it had succeeded by then.
pub async fn broken_off(cluster: &Cluster, host: &Arc<Host>, arguments: &[&str], rng: &mut SmallRng) -> bool {
    run(cluster, host, &format!("0.{:03}", rng.random_range(BROKEN_OFF_MS)), arguments).await.is_ok()
}

/// As [`store`], for a tool that has no reason to fail.
pub async fn demand(cluster: &Cluster, host: &Arc<Host>, arguments: &[&str]) -> Outcome<String> {
    store(cluster, host, arguments).await.map_err(|failure| Failure::broken(format!("VIOLATED: {}", failure.text())))
}

async fn run(cluster: &Cluster, host: &Arc<Host>, seconds_max: &str, arguments: &[&str]) -> Outcome<String> {
    let program = cluster.target().store_program().map_err(Failure::impossible)?.display().to_string();
    // In the foreground `timeout` waits until the tool is gone, and with it its locks.
    let words = ["timeout", "--foreground", "--signal=KILL", seconds_max, &program, "store"];
    let words: Vec<String> = words.iter().chain(arguments).map(|word| (*word).to_owned()).collect();
    let host = Arc::clone(host);
    let ended = tokio::task::spawn_blocking(move || host.inside(&words.iter().map(String::as_str).collect::<Vec<_>>()));
    ended.await.map_err(|error| Failure::impossible(error.to_string()))?
}

/// The client addresses of the members that run.
fn endpoints(cluster: &Cluster) -> String {
    let running = cluster.members().into_iter().filter(|host| host.pid().is_some());
    running.map(|host| client_address(&host)).collect::<Vec<_>>().join(",")
}

/// Gives the host of a stopped member a new member with an empty folder.
pub async fn replace(cluster: &Cluster, name: &str) -> Outcome<()> {
    let (host, retry) = (cluster.host(name)?, Retry::begin());
    let (endpoints, url) = (endpoints(cluster), peer_url(host));
    while let Err(failure) = store(cluster, host, &["member", "--endpoints", &endpoints, "join", name, &url]).await {
        retry.again(failure.text()).await?;
    }
    host.wipe()?;
    cluster.join(name)?;
    cluster.wait_for(&[name.to_owned()], READY_TIME_MAX).await.map(drop)
}

/// Waits until each host has a voter that serves and has told the others its addresses.
pub async fn wait_until_whole(cluster: &Cluster) -> Outcome<()> {
    cluster.wait_ready(READY_TIME_MAX).await?;
    let (members, retry) = (cluster.members(), Retry::begin());
    loop {
        let listed = store(cluster, &members[0], &["member", "--endpoints", &endpoints(cluster), "list"]).await;
        let listed = listed.unwrap_or_else(|failure| failure.text().to_owned());
        let votes = |host: &Arc<Host>| {
            listed.lines().any(|line| line.contains("\tvoter\t") && line.contains(&client_address(host)))
        };
        if members.iter().all(votes) {
            return Ok(());
        }
        retry.again(&format!("the members are not all voters: {listed}")).await?;
    }
}
