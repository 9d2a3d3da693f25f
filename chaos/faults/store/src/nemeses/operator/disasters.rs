//! A recovery and a restore as docs/guides/members.md says; the first try of each tool is broken off.

use std::fs;

use keelstone_chaos_bed::{Failure, Outcome};
use rand::rngs::SmallRng;

use super::{
    Harm,
    commands::{broken_off, demand},
    mistakes::{is_refused, kill_all, others},
};
use crate::{cluster::Cluster, constants::READY_TIME_MAX, target::initial_cluster};

/// All members are killed, the one with the best log goes on alone, and the others return with their folders.
pub async fn recover(cluster: &Cluster, rng: &mut SmallRng) -> Outcome<Harm> {
    kill_all(cluster, &cluster.names()).await?;
    let mut best = (0, 0, String::new());
    for host in cluster.members() {
        let said = demand(cluster, &host, &["recover", "--data-dir", &host.data.display().to_string()]).await?;
        best = best.max((number_after(&said, "term ")?, number_after(&said, "last entry ")?, host.name.clone()));
    }
    let (host, old) = (cluster.host(&best.2)?, others(cluster, &best.2));
    let arguments = ["recover", "--yes", "--data-dir", &host.data.display().to_string()];
    if !broken_off(cluster, host, &arguments, rng).await {
        demand(cluster, host, &arguments).await?;
    }
    cluster.start(&host.name)?;
    cluster.wait_for(std::slice::from_ref(&host.name), READY_TIME_MAX).await?;
    old.iter().try_for_each(|name| cluster.start(name))?;
    let mut refused = 0;
    for name in &old {
        refused += usize::from(is_refused(cluster.host(name)?).await?);
    }
    let told = format!("{} went on alone; {refused} of the {} others were refused", host.name, old.len());
    Ok(Harm::new(old, told))
}

/// All members stop, and are restored from the newest of their states. They start with the flags that they had.
pub async fn restore(cluster: &Cluster, rng: &mut SmallRng) -> Outcome<Harm> {
    let (members, mut newest) = (cluster.members(), (0, String::new()));
    for host in &members {
        host.stop().await?;
    }
    for host in &members {
        let [data, file] = [&host.data, &host.log.with_extension("db")].map(|path| path.display().to_string());
        let said = demand(cluster, host, &["export", "--data-dir", &data, &file]).await?;
        newest = newest.max((number_after(&said, "revision ")?, file));
    }
    let ((revision, file), founders) = (newest, initial_cluster(&members));
    for host in &members {
        fs::remove_dir_all(&host.data)?;
        let (data, name) = (&host.data.display().to_string(), &host.name);
        // The clients run on, and their history is judged as that of one store.
        let arguments =
            ["restore", &file, "--keep-revisions", "--data-dir", data, "--name", name, "--initial-cluster", &founders];
        if !broken_off(cluster, host, &arguments, rng).await && !host.data.exists() {
            demand(cluster, host, &arguments).await?;
        }
        cluster.start(name)?;
    }
    members.iter().try_for_each(|host| fs::remove_file(host.log.with_extension("db")))?;
    Ok(Harm::new(cluster.names(), format!("all were restored at revision {revision}")))
}

/// The number behind the first `words` of a tool's output.
fn number_after(said: &str, words: &str) -> Outcome<u64> {
    let digits = said.split_once(words).and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
    digits
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| Failure::impossible(format!("no {words:?} in {said:?}")))
}
