//! Keeps the answer to `HashKV` for a revision the same when that revision is compacted.
//!
//! etcd hashes its whole database in each compaction, and answers with that hash until it restarts. A compaction here reads
//! only what has changed, so a member remembers what it has answered instead. Without such an answer it hashes what the
//! compaction has left, as a restarted etcd does; `compact_revision` tells the two apart.

use std::{
    collections::VecDeque,
    sync::{Mutex, PoisonError},
};

use keelstone_etcd_api::pb::HashKvResponse;

use crate::constants::HASHES_REMEMBERED_MAX;

/// The last answers for revisions that were not compacted yet, oldest first.
#[derive(Default)]
pub(crate) struct ToldHashes(Mutex<VecDeque<HashKvResponse>>);

impl ToldHashes {
    /// The answer to a request for `revision` (0 = the current one), for which `computed` is the hash now.
    pub fn answer(&self, revision: i64, computed: HashKvResponse) -> HashKvResponse {
        let mut told = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if computed.compact_revision == computed.hash_revision {
            return told.iter().find(|told| told.hash_revision == revision).copied().unwrap_or(computed);
        }
        told.retain(|told| told.hash_revision != computed.hash_revision);
        if told.len() == HASHES_REMEMBERED_MAX {
            told.pop_front();
        }
        told.push_back(computed);
        computed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(compact_revision: i64, hash_revision: i64) -> HashKvResponse {
        HashKvResponse { header: None, hash: 7, compact_revision, hash_revision }
    }

    #[test]
    fn the_last_answers_outlast_the_compaction_of_their_revision() {
        let told = ToldHashes::default();
        assert_eq!(told.answer(0, hash(-1, 5)), hash(-1, 5));
        assert_eq!(told.answer(5, hash(2, 5)), hash(2, 5), "an earlier compaction changes it, as in etcd");
        assert_eq!(told.answer(0, hash(5, 5)), hash(5, 5), "the current state is always hashed");
        for revision in (6..).take(HASHES_REMEMBERED_MAX) {
            assert_eq!(told.answer(5, hash(5, 5)), hash(2, 5));
            told.answer(revision, hash(5, revision));
        }
        assert_eq!(told.answer(5, hash(5, 5)), hash(5, 5));
    }
}
