//! Compares a master with kube-apiserver and etcd: the same machine, the same load, real processes, one after the other.
//!
//! ```text
//! make bench-api QUICK=1      # about 2 minutes
//! make bench-api              # everything; writes the table in docs/reference/benchmarks.md
//! make bench-custom           # custom resources and their definitions
//! make bench-controllers      # the controllers beside kube-controller-manager
//! make bench-scheduler        # three masters beside kube-scheduler, from end to end
//! make bench-node             # the parts of a node beside kube-proxy, CoreDNS and the kubelet (root)
//! ```
//! It prints figures and judges none. Exit code 1: something could not be measured.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts processes and reads clocks

mod client;
mod constants;
mod control_plane;
mod controllers;
mod custom;
mod node;
mod objects;
mod restart;
mod rows;
mod scheduling;
mod watchers;

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::Parser;
// glibc gives the pages of each large answer back, and the next one would pay for their page faults.
use keelstone_allocator as _;
use keelstone_bench::{Failure, Outcome, io, load::Servers, report::Table};
use keelstone_chaos_bed::isolation;
use tokio::signal::unix::{SignalKind, signal};

use constants::{DEPLOYMENTS, NODES, REST, SCHEDULED_PODS};
use control_plane::ControlPlane;
use restart::Restart;
use rows::{Plan, Rows};

const MIB: f64 = (1 << 20) as f64;

#[derive(Parser)]
#[command(about = "Compares a master with kube-apiserver and etcd in one run.")]
struct Flags {
    /// The binary `keelstone`.
    #[arg(long)]
    keelstone: PathBuf,
    /// Another binary `keelstone` instead of kube-apiserver: before and after a change.
    #[arg(long, conflicts_with = "kube_apiserver")]
    baseline: Option<PathBuf>,
    #[arg(long, requires = "etcd")]
    kube_apiserver: Option<PathBuf>,
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Compares the controllers, and nothing else.
    #[arg(long, requires = "kube_apiserver")]
    kube_controller_manager: Option<PathBuf>,
    /// Compares scheduling, and nothing else.
    #[arg(long, requires = "kube_apiserver", conflicts_with = "kube_controller_manager")]
    kube_scheduler: Option<PathBuf>,
    /// Compares the parts of a node, and nothing else.
    #[arg(long, requires = "coredns", conflicts_with = "kube_apiserver")]
    kube_proxy: Option<PathBuf>,
    #[arg(long, requires = "kubelet")]
    coredns: Option<PathBuf>,
    #[arg(long, requires = "kube_proxy")]
    kubelet: Option<PathBuf>,
    /// Compares custom resources, and nothing else.
    #[arg(long)]
    custom: bool,
    /// The program `go-clients`, for the rows with client-go.
    #[arg(long)]
    go_clients: Option<PathBuf>,
    /// A minute or two instead of about ten.
    #[arg(long)]
    quick: bool,
    /// Only rows whose name contains one of these, with `;` between them; objects are created in any case.
    #[arg(long, value_delimiter = ';')]
    only: Vec<String>,
    /// Where the folders of the control planes are made.
    #[arg(long, default_value = "/var/tmp")]
    dir: PathBuf,
    /// A text file whose part between the two marks is replaced by the table.
    #[arg(long)]
    write: Option<PathBuf>,
}

/// The measurements of one control plane.
struct Measured {
    name: &'static str,
    resident_at_rest: u64,
    rows: Rows,
    restart: Option<Restart>,
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    // It returns in namespaces of its own.
    let _work = match flags.kube_proxy.as_ref().map(|_| isolation::enter()).transpose() {
        Ok(work) => work,
        Err(failure) => {
            eprintln!("api-bench: {}", failure.text());
            return ExitCode::FAILURE;
        }
    };
    // One thread: the load must not take the servers' cores with wake-ups among its own threads.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("api-bench: {error}");
            return ExitCode::FAILURE;
        }
    };
    // The processes that were started have to be ended in any case.
    let interrupted = async {
        let mut terminated = io("signals", signal(SignalKind::terminate()))?;
        let interrupted = || Err(Failure::Failed("interrupted".into()));
        tokio::select! {
            ended = run(&flags) => ended,
            _ = tokio::signal::ctrl_c() => interrupted(),
            _ = terminated.recv() => interrupted(),
        }
    };
    match tokio::task::LocalSet::new().block_on(&runtime, interrupted) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("api-bench: {failure}");
            ExitCode::FAILURE
        }
    }
}

