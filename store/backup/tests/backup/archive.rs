//! Continuous backup and restores to a moment, on real files.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use crate::common::{Content, Store, content, delete, empty, enable, grant, grant_role, put, role, start_in, user};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use keelstone_backup::{
    BackupError,
    archive::{
        Folder, MvccSource, Recorder, RecorderOptions, Source, SourceError, Target, WatchPart, plan, read_progress,
        restore, verify,
    },
    etcd::{About, Epoch},
};
use keelstone_env::Env;
use keelstone_mvcc::{AuthContent, AuthStatus, Op};
use tempfile::TempDir;

pub fn source(store: &Store) -> Arc<dyn Source> {
    Arc::new(MvccSource::new(Env::os(), Arc::clone(&store.mvcc), 7, About::default()))
}

pub fn options(dir: &Path) -> RecorderOptions {
    RecorderOptions { flush_interval: Duration::from_millis(2), segment_bytes: 2_000, ..RecorderOptions::new(dir) }
}

/// Backs `store` up until the backup holds all of it.
pub async fn catch_up(source: Arc<dyn Source>, store: &Store, options: RecorderOptions) -> Result<(), BackupError> {
    let recorder = Recorder::new(Env::os(), source, options)?;
    let mut progress = recorder.progress();
    let revision = store.mvcc.revision();
    let caught_up = async move {
        let reached = progress.wait_for(|progress| progress.revision >= revision);
        tokio::time::timeout(Duration::from_secs(20), reached).await.expect("in time").expect("the recorder runs");
    };
    recorder.run(caught_up).await
}

pub fn restored(dir: &Path, target: Target) -> Result<Content, BackupError> {
    let folder = Folder::new(&Env::os(), dir);
    let mvcc = empty();
    restore(&folder, &plan(&folder, target)?, &mvcc, start_in(Epoch::default()))?;
    Ok(content(&mvcc))
}

/// The store's content at `revision`, with all leases that it has now.
pub fn until(content: &Content, revision: i64) -> Content {
    let mut content = content.clone();
    content.revision = revision;
    content.rows.retain(|row| row.main <= revision);
    content
}

#[tokio::test]
async fn every_revision_of_a_backup_can_be_restored() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[grant(5), put("a", "0", 5), put("b", "0", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let full = store.mvcc.revision();
    for i in 0..60 {
        store.apply(&[put("a", &format!("{i}").repeat(100), 0), put("c", "x", 5), delete("b"), put("b", "y", 0)]);
        if i % 20 == 0 {
            catch_up(source(&store), &store, options(dir.path())).await.unwrap();
        }
    }
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let all = content(&store.mvcc);
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), all);
    for revision in full..=all.revision {
        assert_eq!(restored(dir.path(), Target::Revision(revision)).unwrap(), until(&all, revision));
    }
    for revision in [full - 1, all.revision + 1] {
        let error = restored(dir.path(), Target::Revision(revision)).unwrap_err().to_string();
        assert!(error.contains(&format!("is not covered; revisions that can be restored: {full} to {}", all.revision)));
    }
    let verified = verify(&Folder::new(&Env::os(), dir.path())).unwrap();
    assert!(verified.faults.is_empty() && verified.segments >= 3, "{verified:?}");
    assert_eq!((verified.fulls, verified.ranges), (1, vec![(full, all.revision)]));
    let said = read_progress(&Folder::new(&Env::os(), dir.path())).unwrap().unwrap();
    assert_eq!((said.revision, said.behind_revisions()), (all.revision, 0));
}

/// Users and roles have no place in the order of changes: a revision has the users and roles that were known when it
/// was written.
#[tokio::test]
async fn users_and_roles_are_in_the_log() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0), user("root", "hash")]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let (before, with_root) = (store.mvcc.revision(), store.mvcc.auth().content());
    store.apply(&role("readers", "a", "b"));
    store.apply(&[grant_role("root", "root"), enable(), put("a", "2", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let all = content(&store.mvcc);
    assert!(all.auth.enabled && all.auth.roles.len() == 1);
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), all);
    assert_eq!(restored(dir.path(), Target::Revision(before)).unwrap().auth, with_root);
}

