//! The set-up of a pod's volumes: where each lies on this node, and the work that makes it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::SeqCst},
};

use k8s_openapi::api::core::v1::{HostPathVolumeSource, Pod, Volume};
use keelstone_client::Object;

use super::{
    CSI_PLUGIN, Folders, Make, Resolved, Root, Volumes,
    claims::{self, Foreign, Found},
    content, device, empty_dir, files, host_path, is_from_api, local, nfs, volumes_of,
};
use crate::{checkpoint::Part, csi::Wish, materials::MaterialError, objects::Age};

impl Volumes {
    /// Makes a pod's volumes for a container that starts; returns them by name. `live`: some container of the pod runs. A
    /// volume that was set up before stays as it is if the API or its driver fails now.
    ///
    /// # Errors
    /// If something that is not optional is missing, or cannot be written.
    pub async fn prepare(
        &self,
        pod: &Arc<Pod>,
        pod_ips: &[String],
        live: bool,
    ) -> Result<BTreeMap<String, Root>, MaterialError> {
        let (folders, mut roots) = (self.folders(pod.uid()), BTreeMap::new());
        // Storage drivers mount into the pod's directory, so it comes first.
        self.publish(pod.uid(), Vec::new()).await;
        for volume in volumes_of(pod) {
            let begun = self.env.now();
            let root = self.prepare_one(pod, volume, pod_ips, &folders, live).await;
            let status = if root.is_ok() { "success" } else { "fail-unknown" };
            let labels = ["volume_mount", self.plugin(pod, volume).unwrap_or(CSI_PLUGIN), status];
            self.durations.observe(labels, self.env.now() - begun);
            roots.insert(volume.name.clone(), root?);
        }
        self.publish(pod.uid(), self.places(pod)).await;
        Ok(roots)
    }

    async fn prepare_one(
        &self,
        pod: &Arc<Pod>,
        volume: &Volume,
        pod_ips: &[String],
        folders: &Arc<Folders>,
        live: bool,
    ) -> Result<Root, MaterialError> {
        let set_up = Box::pin(self.set_up(pod, volume, pod_ips, folders, live));
        let resolved = match needs_api(volume) {
            true => self.checkpoints.fresh_or_last(pod, Part::Volume(&volume.name), set_up).await,
            false => set_up.await,
        };
        let Resolved { root, make, .. } = resolved.map_err(|error| error.of_volume(&volume.name))?;
        if let Some(make) = make {
            self.make(pod, folders, &volume.name, root.path.clone(), make).await?;
        }
        Ok(root)
    }

    /// The part of a volume's making that may need the API.
    async fn set_up(
        &self,
        pod: &Arc<Pod>,
        volume: &Volume,
        pod_ips: &[String],
        folders: &Arc<Folders>,
        live: bool,
    ) -> Result<Resolved, MaterialError> {
        let found = claims::foreign(&self.client, &self.objects, pod, volume).await?;
        let claim = found.claim.clone();
        let (resolved, wish) = self.resolve(pod, volume, found).await?;
        if let (Some(Make::Local { .. }), Some(claim)) = (&resolved.make, claim) {
            self.create_once(pod, &volume.name, &claim, &resolved.root.path).await?;
        }
        if let Some(wish) = wish {
            if self.has_files {
                self.csi.mount(pod, &wish, &|| folders.are_gone.load(SeqCst)).await?;
            }
            self.csi.note(pod, &volume.name, &wish);
        } else if is_from_api(volume) {
            self.write_files(pod, volume, pod_ips, folders, Age::New, live).await?;
        }
        Ok(resolved)
    }

