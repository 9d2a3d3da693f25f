//! Backups whose files are truncated, damaged or unreadable.

use std::path::Path;

use keelstone_backup::{
    BackupError,
    archive::{Folder, Recorder, RecorderOptions, Survey, Target, verify},
};
use keelstone_env::{Env, OpenMode};
use tempfile::TempDir;

use crate::{
    archive::{catch_up, options, restored, source, until},
    common::{Store, content, put},
};

/// Copies a directory as a crash would leave it: the newest file cut at `keep` bytes.
fn crashed(from: &Path, keep: impl Fn(u64) -> u64) -> TempDir {
    let dir = TempDir::new().unwrap();
    let env = Env::os();
    for path in env.disk().list(from).unwrap() {
        let mut bytes = env.disk().read(&path).unwrap();
        if path.extension().is_some_and(|extension| extension == "part") {
            bytes.truncate(usize::try_from(keep(bytes.len() as u64)).unwrap());
        }
        let mut file = env.disk().open(&dir.path().join(path.file_name().unwrap()), OpenMode::CreateNew).unwrap();
        file.write_all_at(&bytes, 0).unwrap();
    }
    dir
}

#[tokio::test]
async fn a_crash_anywhere_in_a_frame_leaves_no_gap() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "0", 0)]);
    let options = |dir: &Path| RecorderOptions { segment_bytes: 1 << 20, ..options(dir) };
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    for i in 0..4 {
        store.apply(&[put("a", &format!("{i}"), 0)]);
        catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    }
    let open = Folder::new(&Env::os(), dir.path()).segments().unwrap().pop().unwrap();
    assert!(open.is_open);
    let length = Env::os().disk().read(&open.path).unwrap().len() as u64;
    for keep in (0..=length).step_by(7).chain([length]) {
        let copy = crashed(dir.path(), |_| keep);
        catch_up(source(&store), &store, options(copy.path())).await.unwrap();
        assert_eq!(restored(copy.path(), Target::Latest).unwrap(), content(&store.mvcc), "cut at {keep}");
    }
}

#[tokio::test]
async fn damage_is_named_and_never_restored() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "0", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    for i in 0..40 {
        store.apply(&[put("a", &format!("{i}").repeat(80), 0)]);
    }
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let env = Env::os();
    let mut named = 0;
    for path in env.disk().list(dir.path()).unwrap() {
        let whole = env.disk().read(&path).unwrap();
        if !path.extension().is_some_and(|extension| extension == "db" || extension == "seg") {
            continue;
        }
        for at in [50, whole.len() / 2, whole.len() - 20] {
            let mut bad = whole.clone();
            bad[at] ^= 0x40;
            env.disk().write_atomically(&path, &bad).unwrap();
            let verified = verify(&Folder::new(&env, dir.path())).unwrap();
            assert_eq!(verified.faults.len(), 1, "{} at {at}", path.display());
            assert!(verified.faults[0].contains(path.file_name().unwrap().to_str().unwrap()));
            assert!(restored(dir.path(), Target::Latest).is_err());
            named += 1;
        }
        env.disk().write_atomically(&path, &whole).unwrap();
    }
    assert!(named >= 6);
    restored(dir.path(), Target::Latest).unwrap();
}

#[tokio::test]
async fn damage_that_a_moment_does_not_need_does_not_prevent_it() {
    let (dir, env) = (TempDir::new().unwrap(), Env::os());
    let folder = Folder::new(&env, dir.path());
    let mut store = Store::default();
    let mut revisions = Vec::new();
    for round in 0..7 {
        store.apply(&[put("a", &format!("{round}").repeat(1_100), 0)]);
        catch_up(source(&store), &store, options(dir.path())).await.unwrap();
        revisions.push(store.mvcc.revision());
        if round == 4 {
            Recorder::new(env.clone(), source(&store), options(dir.path())).unwrap().full_once().await.unwrap();
        }
    }
    let (all, segments) = (content(&store.mvcc), folder.segments().unwrap());
    let firsts = Vec::from_iter(segments.iter().map(|segment| segment.first_revision));
    assert_eq!(firsts, [revisions[1], revisions[3], revisions[5]], "two revisions in each");
    let damage_second_frame = |at: usize| {
        let mut bytes = env.disk().read(&segments[at].path).unwrap();
        let late = bytes.len() - 100;
        bytes[late] ^= 1;
        env.disk().write_atomically(&segments[at].path, &bytes).unwrap();
    };
    damage_second_frame(0);
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), all);
    assert_eq!(restored(dir.path(), Target::Revision(revisions[1])).unwrap(), until(&all, revisions[1]));
    for lost in &revisions[2..4] {
        assert!(restored(dir.path(), Target::Revision(*lost)).unwrap_err().to_string().contains("a frame is damaged"));
    }
    damage_second_frame(2);
    let now = Target::Time(env.unix_time_s().cast_unsigned() * 1000 + 1000);
    for target in [Target::Latest, now] {
        let said = restored(dir.path(), target).unwrap_err().to_string();
        assert!(said.contains(&format!("--to-revision {} does not need it", revisions[5])), "{said}");
    }
    assert_eq!(restored(dir.path(), Target::Revision(revisions[5])).unwrap(), until(&all, revisions[5]));

    // The log cannot continue after damage in its newest segment, but following the advice repairs the backup.
    let recorder = Recorder::new(env.clone(), source(&store), options(dir.path())).unwrap();
    let said = recorder.run(std::future::pending()).await.unwrap_err().to_string();
    assert!(said.contains(segments[2].path.to_str().unwrap()) && said.contains("move this file"), "{said}");
    env.disk().remove_file(&segments[2].path).unwrap();
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), all);
}

#[tokio::test]
async fn a_file_that_cannot_be_read_is_named_before_any_earlier_moment_is_offered() {
    let (dir, env) = (TempDir::new().unwrap(), Env::os());
    let (folder, mut store) = (Folder::new(&env, dir.path()), Store::default());
    for round in 0..5 {
        store.apply(&[put("a", &format!("{round}").repeat(1_100), 0)]);
        catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    }
    let (last, aside) = (folder.segments().unwrap().pop().unwrap(), dir.path().join("aside"));
    // Not even root can open a link to itself.
    env.disk().rename(&last.path, &aside).unwrap();
    std::os::unix::fs::symlink(&last.path, &last.path).unwrap();
    let now_ms = env.unix_time_ms();
    for target in [Target::Latest, Target::Time(now_ms), Target::Revision(store.mvcc.revision())] {
        let said = restored(dir.path(), target).unwrap_err().to_string();
        let (first, _) = said.split_once("If the file stays unreadable").expect(&said);
        assert!(first.starts_with(last.path.to_str().unwrap()) && first.contains("repeat the command"), "{said}");
    }
    // A download must not take it for a damaged copy, and choose another.
    assert!(matches!(Survey::revision_at(&folder, [].into_iter(), now_ms), Err(BackupError::Io(_))));
    let (all, before) = (content(&store.mvcc), last.first_revision - 1);
    assert_eq!(restored(dir.path(), Target::Revision(before)).unwrap(), until(&all, before));
    env.disk().rename(&aside, &last.path).unwrap();
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), all);
}
