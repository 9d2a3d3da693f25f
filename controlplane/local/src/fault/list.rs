//! The faults of a cluster, and `faults.json`.

use std::{
    collections::BTreeSet,
    fmt, io,
    path::{Path, PathBuf},
};

use keelstone_env::{Env, unusable_file};
use serde::{Deserialize, Serialize};

pub type Hosts = BTreeSet<String>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    Partition { links: Links },
    SlowLink { links: Links, delay_ms: u64 },
    SlowDisk { masters: Hosts, delay_ms: u64 },
}

/// The links between hosts of different groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Links {
    pub groups: Vec<Hosts>,
    /// Only the direction from the first group to the second.
    pub one_way: bool,
}

impl Links {
    /// The hosts whose packets to `receiver` take these links.
    pub fn senders_to<'a>(&'a self, receiver: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        let own = self.groups.iter().position(|group| group.contains(receiver));
        let sends = move |at: usize| own.is_some_and(|own| if self.one_way { at < own } else { at != own });
        self.groups.iter().enumerate().filter(move |(at, _)| sends(*at)).flat_map(|(_, group)| group)
    }
}

fn joined(hosts: &Hosts) -> String {
    Vec::from_iter(hosts.iter().cloned()).join(",")
}

impl fmt::Display for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, separator) = if self.one_way { ("from", " to ") } else { ("between", " and ") };
        write!(f, "packets {first} {}", Vec::from_iter(self.groups.iter().map(joined)).join(separator))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition { links } => write!(f, "{links} are lost"),
            Self::SlowLink { links, delay_ms } => write!(f, "{links} take {delay_ms} ms longer"),
            Self::SlowDisk { masters, delay_ms } => write!(f, "syncs of {} take {delay_ms} ms longer", joined(masters)),
        }
    }
}

pub fn file(dir: &Path) -> PathBuf {
    dir.join("faults.json")
}

pub fn load(dir: &Path) -> io::Result<Vec<Fault>> {
    parse(&file(dir), std::fs::read(file(dir)))
}

pub fn parse(file: &Path, content: io::Result<impl AsRef<[u8]>>) -> io::Result<Vec<Fault>> {
    let damaged = |error| unusable_file(file, format!("{error}; `keelstone fault heal` removes all faults"));
    match content {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        text => serde_json::from_slice(text?.as_ref()).map_err(damaged),
    }
}

pub fn save(dir: &Path, faults: &[Fault]) -> io::Result<()> {
    Env::os().disk().write_atomically(&file(dir), &serde_json::to_vec_pretty(faults)?)
}
