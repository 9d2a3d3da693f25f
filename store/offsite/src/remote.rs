//! The copies below a URL: their sealed objects, and how they are found and removed.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_backup::archive::{Target, format_time};
use keelstone_env::Env;

use crate::{
    Bucket, Key, Object, OffsiteError, TrialCheck,
    bucket::is_plain,
    choice::{choose, has_expired},
    constants::MANIFEST_BYTES_MAX,
    key::SEAL_BYTES,
    manifest::{Manifest, VERSION},
};

pub(crate) const MANIFEST: &str = "manifest";

/// A place in a bucket, with the key of its backups.
#[derive(Clone)]
pub struct Remote {
    pub(crate) env: Env,
    pub(crate) bucket: Arc<dyn Bucket>,
    /// Empty, or with a `/` at its end.
    prefix: String,
    key: Key,
    pub(crate) trial_check: Option<Arc<dyn TrialCheck>>,
}

/// One master's copy of its backup folder.
#[derive(Clone, Debug)]
pub struct RemoteBackup {
    /// What the keys of its objects begin with, before a `/`.
    pub(crate) dir: String,
    pub(crate) manifest: Manifest,
    /// Of its newest object.
    pub(crate) modified_unix_ms: u64,
}

/// The copies below a URL.
#[derive(Default)]
pub struct Found {
    pub backups: Vec<RemoteBackup>,
    /// Why the manifests of the others cannot be used.
    pub unreadable: Vec<OffsiteError>,
}

impl RemoteBackup {
    pub fn cluster_id(&self) -> u64 {
        self.manifest.cluster_id
    }

    /// The newest revision that it restores, and its time in milliseconds since 1970.
    pub fn latest(&self) -> (i64, u64) {
        self.manifest.reach(Target::Latest).map_or((0, 0), |reach| (reach.revision, reach.unix_ms))
    }
}

impl Remote {
    /// `prefix` is that of an [`S3Url`](crate::S3Url).
    pub fn new(env: &Env, bucket: Arc<dyn Bucket>, prefix: &str, key: Key) -> Self {
        Self { env: env.clone(), bucket, prefix: prefix.to_owned(), key, trial_check: None }
    }

    /// The same place, whose trial restores must also pass `check`.
    #[must_use]
    pub fn with_trial_check(self, check: Arc<dyn TrialCheck>) -> Self {
        Self { trial_check: Some(check), ..self }
    }

    /// The URL that names this copy alone.
    pub fn url_of(&self, backup: &RemoteBackup) -> String {
        self.url(&backup.dir)
    }

    pub(crate) fn url(&self, dir: &str) -> String {
        format!("s3://{}/{}", self.bucket.name(), dir.trim_end_matches('/'))
    }

    /// A line for people: where a copy is, and what it holds.
    pub(crate) fn describe(&self, backup: &RemoteBackup) -> String {
        let (first, first_ms) = backup.manifest.fulls().next().map_or((0, 0), |(_, revision, ms)| (revision, ms));
        let (last, last_ms) = backup.latest();
        let (from, to) = (format_time(first_ms), format_time(last_ms));
        format!("{}: revisions {first} to {last}, {from} to {to}", self.url_of(backup))
    }

    /// The place of a folder's copy. With another key it is another place, so that what the old key opens stays.
    pub(crate) fn dir_for(&self, cluster_id: u64, master: &str, folder_id: u64) -> String {
        format!("{}-{:016x}", self.stem_for(cluster_id, master), folder_id ^ self.key.id())
    }

    /// What the places of all copies of a master have before their last `-`.
    pub(crate) fn stem_for(&self, cluster_id: u64, master: &str) -> String {
        let master = master.replace(|character| !is_plain(character), "_");
        format!("{}{cluster_id:016x}/{master}", self.prefix)
    }

    /// Seals and uploads an object; returns its length.
    pub(crate) async fn write(&self, dir: &str, name: &str, plain: Vec<u8>) -> Result<u64, OffsiteError> {
        let (env, key, label) = (self.env.clone(), self.key.clone(), label(dir, name));
        let sealed = self.env.offload(move || key.seal(&env, &label, &plain)).await;
        let bytes = sealed.len() as u64;
        self.bucket.put(&format!("{dir}/{name}"), sealed.into()).await.map(|()| bytes)
    }

    pub(crate) async fn read(&self, dir: &str, name: &str, bytes_max: usize) -> Result<Vec<u8>, OffsiteError> {
        let object = format!("{dir}/{name}");
        let sealed = self.bucket.get(&object, bytes_max + SEAL_BYTES).await?;
        let (key, label) = (self.key.clone(), label(dir, name));
        self.env
            .offload(move || key.open(&label, &sealed))
            .await
            .map_err(|cause| OffsiteError::Sealed { object, cause })
    }

    pub(crate) async fn manifest(&self, dir: &str) -> Result<Manifest, OffsiteError> {
        let text = self.read(dir, MANIFEST, MANIFEST_BYTES_MAX).await?;
        let known = serde_json::from_slice::<Manifest>(&text).ok().filter(|manifest| manifest.version == VERSION);
        known.ok_or_else(|| OffsiteError::refused(format!("{} is from a newer release: use that one", self.url(dir))))
    }

