//! What an idle cluster of `keelstone up` costs: CPU, disk wear and memory.
//!
//! All clusters run at the same time, so that other load on the machine affects them alike. Each has its own ext4 file
//! system on a loop device, whose counters include the journal and whole blocks, as those of an SD card would.

use std::{
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use keelstone_bench::{
    report::Table,
    usage::{anonymous_bytes, cpu_time, resident_bytes},
};
use keelstone_chaos_bed::{Disk, isolation::require};
use nix::sys::stat::{major, minor};
use tokio::time::sleep;

use crate::{
    cluster::Cluster,
    failure::{Failure, Outcome},
    own_cluster::show_logs,
};

const TIMINGS: [(&str, &[&str]); 2] = [("default timings", &["--default-timings"]), ("short timings", &[])];
/// A smaller file system would get blocks of 1 KiB.
const DISK_BYTES: u64 = 1 << 30;
const SECTOR_BYTES: u64 = 512;
const MINUTE: Duration = Duration::from_secs(60);
/// The kernel writes the files of the start within this time.
const SETTLE_TIME: Duration = Duration::from_secs(45);

#[derive(Args)]
pub struct IdleArguments {
    /// Another `keelstone` program to compare with.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// For how long to measure. The store flushes its state and extends its log only every few minutes.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
}

/// A cluster on its own disk.
struct Measured {
    cluster: Cluster,
    _disk: Disk,
}

/// What a cluster has used so far.
struct Used {
    cpu: Duration,
    flushes: u64,
    written_bytes: u64,
    resident_bytes: u64,
    /// The kernel may drop the unused pages of the program itself, so only this figure is comparable between machines.
    anonymous_bytes: u64,
}

pub async fn idle(keelstone: &Path, runtime: &str, arguments: &IdleArguments, work: &Path) -> Outcome<()> {
    require(&["mkfs.ext4", "mount", "umount"])?;
    let baseline = arguments.baseline.as_deref().map(|program| ("baseline", program));
    let (names, programs): (Vec<_>, Vec<_>) = [("Keelstone", keelstone)].into_iter().chain(baseline).unzip();
    let mut all = Vec::new();
    for (_, flags) in TIMINGS {
        for program in &programs {
            let dir = work.join(all.len().to_string());
            let disk = Disk::make(&dir.with_extension("img"), &dir, DISK_BYTES)?;
            let flags = [&["--port", "0", "--runtime", runtime], flags].concat();
            let cluster = Cluster::start(&dir, program, &flags).await.inspect_err(|_| show_logs(&dir))?;
            all.push(Measured { cluster, _disk: disk });
        }
    }
    let measured = measure(&all, names, arguments.minutes).await;
    for one in &all {
        one.cluster.down().await;
    }
    measured
}

async fn measure(all: &[Measured], names: Vec<&'static str>, minutes: u32) -> Outcome<()> {
    let read = || all.iter().map(|one| used(&one.cluster)).collect::<Outcome<Vec<_>>>();
    sleep(SETTLE_TIME).await;
    let (before, begun) = (read()?, Instant::now());
    for minute in 1..=minutes {
        println!("idle: minute {minute} of {minutes}");
        sleep(MINUTE).await;
    }
    let (after, seconds) = (read()?, begun.elapsed().as_secs_f64());
    let pairs = Vec::from_iter(before.iter().zip(&after));
    println!("\n| idle for {minutes} min | {} |\n|---|---|", names.join(" / "));
    let mut table = Table::new(names.clone(), String::new());
    for ((timings, _), pairs) in TIMINGS.iter().zip(pairs.chunks(names.len())) {
        let mut add = |name: &str, unit: &str, figure: &dyn Fn(&Used, &Used) -> f64| {
            let figures = Vec::from_iter(pairs.iter().map(|(before, after)| figure(before, after)));
            table.add_figure(format!("{timings}: {name}"), unit, &figures);
        };
        add("CPU of all masters", "ms/s", &|a, b| (b.cpu - a.cpu).as_secs_f64() * 1e3 / seconds);
        add("flushes", "/min", &|a, b| (b.flushes - a.flushes) as f64 * 60.0 / seconds);
        add("written", "GB/day", &|a, b| (b.written_bytes - a.written_bytes) as f64 * 86_400.0 / seconds / 1e9);
        add("memory of the largest master", "MiB", &|_, b| b.resident_bytes as f64 / f64::from(1 << 20));
        add("largest anonymous memory", "MiB", &|_, b| b.anonymous_bytes as f64 / f64::from(1 << 20));
    }
    Ok(())
}

fn used(cluster: &Cluster) -> Outcome<Used> {
    let (mut cpu, mut resident, mut anonymous) = (Duration::ZERO, 0, 0);
    for master in &cluster.masters {
        let pid = cluster.pid(master).map(i32::cast_unsigned).filter(|pid| resident_bytes(*pid) > 0);
        let pid =
            pid.ok_or_else(|| Failure::broken(format!("{master} of {} has exited", cluster.keelstone.display())))?;
        cpu += cpu_time(pid);
        resident = resident.max(resident_bytes(pid));
        anonymous = anonymous.max(anonymous_bytes(pid));
    }
    let device = std::fs::metadata(&cluster.dir)?.dev();
    let file = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let (written_bytes, flushes) = written(&std::fs::read_to_string(&file)?)
        .ok_or_else(|| Failure::impossible(format!("{file} counts no flushes: this needs Linux 5.5 or later")))?;
    Ok(Used { cpu, flushes, written_bytes, resident_bytes: resident, anonymous_bytes: anonymous })
}

/// The bytes and the flushes in a block device's `stat` file.
fn written(stat: &str) -> Option<(u64, u64)> {
    let field = |at| stat.split_whitespace().nth(at)?.parse::<u64>().ok();
    Some((field(6)? * SECTOR_BYTES, field(15)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_of_a_device_are_read() {
        assert_eq!(written("  1 2 3 4  5 6 7 8  9 10 11  12 13 14 15  16 17\n"), Some((7 * 512, 16)));
        assert_eq!(written("1 2 3 4 5 6 7 8 9 10 11 12 13 14 15\n"), None);
    }
}