    /// Where a volume is on this node, and what its storage driver is to be asked for. Changes nothing.
    async fn resolve(
        &self,
        pod: &Pod,
        volume: &Volume,
        found: Found,
    ) -> Result<(Resolved, Option<Box<Wish>>), MaterialError> {
        let Found { source: foreign, read_only, group, claim, .. } = found;
        let persistent_volume = claim.and_then(|claim| claim.spec?.volume_name);
        let path = self.volume_dir(pod.uid(), &volume.name);
        let own = Root { path, read_only, is_own: true, image: None, is_device: false, group };
        let (root, make) = match (foreign.or(volume.host_path.clone().map(Foreign::HostPath)), &volume.empty_dir) {
            (Some(Foreign::Csi(wish)), _) => {
                let root = Root { path: self.csi.paths.own(&wish.target(pod.uid())), is_device: wish.is_device, ..own };
                return Ok((Resolved { root, make: None, persistent_volume }, Some(wish)));
            }
            (Some(Foreign::Device(path)), _) => {
                (Root { path: path.into(), is_own: false, is_device: true, ..own }, Some(Make::Device))
            }
            (Some(Foreign::Local(local)), _) => {
                let path = local.path.clone();
                match self.has_files && self.env.offload(move || device::is_device(&path)).await {
                    true => (own, Some(Make::Disk { local, read_only })),
                    false => (Root { path: local.path.into(), ..own }, Some(Make::Local { read_only })),
                }
            }
            (Some(Foreign::Nfs(share)), _) => (Root { is_own: false, ..own }, Some(Make::Nfs(share))),
            (Some(Foreign::HostPath(host)), _) => {
                (Root { path: self.host_path(&host), is_own: false, ..own }, Some(Make::HostPath(host)))
            }
            (None, Some(empty)) => (own, Some(Make::EmptyDir(empty.clone()))),
            (None, None) if volume.image.is_some() => {
                let image = volume.image.clone();
                (Root { path: PathBuf::new(), read_only: true, is_own: false, image, ..own }, None)
            }
            (None, None) if is_from_api(volume) => {
                (Root { path: self.files_dir(pod, volume), read_only: true, ..own }, None)
            }
            (None, None) => return Err(content::unknown_type(volume)),
        };
        Ok((Resolved { root, make, persistent_volume }, None))
    }

    /// Where a path of the host is: plug-ins share folders with the node, and with their own node alone.
    fn host_path(&self, host: &HostPathVolumeSource) -> PathBuf {
        self.csi.paths.own(Path::new(&host.path))
    }

    async fn make(
        &self,
        pod: &Arc<Pod>,
        folders: &Arc<Folders>,
        name: &str,
        path: PathBuf,
        make: Make,
    ) -> Result<(), MaterialError> {
        if !self.has_files {
            return Ok(());
        }
        let (pod, folders) = (pod.clone(), folders.clone());
        let owned = self.pod_dir(pod.uid()).join("owned").join(name);
        let made = match make {
            // These write nothing in the pod's folders, so that the pod can end while their file system hangs.
            Make::HostPath(host) => {
                self.env.offload(move || host_path::check(&path, host.type_.as_deref().unwrap_or(""))).await
            }
            Make::Device => self.env.offload(move || host_path::check(&path, "BlockDevice")).await,
            Make::Nfs(share) => nfs::mount(&self.env, &path, &share).await,
            Make::EmptyDir(source) => {
                let node_bytes = self.config.for_pods().memory_bytes;
                self.write(folders, move || Ok(empty_dir::make(&path, &pod, &source, node_bytes))).await?
            }
            Make::Local { read_only } => {
                let make = move || local::check(&path).and_then(|()| local::give_once(&path, &owned, &pod, read_only));
                self.write(folders, move || Ok(make())).await?
            }
            Make::Disk { local: disk, read_only } => {
                let make = move || {
                    device::mount(&disk, &path, read_only)
                        .and_then(|()| local::give_once(&path, &owned, &pod, read_only))
                };
                self.write(folders, move || Ok(make())).await?
            }
        };
        made.map_err(|error| MaterialError::Volume { volume: name.to_owned(), said: error.to_string() })
    }

    /// Adds the volumes of a running pod to its checkpoint. All of them were set up before its first container started.
    pub async fn complete_checkpoint(&self, pod: &Pod) {
        for volume in volumes_of(pod) {
            // A release that kept files from the API on the disk has left none in memory.
            if !needs_api(volume) || (is_from_api(volume) && !files::is_written(&self.files_dir(pod, volume))) {
                continue;
            }
            let request = Box::pin(async {
                let found = claims::foreign(&self.client, &self.objects, pod, volume).await?;
                self.resolve(pod, volume, found).await.map(|(resolved, _)| resolved)
            });
            let part = Part::Volume(&volume.name);
            let lacks_name = |saved: Resolved| saved.persistent_volume.is_none();
            if claims::claim_name(pod, volume).is_none()
                || !self.checkpoints.get(pod.uid(), part).is_some_and(lacks_name)
            {
                self.checkpoints.put_if_missing(pod.uid(), part, request).await;
            } else if let Ok(resolved) = request.await {
                self.checkpoints.put(pod.uid(), part, &resolved).await;
            }
        }
    }
}

/// True if the volume cannot be set up without the API.
fn needs_api(volume: &Volume) -> bool {
    let is_claimed = volume.persistent_volume_claim.is_some() || volume.ephemeral.is_some();
    is_from_api(volume) || is_claimed || volume.csi.is_some()
}