async fn run(flags: &Flags) -> Outcome<()> {
    let (objects, lists, watched_s, stored) =
        if flags.quick { (4_000, 16, 5, 10_000) } else { (20_000, 100, 20, 100_000) };
    let (only, custom, go_clients) = (flags.only.clone(), flags.custom, flags.go_clients.clone());
    let (objects, lists) = if custom { (objects / 2, lists / 2) } else { (objects, lists) };
    let plan = Plan { objects, lists, watched: Duration::from_secs(watched_s), stored, only, custom, go_clients };
    let dir = io("a folder", tempfile::Builder::new().prefix("api-bench-").tempdir_in(&flags.dir))?;
    if let (Some(kube_proxy), Some(coredns), Some(kubelet)) = (&flags.kube_proxy, &flags.coredns, &flags.kubelet) {
        let programs = node::Programs { keelstone: &flags.keelstone, kube_proxy, coredns, kubelet };
        let plan = match flags.quick {
            true => node::Plan { services: 1_000, changes: 5, asked_s: 3, single_pods: 3, pods: 10 },
            false => node::Plan { services: 10_000, changes: 20, asked_s: 20, single_pods: 10, pods: 50 },
        };
        let table = node::compare(&programs, &plan, dir.path()).await?;
        return written(&table, flags, "make bench-node");
    }
    if let (Some(kube_scheduler), Some(kube_apiserver), Some(etcd)) =
        (&flags.kube_scheduler, &flags.kube_apiserver, &flags.etcd)
    {
        let programs = scheduling::Programs { keelstone: &flags.keelstone, kube_scheduler, kube_apiserver, etcd };
        let part = if flags.quick { 5 } else { 1 };
        let table = scheduling::compare(&programs, NODES / part, SCHEDULED_PODS / part, dir.path()).await?;
        return written(&table, flags, "make bench-scheduler");
    }
    let own = dir.path().join("keelstone");
    let start = async || ControlPlane::keelstone(&flags.keelstone, &own, 0).await;
    if let (Some(kube_controller_manager), Some(kube_apiserver), Some(etcd)) =
        (&flags.kube_controller_manager, &flags.kube_apiserver, &flags.etcd)
    {
        // Only its certificates are needed.
        drop(start().await?);
        let (keelstone, pki) = (&flags.keelstone, own.join("pki"));
        let programs = controllers::Programs { keelstone, kube_controller_manager, kube_apiserver, etcd, pki };
        let deployments = if flags.quick { DEPLOYMENTS / 5 } else { DEPLOYMENTS };
        return written(
            &controllers::compare(&programs, deployments, dir.path()).await?,
            flags,
            "make bench-controllers",
        );
    }
    let mut measured = vec![measure("keelstone", start, &plan).await?];
    if let Some(baseline) = &flags.baseline {
        let start = async || ControlPlane::keelstone(baseline, &dir.path().join("baseline"), 0).await;
        measured.push(measure("baseline", start, &plan).await?);
    }
    if let (Some(kube_apiserver), Some(etcd)) = (&flags.kube_apiserver, &flags.etcd) {
        let other = dir.path().join("kubernetes");
        let start = async || ControlPlane::kubernetes(kube_apiserver, etcd, &other, &own.join("pki")).await;
        measured.push(measure("kube-apiserver + etcd", start, &plan).await?);
    }
    written(&table(&measured, &plan), flags, if custom { "make bench-custom" } else { "make bench-api" })
}

fn written(table: &Table, flags: &Flags, command: &str) -> Outcome<()> {
    println!("\n{}", table.text());
    flags.write.as_ref().map_or(Ok(()), |path| table.write_into(path, command))
}

async fn measure(name: &'static str, start: impl AsyncFn() -> Outcome<ControlPlane>, plan: &Plan) -> Outcome<Measured> {
    eprintln!("{name}:");
    let plane = start().await?;
    tokio::time::sleep(REST).await;
    let resident_at_rest = plane.resident_bytes();
    if plan.custom {
        return Ok(Measured { name, resident_at_rest, rows: custom::measure(&plane, plan).await?, restart: None });
    }
    let rows = rows::measure(&plane, plan).await?;
    let restart = if plan.wants("start") { Some(restart::measure(plane, plan.stored, start).await?) } else { None };
    Ok(Measured { name, resident_at_rest, rows, restart })
}

fn table(measured: &[Measured], plan: &Plan) -> Table {
    let about = format!("One after the other, with {} objects.", plan.objects);
    let mut table = Table::new(measured.iter().map(|one| one.name).collect(), about);
    for (i, (name, _)) in measured[0].rows.iter().enumerate() {
        let samples: Vec<_> = measured.iter().map(|one| one.rows[i].1.clone()).collect();
        table.add_samples(name, &samples);
    }
    let at_rest: Vec<f64> = measured.iter().map(|one| one.resident_at_rest as f64 / MIB).collect();
    table.add_figure("memory after the start".into(), "MiB", &at_rest);
    if let Some(restarts) = measured.iter().map(|one| one.restart.as_ref()).collect::<Option<Vec<_>>>() {
        let (took, memory): (Vec<_>, Vec<_>) =
            restarts.iter().map(|one| (one.took.as_secs_f64(), one.resident_bytes as f64 / MIB)).unzip();
        table.add_figure(format!("start with {} more objects, until they are listed", plan.stored), "s", &took);
        table.add_figure("memory after that start".into(), "MiB", &memory);
    }
    table
}
