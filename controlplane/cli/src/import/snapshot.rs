//! Rewrites the snapshot of kube-apiserver's etcd into one that masters can be restored from. Each object keeps its
//! revision, and so its resourceVersion; older states are left out.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc};

use keelstone_apiserver::Encryption;
use keelstone_backup::{
    archive::MvccSource,
    etcd::{About, EtcdFile, save},
};
use keelstone_env::Env;
use keelstone_etcd_api::mvccpb::KeyValue;
use keelstone_mvcc::{Applied, Import, ImportHead, Mvcc, MvccOptions, Row};

use super::{
    decrypt::Keys,
    object::{self, ROOT},
};
use crate::{commands::store::open_engine, failure::Failure, host::unless_missing};

/// Objects between two lines of progress.
const PROGRESS_OBJECTS: usize = 10_000;
/// The objects that are named one by one when they cannot be imported.
const UNREADABLE_NAMED_MAX: usize = 20;
/// kube-apiserver's note of its last compaction.
const COMPACTION_KEY: &str = "compact_rev_key";

/// What became of the snapshot's keys.
#[derive(Default)]
struct Tally {
    objects: usize,
    /// Keys of other programs that share the etcd.
    foreign: usize,
    unreadable: usize,
    reasons: Vec<String>,
}

pub async fn convert(
    from: &Path,
    to: &Path,
    old: &Keys,
    new: &Encryption,
    skip_unreadable: bool,
) -> Result<(), Failure> {
    if to.canonicalize().is_ok_and(|to| from.canonicalize().is_ok_and(|from| from == to)) {
        return Err(Failure::Usage(format!("{} would be overwritten: move it out of --dir", from.display())));
    }
    let env = Env::os();
    println!("reading {}", from.display());
    let file = EtcdFile::open(&**env.disk(), from, false).map_err(|error| Failure::Usage(error.to_string()))?;
    let head = file.head()?;
    // The objects are gathered on the disk, as they may be larger than the memory.
    let work = to.with_extension("work");
    unless_missing(fs::remove_dir_all(&work))?;
    let mvcc = Arc::new(Mvcc::open(open_engine(&work)?, MvccOptions::default())?);
    let (revision, applied) = (head.revision, Applied::default());
    let mut import = mvcc.begin_import(ImportHead { revision, compacted: revision, hash: 0, applied })?;
    let tally = copy_objects(&env, &file, old, new, &mut import).await?;
    // Events keep the leases by which they expire.
    head.leases.into_iter().try_for_each(|lease| import.lease(lease))?;
    import.finish()?;
    let verdict = tally.verdict(skip_unreadable);
    if verdict.is_ok() {
        unless_missing(fs::remove_file(to))?;
        let about = About { cluster_version: "3.5.0".into(), ..About::default() };
        save(&env, &MvccSource::new(env.clone(), mvcc.clone(), 0, about), to).await?;
    }
    // The engine writes to its folder until it is closed.
    drop(mvcc);
    fs::remove_dir_all(&work)?;
    verdict.map(|text| println!("{text}")).map_err(Failure::Failed)
}

async fn copy_objects(
    env: &Env,
    file: &EtcdFile,
    old: &Keys,
    new: &Encryption,
    import: &mut Import,
) -> Result<Tally, Failure> {
    let (mut newest, mut rows) = (BTreeMap::new(), file.rows());
    while let Some(Row { main, sub, kv }) = rows.next()? {
        // A copy, because the key is a slice of a whole page.
        newest.insert(kv.key.to_vec(), (main, sub));
    }
    let (mut tally, mut rows) = (Tally::default(), file.rows());
    while let Some(Row { main, sub, kv }) = rows.next()? {
        if kv.version == 0 || newest.get(&*kv.key) != Some(&(main, sub)) {
            continue;
        }
        let key = String::from_utf8_lossy(&kv.key).into_owned();
        let Some(path) = key.strip_prefix(ROOT) else {
            tally.foreign += usize::from(key != COMPACTION_KEY);
            continue;
        };
        match object::read(path, &kv.value, old).await {
            Ok(None) => {}
            Ok(Some(object)) => {
                let (key, value) =
                    new.try_seal(env.random(), &object.resource, &object.value).map_err(Failure::Failed)?;
                import.row(Row { main, sub, kv: KeyValue { key: key.into(), value, ..kv } })?;
                tally.objects += 1;
                if tally.objects.is_multiple_of(PROGRESS_OBJECTS) {
                    println!("{} objects", tally.objects);
                }
            }
            Err(why) => tally.note_unreadable(&key, &why),
        }
    }
    Ok(tally)
}

impl Tally {
    fn note_unreadable(&mut self, key: &str, why: &str) {
        self.unreadable += 1;
        if self.reasons.len() < UNREADABLE_NAMED_MAX {
            self.reasons.push(format!("\n  {}: {why}", key.escape_debug()));
        }
    }

    /// What the user is told, as an error if the import must not go on.
    fn verdict(&self, skip_unreadable: bool) -> Result<String, String> {
        let Self { objects, foreign, unreadable, reasons } = self;
        let reasons = reasons.concat();
        if *unreadable > 0 && !skip_unreadable {
            return Err(format!(
                "{unreadable} objects cannot be imported:{reasons}\nkube-apiserver stores an object with the current \
                 version and key when it is written. Run `kubectl get RESOURCE -A -o json | kubectl replace -f -` and \
                 take a new snapshot, or pass --skip-unreadable to skip these objects"
            ));
        }
        if *objects == 0 {
            return Err(format!("the snapshot has no Kubernetes objects under {ROOT}"));
        }
        let mut text = format!("{objects} objects are imported.");
        if *unreadable > 0 {
            text += &format!("\n{unreadable} objects were skipped:{reasons}");
        }
        if *foreign > 0 {
            text += &format!(
                "\n{foreign} keys outside {ROOT} were skipped: the program that wrote them needs its own etcd."
            );
        }
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_old_snapshot_is_never_overwritten() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let refusal = convert(file.path(), file.path(), &Keys::default(), &Encryption::default(), false).await;
        assert!(matches!(refusal, Err(Failure::Usage(said)) if said.contains("would be overwritten")));
    }

    #[test]
    fn objects_are_left_out_only_on_request_and_the_first_are_named() {
        let mut tally = Tally { objects: 1, ..Tally::default() };
        (0..=UNREADABLE_NAMED_MAX).for_each(|n| tally.note_unreadable(&format!("/registry/a/{n}"), "why"));
        for text in [tally.verdict(false).unwrap_err(), tally.verdict(true).unwrap()] {
            assert!(text.contains("21 objects") && text.matches(": why").count() == UNREADABLE_NAMED_MAX, "{text}");
        }
        assert!(Tally::default().verdict(true).is_err());
    }
}
