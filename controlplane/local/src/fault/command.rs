//! The command line of `keelstone fault`, and what `up` and `down` do about faults.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use keelstone_env::TLS_FILES_INTERVAL;

use super::{
    MASTER_FLAG, kernel,
    list::{self, Fault, Hosts, Links},
};
use crate::{
    DEFAULT_DIR, Error,
    commands::{entered, existing},
    process::Processes,
    spec::ClusterSpec,
};

/// Each slow link may take a process on every host.
const FAULTS_MAX: usize = 16;
const DELAY_MS_MAX: u64 = 60_000;
/// Masters have read a changed list after this time.
pub(super) const FOLLOW_TIME: Duration = TLS_FILES_INTERVAL.saturating_add(Duration::from_millis(200));

#[derive(Args)]
pub struct FaultArguments {
    /// The directory of the cluster.
    #[arg(long, default_value = DEFAULT_DIR, global = true)]
    dir: PathBuf,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    #[command(flatten)]
    Add(NewFault),
    /// Lists the faults with their numbers.
    List,
    /// Removes all faults, or one.
    Heal {
        /// The number of the fault, as shown by `list`.
        number: Option<usize>,
    },
}

#[derive(Subcommand)]
pub(super) enum NewFault {
    /// Drops all packets between groups of masters and workers, including those of their pods.
    Partition(LinkArguments),
    /// Delays all packets between groups of masters and workers, in each direction.
    SlowLink {
        #[command(flatten)]
        links: LinkArguments,
        /// The added latency, up to 1m.
        #[arg(long, default_value = "50ms", value_parser = delay_ms)]
        delay: u64,
    },
    /// Delays each fsync of the masters' write-ahead log.
    SlowDisk {
        /// The masters, such as m1 or m1,m2, or `masters` for all.
        masters: String,
        /// The added latency, up to 1m.
        #[arg(long, default_value = "100ms", value_parser = delay_ms)]
        delay: u64,
    },
}

#[derive(Args)]
pub(super) struct LinkArguments {
    /// Groups of hosts, such as m1,w1; `masters` and `workers` stand for all hosts of that role. With one group, all
    /// other hosts form the second group. With several, hosts outside the groups are not affected.
    #[arg(required = true, value_name = "GROUP")]
    pub groups: Vec<String>,
    /// Affects only the packets from the first group to the second.
    #[arg(long)]
    pub one_way: bool,
}

/// Reads the delay of a slow disk or link.
pub fn delay_ms(text: &str) -> Result<u64, String> {
    let ms = keelstone_env::duration::parse(text).and_then(|delay| u64::try_from(delay.as_millis()).ok());
    ms.filter(|ms| (1..=DELAY_MS_MAX).contains(ms)).ok_or("not a duration from 1ms to 1m, such as 250ms".into())
}

pub fn run(FaultArguments { dir, action }: FaultArguments) -> Result<(), Error> {
    let cluster @ (dir, spec, processes) = &entered(&dir)?;
    let faults = match action {
        Action::List => return Ok(list::load(dir).map(|faults| print(&faults))?),
        // Also with a damaged list.
        Action::Heal { number: None } => change(cluster, |_| Ok(Vec::new()))?,
        Action::Heal { number: Some(number) } => change(cluster, |faults| heal(faults?, number).map_err(Error::Usage))?,
        Action::Add(fault) => {
            check_running(spec, processes)?;
            change(cluster, |faults| fault.add_to(faults?, spec).map_err(Error::Usage))?
        }
    };
    std::thread::sleep(FOLLOW_TIME);
    print(&faults);
    Ok(())
}

/// Puts the listed faults in place again, as after a reboot. Returns whether there are any.
pub(crate) fn keep(dir: &Path) -> Result<bool, Error> {
    let has_faults = !list::load(dir)?.is_empty();
    if has_faults {
        print(&change(&existing(dir)?, |faults| Ok(faults?))?);
    }
    Ok(has_faults)
}

pub(crate) fn remove_all(dir: &Path, spec: &ClusterSpec, processes: &Processes) -> Result<(), Error> {
    if !ClusterSpec::is_in(dir) {
        // The list is gone with the directory.
        kernel::apply(dir, spec, processes, &[]).map_err(|error| Error::Failed(error.to_string()))?;
    } else if list::file(dir).exists() {
        change(&existing(dir)?, |_| Ok(Vec::new()))?;
        fs::remove_file(list::file(dir))?;
    }
    Ok(())
}

