//! The directory of a provisioned local volume is created for its first pod, and never again: a pod must not start on an
//! empty directory in place of its data. The claim records the creation, because a record on the node would be lost with
//! the directory.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path, sync::atomic::Ordering::Relaxed};

use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod},
    jiff::Timestamp,
};
use keelstone_client::Object;
use serde_json::json;

use super::{
    Volumes,
    claims::{self, Foreign, Found},
    growth, provisioned, volumes_of,
};
use crate::materials::MaterialError;

/// A condition, because a node may write nothing else of that kind in a claim.
const CREATED: &str = "keelstone.io/DirectoryCreated";
const MODE: u32 = 0o777;

impl Volumes {
    /// Creates the directory if the volume is provisioned and has never been used, and records that it exists. Returns
    /// false if that record is still to be written.
    ///
    /// # Errors
    /// If it cannot be created.
    pub(super) async fn create_once(
        &self,
        pod: &Pod,
        volume: &str,
        claim: &PersistentVolumeClaim,
        path: &Path,
    ) -> Result<bool, MaterialError> {
        if !self.has_files || path.parent() != Some(&*provisioned::folder(&self.config)) || is_recorded(claim) {
            return Ok(true);
        }
        // Release 0.2.0 recorded nothing. A volume that is named after another claim was retained for its data.
        let is_new = !claims::has_started(pod) && !provisioned::is_of_other_claim(path, claim.uid());
        let path = path.to_owned();
        let exists = self.env.offload(move || if is_new { create(&path).map(|()| true) } else { path.try_exists() });
        let failed = |error: io::Error| MaterialError::Volume { volume: volume.into(), said: error.to_string() };
        Ok(exists.await.map_err(failed)? && self.record(claim).await)
    }

    /// Writes the records that a running pod's claims still lack: a write has failed, or an earlier release started the pod.
    pub(super) async fn complete_records(&self, pod: &Pod) {
        let folders = self.folders(pod.uid());
        if folders.are_recorded.load(Relaxed) {
            return;
        }
        let mut are_recorded = true;
        for volume in volumes_of(pod).into_iter().filter(|volume| claims::claim_name(pod, volume).is_some()) {
            are_recorded &= match claims::foreign(&self.client, &self.objects, pod, volume).await {
                Ok(Found { source: Some(Foreign::Local(local)), claim: Some(claim), .. }) => {
                    self.create_once(pod, &volume.name, &claim, Path::new(&local.path)).await.unwrap_or(false)
                }
                other => other.is_ok(),
            };
        }
        folders.are_recorded.store(are_recorded, Relaxed);
    }

    async fn record(&self, claim: &PersistentVolumeClaim) -> bool {
        let now = Timestamp::from_second(self.env.unix_time_s()).unwrap_or_default().to_string();
        let message = format!("The volume's directory was created on {}", self.config.node_name);
        let created = json!({"type": CREATED, "status": "True", "lastTransitionTime": now, "message": message});
        let others =
            claim.status.iter().flat_map(|status| status.conditions.iter().flatten()).map(|other| json!(other));
        let conditions: Vec<_> = others.chain([created]).collect();
        let shown = growth::show(&self.client, claim, json!({"conditions": conditions})).await;
        shown
            .inspect_err(|error| tracing::debug!(claim = %claim.key(), %error, "failed to record the directory"))
            .is_ok()
    }
}

fn is_recorded(claim: &PersistentVolumeClaim) -> bool {
    claim
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten())
        .any(|condition| condition.type_ == CREATED)
}

fn create(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => {
            created?;
            fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
            // It must survive a power cut once the claim says that it exists.
            fs::File::open(path.parent().unwrap_or(path))?.sync_all()
        }
    }
}
