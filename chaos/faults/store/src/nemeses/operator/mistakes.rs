//! Members that are started with an empty, an old or a foreign folder and with stale flags, or twice.

use std::{
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use keelstone_chaos_bed::{Failure, Host, Outcome, shell};
use rand::{Rng, rngs::SmallRng};

use super::{Harm, commands};
use crate::{
    cluster::Cluster,
    constants::{POLL, READY_TIME_MAX},
};

/// Long enough for an election, or for a lone founder's wait, and for some calls of clients.
const HARM_TIME: Duration = Duration::from_secs(3);
/// Members that are stopped for so long lack acknowledged writes.
const LAG_TIME: Duration = Duration::from_millis(700);

/// What `--initial-cluster` and `--initial-cluster-state` say.
#[derive(Clone, Copy, Debug)]
enum Flags {
    New,
    Existing,
    /// `new`, and no other founder.
    Alone,
}

/// The member loses its folder or its log. It starts as a founder, and then as a member that was added.
pub async fn empty_folder(cluster: &Cluster, name: &str, rng: &mut SmallRng) -> Outcome<Harm> {
    let (host, lost) = (cluster.host(name)?, if rng.random_bool(0.25) { "log" } else { "folder" });
    let spoil = || if lost == "log" { Ok(fs::remove_dir_all(host.data.join("wal"))?) } else { host.wipe() };
    let mut ends = at_the_worst_moment(cluster, host, &[Flags::New, Flags::Existing], spoil).await?;
    // Only the calls of a leader tell such a founder of the cluster.
    cluster.wait_for(&others(cluster, name), READY_TIME_MAX).await?;
    host.wipe()?;
    ends.push(try_start(cluster, host, Flags::Alone).await?);
    Ok(Harm::new(vec![name.to_owned()], format!("{name} lost its {lost}; {}", ends.join(", "))))
}

/// The member gets a copy of its folder back that lacks acknowledged writes, and has to catch up.
pub async fn old_folder(cluster: &Cluster, name: &str, rng: &mut SmallRng) -> Outcome<Harm> {
    let host = cluster.host(name)?;
    let copy = host.log.with_extension("copy");
    host.kill().await?;
    copy_folder(&host.data, &copy)?;
    cluster.start(name)?;
    cluster.wait_ready(READY_TIME_MAX).await?;
    let ends = at_the_worst_moment(cluster, host, &[draw_flags(rng)], || copy_folder(&copy, &host.data)).await?;
    fs::remove_dir_all(&copy)?;
    cluster.start(name)?;
    Ok(Harm::new(vec![name.to_owned()], format!("{name} got an old copy of its folder; {}", ends.join(", "))))
}

/// The member gets another member's folder, or its own is made that of a new cluster while the old one lives.
pub async fn foreign_folder(cluster: &Cluster, name: &str, rng: &mut SmallRng) -> Outcome<Harm> {
    let (host, others) = (cluster.host(name)?, others(cluster, name));
    let told = if rng.random_bool(0.5) {
        // The first of the others is stopped when its folder is copied.
        let source = cluster.host(&others[0])?;
        let ends =
            at_the_worst_moment(cluster, host, &[draw_flags(rng)], || copy_folder(&source.data, &host.data)).await?;
        format!("{name} got the folder of {}; {}", source.name, ends.join(", "))
    } else {
        host.kill().await?;
        commands::demand(cluster, host, &["recover", "--yes", "--data-dir", &host.data.display().to_string()]).await?;
        cluster.wait_for(&others, READY_TIME_MAX).await?;
        format!("{name} was recovered beside its cluster; {}", try_start(cluster, host, draw_flags(rng)).await?)
    };
    Ok(Harm::new(vec![name.to_owned()], told))
}

/// A second process starts with the flags of a member that runs, and must end with an error.
pub async fn start_twice(cluster: &Cluster, name: &str) -> Outcome<Harm> {
    let host = cluster.host(name)?;
    let launch = cluster.target().launch(host, &cluster.members(), true);
    let flags: Vec<&str> = launch.arguments.iter().skip(1).map(String::as_str).collect();
    match commands::store(cluster, host, &flags).await {
        Err(failure) if failure.text().contains("exit status: 1 ") => {
            Ok(Harm::new(vec![name.to_owned()], format!("a second process of {name} was refused")))
        }
        other => Err(Failure::broken(format!("VIOLATED: a second process of {name} is not refused: {other:?}"))),
    }
}

/// Kills `host`, lets `spoil` its folder, and starts it with each of `starts`; says how each start ended.
///
/// Half of the others are killed before, so that they lack writes, and at the last start they are all that runs beside `host`.
async fn at_the_worst_moment(
    cluster: &Cluster,
    host: &Arc<Host>,
    starts: &[Flags],
    spoil: impl FnOnce() -> Outcome<()>,
) -> Outcome<Vec<String>> {
    let others = others(cluster, &host.name);
    let (behind, ahead) = others.split_at(others.len() / 2);
    kill_all(cluster, behind).await?;
    cluster.wait_for(ahead, READY_TIME_MAX).await?;
    tokio::time::sleep(LAG_TIME).await;
    host.kill().await?;
    spoil()?;
    let mut ends = Vec::new();
    for flags in starts {
        if ends.len() + 1 == starts.len() {
            kill_all(cluster, ahead).await?;
            behind.iter().try_for_each(|name| cluster.start(name))?;
        }
        ends.push(try_start(cluster, host, *flags).await?);
    }
    ahead.iter().try_for_each(|name| cluster.start(name))?;
    Ok(ends)
}

/// Lets the member run until it ends or could have done harm; says which it was.
async fn try_start(cluster: &Cluster, host: &Arc<Host>, flags: Flags) -> Outcome<String> {
    let founders = if matches!(flags, Flags::Alone) { vec![Arc::clone(host)] } else { cluster.members() };
    host.start(&cluster.target().launch(host, &founders, !matches!(flags, Flags::Existing)))?;
    let end = if is_refused(host).await? { "refused" } else { "killed" };
    Ok(format!("as {} {end}", format!("{flags:?}").to_lowercase()))
}

/// True if the host's process ends by itself soon; else it is killed.
pub async fn is_refused(host: &Host) -> Outcome<bool> {
    let begun = Instant::now();
    while host.pid().is_some() && begun.elapsed() < HARM_TIME {
        tokio::time::sleep(POLL).await;
    }
    let status = host.ended();
    host.kill().await?;
    match status {
        Some(status) if status.code() != Some(1) => {
            Err(Failure::broken(format!("VIOLATED: {} is not refused, but ends with {status}", host.name)))
        }
        _ => Ok(status.is_some()),
    }
}

pub async fn kill_all(cluster: &Cluster, names: &[String]) -> Outcome<()> {
    for name in names {
        cluster.host(name)?.kill().await?;
    }
    Ok(())
}

pub fn others(cluster: &Cluster, name: &str) -> Vec<String> {
    cluster.names().into_iter().filter(|other| other != name).collect()
}

fn draw_flags(rng: &mut SmallRng) -> Flags {
    [Flags::New, Flags::Existing, Flags::Alone][rng.random_range(0..3)]
}

/// Puts a durable copy of `from` in the place of `to`.
fn copy_folder(from: &Path, to: &Path) -> Outcome<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    let [from, to] = [from, to].map(|path| path.display().to_string());
    shell(&["cp", "--archive", &from, &to])?;
    // A loss of power may be the next fault.
    shell(&["find", &to, "-exec", "sync", "{}", "+"]).map(drop)
}
