//! The owner of a data folder: the file `member`, and the lock that one process at a time has.

use std::{collections::BTreeMap, io, path::Path, path::PathBuf, time::Duration};

use bytes::Bytes;
use keelstone_env::{DiskLock, Env};
use prost::Message;

use crate::{
    MemberInfo, RaftError,
    constants::{DATA_LOCK_TIME_MAX, OLD_PEERS_MAX, PREDECESSORS_MAX},
    peer::Lineage,
};

const FILE: &str = "member";
const LOCK: &str = "lock";
const VERSION: u32 = 1;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The content of the file: CRC-32C of the rest (4 bytes, little endian), then this message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DataOwner {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(fixed64, tag = "2")]
    pub cluster_id: u64,
    #[prost(fixed64, tag = "3")]
    pub member_id: u64,
    /// The cluster has removed this member: its data is of no use but to be looked at.
    #[prost(bool, tag = "4")]
    pub removed: bool,
    /// Absent in what an older release wrote.
    #[prost(message, optional, tag = "5")]
    others: Option<Others>,
    /// The birth time of the log's folder, which a copy does not keep; 0 if it is not known.
    #[prost(fixed64, tag = "6")]
    pub(crate) log_birth_ns: u64,
    /// The log may lack entries that this member has acknowledged.
    #[prost(bool, tag = "7")]
    pub(crate) catching_up: bool,
    /// From a restore or recovery until the first start: where the old cluster may still run.
    #[prost(message, optional, tag = "8")]
    old_members: Option<Others>,
    /// The clusters that this one has succeeded, oldest first.
    #[prost(fixed64, repeated, tag = "9")]
    pub(crate) predecessors: Vec<u64>,
    /// The first start after the recovery or restore has met the old cluster.
    #[prost(bool, tag = "10")]
    pub(crate) refused: bool,
    /// The index of a membership that had this member: a later one without it is a removal, an earlier one is not.
    #[prost(uint64, optional, tag = "11")]
    pub(crate) listed_at: Option<u64>,
    /// Orders clusters with a common predecessor: the time of the restore or recovery in microseconds, or higher.
    #[prost(int64, tag = "12")]
    pub(crate) epoch: i64,
    /// Where members of the predecessors may still start; this member calls them.
    #[prost(string, repeated, tag = "13")]
    pub(crate) old_peers: Vec<String>,
    /// The cluster that has replaced this member's; 0 if it has met none.
    #[prost(fixed64, tag = "14")]
    pub(crate) replaced_by: u64,
}

/// The members that a member can ask for the state if it has lost its own, and with it the list of members.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Others {
    /// By id: `host:port`.
    #[prost(btree_map = "fixed64, string", tag = "1")]
    peer_addresses: BTreeMap<u64, String>,
}

/// The peer addresses of all `members` but `id`.
pub(crate) fn addresses_but(id: u64, members: &BTreeMap<u64, MemberInfo>) -> BTreeMap<u64, String> {
    let others = members.iter().filter(|(other, _)| **other != id);
    others.map(|(other, info)| (*other, info.peer_address.clone())).collect()
}

impl DataOwner {
    pub fn new(cluster_id: u64, member_id: u64) -> Self {
        Self { version: VERSION, cluster_id, member_id, others: Some(Others::default()), ..Self::default() }
    }

    /// The owner of a folder that a restore or a recovery has made, to end the cluster of `old`; that may still run on
    /// `old_members`, and on those that `old` has not asked yet.
    pub fn successor(cluster_id: u64, old: &Self, old_members: &BTreeMap<u64, MemberInfo>) -> Self {
        let mut others = old.old_members.clone().unwrap_or_default();
        others.peer_addresses.extend(addresses_but(old.member_id, old_members));
        let mut owner = Self { old_members: Some(others), ..Self::new(cluster_id, old.member_id) };
        owner.old_peers.clone_from(&old.old_peers);
        owner.succeed(old);
        owner
    }

    /// The same owner, whose cluster also replaces `clusters` (oldest first) and all that were restored from them before
    /// `epoch`. Their members may start at `old_peers`.
    #[must_use]
    pub fn replacing(mut self, clusters: &[u64], epoch: i64, old_peers: &[String]) -> Self {
        let later = std::mem::take(&mut self.predecessors);
        self.add_predecessors(clusters.iter().chain(&later));
        self.epoch = self.epoch.max(epoch);
        self.old_peers.extend_from_slice(old_peers);
        self.old_peers.drain(..self.old_peers.len().saturating_sub(OLD_PEERS_MAX));
        self
    }

