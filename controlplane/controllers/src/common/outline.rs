//! An object of any kind, cut down to its identity and its owners. The garbage collector follows all objects of the cluster, and
//! quotas count them: neither needs their content.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use keelstone_client::Object;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Outline {
    metadata: Metadata,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: Box<str>,
    namespace: Box<str>,
    uid: Box<str>,
    resource_version: Box<str>,
    deletion_timestamp: Option<Box<str>>,
    finalizers: Option<Box<[Option<Box<str>>]>>,
    owner_references: Option<Box<[OwnerReference]>>,
}

impl Outline {
    pub fn owners(&self) -> &[OwnerReference] {
        self.metadata.owner_references.as_deref().unwrap_or_default()
    }

    /// The object is being deleted, and this finalizer holds it.
    pub fn is_held_by(&self, finalizer: &str) -> bool {
        self.is_terminating() && self.metadata.finalizers.iter().flatten().flatten().any(|own| **own == *finalizer)
    }
}

impl Object for Outline {
    fn name(&self) -> &str {
        &self.metadata.name
    }

    fn namespace(&self) -> &str {
        &self.metadata.namespace
    }

    fn uid(&self) -> &str {
        &self.metadata.uid
    }

    fn resource_version(&self) -> &str {
        &self.metadata.resource_version
    }

    fn label(&self, _: &str) -> Option<&str> {
        None
    }

    fn annotation(&self, _: &str) -> Option<&str> {
        None
    }

    fn owner_uids(&self) -> Vec<&str> {
        self.owners().iter().map(|owner| owner.uid.as_str()).collect()
    }

    fn controller_uid(&self) -> Option<&str> {
        self.owners().iter().find(|owner| owner.controller == Some(true)).map(|owner| owner.uid.as_str())
    }

    fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
}
