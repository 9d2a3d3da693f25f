use keelstone_backup::{archive::Target, constants::EPOCH_REVISIONS};

use crate::{
    RemoteBackup,
    choice::{NoChoice, choose, has_expired, lineage},
    manifest::{Content, File, Log, Manifest},
};

const HOUR: u64 = 3_600_000;

/// A copy with a full backup at its beginning and a log up to its end; each is a revision and an hour.
fn copy(cluster_id: u64, begin: (i64, u64), end: (i64, u64)) -> RemoteBackup {
    let (begun_unix_ms, unix_ms) = (begin.1 * HOUR, end.1 * HOUR);
    let log =
        Log { first_revision: begin.0 + 1, begun_unix_ms, last_frame: (0, 0), through: end.0, unix_ms, sealed: false };
    let mut manifest = Manifest::new(cluster_id, begun_unix_ms);
    for content in [Content::Full { revision: begin.0, unix_ms: begun_unix_ms }, Content::Log(log)] {
        manifest.files.insert(content.name(), File { upload: 0, ends: vec![1], content });
    }
    RemoteBackup { dir: String::new(), manifest, modified_unix_ms: unix_ms }
}

/// The copy of a cluster that was restored at the hour `begin`.
fn restored_from(predecessor: u64, cluster_id: u64, begin: u64) -> RemoteBackup {
    let mut restored = copy(cluster_id, (EPOCH_REVISIONS + 100, begin), (EPOCH_REVISIONS + 200, 50));
    restored.manifest.predecessors = vec![predecessor];
    restored
}

fn chosen(backups: &[RemoteBackup], target: Target) -> Result<usize, NoChoice> {
    choose(backups, target).map(|(at, _)| at)
}

#[test]
fn in_a_cluster_revisions_decide_and_not_clocks() {
    let backups = [copy(1, (1, 0), (50, 5)), copy(1, (60, 6), (100, 10)), copy(1, (1, 0), (99, 11))];
    assert_eq!(chosen(&backups, Target::Latest), Ok(1));
    assert_eq!(chosen(&backups, Target::Revision(55)), Ok(2));
    assert_eq!(chosen(&backups, Target::Time(5 * HOUR + 1)), Ok(2));
    assert_eq!(chosen(&backups, Target::Revision(101)), Err(NoChoice::NotCovered));
}

#[test]
fn a_restored_cluster_follows_its_predecessor_and_leaves_its_moments() {
    let backups = [copy(1, (1, 0), (100, 10)), copy(2, (EPOCH_REVISIONS + 50, 11), (EPOCH_REVISIONS + 60, 12))];
    assert_eq!(chosen(&backups, Target::Latest), Ok(1));
    assert_eq!(chosen(&backups, Target::Time(11 * HOUR)), Ok(1));
    assert_eq!(chosen(&backups, Target::Time(9 * HOUR)), Ok(0));
    assert_eq!(chosen(&backups, Target::Revision(100)), Ok(0));
}

#[test]
fn neither_a_drill_nor_an_empty_cluster_is_taken_for_the_successor() {
    let real = copy(1, (1, 0), (100, 10));
    let drill = |end| copy(2, (EPOCH_REVISIONS, 5), (EPOCH_REVISIONS + 1, end));
    for other in [drill(6), drill(12), copy(3, (1, 11), (20, 12))] {
        assert_eq!(chosen(&[real.clone(), other], Target::Latest), Err(NoChoice::Ambiguous));
    }
}

#[test]
fn a_copy_expires_a_whole_retention_after_it_was_replaced() {
    let expired = |other: RemoteBackup, since: u64| {
        let own = copy(1, (1, 0), (100, 10));
        has_expired(Some(&own), 10 * HOUR, &[own.clone(), other], since * HOUR)
    };
    assert!(expired(copy(1, (1, 0), (500, 50)), 11));
    assert!(!expired(copy(1, (1, 0), (500, 50)), 10));
    let restored = || restored_from(1, 2, 40);
    assert!(!expired(restored(), 40) && expired(restored(), 41));
    assert!(!expired(restored_from(1, 2, 5), 49), "a drill started while the cluster was running");
    assert!(!expired(restored_from(7, 2, 40), 49), "the successor of another cluster");
    assert!(!expired(copy(3, (1, 11), (500, 50)), 49), "an unrelated cluster");
    assert!(!expired(copy(3, (1, 11), (99, 50)), 49), "an empty cluster replaces nothing");
    assert!(!expired(copy(1, (1, 0), (100, 10)), 49), "two equal copies must not delete each other");
}

#[test]
fn a_restore_replaces_the_relatives_of_its_cluster_and_exceeds_all_revisions() {
    let stranger = copy(4, (1, 0), (5 * EPOCH_REVISIONS, 60));
    let of_an_older_release = copy(3, (EPOCH_REVISIONS + 100, 11), (EPOCH_REVISIONS + 101, 12));
    let backups = [copy(1, (1, 0), (100, 10)), restored_from(1, 2, 5), of_an_older_release, stranger];
    let replaced = lineage(&backups[0], &backups);
    assert_eq!((replaced.clusters, replaced.revision), (vec![1, 2, 3], 5 * EPOCH_REVISIONS));
    assert_eq!(lineage(&backups[1], &backups).clusters, [1, 2]);
    assert_eq!(lineage(&backups[2], &backups).clusters, [3, 1]);
}