    pub(crate) fn lineage(&self) -> Lineage {
        Lineage { cluster_id: self.cluster_id, predecessors: self.predecessors.clone(), epoch: self.epoch }
    }

    /// Where the old cluster may still run; `None` unless this is the first start after a restore or a recovery.
    pub(crate) fn old_members(&self) -> Option<impl Iterator<Item = &String>> {
        self.old_members.as_ref().map(|old| old.peer_addresses.values())
    }

    pub(crate) fn forget_old_members(&mut self) {
        self.old_members = None;
    }

    /// Makes this owner's cluster the successor of the cluster of `old`, and of all that it has succeeded.
    pub(crate) fn succeed(&mut self, old: &Self) {
        self.add_predecessors(old.predecessors.iter().chain([&old.cluster_id]));
        if old.epoch > 0 && old.cluster_id != self.cluster_id {
            self.epoch = self.epoch.max(old.epoch.saturating_add(1));
        }
    }

    fn add_predecessors<'a>(&mut self, ids: impl Iterator<Item = &'a u64>) {
        for id in ids {
            if *id != self.cluster_id && !self.predecessors.contains(id) {
                self.predecessors.push(*id);
            }
            // The first one stays: all that descend from it recognize each other by it.
            if self.predecessors.len() > PREDECESSORS_MAX {
                self.predecessors.remove(1);
            }
        }
    }

    /// The same owner, with the other members of `members` noted.
    pub(crate) fn among(self, members: &BTreeMap<u64, MemberInfo>) -> Self {
        Self { others: Some(Others { peer_addresses: addresses_but(self.member_id, members) }), ..self }
    }

    /// The other members' peer addresses by id, as this one last knew them; `None` if an older release wrote the file.
    pub fn others(&self) -> Option<&BTreeMap<u64, String>> {
        self.others.as_ref().map(|others| &others.peer_addresses)
    }

    /// Reads whose data lies in `data_dir`; `None` if it was never used. Blocks.
    ///
    /// # Errors
    /// If the file is damaged or of an unknown version.
    pub fn read(env: &Env, data_dir: &Path) -> Result<Option<Self>, RaftError> {
        Self::read_file(env, &data_dir.join(FILE))
    }

    pub(crate) fn read_file(env: &Env, path: &Path) -> Result<Option<Self>, RaftError> {
        if !env.disk().exists(path) {
            return Ok(None);
        }
        let damaged = |what: &str| RaftError::Fatal(format!("{} {what}", path.display()));
        let content = Bytes::from(env.disk().read(path)?);
        let Some((sum, body)) = content.split_at_checked(4) else { return Err(damaged("is too short")) };
        if crc32c::crc32c(body).to_le_bytes() != *sum {
            return Err(damaged("is damaged: its checksum is wrong"));
        }
        let owner = Self::decode(body).map_err(|_| damaged("cannot be read"))?;
        if owner.version != VERSION {
            return Err(damaged(&format!("has the unknown version {}", owner.version)));
        }
        Ok(Some(owner))
    }

    /// Writes it, durably. Blocks.
    pub fn write(&self, env: &Env, data_dir: &Path) -> io::Result<()> {
        self.write_file(env, &data_dir.join(FILE))
    }

    pub(crate) fn write_file(&self, env: &Env, path: &Path) -> io::Result<()> {
        let body = self.encode_to_vec();
        let mut content = crc32c::crc32c(&body).to_le_bytes().to_vec();
        content.extend(body);
        env.disk().write_atomically(path, &content)
    }

    /// Records the other members, durably. Blocks.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn note_members(env: &Env, data_dir: &Path, members: &BTreeMap<u64, MemberInfo>) -> Result<(), RaftError> {
        let Some(found) = Self::read(env, data_dir)? else { return Ok(()) };
        let noted = found.clone().among(members);
        if noted != found {
            noted.write(env, data_dir)?;
        }
        Ok(())
    }

    /// Why this member does not run any more.
    pub(crate) fn replacement(&self) -> String {
        format!(
            "a recovery or a restore has replaced this member's cluster {:x}: add this member to the new cluster \
             {:x}. On a master, `keelstone join --master` does that and keeps the old data; otherwise move the data \
             directory away first",
            self.cluster_id, self.replaced_by
        )
    }

    /// Checks that a folder with a log is this owner's, and returns what its file says; writes the file if there is none.
    ///
    /// # Errors
    /// If the folder is another member's, or this member was removed, or its cluster replaced.
    pub(crate) fn claim(self, env: &Env, data_dir: &Path) -> Result<Self, RaftError> {
        let Some(found) = Self::read(env, data_dir)? else {
            self.write(env, data_dir)?;
            return Ok(self);
        };
        let whose = format!("{} holds the data of member {:x}", data_dir.display(), found.member_id);
        if found.removed {
            return Err(RaftError::Fatal(format!(
                "{whose}, which was removed from cluster {:x}; to rejoin, it needs an empty data directory and must \
                 be added as a new member",
                found.cluster_id
            )));
        }
        if found.replaced_by != 0 {
            return Err(RaftError::Fatal(format!("{whose}: {}", found.replacement())));
        }
        if (found.cluster_id, found.member_id) != (self.cluster_id, self.member_id) {
            return Err(RaftError::Fatal(format!(
                "{whose} of cluster {:x}, not of member {:x} of cluster {:x}",
                found.cluster_id, self.member_id, self.cluster_id
            )));
        }
        Ok(found)
    }
}

