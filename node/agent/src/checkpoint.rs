//! Checkpoints: each pod of this node, and what the starts of its containers got from the API. With them a container
//! restarts while no master answers, or after an object that it names was deleted.
//!
//! Checkpoints hold secrets, so their files lie in the agent's file system in memory. They outlive the agent but not a
//! reboot, and neither do the mounts and devices that they speak of.
//!
//! ```text
//! <root>/memory/<pod uid>/.checkpoint/<part>.json
//! ```

use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{EventRecorder, Object};
use keelstone_env::Env;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::{
    config::AgentConfig,
    constants::{CHECKPOINT_BYTES_MAX, REFRESH_PAUSE_S, REFRESH_WAIT_S_MAX},
    runtime::Runtime,
    volumes,
};

/// Beside the pod's volumes, whose names have no dots.
const FOLDER: &str = ".checkpoint";
const VERSION: u32 = 1;

/// A request to the API. It is on the heap: each function that passed it on would else hold copies of its large state.
type Request<'a, T, E> = BoxFuture<'a, Result<T, E>>;

/// One part of a pod's checkpoint.
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    Pod,
    RuntimeHandler,
    /// By the volume's name.
    Volume(&'a str),
    /// By the container's name.
    Variables(&'a str),
    /// By the container's name.
    Devices(&'a str),
    /// By the image's repository.
    Credentials(&'a str),
}

impl Part<'_> {
    fn file(self) -> String {
        match self {
            Self::Pod => "pod.json".into(),
            Self::RuntimeHandler => "runtime-handler.json".into(),
            Self::Volume(name) => format!("volume-{name}.json"),
            Self::Variables(name) => format!("variables-{name}.json"),
            Self::Devices(name) => format!("devices-{name}.json"),
            Self::Credentials(repository) => {
                let hash = base16ct::lower::encode_string(&Sha256::digest(repository));
                format!("credentials-{hash}.json")
            }
        }
    }
}

impl fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pod => write!(f, "pod"),
            Self::RuntimeHandler => write!(f, "runtime handler"),
            Self::Volume(name) => write!(f, "state of volume {name}"),
            Self::Variables(name) => write!(f, "variables of container {name}"),
            Self::Devices(name) => write!(f, "devices of container {name}"),
            Self::Credentials(repository) => write!(f, "credentials for {repository}"),
        }
    }
}

/// The content of a part's file.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    value: T,
}

pub struct Checkpoints {
    env: Env,
    events: EventRecorder,
    /// `None` if containers end with the agent: then no later agent needs files.
    folder: Option<PathBuf>,
    /// The folder is made a file system in memory. False in the simulation, whose disk cannot mount.
    mounts: bool,
    /// By the pod's uid.
    pods: Mutex<BTreeMap<String, Arc<Checkpoint>>>,
}

#[derive(Default)]
struct Checkpoint {
    state: Mutex<State>,
    /// Held while a file is written. True once the pod is gone: no file may come any more.
    is_closed: Mutex<bool>,
}

#[derive(Default)]
struct State {
    /// By the name of the part's file.
    parts: BTreeMap<String, Entry>,
    /// A request for this pod has timed out: until this time no other is waited for.
    paused_until: Option<Instant>,
    /// A part was not saved, for lack of room.
    is_full: bool,
}

impl State {
    /// Whether a part may have this size. The pod itself always may: the API bounds it, and its deletion must be saved.
    fn has_room(&self, part: Part<'_>, bytes: usize) -> bool {
        let (own, pod) = (part.file(), Part::Pod.file());
        let others = self.parts.iter().filter(|(file, _)| **file != own && **file != pod);
        own == pod || bytes + others.map(|(_, entry)| entry.json.len()).sum::<usize>() <= CHECKPOINT_BYTES_MAX
    }
}

