//! The record on disk of a volume on this node: written before each call to a driver, so that an agent that was killed
//! knows the mounts that may exist, also when pod and volume are long gone from the API.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use keelstone_env::Env;
use keelstone_plugin_api::volume;
use serde::{Deserialize, Serialize};

use super::order::{MountState, Trace};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Id {
    pub driver: String,
    pub handle: String,
}

impl Id {
    /// As nodes and controllers name volumes to each other.
    pub fn unique_name(&self) -> String {
        volume::unique_name(&self.driver, &self.handle)
    }

    /// The object by which the controller asks the driver to attach the volume to a node.
    pub fn attachment(&self, node: &str) -> String {
        volume::attachment(&self.handle, &self.driver, node)
    }

    fn file(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.json", self.attachment("")))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub id: Id,
    /// A controller attaches it to the node first, and must not take it away before it is unstaged.
    pub attaches: bool,
    pub staging: PathBuf,
    /// By the uid of the pod.
    pub targets: BTreeMap<String, PathBuf>,
    pub found: MountState,
}

impl Record {
    /// Writes the record into `folder`. Blocks.
    pub fn write(&self, env: &Env, folder: &Path) -> io::Result<()> {
        let file = self.id.file(folder);
        match self.found.is_empty() {
            false => env.disk().write_atomically(&file, &serde_json::to_vec(self).map_err(io::Error::other)?),
            true => match env.disk().remove_file(&file) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            },
        }
    }

    /// The pods that are still to have a place keep it.
    pub fn trim(&mut self) {
        let Self { targets, found, .. } = self;
        targets.retain(|pod, _| found.published.contains_key(pod));
    }

    /// Mounts that were sure when the record was written are not sure any more, and no pod is about to mount the
    /// volume.
    fn reopened(mut self) -> Self {
        let after = |trace: Trace| if trace == Trace::No { Trace::No } else { Trace::Perhaps };
        self.found.staged = after(self.found.staged);
        self.found.published.retain(|_, trace| *trace != Trace::No);
        self.found.published.values_mut().for_each(|trace| *trace = after(*trace));
        self.trim();
        self
    }
}

/// All records of a folder, which is made if it is not there. Blocks.
///
/// # Errors
/// If the folder cannot be read.
pub fn read_all(env: &Env, folder: &Path) -> io::Result<Vec<Record>> {
    env.disk().create_dir_all(folder)?;
    let mut records = Vec::new();
    for file in env.disk().list(folder)?.into_iter().filter(|file| file.extension().is_some_and(|kind| kind == "json"))
    {
        match env.disk().read(&file).and_then(|text| serde_json::from_slice(&text).map_err(io::Error::other)) {
            Ok(record) => records.push(Record::reopened(record)),
            Err(error) => {
                tracing::error!(file = %file.display(), %error, "a volume may stay mounted: its record cannot be read");
            }
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_outlives_the_agent_but_not_what_it_speaks_of() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let folder = dir.path().join("csi");
        assert!(read_all(&env, &folder).unwrap().is_empty());
        let id = Id { driver: "d".into(), handle: "h".into() };
        let (targets, staging) = (BTreeMap::from([("u".into(), "/t".into()), ("v".into(), "/w".into())]), "/s".into());
        let mut record = Record { id, attaches: true, staging, targets, found: MountState::default() };
        record.found.staged = Trace::Yes;
        record.found.published = BTreeMap::from([("u".to_owned(), Trace::Yes), ("v".to_owned(), Trace::No)]);
        record.write(&env, &folder).unwrap();
        let read = read_all(&env, &folder).unwrap();
        assert_eq!((read.len(), read[0].found.staged, read[0].targets.len()), (1, Trace::Perhaps, 1));
        record.found = MountState::default();
        record.write(&env, &folder).unwrap();
        record.write(&env, &folder).unwrap();
        assert!(read_all(&env, &folder).unwrap().is_empty());
    }
}