#[tokio::test]
async fn a_moment_is_what_the_backup_had_seen_by_then() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "first", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    tokio::time::sleep(Duration::from_millis(5)).await;
    let between = Env::os().unix_time_ms();
    tokio::time::sleep(Duration::from_millis(5)).await;
    store.apply(&[put("a", "second", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let value = |content: Content| content.rows.last().unwrap().kv.value.clone();
    assert_eq!(value(restored(dir.path(), Target::Time(between)).unwrap()), "first");
    assert_eq!(value(restored(dir.path(), Target::Time(Env::os().unix_time_ms())).unwrap()), "second");
    assert!(restored(dir.path(), Target::Time(1_000)).is_err());
}

#[tokio::test]
async fn leases_are_restored_as_they_were_known() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    store.apply(&[grant(9), put("a", "2", 9)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let with_lease = store.mvcc.revision();
    store.apply(&[Op::LeaseRevoke(keelstone_etcd_api::pb::LeaseRevokeRequest { id: 9 }), put("b", "3", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let leases = restored(dir.path(), Target::Revision(with_lease)).unwrap().leases;
    assert_eq!((leases.len(), leases[0].id, leases[0].ttl_s), (1, 9, 69));
    assert_eq!(restored(dir.path(), Target::Latest).unwrap().leases, []);
}

#[tokio::test]
async fn a_compaction_that_overtakes_begins_a_new_chain() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0), put("a", "2", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let first = store.mvcc.revision();
    store.apply(&[put("a", "3", 0), put("a", "4", 0), crate::common::compact(first + 2), put("a", "5", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), content(&store.mvcc));
    assert_eq!(restored(dir.path(), Target::Revision(first)).unwrap().revision, first);
    assert!(restored(dir.path(), Target::Revision(first + 1)).is_err());
}

#[tokio::test]
async fn old_backups_go_with_the_changes_that_only_they_need() {
    let dir = TempDir::new().unwrap();
    let folder = Folder::new(&Env::os(), dir.path());
    let mut store = Store::default();
    let options = || RecorderOptions { keep: 2, ..options(dir.path()) };
    for round in 0..5 {
        for i in 0..30 {
            store.apply(&[put("a", &format!("{round}.{i}").repeat(100), 0)]);
        }
        catch_up(source(&store), &store, options()).await.unwrap();
        Recorder::new(Env::os(), source(&store), options()).unwrap().full_once().await.unwrap();
    }
    let fulls = folder.fulls().unwrap();
    assert_eq!(fulls.len(), 2);
    let oldest = fulls[0].revision;
    let segments = folder.segments().unwrap();
    assert!(segments.len() < 5 && segments.get(1).is_none_or(|second| second.first_revision > oldest), "{segments:?}");
    for revision in oldest..=store.mvcc.revision() {
        assert_eq!(restored(dir.path(), Target::Revision(revision)).unwrap().revision, revision);
    }
}

#[tokio::test]
async fn another_cluster_and_another_backup_are_refused() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let other: Arc<dyn Source> = Arc::new(MvccSource::new(Env::os(), Arc::clone(&store.mvcc), 8, About::default()));
    let error = catch_up(other, &store, options(dir.path())).await.unwrap_err();
    assert!(error.to_string().contains("is a backup of cluster 7, not of 8"), "{error}");
    let first = Recorder::new(Env::os(), source(&store), options(dir.path())).unwrap();
    let _second = Recorder::new(Env::os(), source(&store), options(dir.path())).unwrap();
    store.apply(&[put("a", "2", 0)]);
    let error = first.run(std::future::pending()).await.unwrap_err();
    assert!(error.to_string().contains("another backup is now writing"), "{error}");
}

#[tokio::test]
async fn a_single_full_backup_says_whose_it_is_and_how_far() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0)]);
    let revision = Recorder::new(Env::os(), source(&store), options(dir.path())).unwrap().full_once().await.unwrap();
    let said = read_progress(&Folder::new(&Env::os(), dir.path())).unwrap().expect("it says how far it is");
    assert_eq!((said.revision, said.cluster_id), (revision, 7));
    let other: Arc<dyn Source> = Arc::new(MvccSource::new(Env::os(), Arc::clone(&store.mvcc), 8, About::default()));
    let error = Recorder::new(Env::os(), other, options(dir.path())).unwrap().full_once().await.unwrap_err();
    assert!(error.to_string().contains("is a backup of cluster 7, not of 8"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_progress_is_saved_every_ten_seconds_and_at_the_end() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    let recorder = Recorder::new(Env::os(), source(&store), RecorderOptions::new(dir.path())).unwrap();
    let saved = || read_progress(&Folder::new(&Env::os(), dir.path())).unwrap().unwrap().revision;
    let mut all_saved = Vec::new();
    let writes = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        for _ in 0..25 {
            store.apply(&[put("a", "1", 0)]);
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(recorder.progress().borrow().revision, store.mvcc.revision());
            all_saved.push(saved());
        }
    };
    recorder.run(writes).await.unwrap();
    all_saved.dedup();
    assert_eq!((all_saved, saved()), (vec![1, 11, 21], 26));
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_is_saved_with_the_progress() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    let source = Faulty::new(&store);
    let recorder = Recorder::new(Env::os(), source.clone(), RecorderOptions::new(dir.path())).unwrap();
    let saved = || read_progress(&Folder::new(&Env::os(), dir.path())).unwrap().map(|said| (said.revision, said.error));
    let outage = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        store.apply(&[put("a", "1", 0)]);
        for (is_down, expected) in [(false, (1, None)), (true, (2, Some("down".into()))), (false, (2, None))] {
            source.is_down.store(is_down, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert_eq!(saved(), Some(expected));
        }
    };
    recorder.run(outage).await.unwrap();

    // A run that never reaches the store leaves the file as it is.
    source.is_down.store(true, Ordering::SeqCst);
    let recorder = Recorder::new(Env::os(), source, RecorderOptions::new(dir.path())).unwrap();
    recorder.run(tokio::time::sleep(Duration::from_secs(2))).await.unwrap();
    assert_eq!(saved(), Some((2, None)));
}

#[tokio::test]
async fn a_store_that_went_back_is_not_mixed_with_its_backup() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0), put("a", "2", 0)]);
    catch_up(source(&store), &store, options(dir.path())).await.unwrap();
    let mut older = Store::default();
    older.apply(&[put("a", "1", 0)]);
    let recorder = Recorder::new(Env::os(), source(&older), options(dir.path())).unwrap();
    let mut progress = recorder.progress();
    let told = async move {
        let said = progress.wait_for(|said| said.error.is_some()).await.unwrap().error.clone().unwrap();
        assert!(said.contains("the store is at revision 2, its backup at 3"), "{said}");
    };
    recorder.run(told).await.unwrap();
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), content(&store.mvcc));
}

