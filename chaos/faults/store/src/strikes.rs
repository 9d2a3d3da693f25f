//! Plays a schedule: each lane in a task, each fault recorded.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use keelstone_chaos_bed::{Failure, Outcome};
use serde_json::json;
use tokio::{
    sync::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard},
    task::JoinHandle,
};

use crate::{
    cluster::Cluster,
    nemeses::Nemesis,
    record::{Class, Line, MISS, NEMESIS, Recorder, SUITE},
    schedule::{Fault, Schedule},
};

/// After each fault, before the next of its lane and before any that must not meet it.
const REST: Duration = Duration::from_secs(2);
/// How often progress is told.
const PROGRESS: Duration = Duration::from_secs(5);

/// Keeps apart the faults that must not meet. The schedule plans that too, but a lane runs late when a fault is slow to
/// end: a rolling restart of five members, or any fault on an overloaded machine.
#[derive(Default)]
struct Turns {
    bed: RwLock<()>,
    filesystems: Mutex<()>,
}

/// The right to strike, until it is dropped.
struct Turn<'a> {
    _alone: Option<RwLockWriteGuard<'a, ()>>,
    _in_company: Option<RwLockReadGuard<'a, ()>>,
    _filesystems: Option<MutexGuard<'a, ()>>,
}

impl Turns {
    async fn take(&self, alone: bool, takes_filesystem: bool) -> Turn<'_> {
        Turn {
            _alone: if alone { Some(self.bed.write().await) } else { None },
            _in_company: if alone { None } else { Some(self.bed.read().await) },
            _filesystems: if takes_filesystem { Some(self.filesystems.lock().await) } else { None },
        }
    }
}

/// All lanes of the schedule, to its end.
pub async fn strike(
    cluster: &Arc<Cluster>,
    schedule: &Schedule,
    nemeses: &[Arc<dyn Nemesis>],
    recorder: &Arc<Recorder>,
) -> Outcome<()> {
    let begun = Instant::now();
    let turns = Arc::new(Turns::default());
    let mut lanes = Vec::new();
    for lane in schedule.lanes.clone() {
        let (cluster, nemeses, recorder, turns) = (cluster.clone(), nemeses.to_vec(), recorder.clone(), turns.clone());
        lanes.push(tokio::spawn(async move {
            tokio::time::sleep(REST).await;
            for fault in lane {
                tokio::time::sleep_until((begun + Duration::from_millis(fault.at_ms)).into()).await;
                let Some(nemesis) = named(&nemeses, &fault.nemesis) else {
                    recorder.note(&format!("{} of the schedule cannot strike here", fault.nemesis));
                    continue;
                };
                let _turn = turns.take(nemesis.alone(), nemesis.takes_filesystem()).await;
                one(&cluster, &*nemesis, &fault, &recorder).await?;
                tokio::time::sleep(REST).await;
            }
            Ok::<(), Failure>(())
        }));
    }
    let mut ticks = tokio::time::interval(PROGRESS);
    while begun.elapsed() < schedule.duration() || !lanes.is_empty() {
        ticks.tick().await;
        let [ok, failed, unknown] = recorder.counts();
        let (now_s, all_s) = (begun.elapsed().as_secs(), schedule.duration().as_secs());
        println!("  {now_s:4} of {all_s} s: {ok} acknowledged, {failed} failed, {unknown} of unknown outcome");
        while let Some(i) = lanes.iter().position(JoinHandle::is_finished) {
            lanes.remove(i).await.map_err(|e| Failure::impossible(format!("a nemesis ended: {e}")))??;
        }
    }
    Ok(())
}

fn named(nemeses: &[Arc<dyn Nemesis>], name: &str) -> Option<Arc<dyn Nemesis>> {
    nemeses.iter().find(|nemesis| nemesis.name() == name).cloned()
}

async fn one(cluster: &Cluster, nemesis: &dyn Nemesis, fault: &Fault, recorder: &Recorder) -> Outcome<()> {
    // A member may notice the damage of an earlier fault late, and end. Its absence would be a second fault.
    if nemesis.alone() {
        start_ended(cluster, recorder)?;
    }
    let start_us = recorder.now_us();
    let begun = Instant::now();
    let harm = nemesis.start(cluster, fault).await?;
    let told = format!("{}{}: {}", fault.nemesis, if harm.missed { " harmed nothing" } else { "" }, harm.told);
    println!("       {told}");
    tokio::time::sleep(Duration::from_millis(fault.length_ms).saturating_sub(begun.elapsed())).await;
    nemesis.stop(cluster, &harm).await?;
    let (source, kind, what) = match harm.missed {
        true => (SUITE, MISS, json!(told)),
        false => (NEMESIS, fault.nemesis.as_str(), json!({"fault": fault, "told": harm.told})),
    };
    recorder.add(Line {
        source: source.into(),
        client: 0,
        host: harm.hosts.join(","),
        start_us,
        end_us: recorder.now_us(),
        kind: kind.into(),
        class: Class::Info,
        writes: false,
        what,
    });
    Ok(())
}

/// Starts the process of each host that runs none. Call it while no fault lasts.
pub fn start_ended(cluster: &Cluster, recorder: &Recorder) -> Outcome<()> {
    for host in &cluster.bed.hosts {
        if let Some(status) = host.ended() {
            recorder.note(&format!("{} had ended by itself with {status}; started again", host.name));
        }
        cluster.start(&host.name)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_fault_waits_for_a_fault_that_it_must_not_meet() {
        // Whether it is alone, and whether it takes a filesystem.
        let (plain, alone, filesystem) = ((false, false), (true, false), (false, true));
        for (first, second, meet) in [
            (plain, plain, true),
            (filesystem, plain, true),
            (alone, plain, false),
            (plain, alone, false),
            (filesystem, filesystem, false),
        ] {
            let turns = Turns::default();
            let _first = turns.take(first.0, first.1).await;
            let met = tokio::time::timeout(REST, turns.take(second.0, second.1)).await.is_ok();
            assert_eq!(met, meet, "{first:?}, {second:?}");
        }
    }
}
