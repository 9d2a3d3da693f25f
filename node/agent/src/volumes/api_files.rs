//! Volumes whose files come from the API: where they lie, and their writing.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::{
    api::core::v1::{Pod, Volume},
    jiff::Timestamp,
};
use keelstone_client::Object;

use super::{
    Folders, Volumes,
    content::{self, Source},
    empty_dir,
    files::{self, Files},
    is_from_api, memory_dir, mount_memory, volumes_of,
};
use crate::{budget::Budget, materials::MaterialError, objects::Age, tree};

impl Volumes {
    /// Brings the files from the API up to date in a pod that runs. Returns the failures: such a volume keeps its files,
    /// and holds up no other.
    pub async fn refresh(&self, pod: &Arc<Pod>, pod_ips: &[String]) -> Vec<MaterialError> {
        let (folders, mut failures) = (self.folders(pod.uid()), Vec::new());
        for volume in volumes_of(pod).into_iter().filter(|volume| is_from_api(volume)) {
            match self.write_files(pod, volume, pod_ips, &folders, Age::Recent, true).await {
                Ok(()) => {}
                Err(error @ MaterialError::Api(_)) => failures.push(error),
                Err(error) => failures.push(error.of_volume(&volume.name)),
            }
        }
        failures
    }

    pub(super) fn files_dir(&self, pod: &Pod, volume: &Volume) -> PathBuf {
        memory_dir(&self.config).join(pod.uid()).join(&volume.name)
    }

    /// Whether this folder is a volume with files from the API.
    pub(super) fn is_files_dir(&self, pod: &Pod, path: &Path) -> bool {
        path.parent() == Some(&memory_dir(&self.config).join(pod.uid()))
    }

    pub(super) async fn write_files(
        &self,
        pod: &Arc<Pod>,
        volume: &Volume,
        pod_ips: &[String],
        folders: &Arc<Folders>,
        age: Age,
        live: bool,
    ) -> Result<(), MaterialError> {
        let of_others = folders.bytes_without(&volume.name);
        let (objects, tokens, certificates) = (&self.objects, &self.tokens, &self.certificates);
        let budget = Budget::of_files(of_others);
        let source = Source { config: &self.config, objects, tokens, certificates, pod, pod_ips, age, budget };
        let files = source.files(volume).await?;
        folders.count_bytes(&volume.name, source.budget.spent() - of_others);
        if !self.has_files {
            return Ok(());
        }
        let moment = Timestamp::from_second(self.env.unix_time_s()).unwrap_or_default();
        let moment = format!("{}.{}", moment.strftime("%Y_%m_%d_%H_%M_%S"), self.env.random().below(1 << 32));
        let (memory, path) = (memory_dir(&self.config), self.files_dir(pod, volume));
        let (older, group) = (self.volume_dir(pod.uid(), &volume.name), content::fs_group(pod));
        // A kubelet writes these files into an emptyDir. Containers mount them read-only.
        let mode = if volume.config_map.is_some() { empty_dir::MODE } else { empty_dir::MEMORY_MODE };
        let write = move || {
            mount_memory(&memory)?;
            files::write_with_mode(&path, mode, &files, group, &moment)?;
            follow_older(&older, &files, group, &moment, live)
        };
        let written = self.write(folders.clone(), move || Ok(write())).await?;
        written.map_err(|error| MaterialError::Volume { volume: volume.name.clone(), said: error.to_string() })
    }
}

/// An older version kept these files on the disk. Containers that it has started look there for as long as they run.
fn follow_older(dir: &Path, files: &Files, group: Option<u32>, moment: &str, live: bool) -> io::Result<()> {
    match (dir.exists(), live) {
        (false, _) => Ok(()),
        (true, true) => files::write(dir, files, group, moment),
        (true, false) => tree::remove(dir),
    }
}