#[derive(Clone)]
struct Entry {
    json: Arc<[u8]>,
    is_written: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Checkpoints {
    /// With the checkpoints that an earlier agent has left.
    pub fn new(env: &Env, events: &EventRecorder, config: &AgentConfig, runtime: &dyn Runtime) -> Self {
        let folder = runtime.outlives_agent().then(|| volumes::memory_dir(config));
        let dirs = folder.iter().flat_map(|folder| env.disk().list(folder).unwrap_or_default());
        let pods = dirs.map(|dir| (file_name(&dir), Arc::new(Checkpoint::read(env, &dir.join(FOLDER))))).collect();
        Self { env: env.clone(), events: events.clone(), folder, mounts: runtime.has_files(), pods: Mutex::new(pods) }
    }

    /// Begins a pod's checkpoint, unless there is one. Nothing is saved for a pod before this call, or after
    /// [`Checkpoints::remove`], so that a late refresh leaves no secret behind.
    pub fn open(&self, uid: &str) {
        lock(&self.pods).entry(uid.to_owned()).or_default();
    }

    fn of(&self, uid: &str) -> Option<Arc<Checkpoint>> {
        lock(&self.pods).get(uid).cloned()
    }

    /// The pods that have a checkpoint.
    pub fn uids(&self) -> Vec<String> {
        lock(&self.pods).keys().cloned().collect()
    }

    pub fn has(&self, uid: &str, part: Part<'_>) -> bool {
        self.of(uid).is_some_and(|checkpoint| lock(&checkpoint.state).parts.contains_key(&part.file()))
    }

    /// True once a part was not saved because of [`CHECKPOINT_BYTES_MAX`].
    pub fn is_full(&self, uid: &str) -> bool {
        self.of(uid).is_some_and(|checkpoint| lock(&checkpoint.state).is_full)
    }

    pub fn get<T: DeserializeOwned>(&self, uid: &str, part: Part<'_>) -> Option<T> {
        let checkpoint = self.of(uid)?;
        let json = lock(&checkpoint.state).parts.get(&part.file())?.json.clone();
        serde_json::from_slice::<Versioned<T>>(&json).ok().map(|read| read.value)
    }

    /// Saves the pod itself, which only a later agent needs.
    pub async fn put_pod(&self, pod: &Pod) {
        if self.folder.is_some() {
            let mut pod = pod.clone();
            pod.metadata.managed_fields = None;
            self.put(pod.uid(), Part::Pod, &pod).await;
        }
    }

    /// Saves a part, if there is room. A file that cannot be written stops no pod: this agent knows the part, and tries again
    /// at the next call.
    pub async fn put<T: Serialize>(&self, uid: &str, part: Part<'_>, value: &T) {
        let Some(checkpoint) = self.of(uid) else { return };
        let Ok(json) = serde_json::to_vec(&Versioned { version: VERSION, value }) else { return };
        let is_written = {
            let mut state = lock(&checkpoint.state);
            if !state.has_room(part, json.len()) {
                state.is_full = true;
                return;
            }
            let (parts, file) = (&mut state.parts, part.file());
            if parts.get(&file).is_none_or(|entry| *entry.json != *json) {
                parts.insert(file, Entry { json: json.into(), is_written: false });
            }
            parts.values().all(|entry| entry.is_written)
        };
        let Some(folder) = self.folder.clone().filter(|_| !is_written) else { return };
        let (env, mounts, dir) = (self.env.clone(), self.mounts, folder.join(uid).join(FOLDER));
        let write = move || {
            if mounts {
                volumes::mount_memory(&folder)?;
            }
            checkpoint.write(&env, &dir)
        };
        if let Err(error) = self.env.offload(write).await {
            tracing::warn!(
                uid,
                %error,
                "failed to write a checkpoint: after a restart, the agent will need a master for this pod"
            );
        }
    }

    /// Saves the answer of `request` as a part, unless the pod has that part. False if the request fails.
    pub async fn put_if_missing<T: Serialize, E>(&self, uid: &str, part: Part<'_>, request: Request<'_, T, E>) -> bool {
        if self.has(uid, part) {
            return true;
        }
        let Ok(value) = request.await else { return false };
        self.put(uid, part, &value).await;
        true
    }

    /// The answer of `request`, which is saved. If the request fails or takes long, the last answer counts.
    ///
    /// # Errors
    /// The request's, if it has never succeeded for this pod.
    pub async fn fresh_or_last<T: Serialize + DeserializeOwned, E: fmt::Display>(
        &self,
        pod: &Pod,
        part: Part<'_>,
        request: Request<'_, T, E>,
    ) -> Result<T, E> {
        let Some(last) = self.get(pod.uid(), part) else { return self.fresh_unless_failed(pod, part, request).await };
        match self.in_time(pod.uid(), request).await {
            Ok(fresh) => {
                self.put(pod.uid(), part, &fresh).await;
                Ok(fresh)
            }
            Err(error) => Ok(self.fall_back(pod, part, last, &error)),
        }
    }

    /// As [`Checkpoints::fresh_or_last`], but a slow request is waited for.
    ///
    /// # Errors
    /// The request's, if it has never succeeded for this pod.
    pub async fn fresh_unless_failed<T: Serialize + DeserializeOwned, E: fmt::Display>(
        &self,
        pod: &Pod,
        part: Part<'_>,
        request: Request<'_, T, E>,
    ) -> Result<T, E> {
        let fresh = match request.await {
            Ok(fresh) => fresh,
            Err(error) => {
                return self.get(pod.uid(), part).map(|last| self.fall_back(pod, part, last, &error)).ok_or(error);
            }
        };
        self.put(pod.uid(), part, &fresh).await;
        Ok(fresh)
    }

    fn fall_back<T>(&self, pod: &Pod, part: Part<'_>, last: T, error: &impl fmt::Display) -> T {
        self.events.warning(pod, "FailedRefresh", format!("Using the last known {part}: {error}"));
        last
    }

    /// Waits briefly for a request that the pod can do without. After one time-out the pod's next requests are not made,
    /// so a master that hangs delays a restart once, however much the pod needs.
    ///
    /// # Errors
    /// The request's error, or that it timed out.
    pub async fn in_time<T, E: fmt::Display>(&self, uid: &str, request: Request<'_, T, E>) -> Result<T, String> {
        let checkpoint = self.of(uid).unwrap_or_default();
        let is_paused = lock(&checkpoint.state).paused_until.is_some_and(|until| self.env.now() < until);
        if !is_paused {
            if let Ok(answer) = tokio::time::timeout(Duration::from_secs(REFRESH_WAIT_S_MAX), request).await {
                return answer.map_err(|error| error.to_string());
            }
            lock(&checkpoint.state).paused_until = Some(self.env.now() + Duration::from_secs(REFRESH_PAUSE_S));
        }
        Err(format!("no answer within {REFRESH_WAIT_S_MAX} s"))
    }

    /// Removes the checkpoint of a pod that is gone.
    ///
    /// # Errors
    /// If its files stay.
    pub async fn remove(&self, uid: &str) -> io::Result<()> {
        let checkpoint = lock(&self.pods).remove(uid).unwrap_or_default();
        let Some(folder) = &self.folder else { return Ok(()) };
        let (env, dir) = (self.env.clone(), folder.join(uid));
        let remove = move || {
            *lock(&checkpoint.is_closed) = true;
            // A pod with volumes shares the folder with them, and `Volumes` removes it.
            let is_shared = env.disk().list(&dir).is_ok_and(|paths| paths.iter().any(|path| !path.ends_with(FOLDER)));
            match env.disk().remove_dir_all(&if is_shared { dir.join(FOLDER) } else { dir }) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            }
        };
        self.env.offload(remove).await
    }
}

