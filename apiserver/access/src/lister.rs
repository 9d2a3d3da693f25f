use std::{ops::Deref, sync::Arc};

use async_trait::async_trait;
use keelstone_machinery::{ResourceInfo, gvk::GroupVersionKind, meta, status::ApiResult};
use serde_json::Value;

/// An object in memory, shared with the cache that holds it.
pub type Listed = Arc<dyn Deref<Target = Value> + Send + Sync>;

/// The cluster's objects, as access decisions read them. [`Lister::get`] and [`Lister::list`] answer from memory, so
/// that authentication and authorization go on while the store has no quorum.
#[async_trait]
pub trait Lister: Send + Sync + 'static {
    /// One object as the watch cache has it. `namespace` is empty for cluster-scoped resources.
    fn get(&self, group: &str, resource: &str, namespace: &str, name: &str) -> Option<Listed>;

    /// All objects of one namespace, or of all if `namespace` is `None`, in the order of their keys.
    fn list(&self, group: &str, resource: &str, namespace: Option<&str>) -> Vec<Listed>;

    /// As [`Lister::list`], of objects that are looked at once: what is decoded for it goes away with each of them.
    fn list_once(&self, group: &str, resource: &str, namespace: Option<&str>) -> Vec<Listed> {
        self.list(group, resource, namespace)
    }

    /// The ClusterRoleBindings that apply to `user`, and perhaps others, in the order of their names.
    fn cluster_role_bindings(&self, _user: &crate::User) -> Vec<Listed> {
        self.list("rbac.authorization.k8s.io", "clusterrolebindings", None)
    }

    /// A number that changes before [`Lister::list`] shows a change of ClusterRoles, if this lister counts them.
    fn cluster_role_changes(&self) -> Option<u64> {
        None
    }

    /// False while [`Lister::list`] may lack objects of a namespace, or of all with `None`: the cache is not filled, or
    /// one of them cannot be read.
    fn is_complete(&self, _group: &str, _resource: &str, _namespace: Option<&str>) -> bool {
        true
    }

    /// One object, read from the store if the cache does not have it: what was written a moment ago through
    /// another API server is then seen.
    ///
    /// # Errors
    /// 503 or 504 if the store cannot be asked.
    async fn get_fresh(&self, group: &str, resource: &str, namespace: &str, name: &str) -> ApiResult<Option<Listed>> {
        Ok(self.get(group, resource, namespace, name))
    }

    /// One object in this version of its resource: from the cache, or else as [`Lister::get_fresh`] reads it.
    ///
    /// # Errors
    /// As [`Lister::get_fresh`], or if a conversion webhook fails.
    async fn get_in_version(&self, info: &ResourceInfo, namespace: &str, name: &str) -> ApiResult<Option<Listed>> {
        self.get_fresh(info.group, info.plural, namespace, name).await
    }

    /// As [`Lister::list`], in this version of the resource.
    ///
    /// # Errors
    /// If a conversion webhook fails.
    async fn list_in_version(&self, info: &ResourceInfo, namespace: Option<&str>) -> ApiResult<Vec<Listed>> {
        Ok(self.list(info.group, info.plural, namespace))
    }

    /// The labels with these keys that a node has; none if there is no such node.
    ///
    /// # Errors
    /// 503 or 504 if the cache is not filled and the store cannot be asked.
    async fn node_labels(&self, node: &str, keys: &[&'static str]) -> ApiResult<Vec<(&'static str, String)>> {
        let node = self.get("", "nodes", "", node);
        Ok(keys.iter().filter_map(|key| Some((*key, meta::label(node.as_ref()?, key)?.to_owned()))).collect())
    }

    /// The resource of a kind that is served.
    fn resource_of(&self, _kind: &GroupVersionKind) -> Option<&'static ResourceInfo> {
        None
    }

    /// Waits until memory has every object of a resource as the store has it now. False if it does not get there, or has
    /// no store.
    async fn catch_up(&self, _group: &str, _resource: &str) -> bool {
        false
    }

    /// [`Lister::catch_up`] for a write, which cannot succeed without the store anyway.
    ///
    /// # Errors
    /// 503 or 504 if the store cannot be asked.
    async fn refresh(&self, _group: &str, _resource: &str) -> ApiResult<()> {
        Ok(())
    }
}

/// A lister over a fixed set of objects, for tests.
#[derive(Default)]
pub struct FixedLister {
    objects: std::collections::BTreeMap<(String, String, String, String), Arc<Value>>,
}

impl FixedLister {
    /// Adds an object under its metadata's namespace and name.
    pub fn add(&mut self, group: &str, resource: &str, object: Value) {
        let text = |key: &str| object["metadata"][key].as_str().unwrap_or_default().to_owned();
        let key = (group.to_owned(), resource.to_owned(), text("namespace"), text("name"));
        self.objects.insert(key, Arc::new(object));
    }
}

impl Lister for FixedLister {
    fn get(&self, group: &str, resource: &str, namespace: &str, name: &str) -> Option<Listed> {
        self.objects
            .get(&(group.into(), resource.into(), namespace.into(), name.into()))
            .cloned()
            .map(|o| Arc::new(o) as Listed)
    }

    fn list(&self, group: &str, resource: &str, namespace: Option<&str>) -> Vec<Listed> {
        let wanted = |key: &(String, String, String, String)| {
            key.0 == group && key.1 == resource && namespace.is_none_or(|n| key.2 == n)
        };
        self.objects
            .iter()
            .filter(|(key, _)| wanted(key))
            .map(|(_, object)| Arc::new(object.clone()) as Listed)
            .collect()
    }
}