/// A source whose streams break, and which is down or behind its cluster, when told to.
struct Faulty {
    inner: Arc<dyn Source>,
    snapshots_break: AtomicBool,
    watches_break: AtomicBool,
    is_current: AtomicBool,
    is_down: AtomicBool,
}

impl Faulty {
    fn new(store: &Store) -> Arc<Self> {
        let [snapshots_break, watches_break, is_current, is_down] = [false, false, true, false].map(AtomicBool::new);
        Arc::new(Self { inner: source(store), snapshots_break, watches_break, is_current, is_down })
    }
}

fn breaking<T: Send + 'static>(
    stream: BoxStream<'static, Result<T, SourceError>>,
    parts: usize,
) -> BoxStream<'static, Result<T, SourceError>> {
    stream.take(parts).chain(futures::stream::iter([Err(SourceError("broken".into()))])).boxed()
}

#[async_trait]
impl Source for Faulty {
    async fn status(&self) -> Result<(u64, i64), SourceError> {
        if self.is_down.load(Ordering::SeqCst) {
            return Err(SourceError("down".into()));
        }
        self.inner.status().await
    }

    async fn snapshot(&self) -> Result<BoxStream<'static, Result<Bytes, SourceError>>, SourceError> {
        let stream = self.inner.snapshot().await?;
        Ok(if self.snapshots_break.swap(false, Ordering::SeqCst) { breaking(stream, 1) } else { stream })
    }

    async fn watch(&self, start: i64) -> Result<BoxStream<'static, Result<WatchPart, SourceError>>, SourceError> {
        let stream = self.inner.watch(start).await?;
        Ok(if self.watches_break.swap(false, Ordering::SeqCst) { breaking(stream, 0) } else { stream })
    }

    async fn leases(&self) -> Result<Vec<i64>, SourceError> {
        self.inner.leases().await
    }

    async fn lease_ttl_s(&self, id: i64) -> Result<Option<i64>, SourceError> {
        self.inner.lease_ttl_s(id).await
    }

    async fn auth(&self, known: Option<AuthStatus>) -> Result<Option<AuthContent>, SourceError> {
        self.inner.auth(known).await
    }

    async fn is_current(&self) -> bool {
        self.is_current.load(Ordering::SeqCst)
    }
}