/// Replaces the list of faults, one command at a time.
pub(super) fn change(
    (dir, spec, processes): &(PathBuf, ClusterSpec, Processes),
    edit: impl FnOnce(std::io::Result<Vec<Fault>>) -> Result<Vec<Fault>, Error>,
) -> Result<Vec<Fault>, Error> {
    let lock = File::open(dir)?;
    lock.lock()?;
    let faults = edit(list::load(dir))?;
    // The list comes first, so that a command which is broken off leaves no rule that `down` does not know of.
    list::save(dir, &faults)?;
    kernel::apply(dir, spec, processes, &faults).map_err(|error| {
        Error::Failed(format!("the faults may be only partly applied; `keelstone fault heal` removes them: {error}"))
    })?;
    Ok(faults)
}

fn print(faults: &[Fault]) {
    faults.iter().zip(1..).for_each(|(fault, number)| println!("fault {number}: {fault}"));
    if faults.is_empty() {
        println!("no faults");
    }
}

pub(super) fn check_running(spec: &ClusterSpec, processes: &Processes) -> Result<(), Error> {
    if processes.names().iter().all(|name| processes.running(name).is_none()) {
        return Err(Error::Usage("the cluster is not running; `keelstone up` starts it".into()));
    }
    for name in spec.masters.iter().map(|master| &master.name) {
        let Some(process) = processes.running(name) else { continue };
        if !fs::read_to_string(format!("/proc/{}/cmdline", process.pid))?.contains(MASTER_FLAG) {
            return Err(Error::Usage(format!(
                "{name} runs an earlier release, without fault support: run `keelstone kill {name}`, then \
                 `keelstone up`"
            )));
        }
    }
    Ok(())
}

fn heal(mut faults: Vec<Fault>, number: usize) -> Result<Vec<Fault>, String> {
    if !(1..=faults.len()).contains(&number) {
        return Err(format!("there is no fault {number}; `keelstone fault list` shows the numbers"));
    }
    faults.remove(number - 1);
    Ok(faults)
}

impl NewFault {
    pub(super) fn add_to(self, mut faults: Vec<Fault>, spec: &ClusterSpec) -> Result<Vec<Fault>, String> {
        let fault = match self {
            Self::Partition(links) => Fault::Partition { links: links.resolve(spec)? },
            Self::SlowLink { links, delay } => Fault::SlowLink { links: links.resolve(spec)?, delay_ms: delay },
            Self::SlowDisk { masters, delay } => {
                let masters = group(&masters, spec)?;
                if let Some(worker) = masters.difference(&group("masters", spec)?).next() {
                    return Err(format!("{worker} is a worker: only the disk of a master can be slowed"));
                }
                Fault::SlowDisk { masters, delay_ms: delay }
            }
        };
        if !faults.contains(&fault) {
            faults.push(fault);
        }
        if faults.len() > FAULTS_MAX {
            return Err(format!("a cluster has at most {FAULTS_MAX} faults; `keelstone fault heal` removes them"));
        }
        Ok(faults)
    }
}

impl LinkArguments {
    fn resolve(self, spec: &ClusterSpec) -> Result<Links, String> {
        if spec.network.is_none() {
            return Err(
                "this cluster has no network of its own: create a cluster as root, in a new --dir and without \
                        --runtime hollow"
                    .into(),
            );
        }
        let mut groups = self.groups.iter().map(|names| group(names, spec)).collect::<Result<Vec<_>, _>>()?;
        if let [only] = &groups[..] {
            groups.push(&group("masters,workers", spec)? - only);
        }
        let mut named = Hosts::new();
        if let Some(host) = groups.iter().flatten().find(|host| !named.insert((*host).clone())) {
            return Err(format!("{host} is in two groups"));
        }
        if groups.iter().any(Hosts::is_empty) {
            return Err("one side has no host".into());
        }
        if self.one_way && groups.len() > 2 {
            return Err("--one-way accepts one or two groups".into());
        }
        Ok(Links { groups, one_way: self.one_way })
    }
}

