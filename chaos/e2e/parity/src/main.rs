//! The command line. It exits with 1 if Keelstone differs from Kubernetes, and with 2 if it cannot compare them.
#![allow(clippy::disallowed_methods)] // a leaf: it writes files

use std::{
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use futures::future::try_join_all;
use keelstone_chaos_bed::{interrupt::until_interrupted, isolation, Failure, Outcome};
use keelstone_client::{Client, TcpOptions};
use keelstone_e2e::kube_apiserver::Disposable;
use keelstone_env::{ClientTls, Env};
use keelstone_parity::{
    compare::Pair,
    controllers::{Cluster, Clusters, Recorded},
    node::Nodes,
    search::Search,
    server::Remote,
    webhook::Webhook,
};
use regex::Regex;

/// Every port is free in the new network.
const OUR_PORTS: [u16; 3] = [6443, 2379, 2380];
const THEIR_PORTS: [u16; 3] = [7443, 3379, 3380];
/// With its default rate limit, kube-controller-manager would pause while many programs run, and seem to be at rest.
const THEIR_CONTROLLER_FLAGS: [&str; 4] =
    ["--leader-elect=false", "--secure-port=0", "--kube-api-qps=1000", "--kube-api-burst=1000"];
/// The pods of this many programs fit on a node with two CPUs.
const NODE_JOBS: u8 = 6;

/// Runs generated programs on Keelstone and on Kubernetes, in a network with only loopback, and compares the results
#[derive(Parser)]
#[command(name = "keelstone-parity", version)]
struct Arguments {
    #[arg(long, value_enum, default_value_t = Level::Api)]
    level: Level,
    #[arg(long, value_name = "PROGRAM")]
    keelstone: PathBuf,
    /// For `controllers`, kube-controller-manager must be in the same directory. `node` runs only the kubelet from there
    #[arg(long, value_name = "PROGRAM")]
    kube_apiserver: PathBuf,
    #[arg(long, value_name = "PROGRAM")]
    etcd: PathBuf,
    /// The seeds, as FIRST..LAST or one number
    #[arg(long, value_parser = seeds)]
    seeds: RangeInclusive<u64>,
    /// The directory for the files of each difference
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// The number of differences to shrink; the others are written as they were found
    #[arg(long, default_value_t = 10)]
    shrink: usize,
    /// The number of programs that run concurrently [default: 8 for `api`, 16 for `controllers`, 6 for `node`]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: Option<u8>,
    /// For `controllers` and `node`: overlook the differences whose places match, to see those behind them
    #[arg(long, value_name = "REGEX")]
    ignore: Option<Regex>,
    /// For `controllers`: instead of the seeds, run the programs in these files on Kubernetes, and write their states
    #[arg(long, value_name = "FILE", num_args = 1..)]
    record: Vec<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Level {
    Api,
    Controllers,
    Node,
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let read = first.parse().ok().zip(last.parse().ok()).map(|(first, last)| first..=last);
    read.filter(|seeds| !seeds.is_empty()).ok_or_else(|| "expected FIRST..LAST, such as 1..500".into())
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let isolated = match arguments.level {
        Level::Node => isolation::enter().map(Some),
        Level::Api | Level::Controllers => isolation::leave_network().map(|()| None),
    };
    let outcome = isolated.and_then(|work| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        match &work {
            Some(work) => runtime.block_on(until_interrupted(compare_nodes(&arguments, work.path()))),
            None => runtime.block_on(until_interrupted(compare_servers(&arguments))),
        }
    });
    outcome.map_or_else(
        |failure| {
            eprintln!("keelstone-parity: {}", failure.text());
            ExitCode::from(failure.exit_code())
        },
        |()| ExitCode::SUCCESS,
    )
}

async fn compare_nodes(arguments: &Arguments, directory: &Path) -> Outcome<()> {
    let jobs = arguments.jobs.unwrap_or(NODE_JOBS);
    let mut search = Search::new(arguments.out.clone(), arguments.shrink, jobs.into());
    println!("starting both nodes");
    let kubelet = arguments.kube_apiserver.with_file_name("kubelet");
    let nodes = Nodes::start(&arguments.keelstone, &kubelet, directory, arguments.ignore.clone()).await?;
    search.check(&nodes, arguments.seeds.clone()).await?;
    conclude(&search, arguments)
}

async fn compare_servers(arguments: &Arguments) -> Outcome<()> {
    // Programs leave objects behind, so the servers start again after some. Those for controllers mostly wait.
    let is_api = matches!(arguments.level, Level::Api);
    let (programs_per_start_max, jobs) = if is_api { (2_000, 8) } else { (250, 16) };
    let mut search = Search::new(arguments.out.clone(), arguments.shrink, arguments.jobs.unwrap_or(jobs).into());
    let env = Env::os();
    let webhook = Webhook::start(&env).await?;
    for first in arguments.seeds.clone().step_by(programs_per_start_max) {
        let seeds = (first..=*arguments.seeds.end()).take(programs_per_start_max);
        println!("starting both servers");
        let (mut ours, mut theirs) = tokio::try_join!(
            Disposable::start_keelstone(&arguments.keelstone, &arguments.etcd, OUR_PORTS),
            Disposable::start(&arguments.kube_apiserver, &arguments.etcd, THEIR_PORTS, &[]),
        )?;
        match is_api {
            true => {
                let remotes = [(&ours, OUR_PORTS[0]), (&theirs, THEIR_PORTS[0])];
                let [ours, theirs] = remotes.map(|(server, port)| Remote::new(env.clone(), port, server.token()));
                search.check(&Pair::new(&ours, &theirs, &webhook), seeds).await?;
            }
            false => {
                let manager = arguments.kube_apiserver.with_file_name("kube-controller-manager");
                tokio::try_join!(
                    ours.start_controllers(&arguments.keelstone, &["controller-manager"]),
                    theirs.start_controllers(&manager, &THEIR_CONTROLLER_FLAGS),
                )?;
                let (ours, theirs) = (watch(&env, &ours).await?, watch(&env, &theirs).await?);
                if !arguments.record.is_empty() {
                    return record(&arguments.record, &ours, &theirs).await;
                }
                search.check(&Clusters::new(ours, theirs, arguments.ignore.clone()), seeds).await?;
            }
        }
    }
    conclude(&search, arguments)
}

fn conclude(search: &Search, arguments: &Arguments) -> Outcome<()> {
    search.print_summary();
    match search.differences() {
        0 => Ok(()),
        _ => Err(Failure::broken(format!("Keelstone differs from Kubernetes; see {}", arguments.out.display()))),
    }
}

/// Also prints where Keelstone differs from what it has recorded.
async fn record(files: &[PathBuf], ours: &Cluster, theirs: &Cluster) -> Outcome<()> {
    let one = |(index, path): (usize, &'_ PathBuf)| {
        let (namespace, path) = (format!("recorded-{index}-0"), path.clone());
        async move {
            let failed = |error: &dyn std::fmt::Display| Failure::impossible(format!("{}: {error}", path.display()));
            let text = fs::read_to_string(&path).map_err(|error| failed(&error))?;
            let mut recorded = Recorded::parse(&text).map_err(|error| failed(&error))?;
            recorded.record(theirs, &namespace).await.map_err(|error| failed(&error))?;
            fs::write(&path, recorded.to_string())?;
            let differences = recorded.replay(ours, &namespace).await.map_err(|error| failed(&error))?;
            println!("recorded {}; Keelstone differs in {} places", path.display(), differences.len());
            differences.iter().for_each(|difference| println!("  {difference}"));
            Ok::<(), Failure>(())
        }
    };
    try_join_all(files.iter().enumerate().map(one)).await.map(drop)
}

async fn watch(env: &Env, server: &Disposable) -> Outcome<Cluster> {
    let tls = ClientTls { ca: server.certificate()?, alpn: vec!["h2".into()], identity: None };
    let client = Client::tcp(env, TcpOptions::new(vec![server.address()]).tls(tls).token(server.token()))?;
    Ok(Cluster::watch(client).await)
}
