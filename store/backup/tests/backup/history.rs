//! Reads of the past from a backup directory, compared with the store's own rows.
#![allow(clippy::disallowed_methods)] // it damages files

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use keelstone_backup::{
    BackupError,
    archive::{Folder, History, Recorder, RecorderOptions},
    constants::{HISTORY_BLOCK_BYTES, HISTORY_INDEXES_MAX, HISTORY_PAGE_BYTES_MAX},
};
use keelstone_env::{Env, OpenMode};
use keelstone_etcd_api::pb;
use keelstone_mvcc::{Op, Row};
use proptest::{prelude::*, sample::Index};
use tempfile::TempDir;

use crate::{
    archive::{catch_up, options, source},
    common::{Store, compact, content, delete, put},
};

/// Of the cluster that `source` names.
fn history(dir: &Path) -> History {
    History::new(Folder::new(&Env::os(), dir), 7)
}

type State = BTreeMap<Bytes, (i64, Bytes)>;

fn state(history: &mut History, revision: i64, keys_max: usize) -> Result<State, BackupError> {
    let (mut state, mut next) = (State::new(), Some(Bytes::from_static(b"a")));
    while let Some(start) = next {
        let page;
        (page, next) = history.range(revision, (&start, b"z"), keys_max)?;
        assert!(page.len() <= keys_max);
        state.extend(page.into_iter().map(|kv| (kv.key, (kv.mod_revision, kv.value))));
    }
    Ok(state)
}

fn replay(rows: &BTreeMap<(i64, u32), Row>, revision: i64) -> State {
    let mut state = State::new();
    for Row { kv, .. } in rows.values().filter(|row| row.main <= revision) {
        match kv.version {
            0 => state.remove(&kv.key),
            _ => state.insert(kv.key.clone(), (kv.mod_revision, kv.value.clone())),
        };
    }
    state
}

#[derive(Clone, Debug)]
enum Step {
    Write(Op),
    BackUp,
    Full,
    /// Leaves a gap if the backup is behind.
    Compact,
    /// A new process indexes all files.
    Restart,
    /// Changes a byte of a stored index, or cuts it there.
    Damage(Index, Index, bool),
}

fn indexes(dir: &Path) -> Vec<PathBuf> {
    Env::os().disk().list(&dir.join("index")).unwrap_or_default()
}

/// Each damaged index fails at most one call.
fn read_until_repaired(history: &mut History, damaged: usize) {
    let failures = (1..=history.reach().unwrap().1).flat_map(|revision| vec![revision; damaged]);
    let failures = failures.filter(|revision| matches!(state(history, *revision, 9), Err(BackupError::Damaged(_))));
    assert!(failures.count() <= damaged);
}

fn step() -> impl Strategy<Value = Step> {
    let all = Op::DeleteRange(pb::DeleteRangeRequest { key: "b".into(), range_end: "e".into(), ..Default::default() });
    prop_oneof![
        20 => ("[a-e]", "[xy]{0,400}").prop_map(|(key, value)| Step::Write(put(&key, &value, 0))),
        2 => "[a-e]".prop_map(|key| Step::Write(put(&key.repeat(HISTORY_BLOCK_BYTES), "a block of its own", 0))),
        2 => Just(Step::Restart),
        2 => any::<(Index, Index, bool)>().prop_map(|(file, byte, is_cut)| Step::Damage(file, byte, is_cut)),
        5 => "[a-e]".prop_map(|key| Step::Write(delete(&key))),
        1 => Just(Step::Write(all)),
        6 => Just(Step::BackUp),
        1 => Just(Step::Full),
        1 => Just(Step::Compact),
    ]
}

