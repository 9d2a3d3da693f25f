//! Which of a bucket's copies is restored, and which have expired. Pure.

use keelstone_backup::{
    archive::{Lineage, Target},
    constants::EPOCH_REVISIONS,
};

use crate::{RemoteBackup, constants::SAME_MOMENT_MS, manifest::Reach};

/// Why no copy is chosen.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NoChoice {
    NotCovered,
    /// Several clusters cover the target, and none is clearly the successor of the others.
    Ambiguous,
}

/// The copy that gets closest to `target`, by its position. For a time that only settles the cluster: a manifest does not
/// show the gaps in a log.
///
/// Of several clusters the newest counts, if it continues the others as a restored one does: it began after their end,
/// at a higher revision. A drill beside the real cluster, or an empty cluster after it, must not be restored by mistake.
pub(crate) fn choose(backups: &[RemoteBackup], target: Target) -> Result<(usize, Reach), NoChoice> {
    let covering: Vec<_> =
        backups.iter().enumerate().filter_map(|(at, b)| Some((at, b, b.manifest.reach(target)?))).collect();
    let (_, newest, _) = covering.iter().max_by_key(|(_, backup, _)| backup.latest().1).ok_or(NoChoice::NotCovered)?;
    let cluster_id = newest.cluster_id();
    let (own, others): (Vec<_>, Vec<_>) = covering.iter().partition(|(_, backup, _)| backup.cluster_id() == cluster_id);
    if !others.iter().all(|(_, backup, _)| continues(cluster_id, backup, backups)) {
        return Err(NoChoice::Ambiguous);
    }
    // Clocks differ, revisions do not: time decides only if a time is asked for.
    let closeness = |backup: &RemoteBackup, reach: &Reach| match target {
        Target::Time(_) => (reach.unix_ms, backup.latest().0),
        _ => (0, backup.latest().0),
    };
    let best = own.into_iter().max_by_key(|(_, backup, reach)| closeness(backup, reach));
    best.map(|(at, _, reach)| (*at, reach.clone())).ok_or(NoChoice::NotCovered)
}

/// Whether the cluster `cluster_id` started after `earlier` had ended, and has a higher revision.
fn continues(cluster_id: u64, earlier: &RemoteBackup, backups: &[RemoteBackup]) -> bool {
    let of_cluster = backups.iter().filter(|backup| backup.cluster_id() == cluster_id);
    let begun_unix_ms = of_cluster.clone().map(|backup| backup.manifest.created_unix_ms).min().unwrap_or(0);
    let highest = of_cluster.map(|backup| backup.latest().0).max().unwrap_or(0);
    let (revision, unix_ms) = earlier.latest();
    revision < highest && unix_ms <= begun_unix_ms + SAME_MOMENT_MS
}

/// What a restore from `chosen` replaces: its cluster, and the clusters that are related to it through restores.
pub(crate) fn lineage(chosen: &RemoteBackup, backups: &[RemoteBackup]) -> Lineage {
    let line = |backup: &RemoteBackup| [&backup.manifest.predecessors[..], &[backup.cluster_id()]].concat();
    // An older release does not say what it has replaced, but its revisions show that it was restored.
    let seems_restored_from = |later: &RemoteBackup, earlier| {
        later.manifest.fulls().all(|(_, revision, _)| revision > EPOCH_REVISIONS)
            && continues(later.cluster_id(), earlier, backups)
    };
    let own = line(chosen);
    let related = backups.iter().filter(|other| {
        line(other).iter().any(|id| own.contains(id))
            || seems_restored_from(other, chosen)
            || seems_restored_from(chosen, other)
    });
    let highest = backups.iter().map(|backup| backup.latest().0).max().unwrap_or(0);
    Lineage::new(own.iter().copied().chain(related.flat_map(line)), highest)
}

/// The copies that have keys, best first, for a restore from the cluster `cluster_id`: those of all clusters if one
/// follows the others, else its own. A new master may have uploaded its store before it had the keys.
pub(crate) fn key_sources(backups: &[RemoteBackup], cluster_id: u64) -> Vec<&RemoteBackup> {
    let has_successor = choose(backups, Target::Latest).is_ok();
    let mut sources = Vec::from_iter(backups.iter().filter(|backup| {
        (has_successor || backup.cluster_id() == cluster_id) && backup.manifest.keys().next().is_some()
    }));
    sources.sort_by_key(|backup| std::cmp::Reverse(backup.latest()));
    sources
}

/// Whether a copy that was last written at `modified_unix_ms` may go; `copy` is `None` if it never got a manifest.
///
/// It has to be older than the retention, which begins at `since_unix_ms`, and so has a later copy that reaches as far: one
/// of its own cluster, or of a cluster that was restored from it after its end. So a cluster that is restored after weeks
/// still keeps its predecessor's backup for a whole retention, and a drill or an unrelated cluster deletes nothing.
pub(crate) fn has_expired(
    copy: Option<&RemoteBackup>,
    modified_unix_ms: u64,
    backups: &[RemoteBackup],
    since_unix_ms: u64,
) -> bool {
    let follows = |other: &RemoteBackup, copy: &RemoteBackup| match other.cluster_id() == copy.cluster_id() {
        true => other.latest().0 >= copy.latest().0,
        false => {
            other.manifest.predecessors.contains(&copy.cluster_id()) && continues(other.cluster_id(), copy, backups)
        }
    };
    let replaces = |other: &RemoteBackup| {
        other.modified_unix_ms > modified_unix_ms
            && other.manifest.created_unix_ms < since_unix_ms
            && copy.is_none_or(|copy| follows(other, copy))
    };
    modified_unix_ms < since_unix_ms && backups.iter().any(replaces)
}
