//! Real backup folders and a bucket in memory, on a paused clock. `make e2e-s3` has a real server.

mod choice;
mod formats;
mod outages;
mod restore;
mod upload;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_backup::{
    archive::{self, Folder, MvccSource, Recorder, RecorderOptions, Target},
    etcd::About,
};
use keelstone_engine::MemEngine;
use keelstone_env::{Env, WallClock};
use keelstone_etcd_api::pb;
use keelstone_mvcc::{Command, Entry, Mvcc, MvccOptions, Op, Payload};
use tempfile::TempDir;
use tokio::{
    sync::oneshot,
    task::JoinHandle,
    time::{Instant, sleep},
};

use crate::{Bucket, Digest, Key, Object, Offsite, OffsiteError, OffsiteOptions, Remote, Scratch};

const KEY: &str = "0123456789abcdef0123456789abcdef";
const SECOND: Duration = Duration::from_secs(1);
/// Long enough for a write to reach the folder and then the bucket.
const SETTLE: Duration = Duration::from_secs(8);

/// Tokio's clock, from a time in seconds since 1970.
struct PausedWall(Instant, u64);

impl WallClock for PausedWall {
    fn since_unix_epoch(&self) -> Duration {
        Duration::from_secs(self.1) + self.0.elapsed()
    }
}

type Objects = BTreeMap<String, (Bytes, u64)>;

#[derive(Default)]
struct Stored {
    objects: Objects,
    /// The objects after each change.
    history: Vec<Objects>,
    /// Each so many changes, one is carried out and its answer is lost.
    unanswered_every: Option<usize>,
    is_down: bool,
}

struct MemBucket {
    env: Env,
    stored: Mutex<Stored>,
}

impl MemBucket {
    fn with<T>(&self, call: impl FnOnce(&mut Stored) -> T) -> T {
        call(&mut self.stored.lock().unwrap())
    }

    fn answer<T>(&self, call: impl FnOnce(&mut Stored) -> Result<T, OffsiteError>) -> Result<T, OffsiteError> {
        self.with(|stored| if stored.is_down { Err(OffsiteError::Request("down".into())) } else { call(stored) })
    }

    fn change(&self, change: impl FnOnce(&mut Objects)) -> Result<(), OffsiteError> {
        self.answer(|stored| {
            change(&mut stored.objects);
            stored.history.push(stored.objects.clone());
            match stored.unanswered_every.is_some_and(|every| stored.history.len() % every == 0) {
                true => Err(OffsiteError::Request("no answer".into())),
                false => Ok(()),
            }
        })
    }

    fn keys(&self, part: &str) -> Vec<String> {
        self.with(|stored| stored.objects.keys().filter(|key| key.contains(part)).cloned().collect())
    }

    /// Flips a bit of an object.
    fn damage(&self, key: &str) {
        self.with(|stored| {
            let (content, _) = stored.objects.get_mut(key).unwrap();
            let mut changed = content.to_vec();
            changed[60] ^= 1;
            *content = changed.into();
        });
    }
}

