//! The clusters that a restore from a backup directory replaces, and the highest revision that they are known to have had.
//!
//! All of this only adds to what a restore knows, so a file that cannot be read is passed over.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{folder::Folder, progress::read_progress, segment::SegmentReader};
use crate::{BackupError, constants::LINEAGE_CLUSTERS_MAX};

/// Written by the backup: the clusters that its own has replaced.
pub(super) const PREDECESSORS: &str = "lineage.json";
/// Written by restores from the directory, and by the download that made it.
pub(super) const RESTORES: &str = "restores.json";
/// The start of the name of a directory with an earlier cluster's backup.
pub(super) const ASIDE: &str = "cluster-";

/// Clusters that descend from one another through restores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Lineage {
    /// The first is the oldest.
    pub clusters: Vec<u64>,
    /// The highest revision that any of them is known to have had.
    pub revision: i64,
}

impl Lineage {
    pub fn new(clusters: impl IntoIterator<Item = u64>, revision: i64) -> Self {
        let mut lineage = Self::default();
        lineage.add(Self { clusters: clusters.into_iter().collect(), revision });
        lineage
    }

    pub fn add(&mut self, other: Self) {
        self.revision = self.revision.max(other.revision);
        for id in other.clusters {
            if id != 0 && !self.clusters.contains(&id) {
                self.clusters.push(id);
            }
            if self.clusters.len() > LINEAGE_CLUSTERS_MAX {
                self.clusters.remove(1);
            }
        }
    }

    /// All that `folder` knows: of its own cluster, of the clusters before it, of earlier restores from it, and of the backups
    /// that a master keeps in the same place. Blocks.
    pub fn read(folder: &Folder) -> Self {
        // A user's own directories may have such a name too.
        let is_aside = |dir: &Path| {
            let id = dir.file_name().and_then(|name| name.to_str()?.strip_prefix(ASIDE));
            let said = || read_progress(&folder.at(dir.to_owned())).ok().flatten();
            id.is_some_and(|id| said().is_some_and(|said| format!("{:x}", said.cluster_id) == id))
        };
        let top = folder.dir().parent().filter(|_| is_aside(folder.dir())).unwrap_or(folder.dir());
        let aside = folder.disk().list(top).unwrap_or_default().into_iter().filter(|dir| is_aside(dir));
        let mut lineage = Self::of_one(folder);
        for dir in aside.chain([top.to_owned()]).filter(|dir| dir != folder.dir()) {
            lineage.add(Self::of_one(&folder.at(dir)));
        }
        lineage
    }

    fn of_one(folder: &Folder) -> Self {
        let mut lineage = Self::read_file(folder, PREDECESSORS);
        if let Ok(Some(said)) = read_progress(folder) {
            lineage.add(Self::new([said.cluster_id], said.revision.max(said.store_revision)));
        }
        // A copy of the directory may lack the small files.
        if let Some(newest) = folder.segments().unwrap_or_default().pop() {
            let header = SegmentReader::open(folder.disk(), &newest.path, newest.is_open).map(|reader| reader.header());
            lineage.add(Self::new(header.map(|header| header.cluster_id), newest.first_revision));
        }
        lineage.add(Self::read_file(folder, RESTORES));
        lineage
    }

    /// The clusters that the cluster of `folder` has replaced. Blocks.
    pub fn predecessors(folder: &Folder) -> Vec<u64> {
        Self::read_file(folder, PREDECESSORS).clusters
    }

    /// Leaves this in `folder` for later restores from it. Blocks.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn note(self, folder: &Folder) -> Result<(), BackupError> {
        let mut all = Self::read_file(folder, RESTORES);
        all.add(self);
        all.write_file(folder, RESTORES)
    }

    fn read_file(folder: &Folder, name: &str) -> Self {
        let text = folder.disk().read(&folder.dir().join(name)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    pub(super) fn write_file(&self, folder: &Folder, name: &str) -> Result<(), BackupError> {
        let path = folder.dir().join(name);
        let text = serde_json::to_vec(self).map_err(|error| BackupError::refused(error.to_string()))?;
        folder.disk().write_atomically(&path, &text).map_err(BackupError::at(path))
    }
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;

    use super::*;
    use crate::archive::{Progress, progress::write_progress};

    #[test]
    fn a_directory_knows_the_backups_that_a_master_has_set_aside() {
        let dir = tempfile::tempdir().unwrap();
        let backup_of = |name: &str, cluster_id, revision| {
            let folder = Folder::new(&Env::os(), dir.path().join(name));
            folder.create().unwrap();
            write_progress(&folder, &Progress { cluster_id, revision, ..Progress::default() }).unwrap();
            folder
        };
        let top = backup_of("backup", 0xa, 10);
        Lineage::new([0xb], 20).note(&top).unwrap();
        let aside = Folder::new(&Env::os(), top.set_aside_other_cluster(0xc).unwrap().unwrap());
        backup_of("backup", 0xc, 30);
        let unrelated = backup_of("backup/cluster-d", 7, 40);
        assert_eq!(Lineage::read(&top), Lineage::new([0xc, 0xa, 0xb], 30));
        assert_eq!(Lineage::read(&aside), Lineage::new([0xa, 0xb, 0xc], 30));
        assert_eq!(Lineage::read(&unrelated), Lineage::new([7], 40));
    }

    #[test]
    fn at_the_limit_the_first_cluster_and_the_newest_stay() {
        let last = LINEAGE_CLUSTERS_MAX as u64;
        assert_eq!(Lineage::new((0..=last).chain([3]), 0).clusters, Vec::from_iter(1..=last));
        assert_eq!(Lineage::new(1..=last + 2, 0).clusters, Vec::from_iter([1].into_iter().chain(4..=last + 2)));
    }
}
