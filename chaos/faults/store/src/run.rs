//! One run: a bed, a cluster, clients, faults by the schedule, healing, last reads, and the history.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use keelstone_chaos_bed::{Bed, BedOptions, Failure, Outcome, clock};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use tokio::task::JoinHandle;

use crate::{
    cluster::Cluster,
    constants::{HEAL_TIME_MAX, PAUSE, READY_TIME_MAX},
    ending,
    nemeses::Nemesis,
    record::{Line, Recorder},
    rounds::until_conclusive,
    schedule::{Planned, Schedule},
    strikes::{start_ended, strike},
    target::Target,
    workloads::{Actor, Workload, watch_event},
};

/// How a run is made.
#[derive(Clone, Debug)]
pub struct Options {
    pub target: Arc<dyn Target>,
    pub workloads: Vec<Arc<dyn Workload>>,
    /// The nemeses that may strike; any that cannot work here is left out, with the reason.
    pub nemeses: Vec<Arc<dyn Nemesis>>,
    pub members: usize,
    /// Hosts beside the members, for a target that has a use for them.
    pub workers: usize,
    pub seed: u64,
    pub duration: Duration,
    pub overlap: bool,
    /// Instead of one that the seed makes.
    pub schedule: Option<Schedule>,
    pub bed: BedOptions,
    /// The folder for files that are not kept.
    pub work: PathBuf,
    /// The folder for files that are kept: history, schedule, logs.
    pub folder: PathBuf,
}

/// The records that a run leaves.
#[derive(Debug)]
pub struct Recorded {
    pub lines: Vec<Line>,
    /// Nemeses that cannot work here, with the reason.
    pub impossible: Vec<(String, String)>,
    pub schedule: Schedule,
}

const HISTORY_FILE: &str = "history.bin";

/// Makes the run. The history is in `history.bin` of the run's folder.
///
/// # Errors
/// [`Failure::Impossible`] if it could not be tried; [`Failure::Broken`] if the cluster does not come back after the
/// last fault was healed.
pub async fn run(options: &Options) -> Outcome<Recorded> {
    run_paced(options, PAUSE).await
}

/// As [`run`], with `pause` as the mean pause of a client after each turn.
///
/// # Errors
/// As [`run`].
pub async fn run_paced(options: &Options, pause: Duration) -> Outcome<Recorded> {
    std::fs::create_dir_all(&options.folder)?;
    let members: Vec<String> = (1..=options.members).map(|i| format!("m{i}")).collect();
    let workers: Vec<String> = (1..=options.workers).map(|i| format!("w{i}")).collect();
    let clocks = options.bed.clocks && options.target.programs().iter().all(|p| clock::reaches(p));
    let bed = BedOptions { clocks, ..options.bed };
    let bed = Bed::make(&options.work, &options.folder, &members, &workers, bed)?;
    let cluster = Arc::new(Cluster::new(bed, options.target.clone()));
    cluster.form()?;
    let ready = cluster.wait_ready(READY_TIME_MAX).await;
    ready.map_err(|f| Failure::impossible(format!("the cluster does not start: {}", f.text())))?;
    let (nemeses, impossible) = possible(&cluster, &options.nemeses);
    let schedule = options.schedule.clone().unwrap_or_else(|| plan(options, &nemeses));
    schedule.save(&options.folder.join("schedule.json"))?;
    for workload in &options.workloads {
        workload.prepare(&cluster).await?;
    }
    let recorder = Arc::new(Recorder::create(&options.folder.join(HISTORY_FILE))?);
    for (name, why) in &impossible {
        recorder.note(&format!("{name} does not strike: {why}"));
    }
    let clients = Clients::start(&cluster, options, pause, &recorder)?;
    let round = || strike(&cluster, &schedule, &nemeses, &recorder);
    let struck = until_conclusive(&options.workloads, &recorder, round).await;
    let actors = clients.stop().await;
    struck?;
    let healed = heal(&cluster, &recorder).await;
    if healed.is_ok() {
        for (workload, mut actor) in actors {
            workload.finish(&mut actor).await?;
        }
        ending::record(&cluster, &recorder, watch_event).await?;
    }
    let lines = recorder.lines()?;
    healed?;
    Ok(Recorded { lines, impossible, schedule })
}

