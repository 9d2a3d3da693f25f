//! Mixed clusters under traffic: masters of an older release beside new ones until all are upgraded, and then an outside
//! kube-scheduler and kube-controller-manager beside the new masters.
//!
//! Only a new master's writes are fenced, so any other holder of a Lease must be waited out for the whole lease.

mod outside;
mod traffic;
mod upgrade;

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;
use futures::future::try_join_all;
use keelstone_chaos_bed::{interrupt::until_interrupted, isolation};
use keelstone_chaos_cluster::Timings;
use traffic::Traffic;

use crate::{
    commands::{block_on, keelstone},
    failure::{Failure, Outcome},
    machines::{
        Fault, Layout, Machines,
        kubernetes::program,
        lease::{LEASES, holder},
        takeover::Observer,
        workload::{all_replicas_bound, populate},
    },
    report::Report,
};

/// A short lease, which is still several times as long as an early take-over needs.
const TIMINGS: Timings = Timings { leader_lease_s: 8, leader_renew_s: 5, leader_retry_s: 1, ..Timings::DEFAULT };
const LEASE: Duration = Duration::from_secs(TIMINGS.leader_lease_s);
/// Holders stamp a Lease by the wall clock and count its time by the monotonic one.
const CLOCK_ERROR_MAX: Duration = Duration::from_millis(20);
/// Stops of a holder until the Leases must have reached the wanted candidate.
const HAND_OVERS_MAX: usize = 12;

#[derive(Args)]
pub struct MixedArguments {
    #[arg(long)]
    keelstone: Option<PathBuf>,
    /// The `keelstone` of a release whose writes are not fenced; the masters start with it and are upgraded.
    #[arg(long, required_unless_present = "kubernetes")]
    old: Option<PathBuf>,
    /// The folder with the kube-scheduler and kube-controller-manager that compete with the masters.
    #[arg(long)]
    kubernetes: Option<PathBuf>,
    /// Where the logs are kept.
    #[arg(long, default_value = "run/mixed")]
    folder: PathBuf,
}

pub fn run(arguments: &MixedArguments) -> Outcome<()> {
    let new = program(&keelstone(arguments.keelstone.clone())?)?;
    let old = arguments.old.as_deref().map(program).transpose()?;
    let outside = |folder: &PathBuf| LEASES.iter().map(|name| program(&folder.join(name))).collect::<Outcome<Vec<_>>>();
    let outside = arguments.kubernetes.as_ref().map(outside).transpose()?;
    let work = isolation::enter()?;
    std::fs::create_dir_all(&arguments.folder)?;
    let folder = arguments.folder.canonicalize()?;
    println!("the logs are in {}", folder.join("logs").display());
    block_on(until_interrupted(async {
        let programs = old.iter().flat_map(|old| ["m1", "m2", "m3"].map(|master| (master.to_owned(), old.clone())));
        // The last release whose leaders are not fenced is too old for a supported upgrade.
        let master_flags = vec!["--ignore-version-skew".into()];
        let layout = Layout { programs: programs.collect(), timings: TIMINGS, master_flags, ..Layout::new(new) };
        let machines = Machines::start(layout, work.path(), &folder).await?;
        let _heartbeats = populate(&machines.balancer, 0).await?;
        let mut mixed = Mixed { machines, report: Report::new() };
        if old.is_some() {
            let traffic = Traffic::start(&mixed.machines).await?;
            mixed.upgrade().await?;
            mixed.report.sees(traffic.stop_and_check(&mixed.machines).await?);
        }
        if let Some(programs) = &outside {
            let traffic = Traffic::start(&mixed.machines).await?;
            mixed.beside_outside_programs(programs, work.path()).await?;
            mixed.report.sees(traffic.stop_and_check(&mixed.machines).await?);
        }
        println!("\nEvery step held.");
        Ok(())
    }))
}

struct Mixed {
    machines: Machines,
    report: Report,
}

