//! What a container is given beside whole volumes: `/etc/hosts`, files of its own, and parts of volumes.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use super::{HOSTS_FILE, Root, Volumes, files, hosts, sub_path};
use crate::{materials::MaterialError, mounts, runtime::Mount};

impl Volumes {
    /// Makes sure that what a driver mounts in the folders of plug-ins is seen outside of its container.
    ///
    /// # Errors
    /// If these folders cannot be shared.
    pub async fn share(&self, host_path: &Path) -> Result<(), MaterialError> {
        let dir = self.csi.paths.dir().to_owned();
        if !host_path.starts_with(&dir) || !self.has_files {
            return Ok(());
        }
        let shared = self.env.offload(move || mounts::share(&dir)).await;
        shared.map_err(|source| MaterialError::Io { what: host_path.display().to_string(), source })
    }

    /// The mounts that every container has beside its volumes: `/etc/hosts`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn well_known(&self, pod: &Arc<Pod>, pod_ips: &[String]) -> Result<Vec<Mount>, MaterialError> {
        let dir = self.pod_dir(pod.uid());
        let path = dir.join(HOSTS_FILE);
        let mount =
            Mount { host_path: path.clone(), container_path: "/etc/hosts".into(), relabel: true, ..Mount::default() };
        if self.has_files {
            let text = hosts::text(&self.config, pod, pod_ips);
            let write = move || {
                let written = files::make_folders(&dir, 0o700).and_then(|()| files::write_plain(&path, &text, 0o644));
                written.map_err(|source| MaterialError::Io { what: "/etc/hosts".into(), source })
            };
            self.write(self.folders(pod.uid()), write).await?;
        }
        Ok(vec![mount])
    }

    /// A path in the pod's own folder.
    pub fn own_path(&self, uid: &str, path: &Path) -> PathBuf {
        self.pod_dir(uid).join(path)
    }

    /// An empty file in the pod's own folder that every user may write, once it is mounted for him. `old` goes.
    ///
    /// # Errors
    /// If it cannot be made.
    pub async fn empty_file(&self, pod: &Pod, path: PathBuf, old: Option<PathBuf>) -> Result<PathBuf, MaterialError> {
        let at = self.own_path(pod.uid(), &path);
        let old = old.map(|old| self.own_path(pod.uid(), &old));
        let make = move || {
            let _ = old.map(std::fs::remove_file);
            let made = files::make_folders(at.parent().unwrap_or(&at), 0o700);
            let made = made.and_then(|()| files::write_plain(&at, "", 0o666));
            made.map(|()| at).map_err(|source| MaterialError::Io { what: path.display().to_string(), source })
        };
        self.write(self.folders(pod.uid()), make).await
    }

    /// A part of a volume, mounted at a place of the agent's own: a container that changes the volume cannot move what
    /// another one is given. `mount_key` is the same at each start of the container.
    ///
    /// # Errors
    /// If the path leads out of the volume, or is missing where it cannot be made.
    pub async fn sub_path(
        &self,
        pod: &Pod,
        root: &Root,
        path: &str,
        mount_key: &str,
    ) -> Result<PathBuf, MaterialError> {
        if path.is_empty() || !self.has_files {
            return Ok(root.path.clone());
        }
        let at = self.pod_dir(pod.uid()).join("subpaths").join(mount_key);
        let is_from_api = self.is_files_dir(pod, &root.path);
        let (root, path) = (root.clone(), path.to_owned());
        let mount = move || match sub_path::mount(&root, is_from_api, &path, &at) {
            Ok(()) => Ok(at),
            Err(source) => Err(MaterialError::Io { what: format!("subPath {path:?}"), source }),
        };
        self.write(self.folders(pod.uid()), mount).await
    }

    /// The text of a file that a container has left in a volume; `None` if there is none.
    ///
    /// # Errors
    /// If it leads out of the volume, or cannot be read as text.
    pub async fn read(&self, root: &Root, path: &str) -> io::Result<Option<String>> {
        let (root, path) = (root.clone(), path.to_owned());
        match self.has_files {
            true => self.env.offload(move || sub_path::read(&root, &path)).await,
            false => Ok(None),
        }
    }
}