type Named = Vec<Arc<dyn Nemesis>>;

fn possible(cluster: &Cluster, wanted: &Named) -> (Named, Vec<(String, String)>) {
    let (mut can, mut cannot) = (Vec::new(), Vec::new());
    for nemesis in wanted {
        match nemesis.possible(cluster) {
            Ok(()) => can.push(nemesis.clone()),
            Err(why) => cannot.push((nemesis.name().to_owned(), why)),
        }
    }
    (can, cannot)
}

fn plan(options: &Options, nemeses: &Named) -> Schedule {
    let planned: Vec<Planned> = nemeses
        .iter()
        .map(|n| Planned {
            name: n.name().to_owned(),
            alone: n.alone(),
            takes_filesystem: n.takes_filesystem(),
            length_ms_min: u64::try_from(n.least().as_millis()).unwrap_or(0),
        })
        .collect();
    Schedule::plan(options.seed, options.members, options.duration, &planned, options.overlap)
}

/// All clients, each in a task.
struct Clients {
    stop: Arc<AtomicBool>,
    tasks: Vec<(Arc<dyn Workload>, JoinHandle<Actor>)>,
}

impl Clients {
    fn start(cluster: &Cluster, options: &Options, pause: Duration, recorder: &Arc<Recorder>) -> Outcome<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let names = cluster.names();
        let mut tasks = Vec::new();
        let mut number = 0;
        for workload in &options.workloads {
            for i in 0..workload.clients(u32::try_from(names.len()).unwrap_or(1)) {
                let host = names[i as usize % names.len()].clone();
                let actor = Actor {
                    workload: workload.name(),
                    number,
                    client: cluster.client(&host, number)?,
                    host,
                    rng: SmallRng::seed_from_u64(options.seed ^ (u64::from(number) << 32)),
                    turn: 0,
                    recorder: recorder.clone(),
                };
                number += 1;
                tasks.push((workload.clone(), tokio::spawn(live(workload.clone(), actor, pause, stop.clone()))));
            }
        }
        Ok(Self { stop, tasks })
    }

    /// Lets every client end its turn; one actor of each workload, for its last reads.
    async fn stop(self) -> Vec<(Arc<dyn Workload>, Actor)> {
        self.stop.store(true, Ordering::Relaxed);
        let mut last: Vec<(Arc<dyn Workload>, Actor)> = Vec::new();
        for (workload, task) in self.tasks {
            let Ok(actor) = task.await else { continue };
            if last.iter().all(|(w, _)| w.name() != workload.name()) {
                last.push((workload, actor));
            }
        }
        last
    }
}

async fn live(workload: Arc<dyn Workload>, mut actor: Actor, pause: Duration, stop: Arc<AtomicBool>) -> Actor {
    while !stop.load(Ordering::Relaxed) {
        actor.turn += 1;
        workload.turn(&mut actor).await;
        let share: f64 = actor.rng.random_range(0.5..1.5);
        tokio::time::sleep(pause.mul_f64(share)).await;
    }
    actor
}

/// The faults are over: each member that does not run is started, and every member must serve.
async fn heal(cluster: &Cluster, recorder: &Recorder) -> Outcome<()> {
    start_ended(cluster, recorder)?;
    let took = cluster.wait_ready(HEAL_TIME_MAX).await?;
    recorder.note(&format!("every member serves {:.1} s after the last client ended", took.as_secs_f64()));
    Ok(())
}

/// Where a run's history is; earlier versions wrote lines of JSON.
pub fn history_file(folder: &Path) -> PathBuf {
    let files = [HISTORY_FILE, "history.jsonl"].map(|name| folder.join(name));
    files.iter().find(|file| file.is_file()).unwrap_or(&files[0]).clone()
}