impl Checkpoint {
    /// A file that is damaged, or of another version, counts as missing: the API is asked in its place.
    fn read(env: &Env, dir: &Path) -> Self {
        let mut state = State::default();
        let files = env.disk().list(dir).unwrap_or_default();
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "json")) {
            let json = env.disk().read(file).unwrap_or_default();
            match serde_json::from_slice::<Versioned<serde::de::IgnoredAny>>(&json) {
                Ok(Versioned { version: VERSION, .. }) => {
                    state.parts.insert(file_name(file), Entry { json: json.into(), is_written: true });
                }
                _ => tracing::warn!(file = %file.display(), "a checkpoint is damaged or from another release"),
            }
        }
        Self { state: Mutex::new(state), is_closed: Mutex::default() }
    }

    /// Writes the parts that have changed, with their newest values: the order of writers does not matter. Blocks.
    fn write(&self, env: &Env, dir: &Path) -> io::Result<()> {
        let is_closed = lock(&self.is_closed);
        if *is_closed {
            return Ok(());
        }
        env.disk().create_dir_all(dir)?;
        let parts = lock(&self.state).parts.clone();
        for (file, written) in parts.iter().filter(|(_, entry)| !entry.is_written) {
            env.disk().write_atomically(&dir.join(file), &written.json)?;
            if let Some(entry) = lock(&self.state).parts.get_mut(file) {
                entry.is_written = Arc::ptr_eq(&entry.json, &written.json);
            }
        }
        Ok(())
    }
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_room_up_to_its_bound_and_always_for_the_pod() {
        let mut state = State::default();
        for (part, bytes) in [(Part::Pod, 100), (Part::Variables("a"), CHECKPOINT_BYTES_MAX - 10)] {
            state.parts.insert(part.file(), Entry { json: vec![0; bytes].into(), is_written: true });
        }
        assert_eq!([10, 11].map(|bytes| state.has_room(Part::Variables("b"), bytes)), [true, false]);
        assert!(state.has_room(Part::Variables("a"), CHECKPOINT_BYTES_MAX) && state.has_room(Part::Pod, 200));
    }

    #[test]
    fn files_that_are_damaged_or_of_another_version_count_as_missing() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        for (file, json) in [
            ("good.json", r#"{"version":1,"value":"kata"}"#),
            ("later.json", r#"{"version":2,"value":"kata"}"#),
            ("cut.json", r#"{"version":1,"val"#),
            ("half.tmp", r#"{"version":1,"value":"kata"}"#),
        ] {
            env.disk().write_atomically(&dir.path().join(file), json.as_bytes()).unwrap();
        }
        let checkpoint = Checkpoint::read(&env, dir.path());
        assert_eq!(lock(&checkpoint.state).parts.keys().collect::<Vec<_>>(), ["good.json"]);
    }
}