    /// The copies at or below this place.
    ///
    /// # Errors
    /// If the bucket does not answer, or no copy can be read.
    pub async fn find(&self) -> Result<Found, OffsiteError> {
        let found = self.open_all(&self.objects_by_dir().await?).await?;
        if !found.backups.is_empty() {
            return Ok(found);
        }
        let nothing = || OffsiteError::refused(format!("{} holds no backup", self.url(&self.prefix)));
        Err(found.unreadable.into_iter().next().unwrap_or_else(nothing))
    }

    async fn objects_by_dir(&self) -> Result<BTreeMap<String, Vec<Object>>, OffsiteError> {
        let mut dirs = BTreeMap::<_, Vec<_>>::new();
        for object in self.bucket.list(&self.prefix).await? {
            if let Some(dir) = dir_of(&object.key) {
                dirs.entry(dir.to_owned()).or_default().push(object);
            }
        }
        // Deeper ones belong to whoever has a longer prefix.
        dirs.retain(|dir, _| dir.matches('/').count() <= self.prefix.matches('/').count() + 1);
        Ok(dirs)
    }

    async fn open_all(&self, dirs: &BTreeMap<String, Vec<Object>>) -> Result<Found, OffsiteError> {
        let mut found = Found::default();
        for (dir, objects) in dirs.iter().filter(|(_, objects)| objects.iter().any(is_manifest)) {
            let modified_unix_ms = modified_unix_ms(objects);
            match self.manifest(dir).await {
                Ok(manifest) => found.backups.push(RemoteBackup { dir: dir.clone(), manifest, modified_unix_ms }),
                // It may be the best one.
                Err(error @ OffsiteError::Request(_)) => return Err(error),
                Err(error) => found.unreadable.push(error),
            }
        }
        Ok(found)
    }

    /// Deletes the copies that have expired by `since_unix_ms`, except `own_dir`, those that this key does not open, and the
    /// newest one of each of `stems`. These are the present masters': age does not show that a master has departed, because it
    /// may have been switched off or cut off from the bucket.
    pub(crate) async fn expire(&self, own_dir: &str, stems: &[String], since_unix_ms: u64) -> Result<(), OffsiteError> {
        let dirs = self.objects_by_dir().await?;
        let backups = self.open_all(&dirs).await?.backups;
        // Better learnt now than in a disaster.
        let own = backups.iter().find(|backup| backup.dir == own_dir).map(RemoteBackup::cluster_id);
        if own.is_some() && own != choose(&backups, Target::Latest).ok().map(|(at, _)| backups[at].cluster_id()) {
            tracing::warn!(
                url = self.url(&self.prefix),
                "the bucket has another cluster's backup, so a restore must name this one's by its URL; `keelstone \
                 store verify` lists them: delete those that you do not need"
            );
        }
        let newest_of = |stem: &String| {
            let copies = dirs.iter().filter(|(dir, _)| dir.rsplit_once('-').is_some_and(|(start, _)| start == stem));
            copies.max_by_key(|(_, objects)| modified_unix_ms(objects)).map(|(dir, _)| dir.as_str())
        };
        let in_use = Vec::from_iter(stems.iter().filter_map(newest_of).chain([own_dir]));
        for (dir, objects) in dirs.iter().filter(|(dir, _)| !in_use.contains(&dir.as_str())) {
            let (manifest, pieces): (Vec<_>, Vec<_>) = objects.iter().partition(|object| is_manifest(object));
            let copy = backups.iter().find(|backup| backup.dir == *dir);
            let is_unreadable = copy.is_none() && !manifest.is_empty();
            if !is_unreadable && has_expired(copy, modified_unix_ms(objects), &backups, since_unix_ms) {
                tracing::info!(url = self.url(dir), "the backup of a departed master has expired and is deleted");
                for object in manifest.into_iter().chain(pieces) {
                    self.bucket.delete(&object.key).await?;
                }
            }
        }
        Ok(())
    }
}

/// An object is bound to its name and its copy, but not to the prefix: backups may be moved as a whole.
fn label(dir: &str, name: &str) -> String {
    let start = dir.rmatch_indices('/').nth(1).map_or(0, |(at, _)| at + 1);
    format!("{}/{name}", &dir[start..])
}

/// The copy that an object belongs to; `None` if it is not named as ours are.
pub(crate) fn dir_of(key: &str) -> Option<&str> {
    let is_id = |text: &str| text.len() == 16 && text.chars().all(|digit| digit.is_ascii_hexdigit());
    let (dir, name) = key.rsplit_once('/')?;
    let mut names = dir.rsplit('/');
    let is_copy = is_id(names.next()?.rsplit_once('-')?.1) && is_id(names.next()?);
    let is_ours = name == MANIFEST || name.split('-').nth(1).is_some_and(is_id);
    (is_copy && is_ours && key.split('/').all(|name| name.chars().all(is_plain))).then_some(dir)
}

fn is_manifest(object: &Object) -> bool {
    object.key.rsplit('/').next() == Some(MANIFEST)
}

fn modified_unix_ms(objects: &[Object]) -> u64 {
    objects.iter().map(|object| object.modified_unix_ms).max().unwrap_or(0)
}