#[tokio::test]
async fn broken_streams_are_taken_up_again() {
    let dir = TempDir::new().unwrap();
    let mut store = Store::default();
    store.apply(&[put("a", "1", 0)]);
    let source = Faulty::new(&store);
    source.snapshots_break.store(true, Ordering::SeqCst);
    source.watches_break.store(true, Ordering::SeqCst);
    catch_up(source, &store, options(dir.path())).await.unwrap();
    assert_eq!(restored(dir.path(), Target::Latest).unwrap(), content(&store.mvcc));
}

/// Tokio's clock, from 1970 on.
struct PausedWall(tokio::time::Instant);

impl keelstone_env::WallClock for PausedWall {
    fn since_unix_epoch(&self) -> Duration {
        self.0.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_quorum_neither_fails_its_backup_nor_vouches_for_the_time() {
    let (dir, env) = (TempDir::new().unwrap(), Env::os());
    let env = env.with_wall(Arc::new(PausedWall(env.now())));
    let minute = || tokio::time::sleep(Duration::from_secs(60));
    let (mut before, mut store) = (Store::default(), Store::default());
    before.apply(&[put("a", "1", 0), put("a", "2", 0)]);
    let recorder = Recorder::new(env.clone(), source(&before), RecorderOptions::new(dir.path())).unwrap();
    recorder.run(minute()).await.unwrap();

    // After a power cut it lacks the end of its log until there is a leader.
    store.apply(&[put("a", "1", 0)]);
    let member = Faulty::new(&store);
    member.is_current.store(false, Ordering::SeqCst);
    let recorder = Recorder::new(env.clone(), member.clone(), RecorderOptions::new(dir.path())).unwrap();
    let progress = recorder.progress();
    let story = async {
        for value in ["2", "3"] {
            member.is_current.store(false, Ordering::SeqCst);
            minute().await;
            assert_eq!(progress.borrow().error, None);
            store.apply(&[put("a", value, 0)]);
            member.is_current.store(true, Ordering::SeqCst);
            minute().await;
        }
    };
    recorder.run(story).await.unwrap();
    let at = |unix_s: u64| plan(&Folder::new(&env, dir.path()), Target::Time(unix_s * 1000)).map(|plan| plan.revision);
    assert_eq!((at(150).unwrap(), at(270).unwrap()), (3, 4));
    assert!(at(210).unwrap_err().to_string().contains("has a gap from 1970-01-01T00:0"));
}
