use std::{path::PathBuf, time::Duration};

use clap::Args;
use keelstone_chaos_bed::BedOptions;
use keelstone_chaos_store::{constants::PAUSE, schedule::Schedule};

use crate::failure::Outcome;

const PAUSE_MS: u64 = PAUSE.as_millis() as u64;
const PAUSE_MS_MAX: u64 = 10_000;

/// The workloads and faults of a run on the bed; the same for a store and for a whole cluster.
#[derive(Args)]
pub struct FaultArguments {
    /// The workloads to run; by default, all.
    #[arg(long, value_delimiter = ',')]
    pub workloads: Vec<String>,
    /// The faults to cause; by default, all that can work here.
    #[arg(long, value_delimiter = ',')]
    pub nemeses: Vec<String>,
    /// Faults overlap.
    #[arg(long)]
    pub overlap: bool,
    /// Every member or master has a filesystem of its own: for full disks and losses of power.
    #[arg(long)]
    own_disks: bool,
    /// Every frame goes through a cable that can be slow.
    #[arg(long)]
    slow_links: bool,
    /// Every file of a member or master goes through a filesystem that can be slow to sync, or fail to.
    #[arg(long)]
    faulty_disks: bool,
    /// Plays this schedule instead of one that the seed makes.
    #[arg(long)]
    schedule: Option<PathBuf>,
    /// The mean pause of a client after each turn, in milliseconds.
    #[arg(long, default_value_t = PAUSE_MS, value_parser = clap::value_parser!(u64).range(1..=PAUSE_MS_MAX))]
    pause_ms: u64,
}

impl FaultArguments {
    /// # Errors
    /// A schedule that cannot be read.
    pub fn schedule(&self) -> Outcome<Option<Schedule>> {
        self.schedule.as_deref().map(Schedule::load).transpose()
    }

    pub fn pause(&self) -> Duration {
        Duration::from_millis(self.pause_ms)
    }

    pub fn bed(&self) -> BedOptions {
        BedOptions {
            own_disks: self.own_disks,
            slow_links: self.slow_links,
            faulty_disks: self.faulty_disks,
            clocks: true,
        }
    }
}
