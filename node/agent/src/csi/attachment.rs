//! Volumes that a controller attaches to the node before they are mounted. Node and controller both say first what they are
//! about to do and then look: the node writes that it uses the volume and then reads whether it is attached; the controller
//! takes it from the list of attached volumes and then reads whether the node uses it. So none is taken away under a pod.

use std::{collections::BTreeSet, time::Duration};

use k8s_openapi::api::{core::v1::Node, storage::v1::VolumeAttachment};
use keelstone_client::Object;
use keelstone_env::Backoff;
use tokio::sync::{Notify, watch};

use super::{Csi, record::Id, request::Texts};
use crate::{
    constants::{ATTACH_POLL_MS, ATTACH_POLL_MS_MAX, ATTACH_WAIT_S_MAX},
    materials::MaterialError,
};

/// The volumes that the node's status says it uses.
pub struct InUse {
    told: watch::Sender<BTreeSet<String>>,
    due: Notify,
}

impl Default for InUse {
    fn default() -> Self {
        Self { told: watch::channel(BTreeSet::new()).0, due: Notify::new() }
    }
}

impl InUse {
    /// There is something new to be told.
    pub fn changed(&self) {
        self.due.notify_one();
    }

    pub async fn due(&self) {
        self.due.notified().await;
    }

    /// The API has these now.
    pub fn told(&self, names: BTreeSet<String>) {
        self.told.send_replace(names);
    }
}

/// Why a volume is not mounted.
pub enum Obstacle {
    /// The node has as many volumes as its driver can attach.
    Limit,
    Other(String),
}

impl<T: Into<String>> From<T> for Obstacle {
    fn from(said: T) -> Self {
        Self::Other(said.into())
    }
}

impl Obstacle {
    pub fn of_volume(self, volume: &str) -> MaterialError {
        match self {
            Self::Limit => MaterialError::AttachLimit,
            Self::Other(said) => MaterialError::Volume { volume: volume.to_owned(), said },
        }
    }
}

impl Csi {
    /// Waits until the volume is attached; returns what the driver's controller said then.
    pub(super) async fn attached(&self, id: &Id) -> Result<Texts, Obstacle> {
        let name = id.unique_name();
        let mut why = "failed to report the volume as in use by the node".to_owned();
        let poll = async {
            if !self.in_use.told.borrow().contains(&name) {
                self.in_use.changed();
                let _ = self.in_use.told.subscribe().wait_for(|told| told.contains(&name)).await;
            }
            let mut backoff = Backoff::from_millis(ATTACH_POLL_MS, ATTACH_POLL_MS_MAX);
            loop {
                match self.attachment(id, &name).await {
                    Err(Obstacle::Other(said)) => why = said,
                    decided => return decided,
                }
                tokio::time::sleep(backoff.advance()).await;
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(ATTACH_WAIT_S_MAX), poll).await;
        found.unwrap_or(Err(Obstacle::Other(why)))
    }

    async fn attachment(&self, id: &Id, name: &str) -> Result<Texts, Obstacle> {
        let node = self.client.resource::<Node>().get(&self.node).await.map_err(|error| error.to_string())?;
        let listed = node.status.and_then(|status| status.volumes_attached).unwrap_or_default();
        let attachments = self.client.resource::<VolumeAttachment>();
        // Forbidden as long as there is none.
        let found = attachments.get_opt(&id.attachment(&self.node)).await;
        let found = found.map_err(|error| format!("cannot determine whether the volume is attached: {error}"))?;
        let found = found.ok_or("the volume is not attached to this node yet")?;
        let is_leaving = found.is_terminating();
        let status = found.status.unwrap_or_default();
        if let Some(error) = status.attach_error.filter(|_| !status.attached) {
            let is_full = error.error_code == Some(tonic::Code::ResourceExhausted as i32);
            if is_full && self.limit_period(&id.driver).await.is_some() {
                // Else the scheduler would send the pod's successor here too.
                self.update_limit(&id.driver).await;
                return Err(Obstacle::Limit);
            }
            return Err(error.message.unwrap_or_else(|| "the volume cannot be attached".into()).into());
        }
        let is_listed = listed.iter().any(|volume| volume.name == name);
        match status.attached && is_listed && !is_leaving {
            true => Ok(status.attachment_metadata.unwrap_or_default()),
            false => Err("the volume is not attached to this node yet".into()),
        }
    }
}
