//! The mirror pod by which the API shows a static pod.

use std::sync::Arc;

use k8s_openapi::{
    api::core::v1::{Node, Pod},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use keelstone_client::{ClientResult, DeleteOptions, Object};

use super::file;
use crate::agent::Shared;

/// This annotation holds the hash of the static pod's file.
pub const MIRROR: &str = "kubernetes.io/config.mirror";

impl Shared {
    /// The mirror of a static pod. It is made if it is missing, and made anew if it is being deleted or mirrors an earlier
    /// file.
    ///
    /// # Errors
    /// If the API does not take it, now.
    pub async fn mirror(&self, pod: &Pod) -> ClientResult<Arc<Pod>> {
        let hash = pod.annotation(file::HASH);
        let api = self.client.namespaced::<Pod>(pod.namespace());
        let known = match self.known_mirror(&pod.key()) {
            Some(mirror) => Some(mirror),
            None => match api.get_opt(pod.name()).await {
                // A node may read only its own pods, so it gets 403 for one that does not exist.
                Err(error) if error.is_forbidden() => None,
                found => found?.map(Arc::new),
            },
        };
        if let Some(mirror) = known {
            if mirror.annotation(MIRROR) == hash && !mirror.is_terminating() {
                return Ok(mirror);
            }
            self.delete_mirror(&mirror).await?;
        }
        let node = self.client.resource::<Node>().get(&self.config.node_name).await?;
        let created = Arc::new(api.create(&mirror_of(pod, &node)).await?);
        self.keep_reported(created.clone());
        Ok(created)
    }

    /// Deletes mirrors of which the static pod is gone and has ended.
    pub async fn remove_left_mirrors(&self) {
        for mirror in self.left_mirrors() {
            if let Err(error) = self.delete_mirror(&mirror).await {
                tracing::debug!(pod = %mirror.key(), %error, "failed to delete the mirror pod of a removed static pod");
            }
        }
    }

    async fn delete_mirror(&self, mirror: &Pod) -> ClientResult<()> {
        let uid = Some(mirror.uid().to_owned());
        let options = DeleteOptions { grace_period_s: Some(0), uid, ..DeleteOptions::default() };
        match self.client.namespaced::<Pod>(mirror.namespace()).delete(mirror.name(), &options).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => return Err(error),
            _ => {}
        }
        self.mirror_gone(mirror);
        Ok(())
    }
}

fn mirror_of(pod: &Pod, node: &Node) -> Pod {
    let mut annotations = pod.metadata.annotations.clone().unwrap_or_default();
    annotations.extend(pod.annotation(file::HASH).map(|hash| (MIRROR.to_owned(), hash.to_owned())));
    let owner = OwnerReference {
        api_version: "v1".into(),
        kind: "Node".into(),
        name: node.name().to_owned(),
        uid: node.uid().to_owned(),
        controller: Some(true),
        ..OwnerReference::default()
    };
    Pod {
        metadata: ObjectMeta {
            name: pod.metadata.name.clone(),
            namespace: pod.metadata.namespace.clone(),
            labels: pod.metadata.labels.clone(),
            annotations: Some(annotations),
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        },
        spec: pod.spec.clone(),
        status: None,
    }
}