/// Every revision is either read as the store had it, or reported as a gap.
fn check(history: &mut History, rows: &BTreeMap<(i64, u32), Row>, newest: i64, page_max: usize) {
    let (oldest, reached) = history.reach().unwrap();
    assert_eq!(reached, newest);
    let (mut changes, mut gaps, mut below) = (Vec::new(), Vec::new(), Some(newest + 1));
    while let Some(revision) = below {
        let page = history.changes(revision, b"", &|key| key != b"e", page_max).unwrap();
        let [of_prefix, of_filter] = [(&b"c"[..], None), (b"", Some(b'c'))].map(|(prefix, first)| {
            history
                .changes(revision, prefix, &|key| first.is_none_or(|first| key[0] == first), page_max)
                .unwrap()
                .changes
        });
        assert_eq!(of_prefix, of_filter);
        changes.extend(page.changes);
        gaps.extend(page.gap);
        below = page.oldest.map(|oldest| oldest.revision);
    }
    let is_known = |revision: i64| revision > oldest.revision && !gaps.iter().any(|gap| gap.contains(&revision));
    let value = |revision, key: &Bytes| replay(rows, revision).remove(key).map(|(_, value)| value);
    let wanted = rows.values().filter(|row| is_known(row.main) && row.kv.key != "e");
    let wanted =
        wanted.map(|Row { main, kv, .. }| (*main, kv.key.clone(), value(main - 1, &kv.key), value(*main, &kv.key)));
    assert!(changes.is_sorted_by_key(|change| -change.at.revision));
    let found = changes
        .into_iter()
        .map(|one| (one.at.revision, one.key, one.before.map(|kv| kv.value), one.after.map(|kv| kv.value)));
    let mut found = Vec::from_iter(found);
    found.sort();
    assert_eq!(found, Vec::from_iter(wanted));
    for revision in 1..=newest + 1 {
        match state(history, revision, page_max) {
            Ok(state) => assert_eq!(state, replay(rows, revision), "at {revision}"),
            Err(BackupError::Refused(_)) => {
                assert!(revision > newest || !is_known(revision) && revision != oldest.revision)
            }
            Err(error) => panic!("{error}"),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_history_has_what_the_store_had(
        steps in prop::collection::vec(step(), 1..60),
        page_max in 1..6_usize,
        index_bytes_max in prop_oneof![Just(0), Just(2_000), Just(1 << 20)],
    ) {
        let (dir, mut store, mut rows) = (TempDir::new().unwrap(), Store::default(), BTreeMap::new());
        let open = || history(dir.path()).with_index_bytes_max(index_bytes_max);
        let mut history = open();
        let (options, runtime) = (RecorderOptions { keep: 2, ..options(dir.path()) }, tokio::runtime::Runtime::new().unwrap());
        let (mut has_gaps, mut backed_up) = (false, 0);
        for step in [Step::BackUp].iter().chain(&steps).chain([&Step::BackUp]) {
            rows.extend(content(&store.mvcc).rows.into_iter().map(|row| ((row.main, row.sub), row)));
            let revision = store.mvcc.revision();
            match step {
                Step::Write(op) => store.apply(std::slice::from_ref(op)),
                Step::Compact => {
                    has_gaps |= backed_up < revision;
                    store.apply(&[compact(revision)]);
                }
                Step::Full => drop(runtime.block_on(Recorder::new(Env::os(), source(&store), options.clone()).unwrap().full_once())),
                Step::Restart => {
                    history = open();
                    while history.prepare().unwrap() {}
                    let folder = Folder::new(&Env::os(), dir.path());
                    let closed = folder.segments().unwrap().iter().filter(|segment| !segment.is_open).count();
                    prop_assert_eq!(indexes(dir.path()).len(), closed + folder.fulls().unwrap().len());
                }
                Step::Damage(file, byte, is_cut) => {
                    let indexes = indexes(dir.path());
                    let mut bytes = fs::read(file.get(&indexes)).unwrap();
                    let (at, length) = (byte.index(bytes.len()), bytes.len());
                    bytes[at] ^= 1;
                    fs::write(file.get(&indexes), &bytes[..if *is_cut { at + 1 } else { length }]).unwrap();
                    read_until_repaired(&mut history, indexes.len());
                }
                Step::BackUp => {
                    runtime.block_on(catch_up(source(&store), &store, options.clone())).unwrap();
                    backed_up = revision;
                    check(&mut history, &rows, revision, page_max);
                    prop_assert!(has_gaps || history.changes(revision + 1, b"", &|_| true, usize::MAX).unwrap().gap.is_none());
                    prop_assert!(index_bytes_max != 2_000 || history.index_bytes() <= 8 * HISTORY_BLOCK_BYTES);
                }
            }
        }
    }
}

#[tokio::test]
async fn damage_costs_only_the_revisions_that_need_the_damaged_bytes() {
    let (dir, mut store) = (TempDir::new().unwrap(), Store::default());
    let folder = Folder::new(&Env::os(), dir.path());
    for round in 0..6 {
        store.apply(&[put(["a", "b"][round % 2], &"x".repeat(2_000), 0)]);
        catch_up(source(&store), &store, options(dir.path())).await.unwrap();
        if round == 3 {
            Recorder::new(Env::os(), source(&store), options(dir.path())).unwrap().full_once().await.unwrap();
        }
    }
    let damage = |path: &Path| folder.disk().open(path, OpenMode::Write).unwrap().write_all_at(b"?", 1_000).unwrap();
    let rows = content(&store.mvcc).rows.into_iter().map(|row| ((row.main, row.sub), row)).collect();
    let (mut warm, [_, second]) = (history(dir.path()), <[_; 2]>::try_from(folder.fulls().unwrap()).unwrap());
    check(&mut warm, &rows, 7, 10);

    damage(&folder.segments().unwrap()[0].path);
    assert!(matches!(state(&mut warm, 3, 10), Err(BackupError::Damaged(_))));
    assert!(matches!(state(&mut warm, 4, 10), Err(BackupError::Refused(_))));
    assert_eq!(state(&mut history(dir.path()), 7, 10).unwrap(), replay(&rows, 7));

    folder
        .disk()
        .open(&folder.segments().unwrap()[0].path, OpenMode::Write)
        .unwrap()
        .write_all_at(b"x", 1_000)
        .unwrap();
    damage(&second.path);
    fs::remove_dir_all(dir.path().join("index")).unwrap();
    check(&mut history(dir.path()), &rows, 7, 10);
    assert!(matches!(History::new(folder, 8).reach(), Err(BackupError::Refused(_))), "another cluster's backup");
}

#[tokio::test]
async fn a_page_ends_at_its_size_limit() {
    let (dir, mut store) = (TempDir::new().unwrap(), Store::default());
    let options = RecorderOptions { segment_bytes: u64::MAX, ..options(dir.path()) };
    catch_up(source(&store), &store, options.clone()).await.unwrap();
    store.apply(&["a", "b", "c", "d", "e"].map(|key| put(key, &"x".repeat(HISTORY_PAGE_BYTES_MAX / 4), 0)));
    catch_up(source(&store), &store, options).await.unwrap();
    let mut history = history(dir.path());
    let (page, next) = history.range(6, (b"a", b"z"), 10).unwrap();
    assert_eq!((page.len(), next.as_deref()), (4, Some(&b"d\0"[..])));
    let page = history.changes(7, b"", &|_| true, 10).unwrap();
    assert_eq!((page.changes.len(), page.oldest.map(|oldest| oldest.revision)), (2, Some(5)));
}

#[tokio::test]
async fn many_files_are_read_with_few_open_and_also_if_no_index_can_be_stored() {
    let (dir, mut store) = (TempDir::new().unwrap(), Store::default());
    for _ in 0..HISTORY_INDEXES_MAX + 9 {
        catch_up(source(&store), &store, options(dir.path())).await.unwrap();
        store.apply(&[put(&format!("a{}", store.mvcc.revision()), &"x".repeat(4_000), 0)]);
    }
    let revision = store.mvcc.revision() - 1;
    let rows = content(&store.mvcc).rows.into_iter().map(|row| ((row.main, row.sub), row)).collect();
    assert!(Folder::new(&Env::os(), dir.path()).segments().unwrap().len() > HISTORY_INDEXES_MAX);
    fs::write(dir.path().join("index"), "not a directory").unwrap();
    let mut history = history(dir.path());
    assert_eq!(state(&mut history, revision, 1_000).unwrap(), replay(&rows, revision));
    let open = fs::read_dir("/proc/self/fd").unwrap().filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    assert_eq!(open.filter(|path| path.starts_with(dir.path())).count(), HISTORY_INDEXES_MAX);
}
