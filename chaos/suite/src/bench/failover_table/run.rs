//! One scenario on one system: what all scenarios share.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::Instant,
};

use super::{
    FailoverTableArguments, holder, lost_answer, name, overload,
    record::Record,
    restart,
    scenario::{Scenario, System},
    store_leader,
    table::time,
    worker,
};
use crate::{
    failure::{Failure, Outcome},
    machines::{
        Fault, Layout, Machines,
        kubernetes::{Kubernetes, program},
    },
};

pub struct Run<'a> {
    pub system: System,
    pub rounds: usize,
    pub record: Record,
    scenario: Scenario,
    arguments: &'a FailoverTableArguments,
    keelstone: PathBuf,
    folder: PathBuf,
    /// The folder for what is not kept.
    pub work: &'a Path,
}

impl<'a> Run<'a> {
    pub fn new(
        arguments: &'a FailoverTableArguments,
        scenario: Scenario,
        system: System,
        keelstone: &Path,
        work: &'a Path,
    ) -> Outcome<Self> {
        let rounds = match system {
            _ if scenario == Scenario::Overload => 1,
            System::Keelstone => arguments.rounds,
            System::Kubernetes => {
                arguments.kubernetes_rounds.unwrap_or(scenario.kubernetes_rounds().min(arguments.rounds))
            }
        };
        let (keelstone, folder) = (program(keelstone)?, arguments.folder_of(scenario, system).canonicalize()?);
        Ok(Self {
            system,
            rounds: rounds.into(),
            record: Record::at(&folder),
            scenario,
            arguments,
            keelstone,
            folder,
            work,
        })
    }

    pub async fn measure(&self) -> Outcome<()> {
        match self.scenario {
            Scenario::StoreLeader => store_leader::measure(self).await,
            Scenario::Holder => holder::measure(self, Fault::Kill, 0).await,
            Scenario::Large => holder::measure(self, Fault::Kill, self.arguments.pods).await,
            Scenario::Frozen => holder::measure(self, Fault::Freeze, 0).await,
            Scenario::LinkDown => holder::measure(self, Fault::LinkDown, 0).await,
            Scenario::Restart => restart::measure(self).await,
            Scenario::Worker => worker::measure(self).await,
            Scenario::LostAnswer => lost_answer::measure(self).await,
            Scenario::Overload => overload::measure(self, self.arguments.nodes, self.arguments.overload_s).await,
        }
    }

    /// The default layout, with the programs of this run's system.
    pub fn layout(&self) -> Outcome<Layout> {
        let kubernetes = match (self.system, &self.arguments.kubernetes, &self.arguments.etcd) {
            (System::Kubernetes, Some(programs), Some(etcd)) => Some(Kubernetes::new(programs, etcd)?),
            (System::Kubernetes, ..) => return Err(Failure::impossible("--kubernetes and --etcd name the programs")),
            (System::Keelstone, ..) => None,
        };
        Ok(Layout { kubernetes, ..Layout::new(self.keelstone.clone()) })
    }

    pub async fn start(&self, layout: Layout) -> Outcome<Machines> {
        let _starting = self.lock_for_start().await?;
        let machines = Machines::start(layout, self.work, &self.folder).await?;
        machines.come_to_rest().await;
        Ok(machines)
    }

    /// Brings a round's victim back.
    pub async fn reboot(&self, machines: &mut Machines, victim: &str) -> Outcome<()> {
        let _starting = self.lock_for_start().await?;
        machines.reboot(victim).await?;
        machines.come_to_rest().await;
        Ok(())
    }

    /// Kubernetes' programs take a core for seconds when they start. While this lock is held, no cluster beside them measures
    /// a time that this could distort.
    async fn lock_for_start(&self) -> Outcome<Option<File>> {
        self.lock_if(System::Kubernetes, File::lock).await
    }

    /// The other side of [`Run::lock_for_start`]. Kubernetes' own waits need no lock: they are time-outs of 15 s and more.
    pub async fn lock_for_round(&self) -> Outcome<Option<File>> {
        self.lock_if(System::Keelstone, File::lock_shared).await
    }

    async fn lock_if(&self, system: System, lock: fn(&File) -> std::io::Result<()>) -> Outcome<Option<File>> {
        if self.system != system {
            return Ok(None);
        }
        let file = File::create(self.folder.with_file_name("processor.lock"))?;
        let locked = tokio::task::spawn_blocking(move || lock(&file).map(|()| Some(file)));
        Ok(locked.await.map_err(std::io::Error::other)??)
    }

    /// Records and shows the times of a round, counted from `fault`.
    pub fn times(&self, round: usize, what: &str, fault: Instant, moments: &[(&str, Instant)]) -> Outcome<()> {
        let since = |(name, at): &(&'_ str, Instant)| (name.to_string(), at.duration_since(fault).as_secs_f64() * 1e3);
        let mut times: Vec<(String, f64)> = moments.iter().map(since).collect();
        times.sort_by(|a, b| a.1.total_cmp(&b.1));
        let shown: Vec<String> = times.iter().map(|(name, ms)| format!("{name} {}", time(*ms))).collect();
        self.show(round, &format!("{what}: {}", shown.join(", ")));
        self.record.add(&times.iter().map(|(name, ms)| (name.as_str(), *ms)).collect::<Vec<_>>())
    }

    pub fn show(&self, round: usize, text: &str) {
        println!("  {} on {}, {round} of {}: {text}", name(&self.scenario), name(&self.system), self.rounds);
    }
}
