//! The latency of writes beside a full backup, its upload and a trial restore (`make bench-backup`). Asserts no figure.

use std::{
    fs,
    process::{Command, Stdio},
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use keelstone_backup::{archive::Folder, constants::FULL_INTERVAL};
use keelstone_env::Env;
use keelstone_store_client::GrpcKv;
use nix::sys::signal::Signal;
use tokio::{runtime::Runtime, task::JoinSet};

use super::{create, metric, put, server::S3Server, store, with_backup};
use crate::{
    common::{KEELSTONE, Running},
    load::{LATENCIES_HEAD, print_latencies},
    masters::Cluster,
};

const VALUE_BYTES: usize = 16 << 10;
const FILLERS: usize = 16;
/// Time after a start in which nothing is measured, and then the quiet time.
const PHASE: Duration = Duration::from_secs(20);
const PHASE_TIME_MAX: Duration = Duration::from_secs(1800);

#[test]
#[ignore = "a measurement: make bench-backup"]
fn latency_of_writes() {
    let program = std::env::var("MEASURED").unwrap_or(KEELSTONE.into());
    let bytes = std::env::var("MIB").map_or(1024, |mib| mib.parse::<usize>().unwrap()) << 20;
    let (cluster, runtime) = (Cluster::of_one(), Runtime::new().unwrap());
    // A bucket is on another machine's disk. Here it is in memory, and takes only the processors from the master.
    let bucket = tempfile::tempdir_in("/dev/shm").unwrap();
    let s3 = S3Server::with_data_in(&cluster, bucket.path().join("s3"));
    let flags = with_backup(&cluster, "m1", &s3.http());
    let start = |trials: &str| {
        let mut command = Command::new(&program);
        // With one full backup kept, the next one also removes it, as every one does after the first week.
        command.args(&flags).args(["--backup-keep", "1"]).stderr(Stdio::null());
        let master = Running::spawn(command.args(["--backup-trial-interval", trials]));
        let revision = create(&cluster, "started");
        until(|| metric(&cluster, 0, "s3_revision") >= revision);
        (master, runtime.block_on(async { Arc::new(store(&cluster)) }))
    };

    let (master, store) = start("0");
    let fill = |filler| {
        let store = Arc::clone(&store);
        async move {
            for number in 0..bytes / VALUE_BYTES / FILLERS {
                put(&store, format!("fill/{filler}/{number}"), VALUE_BYTES).await;
            }
        }
    };
    runtime.block_on(async { JoinSet::from_iter((0..FILLERS).map(fill)).join_all().await });
    until_complete(&cluster);
    master.signal(Signal::SIGTERM);

    // A full backup is due a day after the time in the last one's name.
    let (folder, due) = (Folder::new(&Env::os(), cluster.path("m1-backup")), Instant::now() + 2 * PHASE);
    let (last, now_s) = (folder.fulls().unwrap().pop().unwrap(), Env::os().unix_time_s().cast_unsigned());
    let unix_s = now_s + 2 * PHASE.as_secs() + 1 - FULL_INTERVAL.as_secs();
    let aged = folder.full(last.revision, unix_s * 1000);
    fs::rename(&last.path, &aged).unwrap();
    let (master, store) = start("0");
    println!(
        "\nOne master with {} MiB, 200 writes of 1 KiB a second, SeaweedFS in this machine's memory.\n",
        bytes >> 20
    );
    println!("{LATENCIES_HEAD}");
    sleep((due - PHASE).saturating_duration_since(Instant::now()));
    measure(&runtime, &store, "no full backup", || sleep(due.saturating_duration_since(Instant::now())));
    measure(&runtime, &store, "a full backup", || until(|| !aged.exists()));
    measure(&runtime, &store, "its upload", || until_complete(&cluster));
    master.signal(Signal::SIGTERM);

    let (_master, store) = start("1s");
    let tried = || metric(&cluster, 0, "trial_success_unix_seconds");
    until(|| tried() > 0);
    let first = tried();
    measure(&runtime, &store, "a trial restore", || until(|| tried() > first));
}

fn until(holds: impl Fn() -> bool) {
    let held = keelstone_env::eventually_blocking(PHASE_TIME_MAX, Duration::from_millis(500), holds);
    assert!(held, "the master does not get on");
}

/// Waits until the bucket has all that is written now.
fn until_complete(cluster: &Cluster) {
    let now_s = Env::os().unix_time_s();
    until(|| metric(cluster, 0, "s3_complete_unix_seconds") > now_s);
}

fn measure(runtime: &Runtime, store: &Arc<GrpcKv>, name: &str, phase: impl FnOnce()) {
    let store = Arc::clone(store);
    let write = move |number| {
        let store = Arc::clone(&store);
        async move {
            put(&store, format!("load/{}", number % 100), 1 << 10).await;
        }
    };
    print_latencies(runtime, name, write, phase);
}
