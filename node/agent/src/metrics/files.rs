//! What pods have in files: their volumes, their logs, and the files that the agent gives them. Measuring walks
//! directories and may take long, so no request waits for it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use super::{lock, usage::PodUsage};
use crate::{
    agent::Shared,
    constants::{CLAIM_PAUSE_PER_MEASURING, STORAGE_POLL_S, USAGE_POLL_S},
    disk::{self, Disk, Size},
    termination_message,
    volumes::{self, Kind, Place},
};

#[derive(Clone, Debug)]
pub struct VolumeUsage {
    pub place: Place,
    /// The file system that it is on.
    pub disk: Disk,
    pub used: Size,
}

#[derive(Clone, Debug, Default)]
pub struct PodFiles {
    pub time_unix_s: i64,
    pub volumes: Vec<VolumeUsage>,
    /// By container.
    pub logs: BTreeMap<String, Size>,
    /// `/etc/hosts` and termination messages.
    pub given: Size,
}

impl PodFiles {
    /// Measures what counts as ephemeral storage, and keeps it for the next summary.
    pub async fn measure_for_eviction(shared: &Shared, pod: &Pod) -> Self {
        let files = Self::measure_ephemeral(shared, pod).await;
        lock(&shared.usage.ephemeral).insert(pod.uid().to_owned(), files.clone());
        files
    }

    async fn measure_all(shared: &Shared, pod: &Pod) -> Self {
        let kept = lock(&shared.usage.ephemeral).remove(pod.uid());
        let mut files = match kept {
            Some(files) => files,
            None => Self::measure_ephemeral(shared, pod).await,
        };
        // A look at an NFS share hangs while its server is down.
        files.add_volumes(shared, pod, |kind| !matches!(kind, Kind::EmptyDir | Kind::Nfs)).await;
        files
    }

    async fn add_volumes(&mut self, shared: &Shared, pod: &Pod, is_wanted: fn(Kind) -> bool) {
        for place in shared.volumes.places(pod).into_iter().filter(|place| is_wanted(place.kind)) {
            let Ok(disk) = disk::of(&shared.env, &place.path).await else { continue };
            let used = match place.kind {
                Kind::EmptyDir | Kind::Files => disk::size_of(&shared.env, &place.path).await,
                _ => disk.used(),
            };
            self.volumes.push(VolumeUsage { place, disk, used });
        }
    }

    async fn measure_ephemeral(shared: &Shared, pod: &Pod) -> Self {
        let (env, mut files) = (&shared.env, Self { time_unix_s: shared.now_unix_s(), ..Self::default() });
        files.add_volumes(shared, pod, |kind| kind == Kind::EmptyDir).await;
        for given in [volumes::HOSTS_FILE, termination_message::FOLDER] {
            let size = disk::size_of(env, &shared.volumes.own_path(pod.uid(), given.as_ref())).await;
            files.given = [files.given, size].into_iter().sum();
        }
        let logs = shared.logs.of_pod(pod);
        for container in containers(pod) {
            files.logs.insert(container.clone(), disk::size_of(env, &logs.join(container)).await);
        }
        files
    }

    /// The emptyDir volumes on the node's disk.
    pub fn ephemeral_volumes(&self) -> impl Iterator<Item = &VolumeUsage> {
        self.volumes.iter().filter(|volume| volume.place.kind == Kind::EmptyDir)
    }

    /// All that counts for the pod's limit of ephemeral storage.
    pub fn ephemeral(&self, pod: &PodUsage) -> Size {
        let (volumes, layers) = (self.ephemeral_volumes().map(|v| v.used), pod.containers.iter().map(|c| c.layer));
        volumes.chain(layers).chain(self.logs.values().copied()).chain([self.given]).sum()
    }
}

fn containers(pod: &Pod) -> Vec<&String> {
    let Some(spec) = &pod.spec else { return Vec::new() };
    let usual = spec.containers.iter().chain(spec.init_containers.iter().flatten()).map(|c| &c.name);
    usual.chain(spec.ephemeral_containers.iter().flatten().map(|c| &c.name)).collect()
}

/// Measures the files of each pod that has a measured usage: soon after its start, and then every [`STORAGE_POLL_S`].
pub async fn measure_forever(shared: Arc<Shared>) {
    let (mut took, mut due) = (Duration::ZERO, BTreeMap::new());
    loop {
        tokio::time::sleep(Duration::from_secs(USAGE_POLL_S).max(took * CLAIM_PAUSE_PER_MEASURING)).await;
        let (begun, node) = (shared.env.now(), shared.usage.get().unwrap_or_default());
        lock(&shared.usage.files).retain(|uid, _| node.pod(uid).is_some());
        lock(&shared.usage.ephemeral).retain(|uid, _| node.pod(uid).is_some());
        due.retain(|_, at| begun < *at);
        for pod in node.pods.iter().filter_map(|usage| shared.pod(&usage.pod.uid)) {
            if due.contains_key(pod.uid()) {
                continue;
            }
            let files = PodFiles::measure_all(&shared, &pod).await;
            lock(&shared.usage.files).insert(pod.uid().to_owned(), Arc::new(files));
            due.insert(pod.uid().to_owned(), begun + Duration::from_secs(STORAGE_POLL_S));
        }
        took = shared.env.now().duration_since(begun);
    }
}