/// The kinds of candidates for a Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Old,
    New,
    Outside,
}

impl Mixed {
    fn kind_of(&self, host: &str) -> Kind {
        match host {
            outside::HOST => Kind::Outside,
            _ if self.machines.layout.programs.contains_key(host) => Kind::Old,
            _ => Kind::New,
        }
    }

    /// The hosts that hold [`LEASES`], once `absent` holds none.
    async fn holders(&self, absent: &str) -> Outcome<Vec<String>> {
        try_join_all(LEASES.map(|lease| holder(&self.machines.balancer, lease, |host| host != absent))).await
    }

    /// Restarts holders of another kind until both Leases are held by `kind`; returns the scheduler's holder.
    async fn hand_leases_to(&mut self, kind: Kind) -> Outcome<String> {
        for _ in 0..HAND_OVERS_MAX {
            let holders = self.holders("").await?;
            let Some(other) = holders.iter().find(|host| self.kind_of(host) != kind) else {
                return Ok(holders[0].clone());
            };
            self.machines.stop(other).await?;
            self.holders(other).await?;
            self.machines.start_host(other).await?;
            self.machines.come_to_rest().await;
        }
        Err(Failure::impossible(format!("after {HAND_OVERS_MAX} hand-overs the Leases are not with {kind:?} holders")))
    }

    /// Observers of the Leases that `victim` holds.
    async fn observers(&self, victim: &str) -> Outcome<Vec<(&'static str, Observer)>> {
        all_replicas_bound(&self.machines.balancer).await?;
        let mut observers = Vec::new();
        for (lease, _) in LEASES.into_iter().zip(self.holders("").await?).filter(|(_, host)| host == victim) {
            observers.push((lease, Observer::open(self.machines.endpoints_without(victim), lease, victim).await?));
        }
        if observers.is_empty() {
            return Err(Failure::broken(format!("{victim} has lost its Leases without a fault")));
        }
        Ok(observers)
    }

    /// Waits until the successors of `victim` act, and checks that they did not begin too early.
    async fn check_takeovers(&self, victim: &str, lost: Instant, observers: Vec<(&str, Observer)>) -> Outcome<()> {
        let (leases, observers): (Vec<_>, Vec<_>) = observers.into_iter().unzip();
        let takeovers = try_join_all(observers.into_iter().map(Observer::observe)).await?;
        for (lease, takeover) in leases.into_iter().zip(takeovers) {
            let (successor, waited_s) = (&takeover.successor, takeover.waited.as_secs_f64());
            let taken = format!(
                "{successor} ({:?}) took {lease} {waited_s:.2} s after its last renewal",
                self.kind_of(successor)
            );
            if self.kind_of(victim) != Kind::New && takeover.waited + CLOCK_ERROR_MAX < LEASE {
                return Err(Failure::broken(format!("{taken}, but {victim} is not fenced and may act for {LEASE:?}")));
            }
            let acted_s = takeover.acted.duration_since(lost).as_secs_f64();
            self.report.sees(format!("{taken}, and acted {acted_s:.2} s after the fault"));
        }
        Ok(())
    }

    /// Kills or freezes a master that holds a Lease, and brings it back after the take-over.
    async fn lose_master(&mut self, fault: Fault, victim: &str) -> Outcome<()> {
        self.report.does(format!("{victim} ({:?}) holds a Lease and is {}", self.kind_of(victim), fault.participle()));
        self.let_a_new_survivor_lead_the_store(victim).await?;
        let observers = self.observers(victim).await?;
        let lost = self.machines.inject(fault, victim)?;
        self.check_takeovers(victim, lost, observers).await?;
        match fault {
            Fault::Freeze => self.machines.thaw(victim)?,
            Fault::Kill | Fault::LinkDown => self.machines.reboot(victim).await?,
        }
        self.machines.come_to_rest().await;
        self.machines.store_leader().await.map(drop)
    }
}