fn group(names: &str, spec: &ClusterSpec) -> Result<Hosts, String> {
    let masters = Vec::from_iter(spec.masters.iter().map(|master| master.name.clone()));
    let workers = Vec::from_iter(spec.workers.iter().map(|worker| worker.name.clone()));
    let (all, mut hosts) = ([&masters[..], &workers].concat(), Hosts::new());
    for name in names.split(',').map(str::to_owned) {
        match name.as_str() {
            "masters" => hosts.extend(masters.clone()),
            "workers" => hosts.extend(workers.clone()),
            _ if all.contains(&name) => hosts.extend([name]),
            _ => return Err(format!("the cluster has no host {name:?}; its hosts are {}", all.join(", "))),
        }
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{super::rules::filters, *};

    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct CommandLine {
        #[command(subcommand)]
        action: Action,
    }

    fn spec(network: Option<u8>) -> ClusterSpec {
        ClusterSpec::example(3, 2, network)
    }

    fn after(commands: &str, spec: &ClusterSpec) -> Result<Vec<Fault>, String> {
        commands.split("; ").try_fold(Vec::new(), |faults, command| {
            match CommandLine::try_parse_from(command.split(' ')).map_err(|error| error.to_string())?.action {
                Action::Add(fault) => fault.add_to(faults, spec),
                Action::Heal { number } => heal(faults, number.unwrap()),
                Action::List => Ok(faults),
            }
        })
    }

    #[test]
    fn commands_become_faults_or_name_their_mistake() {
        let many = |count| Vec::from_iter((1..=count).map(|ms| format!("slow-disk m1 --delay {ms}ms"))).join("; ");
        let with_network = spec(Some(142));
        for (commands, expected) in [
            ("partition m1; partition m1", "[packets between m1 and m2,m3,w1,w2 are lost]"),
            ("partition m1 m2 workers", "[packets between m1 and m2 and w1,w2 are lost]"),
            ("slow-link w1 masters --one-way --delay 1m", "[packets from w1 to m1,m2,m3 take 60000 ms longer]"),
            ("partition m1; slow-disk m2; heal 1", "[syncs of m2 take 100 ms longer]"),
            ("partition m1; heal 2", "there is no fault 2"),
            ("partition m1; heal 0", "there is no fault 0"),
            ("partition m4", "no host \"m4\"; its hosts are m1, m2, m3, w1, w2"),
            ("partition m1 masters", "m1 is in two groups"),
            ("partition masters,workers", "one side has no host"),
            ("partition m1 m2 m3 --one-way", "one or two groups"),
            ("slow-disk w1", "w1 is a worker"),
            ("slow-disk m1 --delay 60001ms", "from 1ms to 1m"),
            (&many(FAULTS_MAX), "take 16 ms longer]"),
            (&many(FAULTS_MAX + 1), "at most 16 faults"),
        ] {
            let text = |faults: Vec<Fault>| Vec::from_iter(faults.iter().map(Fault::to_string)).join("; ");
            let result = after(commands, &with_network).map_or_else(|error| error, |all| format!("[{}]", text(all)));
            assert!(result.contains(expected), "{commands}: {result}");
        }
        assert!(after("partition m1", &spec(None)).unwrap_err().contains("no network of its own"));
        assert!(after("slow-disk m1", &spec(None)).is_ok());
    }

    #[test]
    fn the_receiver_drops_before_it_delays_and_the_longest_delay_counts() {
        let mut spec = spec(Some(142));
        spec.network.as_mut().unwrap().dual_stack = true;
        let commands = "slow-link m1 w1; slow-link m1 w1 --one-way --delay 2s; partition w2 m1,w1 --one-way";
        let filters = filters("ks7c07f7", &spec, &after(commands, &spec).unwrap());
        let text =
            filters.iter().map(|filter| format!("# {:?} {:?}\n{}", filter.worker, filter.delays_ms, filter.table));
        let (text, golden) = (text.collect::<String>(), concat!(env!("CARGO_MANIFEST_DIR"), "/src/fault/rules.txt"));
        if std::env::var_os("UPDATE").is_some() {
            fs::write(golden, &text).unwrap();
        }
        assert_eq!(text, fs::read_to_string(golden).unwrap());
    }
}