/// Whether a member has ever voted or taken an entry in `data_dir`; a start that was refused has done neither. Blocks.
///
/// # Errors
/// If the log is damaged.
pub fn has_log(env: &Env, data_dir: &Path) -> Result<bool, RaftError> {
    Ok(!keelstone_wal::is_blank(env, &data_dir.join("wal"))?)
}

/// Takes the folder for this process, making it if it is missing.
///
/// # Errors
/// If another holder does not let go within [`DATA_LOCK_TIME_MAX`].
pub async fn lock_data_dir(env: &Env, data_dir: &Path) -> Result<DiskLock, RaftError> {
    let (disk, dir) = (env.clone(), data_dir.to_owned());
    env.offload(move || disk.disk().create_dir_durably(&dir)).await?;
    let path: PathBuf = data_dir.join(LOCK);
    let deadline = env.now() + DATA_LOCK_TIME_MAX;
    loop {
        match env.disk().lock(&path) {
            Ok(lock) => return Ok(lock),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && env.now() < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(RaftError::Fatal(format!("another process uses the data in {}", data_dir.display())));
            }
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_at_a_time_and_only_its_own_member() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let lock = lock_data_dir(&env, dir.path()).await.unwrap();
        let refused = lock_data_dir(&env, dir.path()).await.unwrap_err();
        assert!(refused.to_string().contains("another process"), "{refused}");
        drop(lock);
        let _lock = lock_data_dir(&env, dir.path()).await.unwrap();

        assert_eq!(DataOwner::read(&env, dir.path()).unwrap(), None);
        DataOwner::new(7, 1).claim(&env, dir.path()).unwrap();
        DataOwner::new(7, 1).claim(&env, dir.path()).unwrap();
        let other = DataOwner::new(8, 1).claim(&env, dir.path()).unwrap_err();
        assert!(other.to_string().contains("of cluster 7, not of member 1 of cluster 8"), "{other}");
        DataOwner { removed: true, ..DataOwner::new(7, 1) }.write(&env, dir.path()).unwrap();
        let removed = DataOwner::new(7, 1).claim(&env, dir.path()).unwrap_err();
        assert!(removed.to_string().contains("was removed from cluster 7"), "{removed}");
    }

    #[test]
    fn a_successor_remembers_its_first_and_its_newest_predecessors_and_never_itself() {
        let mut owner = DataOwner::new(1, 1);
        for cluster_id in 2..=PREDECESSORS_MAX as u64 + 2 {
            let old = std::mem::replace(&mut owner, DataOwner::new(cluster_id, 1));
            owner.succeed(&old);
            owner.succeed(&owner.clone());
        }
        assert_eq!(owner.predecessors, Vec::from_iter([1].into_iter().chain(3..owner.cluster_id)));
        assert_eq!(owner.predecessors.len(), PREDECESSORS_MAX);
        let peers = Vec::from_iter((0..=OLD_PEERS_MAX).map(|port| format!("old:{port}")));
        assert_eq!(owner.replacing(&[], 1, &peers).old_peers, peers[1..]);
    }

    #[test]
    fn a_damaged_or_newer_file_is_refused() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        DataOwner { version: 2, ..DataOwner::new(7, 1) }.write(&env, dir.path()).unwrap();
        let newer = DataOwner::read(&env, dir.path()).unwrap_err();
        assert!(newer.to_string().contains("unknown version 2"), "{newer}");
        let mut content = env.disk().read(&dir.path().join(FILE)).unwrap();
        content[7] ^= 1;
        env.disk().write_atomically(&dir.path().join(FILE), &content).unwrap();
        let damaged = DataOwner::read(&env, dir.path()).unwrap_err();
        assert!(damaged.to_string().contains("checksum"), "{damaged}");
    }
}