#[async_trait]
impl Bucket for MemBucket {
    fn name(&self) -> &str {
        "b"
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<(), OffsiteError> {
        let unix_ms = self.env.unix_time_s().cast_unsigned() * 1000;
        self.change(|objects| drop(objects.insert(key.to_owned(), (content, unix_ms))))
    }

    async fn get(&self, key: &str, _: usize) -> Result<Bytes, OffsiteError> {
        self.answer(|stored| Ok(stored.objects.get(key).ok_or_else(|| OffsiteError::Missing(key.into()))?.0.clone()))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, OffsiteError> {
        self.answer(|stored| {
            let found = stored.objects.iter().filter(|(key, _)| key.starts_with(prefix));
            let object = |(key, (content, unix_ms)): (&String, &(Bytes, u64))| Object {
                key: key.clone(),
                bytes: content.len() as u64,
                modified_unix_ms: *unix_ms,
            };
            Ok(found.map(object).collect())
        })
    }

    async fn delete(&self, key: &str) -> Result<(), OffsiteError> {
        self.change(|objects| drop(objects.remove(key)))
    }
}

/// A store, a bucket, and room for folders.
struct Site {
    env: Env,
    dir: TempDir,
    bucket: Arc<MemBucket>,
    remote: Remote,
    mvcc: Arc<Mvcc>,
}

/// A recorder and its off-site backup at work.
struct Master {
    offsite: Arc<Offsite>,
    tasks: Vec<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Master {
    async fn stop(self) {
        for (stop, task) in self.tasks {
            drop(stop);
            task.await.unwrap();
        }
    }
}

impl Site {
    fn new() -> Self {
        let env = Env::os();
        let env = env.with_wall(Arc::new(PausedWall(env.now(), 1_800_000_000)));
        let bucket = Arc::new(MemBucket { env: env.clone(), stored: Mutex::default() });
        let remote = Remote::new(&env, bucket.clone(), "p/", Key::parse(KEY).unwrap());
        let mvcc = Arc::new(Mvcc::open(Arc::new(MemEngine::volatile()), MvccOptions::default()).unwrap());
        Self { env, dir: TempDir::new().unwrap(), bucket, remote, mvcc }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a key, and returns the revision.
    fn put(&self, key: &str, value: &str) -> i64 {
        let op = Op::Put(pb::PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Default::default()
        });
        let payload = Payload::Command(Command { proposer_term: 1, op: Some(op), caller: None });
        let index = self.mvcc.revision().cast_unsigned() - 1;
        self.mvcc.apply(vec![Entry { index, term: 1, log_id: Bytes::from_static(b"x"), payload }]).unwrap();
        self.mvcc.revision()
    }

    fn write_key_file(&self, folder: &str, content: &str) {
        self.env.disk().create_dir_all(&self.path(folder).join("keys")).unwrap();
        self.env.disk().write_atomically(&self.path(folder).join("keys/record"), content.as_bytes()).unwrap();
    }

    fn scratch(&self, name: &str) -> Scratch {
        Scratch { dir: self.path(name), engine: |_| Ok(Arc::new(MemEngine::volatile())), free_bytes: |_| None }
    }

    fn options(&self, folder: &str) -> OffsiteOptions {
        OffsiteOptions {
            name: "m1".into(),
            cluster_id: 1,
            backup: RecorderOptions::new(self.path(folder)),
            upload_interval: 3 * SECOND,
            trial_interval: Duration::ZERO,
            scratch: self.scratch(&format!("{folder}/trial")),
        }
    }

    fn start(&self, options: OffsiteOptions) -> Master {
        let source = MvccSource::new(self.env.clone(), self.mvcc.clone(), options.cluster_id, About::default());
        let recorder = Recorder::new(self.env.clone(), Arc::new(source), options.backup.clone()).unwrap();
        let offsite = Arc::new(Offsite::new(self.remote.clone(), self.mvcc.clone(), options));
        let [(first, recorded), (second, uploaded)] = [(); 2].map(|()| oneshot::channel());
        let recording = self.env.spawn(async move { recorder.run(async { drop(recorded.await) }).await.unwrap() });
        let own = offsite.clone();
        let uploading = self.env.spawn(async move { own.run(async { drop(uploaded.await) }).await });
        Master { offsite, tasks: vec![(first, recording), (second, uploading)] }
    }

    /// A master that has run until the bucket had all.
    async fn back_up(&self, options: OffsiteOptions) {
        let master = self.start(options);
        sleep(SETTLE).await;
        master.stop().await;
    }

    /// The revision that a download into the folder `down` restores.
    async fn download(&self, target: Target) -> Result<i64, String> {
        let into = self.path("down");
        self.remote.remove(&into).await.unwrap();
        self.remote.download(target, &into, &|_| {}).await.map_err(|error| error.to_string())?;
        let folder = Folder::new(&self.env, into);
        assert_eq!(archive::verify(&folder).unwrap().faults, [""; 0]);
        Ok(archive::plan(&folder, target).unwrap().revision)
    }

    /// The revision of a trial restore that equals the store.
    async fn trial(&self) -> Result<i64, OffsiteError> {
        let backup = self.remote.furthest(None).await?;
        let expected = async { Digest::of_state(&self.mvcc, backup.latest().0).map(Some) };
        self.remote.try_restore(&backup, &self.scratch("trial"), expected).await.map(|_| backup.latest().0)
    }
}
