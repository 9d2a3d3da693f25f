//! The command line. It exits with 1 if Keelstone differs from Kubernetes, and with 2 if it cannot compare them.
#![allow(clippy::disallowed_methods)] // a leaf: it writes files

use std::{
    fs,
    future::Future,
    iter,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use futures::future::try_join_all;
use keelstone_chaos_bed::{Failure, Outcome, interrupt::until_interrupted, isolation};
use keelstone_client::{Client, TcpOptions};
use keelstone_e2e::kube_apiserver::Disposable;
use keelstone_env::{ClientTls, Env};
use keelstone_parity::{
    compare::Pair,
    controllers::{Cluster, Clusters, Recorded},
    generate,
    node::Nodes,
    search::Search,
    server::Remote,
    webhook::Webhook,
};
use regex::Regex;

/// Every port is free in the new network.
const OUR_PORTS: [u16; 3] = [6443, 2379, 2380];
const THEIR_PORTS: [u16; 3] = [7443, 3379, 3380];
/// `plain.rs` masks the addresses of both ranges.
const DUAL_STACK: &str = "--service-cluster-ip-range=10.96.0.0/16,fd00:96::/112";
/// With its default rate limit, kube-controller-manager would pause while many programs run, and seem to be at rest.
/// Only with the gate does it exit in a way that writes its coverage.
const THEIR_CONTROLLER_FLAGS: [&str; 5] = [
    "--leader-elect=false",
    "--secure-port=0",
    "--kube-api-qps=1000",
    "--kube-api-burst=1000",
    "--feature-gates=ControllerManagerReleaseLeaderElectionLockOnExit=true",
];
/// Programs leave objects behind, so the servers start again after this many.
const API_PROGRAMS_PER_START_MAX: usize = 1_000;
const CONTROLLER_PROGRAMS_PER_START_MAX: usize = 250;
/// Programs mostly wait.
const JOBS: u8 = 32;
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
    #[arg(long, value_parser = keelstone_workloads::seeds::range)]
    seeds: RangeInclusive<u64>,
    /// The directory for the files of each difference
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// The number of differences to shrink; the others are written as they were found
    #[arg(long, default_value_t = 10)]
    shrink: usize,
    /// The number of programs that run concurrently [default: 32, or 6 for `node`]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: Option<u8>,
    /// Run only the programs of these kinds, or for `requests` of these topics. The custom kinds are `Thing` and `ChangingThing`
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    kinds: Vec<String>,
    /// For `api`, `admission` and `requests`: give Services an IPv6 range too
    #[arg(long)]
    dual_stack: bool,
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
    Admission,
    Requests,
    Controllers,
    Node,
}

impl Arguments {
    fn search(&self, jobs: u8) -> Search {
        Search::new(self.out.clone(), self.shrink, self.jobs.unwrap_or(jobs).into())
    }

    fn batches(&self, programs_max: usize) -> impl Iterator<Item = impl Iterator<Item = u64> + use<>> + '_ {
        let kind_of = match self.level {
            Level::Requests => generate::requests::topic_of,
            Level::Controllers => keelstone_parity::controllers::kind_of,
            _ => generate::kind_of,
        };
        let is_asked = move |seed: &u64| self.kinds.is_empty() || self.kinds.contains(&kind_of(*seed));
        let mut seeds = self.seeds.clone().filter(is_asked);
        let batches = iter::repeat_with(move || seeds.by_ref().take(programs_max).collect::<Vec<_>>());
        batches.take_while(|batch| !batch.is_empty()).map(Vec::into_iter)
    }
}

fn main() -> ExitCode {
    let arguments = &Arguments::parse();
    let outcome = match arguments.level {
        Level::Admission | Level::Node if !arguments.kinds.is_empty() => {
            Err(Failure::impossible("--kinds does not work for the levels `admission` and `node`: remove it"))
        }
        Level::Controllers | Level::Node if arguments.dual_stack => {
            Err(Failure::impossible("--dual-stack does not work for the levels `controllers` and `node`: remove it"))
        }
        Level::Api | Level::Admission | Level::Requests => {
            isolation::leave_network().and_then(|()| block_on(compare_apis(arguments)))
        }
        Level::Controllers => isolation::leave_network().and_then(|()| block_on(compare_controllers(arguments))),
        Level::Node => isolation::enter().and_then(|work| block_on(compare_nodes(arguments, work.path()))),
    };
    outcome.map_or_else(
        |failure| {
            eprintln!("keelstone-parity: {}", failure.text());
            ExitCode::from(failure.exit_code())
        },
        |()| ExitCode::SUCCESS,
    )
}

fn block_on(comparison: impl Future<Output = Outcome<()>>) -> Outcome<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(until_interrupted(comparison))
}

async fn compare_apis(arguments: &Arguments) -> Outcome<()> {
    let generator = match arguments.level {
        Level::Admission => generate::admission::program,
        Level::Requests => generate::requests::program,
        _ => generate::program,
    };
    let (mut search, env) = (arguments.search(JOBS), Env::os());
    let webhook = Webhook::start(&env).await?;
    for seeds in arguments.batches(API_PROGRAMS_PER_START_MAX) {
        let (ours, theirs) = start_servers(arguments).await?;
        let remotes = [(&ours, OUR_PORTS[0]), (&theirs, THEIR_PORTS[0])];
        let [ours, theirs] = remotes.map(|(server, port)| Remote::new(env.clone(), port, server.token()));
        search.check(&Pair::new(&ours, &theirs, &webhook).with_generator(generator), seeds).await?;
    }
    conclude(&search, arguments)
}

async fn compare_controllers(arguments: &Arguments) -> Outcome<()> {
    let (mut search, env) = (arguments.search(JOBS), Env::os());
    let manager = arguments.kube_apiserver.with_file_name("kube-controller-manager");
    for seeds in arguments.batches(CONTROLLER_PROGRAMS_PER_START_MAX) {
        let (mut ours, mut theirs) = start_servers(arguments).await?;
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
    conclude(&search, arguments)
}

async fn compare_nodes(arguments: &Arguments, directory: &Path) -> Outcome<()> {
    let mut search = arguments.search(NODE_JOBS);
    println!("starting both nodes");
    let kubelet = arguments.kube_apiserver.with_file_name("kubelet");
    let nodes = Nodes::start(&arguments.keelstone, &kubelet, directory, arguments.ignore.clone()).await?;
    search.check(&nodes, arguments.seeds.clone()).await?;
    conclude(&search, arguments)
}

/// Keelstone's API server, and kube-apiserver.
async fn start_servers(arguments: &Arguments) -> Outcome<(Disposable, Disposable)> {
    println!("starting both servers");
    let flags = Vec::from_iter(arguments.dual_stack.then(|| DUAL_STACK.to_owned()));
    Ok(tokio::try_join!(
        Disposable::start_keelstone(&arguments.keelstone, &arguments.etcd, OUR_PORTS, &flags),
        Disposable::start(&arguments.kube_apiserver, &arguments.etcd, THEIR_PORTS, &flags),
    )?)
}

fn conclude(search: &Search, arguments: &Arguments) -> Outcome<()> {
    search.print_summary();
    match search.differences() {
        0 if search.programs() == 0 => Err(Failure::impossible("no seed has one of these kinds: check --kinds")),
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
