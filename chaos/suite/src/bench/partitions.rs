//! The same partitions against three masters of each system, while clients probe every master.

use std::{
    cell::{Cell, RefCell},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use futures::future::join_all;
use http::Method;
use keelstone_chaos_cluster::revision;
use keelstone_chaos_report::partitions::{Probe, Run, Sample, faults_csv, page, samples_csv, summary};
use keelstone_chaos_store::figures::FaultFigures;
use serde_json::json;
use tokio::time::sleep;

use crate::{
    failure::{Failure, Outcome},
    http_client::Connection,
    machines::{
        Machines, Peers,
        workload::{PROBE, collection, create, create_namespace},
    },
    story::items,
};

const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A request without an answer in this time has failed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const WARM_UP: Duration = Duration::from_secs(3);

/// The senders and receivers whose packets are lost. Master 0 leads the store when the partition begins.
const PARTITIONS: [(&str, &[(usize, usize)]); 5] = [
    ("a follower alone", &[(1, 0), (0, 1), (1, 2), (2, 1)]),
    ("the leader alone", &[(0, 1), (1, 0), (0, 2), (2, 0)]),
    ("the leader receives nothing", &[(1, 0), (2, 0)]),
    ("the leader and a follower apart", &[(0, 1), (1, 0)]),
    ("each alone", &[(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)]),
];

#[derive(Args)]
pub struct PartitionsArguments {
    #[command(flatten)]
    peers: Peers,
    /// The length of each partition, and of the pause after it.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(1..=120))]
    seconds: u64,
    /// Gets report.html, samples.csv, partitions.csv and the logs.
    #[arg(long, default_value = "run/partitions")]
    folder: PathBuf,
}

pub async fn partitions(keelstone: &Path, arguments: &PartitionsArguments, work: &Path) -> Outcome<()> {
    let (folder, mut runs) = (&arguments.folder, Vec::new());
    for (system, layout) in arguments.peers.systems(keelstone)? {
        println!("{system}: three masters start");
        let machines = Machines::start(layout, &work.join(system), &folder.join(system)).await?;
        runs.push(measure(system, &machines, Duration::from_secs(arguments.seconds)).await?);
        machines.remove().await?;
    }
    std::fs::write(folder.join("samples.csv"), samples_csv(&runs))?;
    std::fs::write(folder.join("partitions.csv"), faults_csv(&runs))?;
    std::fs::write(folder.join("report.html"), page(&runs))?;
    let table = summary(&runs);
    println!("\n{}\n\n| {} |\n{}|", table.title, table.heads.join(" | "), "|---".repeat(table.heads.len()));
    table.rows.iter().for_each(|row| println!("| {} |", row.join(" | ")));
    println!("\nThe charts are in {}, and their data in the same directory.", folder.join("report.html").display());
    let stale = runs.iter().find_map(Run::stale_read);
    stale.map_or(Ok(()), |read| Err(Failure::broken(format!("a read lacks an acknowledged write: {read:?}"))))
}

async fn measure(system: &'static str, machines: &Machines, length: Duration) -> Outcome<Run> {
    create_namespace(&machines.balancer, PROBE).await?;
    for master in &machines.masters {
        create(&machines.balancer, &collection("configmaps"), &json!({"metadata": {"name": master}})).await?;
    }
    machines.come_to_rest().await;
    let probes = Probes { machines, begun: Instant::now(), samples: RefCell::default() };
    let probing = join_all(machines.masters.iter().map(|master| async {
        tokio::join!(probes.watch(master), join_all(Probe::REQUESTS.map(|probe| probes.request(master, probe))))
    }));
    let faults = tokio::select! {
        biased;
        faults = probes.partition(length) => faults?,
        _ = probing => Vec::new(),
    };
    Ok(Run::new(system, faults, probes.samples.into_inner()))
}

struct Probes<'a> {
    machines: &'a Machines,
    begun: Instant,
    samples: RefCell<Vec<Sample>>,
}

impl Probes<'_> {
    fn now_us(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64
    }

    async fn partition(&self, length: Duration) -> Outcome<Vec<FaultFigures>> {
        let mut faults = Vec::new();
        sleep(WARM_UP).await;
        for (name, lost) in PARTITIONS {
            let leader = self.machines.store_leader().await?.master;
            let masters = [vec![leader.clone()], self.machines.others(&leader)].concat();
            let lost: Vec<_> = lost.iter().map(|(from, to)| (masters[*from].as_str(), masters[*to].as_str())).collect();
            let told = Vec::from_iter(lost.iter().map(|(from, to)| format!("{from}>{to}"))).join(" ");
            println!("  {name}: {told}");
            self.machines.cut(&lost)?;
            let start_us = self.now_us();
            sleep(length).await;
            self.machines.cut(&[])?;
            faults.push(FaultFigures {
                nemesis: name.into(),
                told,
                start_us,
                end_us: self.now_us(),
                ..Default::default()
            });
            sleep(length).await;
        }
        Ok(faults)
    }

    /// Samples for ever.
    async fn sample(&self, master: &str, probe: Probe, mut revision: impl AsyncFnMut() -> Option<i64>) {
        loop {
            let (start_us, next) = (self.now_us(), sleep(PROBE_INTERVAL));
            let (revision, end_us) = (revision().await, self.now_us());
            self.samples.borrow_mut().push(Sample { master: master.into(), probe, start_us, end_us, revision });
            next.await;
        }
    }

    async fn request(&self, master: &str, probe: Probe) {
        let (mut connection, all) = (Connection::new(&self.machines.endpoint(master)), collection("configmaps"));
        let (method, path) = match probe {
            Probe::Write => (Method::PATCH, format!("{all}/{master}")),
            Probe::CachedRead => (Method::GET, format!("{all}?resourceVersion=0")),
            Probe::Read | Probe::Watch => (Method::GET, all),
        };
        let request = async || {
            let body = (probe == Probe::Write).then(|| json!({"data": {"at": self.now_us().to_string()}}));
            let answer = connection.send(method.clone(), &path, body.as_ref(), PROBE_TIMEOUT).await.success().ok()?;
            // A list is judged by its objects, and not by the version that it claims.
            Some(items(&answer).map(revision).max().unwrap_or(revision(&answer)))
        };
        self.sample(master, probe, request).await;
    }

    /// Watches as an informer does that has only this master.
    async fn watch(&self, master: &str) {
        let (endpoint, newest, mut from) = (self.machines.endpoint(master), Cell::new(None), 0);
        let follow = async {
            loop {
                let path = format!("{}?watch=true&resourceVersion={from}", collection("configmaps"));
                if let Ok(mut events) = endpoint.lines(&path, PROBE_TIMEOUT).await {
                    while let Some(event) = events.next().await {
                        // An error has no version: the next watch begins with the whole state.
                        from = match revision(&event["object"]) {
                            0 => 0,
                            revision => revision.max(from),
                        };
                        newest.set(newest.get().max(Some(from)));
                    }
                }
                sleep(PROBE_INTERVAL).await;
            }
        };
        tokio::join!(follow, self.sample(master, Probe::Watch, async || newest.get()));
    }
}
