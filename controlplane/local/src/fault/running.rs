//! A running cluster for a program that injects faults into its masters and heals them again. These calls block.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::ValueEnum;
use keelstone_apiserver::perturb::Plan;
use keelstone_env::{Env, TlsConnector};
use keelstone_lifecycle::pki::Pki;
use nix::sys::signal::Signal;

use super::{
    command::{FOLLOW_TIME, LinkArguments, NewFault, change, check_running},
    list::Fault,
};
use crate::{Error, commands::existing, flags::PERTURBATION_FLAG, process::Processes, ready, spec::ClusterSpec};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum FaultKind {
    /// Sends SIGKILL, and then restarts the master
    Kill,
    /// Sends SIGSTOP, and then SIGCONT
    Pause,
    /// Delays each fsync of the write-ahead log
    SlowDisk,
    /// Drops the packets to and from all other hosts (needs root)
    Partition,
    /// Delays the packets to and from all other hosts (needs root)
    SlowLink,
}

impl std::fmt::Display for FaultKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

/// A fault that lasts until it is passed to [`RunningCluster::heal`].
#[must_use]
pub struct Injected {
    description: String,
    remedy: Remedy,
}

enum Remedy {
    /// The masters with their command lines, which may have flags that only an earlier `up` knew.
    Restart(Vec<(String, Vec<String>)>),
    Resume(Vec<String>),
    /// The entries that were added to the list of faults. The user's own entries stay.
    Remove(Vec<Fault>),
}

impl Injected {
    pub fn description(&self) -> &str {
        &self.description
    }
}

pub struct RunningCluster {
    parts: (PathBuf, ClusterSpec, Processes),
}

impl RunningCluster {
    /// # Errors
    /// There is no cluster in `dir`, or one of its masters is not running.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let cluster = Self { parts: existing(dir)? };
        let (_, spec, processes) = &cluster.parts;
        check_running(spec, processes)?;
        spec.masters.iter().try_for_each(|master| cluster.command_line(&master.name).map(drop))?;
        Ok(cluster)
    }

    /// The name and the `host:port` of each master.
    pub fn masters(&self) -> Vec<(String, String)> {
        let (_, spec, _) = &self.parts;
        spec.masters.iter().map(|master| master.name.clone()).zip(spec.api_addresses()).collect()
    }

    /// TLS with the administrator's certificate.
    pub fn admin(&self, env: &Env) -> Result<Arc<dyn TlsConnector>, Error> {
        let (dir, ..) = &self.parts;
        ready::admin(env, &Pki::at(env, &dir.join("pki")))
    }

    /// Whether the `--perturbation` of a master names `user`.
    pub fn perturbs(&self, user: &str) -> bool {
        let plan = |(master, _): &(String, String)| {
            let file =
                self.command_line(master).ok()?.into_iter().skip_while(|word| word != PERTURBATION_FLAG).nth(1)?;
            Plan::parse(&std::fs::read_to_string(file).ok()?).ok()
        };
        self.masters().iter().filter_map(plan).any(|plan| plan.observes(user))
    }

    /// # Errors
    /// This cluster does not support the fault.
    pub fn check(&self, kind: FaultKind, masters: &[String]) -> Result<(), Error> {
        let (_, spec, _) = &self.parts;
        let added = listed(kind, masters, 1).map(|fault| fault.add_to(Vec::new(), spec));
        added.transpose().map(drop).map_err(Error::Usage)
    }

    /// Returns once the fault is in effect. `delay_ms` is for slow disks and links.
    pub fn inject(&self, kind: FaultKind, masters: &[String], delay_ms: u64) -> Result<Injected, Error> {
        if let Some(fault) = listed(kind, masters, delay_ms) {
            return self.add(fault);
        }
        // First, so that no master is signalled if another is gone.
        let command_lines = masters.iter().map(|name| Ok((name.clone(), self.command_line(name)?)));
        let command_lines = command_lines.collect::<Result<_, Error>>()?;
        let (signal, remedy) = match kind {
            FaultKind::Kill => (Signal::SIGKILL, Remedy::Restart(command_lines)),
            _ => (Signal::SIGSTOP, Remedy::Resume(masters.to_vec())),
        };
        self.signal(masters, signal);
        Ok(Injected { description: format!("{signal} to {}", masters.join(",")), remedy })
    }

    pub fn heal(&self, fault: Injected) -> Result<(), Error> {
        let (.., processes) = &self.parts;
        match fault.remedy {
            Remedy::Resume(masters) => self.signal(&masters, Signal::SIGCONT),
            Remedy::Restart(masters) => {
                for (name, words) in masters {
                    processes.wait_gone(std::slice::from_ref(&name));
                    processes.start(&name, Path::new(&words[0]), &words[1..])?;
                }
            }
            Remedy::Remove(added) => {
                change(&self.parts, |faults| Ok(faults?.into_iter().filter(|fault| !added.contains(fault)).collect()))?;
                std::thread::sleep(FOLLOW_TIME);
            }
        }
        Ok(())
    }

    fn add(&self, fault: NewFault) -> Result<Injected, Error> {
        let (_, spec, _) = &self.parts;
        let mut earlier = 0;
        let mut all = change(&self.parts, |faults| {
            let faults = faults?;
            earlier = faults.len();
            fault.add_to(faults, spec).map_err(Error::Usage)
        })?;
        std::thread::sleep(FOLLOW_TIME);
        let added = all.split_off(earlier);
        let description = added.first().map_or("a fault that was already active".into(), Fault::to_string);
        Ok(Injected { description, remedy: Remedy::Remove(added) })
    }

    fn signal(&self, masters: &[String], signal: Signal) {
        let (.., processes) = &self.parts;
        for name in masters {
            processes.signal(name, signal);
        }
    }

    /// Never empty.
    fn command_line(&self, master: &str) -> Result<Vec<String>, Error> {
        let (.., processes) = &self.parts;
        let gone = || Error::Usage(format!("{master} is not running; `keelstone up` starts it"));
        processes.command_line(master).filter(|words| !words.is_empty()).ok_or_else(gone)
    }
}

/// The fault as `keelstone fault` would add it; `None` for a signal.
fn listed(kind: FaultKind, masters: &[String], delay: u64) -> Option<NewFault> {
    let links = LinkArguments { groups: vec![masters.join(",")], one_way: false };
    match kind {
        FaultKind::Kill | FaultKind::Pause => None,
        FaultKind::SlowDisk => Some(NewFault::SlowDisk { masters: masters.join(","), delay }),
        FaultKind::Partition => Some(NewFault::Partition(links)),
        FaultKind::SlowLink => Some(NewFault::SlowLink { links, delay }),
    }
}
