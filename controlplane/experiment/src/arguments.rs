//! The command line.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use keelstone_local::{
    DEFAULT_DIR,
    fault::{FaultKind, delay_ms},
};
use keelstone_status::shell_word;

use crate::constants::{CLIENTS_MAX, DURATION_MAX};

#[derive(Args)]
pub struct ExperimentArguments {
    /// The directory of the cluster.
    #[arg(long, default_value = DEFAULT_DIR)]
    pub dir: PathBuf,
    /// The faults, which hit random masters in turn [default: none].
    #[arg(long, value_delimiter = ',')]
    pub(crate) faults: Vec<FaultKind>,
    /// How the clients read: `cached` is at resourceVersion=0.
    #[arg(long, default_value = "consistent")]
    pub(crate) reads: Reads,
    /// The clients impersonate this user, and so get its API faults from `keelstone up --perturbation`.
    #[arg(long = "as", value_name = "USER")]
    pub(crate) user: Option<String>,
    /// How long to record, up to 10m. The experiment takes longer if a fault has not had its turn.
    #[arg(long, default_value = "20s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// How long each fault lasts, up to 10m.
    #[arg(long, default_value = "3s", value_parser = duration)]
    pub(crate) fault_duration: Duration,
    /// The number of masters that each fault hits.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) targets: u8,
    /// The added latency of slow-disk and slow-link, up to 1m.
    #[arg(long, default_value = "500ms", value_parser = delay_ms)]
    pub(crate) delay: u64,
    /// The number of clients, up to 16. Each uses one master.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX))]
    pub(crate) clients: u32,
    /// The random seed for the calls and the faults' targets. Their timing still varies.
    #[arg(long, default_value_t = 0)]
    pub(crate) seed: u64,
    /// The directory for report.html, the history and the program for Porcupine. Earlier results are replaced.
    #[arg(long, default_value = "experiment")]
    pub(crate) output: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Reads {
    /// Without a resourceVersion, which is linearizable
    Consistent,
    /// At resourceVersion=0, which may be stale
    Cached,
}

fn duration(text: &str) -> Result<Duration, String> {
    let duration = keelstone_env::duration::parse(text).filter(|time| !time.is_zero() && *time <= DURATION_MAX);
    duration.ok_or_else(|| "not a duration of up to 10m, such as 30s".into())
}

impl ExperimentArguments {
    /// The command that repeats the experiment on any local cluster.
    pub(crate) fn command(&self) -> String {
        let Self { duration, fault_duration, targets, delay, clients, seed, .. } = self;
        let reads = if self.reads == Reads::Cached { "cached" } else { "consistent" };
        let mut text =
            format!("keelstone experiment --reads {reads} --duration {duration:?} --clients {clients} --seed {seed}");
        if !self.faults.is_empty() {
            let faults = Vec::from_iter(self.faults.iter().map(FaultKind::to_string)).join(",");
            text += &format!(
                " --faults {faults} --fault-duration {fault_duration:?} --targets {targets} --delay {delay}ms"
            );
        }
        text.extend(self.user.iter().map(|user| format!(" --as {}", shell_word(user))));
        text
    }
}

#[cfg(test)]
impl ExperimentArguments {
    pub(crate) fn parse(line: &str) -> Result<Self, clap::Error> {
        let command = Self::augment_args(clap::Command::new("experiment").no_binary_name(true));
        clap::FromArgMatches::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_times_are_limited() {
        assert!(ExperimentArguments::parse("--clients 16 --duration 10m --fault-duration 10m").is_ok());
        for wrong in ["--clients 17", "--clients 0", "--duration 601s", "--fault-duration 0s", "--targets 0"] {
            assert!(ExperimentArguments::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_reported_command_repeats_the_experiment() {
        let command = |line: &str| ExperimentArguments::parse(line).unwrap().command();
        let first = command("--faults kill,slow-disk --reads cached --duration 1m30s --fault-duration 1500ms --as ann");
        assert!(first.contains("--faults kill,slow-disk") && first.ends_with("--as ann"), "{first}");
        assert_eq!(command(first.trim_start_matches("keelstone experiment")), first);
        assert!(command("--as $(id)").ends_with("--as '$(id)'"));
    }
}
