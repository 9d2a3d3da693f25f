//! The kinds whose CustomResourceDefinition was deleted. The API can no longer be asked for an owner of such a kind,
//! and a kind that is merely not served may still have objects.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use indexmap::IndexMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use keelstone_client::{Api, Client, ClientResult, ListOptions, Object};
use keelstone_machinery::gvk::{GroupKind, GroupVersionResource, parse_api_version};
use serde::{Deserialize, Serialize};

use super::{graph::Graph, plan::Owner};
use crate::constants::ABSENT_OWNERS_MAX;

/// Definitions are large, so a page has few of them.
const PAGE_DEFINITIONS_MAX: u32 = 50;
/// An APIService has this label with the value `true` if it stands for the kinds of definitions.
const MANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";

/// A CustomResourceDefinition without its schemas.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Definition {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    uid: String,
    resource_version: String,
    deletion_timestamp: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Spec {
    group: String,
    scope: String,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    accepted_names: Names,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Names {
    kind: String,
}

impl Definition {
    pub fn api(client: &Client) -> Api<Self> {
        client.read_as(&GroupVersionResource::new("apiextensions.k8s.io", "v1", "customresourcedefinitions"))
    }

    pub fn group_kind(&self) -> GroupKind {
        group_kind(&self.spec.group, &self.status.accepted_names.kind)
    }
}

impl Object for Definition {
    fn name(&self) -> &str {
        &self.metadata.name
    }

    fn namespace(&self) -> &'static str {
        ""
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
        Vec::new()
    }

    fn controller_uid(&self) -> Option<&str> {
        None
    }

    fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
}

pub(super) fn group_kind(group: &str, kind: &str) -> GroupKind {
    GroupKind { group: group.to_owned(), kind: kind.to_owned() }
}

pub(super) fn is_of_kind(owner: &OwnerReference, kind: &GroupKind) -> bool {
    owner.kind == kind.kind && parse_api_version(&owner.api_version).0 == kind.group
}

/// The deletions of definitions that this collector has seen.
#[derive(Default)]
pub(super) struct DeletedKinds {
    /// Whether each kind was namespaced. The oldest deletion is forgotten first.
    kinds: Mutex<IndexMap<GroupKind, bool>>,
    /// The owners, by kind and uid, that the last list of definitions has proven gone. One list serves many owners.
    gone: tokio::sync::Mutex<BTreeSet<(GroupKind, String)>>,
}

impl DeletedKinds {
    fn lock(&self) -> MutexGuard<'_, IndexMap<GroupKind, bool>> {
        self.kinds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn insert(&self, definition: &Definition) {
        let mut kinds = self.lock();
        kinds.insert(definition.group_kind(), definition.spec.scope == "Namespaced");
        if kinds.len() > ABSENT_OWNERS_MAX {
            kinds.shift_remove_index(0);
        }
    }

    pub fn remove(&self, definition: &Definition) {
        self.lock().shift_remove(&definition.group_kind());
    }

    /// `None` if no deletion of this kind is known.
    pub fn was_namespaced(&self, group: &str, kind: &str) -> Option<bool> {
        self.lock().get(&group_kind(group, kind)).copied()
    }

    /// Forgets the groups that are built in, or that another API server serves: their objects need no definition.
    pub async fn forget_foreign(&self, client: &Client) -> ClientResult<()> {
        let services = client.dynamic(&GroupVersionResource::new("apiregistration.k8s.io", "v1", "apiservices"));
        for service in services.list_all(&ListOptions::default()).await?.items {
            if service.label(MANAGED) != Some("true") {
                self.lock().retain(|kind, _| service.0["spec"]["group"] != kind.group.as_str());
            }
        }
        Ok(())
    }

    /// True if the owner went with its definition. The kind may have been defined again, so a read past all caches has
    /// to show that no definition has it.
    pub async fn took_along(&self, client: &Client, graph: &Graph, owner: &Owner) -> ClientResult<bool> {
        let asked = (group_kind(owner.group(), &owner.kind), owner.uid.clone());
        if !self.lock().contains_key(&asked.0) {
            return Ok(false);
        }
        let mut gone = self.gone.lock().await;
        if gone.contains(&asked) {
            return Ok(true);
        }
        // The owners are gathered before the list is read, because the list says nothing of owners that are made later.
        let mut owners = self.owners_in(graph);
        owners.insert(asked.clone());
        self.forget_foreign(client).await?;
        let pages = ListOptions { limit: Some(PAGE_DEFINITIONS_MAX), ..ListOptions::default() };
        let definitions = Definition::api(client).list_all(&pages).await?;
        if !definitions.unreadable.is_empty() {
            return Ok(false);
        }
        let defined: BTreeSet<GroupKind> = definitions.items.iter().map(Definition::group_kind).collect();
        owners.retain(|(kind, _)| !defined.contains(kind) && self.lock().contains_key(kind));
        *gone = owners;
        Ok(gone.contains(&asked))
    }

    /// The owners of deleted kinds that cached objects name.
    fn owners_in(&self, graph: &Graph) -> BTreeSet<(GroupKind, String)> {
        let mut owners = BTreeSet::new();
        for object in graph.kinds().iter().flat_map(|kind| kind.store.list()) {
            for owner in object.owners() {
                let kind = group_kind(parse_api_version(&owner.api_version).0, &owner.kind);
                if self.lock().contains_key(&kind) {
                    owners.insert((kind, owner.uid.clone()));
                }
            }
        }
        owners
    }
}
