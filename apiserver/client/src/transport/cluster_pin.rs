//! Keeps a client with its cluster. A master that was founded anew with the old keys is ready and empty, and an agent that
//! followed it would end all its pods. The uid of the namespace `kube-system` names a cluster; it outlives a restore.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use http::{HeaderMap, HeaderValue, StatusCode, response};
use keelstone_env::Env;
use keelstone_machinery::cluster_header::{ANY_CLUSTER, CLUSTER_HEADER};

/// The cluster of a client: the first that answers it. Masters of any other refuse its requests. Clones share the cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterPin(Arc<Pinned>);

#[derive(Debug, Default)]
struct Pinned {
    uid: OnceLock<HeaderValue>,
    file: Option<PathBuf>,
    has_warned: AtomicBool,
}

impl ClusterPin {
    /// A pin that outlives the process in `file`. Blocks.
    ///
    /// # Errors
    /// If the file is there and cannot be read.
    pub fn in_file(env: &Env, file: PathBuf) -> io::Result<Self> {
        let known = env.disk().exists(&file).then(|| env.disk().read(&file)).transpose()?;
        let pin = Self(Arc::new(Pinned { file: Some(file), ..Pinned::default() }));
        if let Some(uid) = known {
            pin.set(&String::from_utf8_lossy(&uid));
        }
        Ok(pin)
    }

    /// Pins the cluster whose namespace `kube-system` has this uid, unless one is pinned already.
    pub fn set(&self, uid: &str) {
        if let Some(uid) = HeaderValue::from_str(uid.trim()).ok().filter(|uid| !uid.is_empty()) {
            self.0.uid.get_or_init(|| uid);
        }
    }

    pub(super) fn add_to(&self, headers: &mut HeaderMap) {
        headers.insert(CLUSTER_HEADER, self.0.uid.get().cloned().unwrap_or(HeaderValue::from_static(ANY_CLUSTER)));
    }

    /// Learns the cluster from the first response that names one.
    ///
    /// # Errors
    /// Why the master at `address` has refused the request, without acting on it.
    pub(super) async fn check(&self, env: &Env, address: &str, response: &response::Parts) -> Result<(), String> {
        let Some(theirs) = response.headers.get(CLUSTER_HEADER) else { return Ok(()) };
        match self.0.uid.get() {
            Some(ours) if ours != theirs && response.status == StatusCode::MISDIRECTED_REQUEST => {
                Err(self.refusal(address, ours, theirs))
            }
            None if theirs != ANY_CLUSTER && self.0.uid.set(theirs.clone()).is_ok() => {
                self.save(env, theirs.as_bytes().to_vec()).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn refusal(&self, address: &str, ours: &HeaderValue, theirs: &HeaderValue) -> String {
        if theirs == ANY_CLUSTER {
            return format!("{address} is starting and does not know its cluster yet");
        }
        let remove = self.0.file.as_ref().map(|file| format!("remove {} and ", file.display())).unwrap_or_default();
        let why = format!(
            "{address} is a master of cluster {theirs:?}, not of {ours:?}: replace that master; to move to its cluster, \
             {remove}restart this program"
        );
        if !self.0.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!("{why}");
        }
        why
    }

    async fn save(&self, env: &Env, uid: Vec<u8>) {
        let Some(file) = self.0.file.clone() else { return };
        let disk = Arc::clone(env.disk());
        let write = move || {
            file.parent().map_or(Ok(()), |dir| disk.create_dir_durably(dir))?;
            disk.write_atomically(&file, &uid)
        };
        if let Err(error) = env.offload(write).await {
            tracing::warn!(
                %error,
                "failed to save the cluster's UID: the next start will trust the first cluster that responds"
            );
        }
    }
}
