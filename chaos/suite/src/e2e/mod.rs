//! Every kubectl version through the commands of daily work, against a real cluster.

mod cases;
pub mod here;
mod runner;
mod shell;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

use crate::{
    cluster::Cluster,
    failure::{Failure, Outcome},
    kubectl::{Program, find_all},
    own_cluster::with_cluster_of,
};

/// The tables of cases.
const CASES: &str =
    concat!(include_str!("../../../e2e/kubectl/cases.txt"), include_str!("../../../e2e/kubectl/streams.txt"));
/// Versions that are tried at the same time.
const PARALLEL: usize = 3;

pub struct Options {
    pub runtime: String,
    pub versions: Vec<String>,
    pub oldest_and_newest: bool,
    pub only: Option<String>,
    /// A table in place of the usual ones.
    pub table: Option<PathBuf>,
    pub dual_stack: bool,
}

/// Starts a cluster and runs the table with every version.
pub async fn run(keelstone: &Path, options: &Options) -> Outcome<()> {
    let mut programs = find_all()?;
    if !options.versions.is_empty() {
        programs.retain(|p| options.versions.contains(&p.version));
        if programs.is_empty() {
            return Err(Failure::impossible(format!("no kubectl of version {} is found", options.versions.join(", "))));
        }
    }
    if options.oldest_and_newest && programs.len() > 2 {
        programs.drain(1..programs.len() - 1);
    }
    let given = options.table.as_ref().map(std::fs::read_to_string).transpose()?;
    if given.is_some() {
        // Such a table drains and kills nodes: it needs the cluster for itself.
        programs.drain(..programs.len().saturating_sub(1));
    }
    let mut table = cases::parse(given.as_deref().unwrap_or(CASES)).map_err(Failure::Impossible)?;
    table.retain(|case| case.setup || options.only.as_ref().is_none_or(|part| case.title.contains(part)));
    let flags: &[&str] = if options.dual_stack { &["--dual-stack"] } else { &[] };
    with_cluster_of(keelstone, &options.runtime, flags, |cluster| all_versions(cluster, programs, table)).await
}

async fn all_versions(cluster: Cluster, programs: Vec<Program>, mut table: Vec<cases::Case>) -> Outcome<()> {
    let begun = Instant::now();
    let all = table.len();
    table.retain(|case| case.runtime.is_empty() || case.runtime == cluster.runtime);
    if table.len() < all {
        let why = format!("they need another runtime than {}; make e2e", cluster.runtime);
        keelstone_skip::defer(format!("{} of {all} kubectl cases", all - table.len()), why);
    }
    let table = Arc::new(table);
    let permits = Arc::new(tokio::sync::Semaphore::new(PARALLEL));
    let mut running = tokio::task::JoinSet::new();
    for program in programs {
        let (cluster, table, permits) = (cluster.clone(), table.clone(), permits.clone());
        running.spawn(async move {
            let _permit = permits.acquire_owned().await;
            runner::run_version(&cluster, &program, &table).await
        });
    }
    let mut failed = 0;
    while let Some(ended) = running.join_next().await {
        let result = ended.map_err(|e| Failure::impossible(e.to_string()))??;
        println!("kubectl {}: {} passed, {} failed", result.version, result.passed, result.failures.len());
        for failure in &result.failures {
            println!("{failure}");
        }
        failed += result.failures.len();
    }
    println!("all versions after {:.0} s", begun.elapsed().as_secs_f64());
    if failed > 0 {
        return Err(Failure::broken(format!("{failed} cases failed")));
    }
    Ok(())
}
