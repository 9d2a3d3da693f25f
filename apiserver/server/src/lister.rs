use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use futures::FutureExt;
use keelstone_access::{
    Listed, Lister, User,
    authz::{BindingIndex, NodeAuthorizer},
};
use keelstone_machinery::{
    ResourceInfo,
    gvk::{GroupResource, GroupVersionKind},
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::Registry;
use keelstone_storage::{Cacher, Freshness, ListOptions, Storage, StoredObject};
use serde_json::Value;

const RBAC: &str = "rbac.authorization.k8s.io";

/// The Node authorizer, which hears of its objects from the watch caches. They tell it before they tell any agent, so an
/// agent that has heard of its pod here may read here what the pod needs.
pub fn observed_by_nodes(cacher: &Cacher) -> Arc<NodeAuthorizer> {
    let authorizer = Arc::new(NodeAuthorizer::default());
    for (group, resource) in NodeAuthorizer::OBSERVED {
        let (observer, group_resource) =
            (authorizer.clone(), GroupResource { group: group.into(), resource: resource.into() });
        cacher.observe(&group_resource, Arc::new(move |key, new| observer.observe(resource, key, new)));
    }
    authorizer
}

/// The access crate's view of the cluster: the watch caches.
pub struct CacheLister {
    registry: Arc<Registry>,
    bindings: Arc<BindingIndex>,
    role_changes: Arc<AtomicU64>,
}

struct Shared(StoredObject);

impl Deref for Shared {
    type Target = Value;

    fn deref(&self) -> &Value {
        // Requests look at the same few objects again and again.
        self.0.kept_value()
    }
}

/// An object that is looked at once.
struct Once(StoredObject);

impl Deref for Once {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.0.value()
    }
}

/// The resources that grow with the cluster. The tree of a pod takes fifteen times the memory of its JSON, and every pod that
/// uses its token is looked at.
const MANY: [&str; 3] = ["nodes", "pods", "secrets"];

fn listed(resource: &str, object: StoredObject) -> Listed {
    if MANY.contains(&resource) { Arc::new(Once(object)) } else { Arc::new(Shared(object)) }
}

fn key(namespace: &str, name: &str) -> String {
    if namespace.is_empty() { name.to_owned() } else { format!("{namespace}/{name}") }
}

fn prefix(namespace: Option<&str>) -> String {
    namespace.map(|namespace| format!("{namespace}/")).unwrap_or_default()
}

async fn find(storage: &dyn Storage, key: &str, freshness: Freshness) -> ApiResult<Option<StoredObject>> {
    match storage.get(key, freshness).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => found.map(Some),
    }
}

impl CacheLister {
    pub fn new(registry: Arc<Registry>) -> Self {
        let this = Self { registry, bindings: Arc::default(), role_changes: Arc::default() };
        let (cacher, index, changes) = (this.registry.cacher(), this.bindings.clone(), this.role_changes.clone());
        let of_rbac = |resource: &str| GroupResource { group: RBAC.into(), resource: resource.into() };
        cacher.observe(&of_rbac("clusterrolebindings"), Arc::new(move |name, new| index.observe(name, new)));
        // The cache is locked meanwhile, so whoever reads the new number then reads the new role.
        cacher.observe(&of_rbac("clusterroles"), Arc::new(move |_, _| _ = changes.fetch_add(1, Ordering::SeqCst)));
        this
    }

    fn storage(&self, group: &str, resource: &str) -> Option<Arc<dyn Storage>> {
        // Every group that access itself reads is served in version v1; the parameters of policies may be of any.
        let other = || self.registry.by_resource(&GroupResource { group: group.into(), resource: resource.into() });
        Some(self.registry.get(group, "v1", resource).or_else(other)?.storage().clone())
    }

    fn storage_in_version(&self, info: &ResourceInfo) -> ApiResult<Arc<dyn Storage>> {
        let store = self.registry.get(info.group, info.version, info.plural).ok_or_else(ApiStatus::no_such_path)?;
        Ok(store.storage().clone())
    }

    fn objects(&self, group: &str, resource: &str, namespace: Option<&str>) -> Vec<StoredObject> {
        let Some(storage) = self.storage(group, resource) else {
            return Vec::new();
        };
        let options = ListOptions { freshness: Freshness::Any, ..ListOptions::default() };
        match storage.list(&prefix(namespace), options).now_or_never() {
            Some(Ok(page)) => page.objects,
            _ => Vec::new(),
        }
    }
}

#[async_trait]
impl Lister for CacheLister {
    fn get(&self, group: &str, resource: &str, namespace: &str, name: &str) -> Option<Listed> {
        let storage = self.storage(group, resource)?;
        // A filled cache answers at once; one that is not filled yet would ask the store, which is not waited for.
        let found = storage.get(&key(namespace, name), Freshness::Any).now_or_never()?;
        found.ok().map(|object| listed(resource, object))
    }

    fn list(&self, group: &str, resource: &str, namespace: Option<&str>) -> Vec<Listed> {
        self.objects(group, resource, namespace).into_iter().map(|object| listed(resource, object)).collect()
    }

    fn list_once(&self, group: &str, resource: &str, namespace: Option<&str>) -> Vec<Listed> {
        let objects = self.objects(group, resource, namespace).into_iter();
        objects.map(|object| Arc::new(Once(object)) as Listed).collect()
    }

    fn cluster_role_bindings(&self, user: &User) -> Vec<Listed> {
        self.bindings.candidates(user)
    }

    fn cluster_role_changes(&self) -> Option<u64> {
        Some(self.role_changes.load(Ordering::SeqCst))
    }

    fn is_complete(&self, group: &str, resource: &str, namespace: Option<&str>) -> bool {
        let is_complete =
            |storage: Arc<dyn Storage>| storage.is_cached() && storage.unreadable(&prefix(namespace), 1).is_empty();
        self.storage(group, resource).is_some_and(is_complete)
    }

    async fn get_fresh(&self, group: &str, resource: &str, namespace: &str, name: &str) -> ApiResult<Option<Listed>> {
        let Some(storage) = self.storage(group, resource) else {
            return Ok(None);
        };
        Ok(find(&*storage, &key(namespace, name), Freshness::Latest).await?.map(|found| listed(resource, found)))
    }

    async fn get_in_version(&self, info: &ResourceInfo, namespace: &str, name: &str) -> ApiResult<Option<Listed>> {
        let (storage, key) = (self.storage_in_version(info)?, key(namespace, name));
        let found = match find(&*storage, &key, Freshness::Any).await? {
            None => find(&*storage, &key, Freshness::Latest).await?,
            cached => cached,
        };
        Ok(found.map(|found| listed(info.plural, found)))
    }

    async fn list_in_version(&self, info: &ResourceInfo, namespace: Option<&str>) -> ApiResult<Vec<Listed>> {
        let options = ListOptions { freshness: Freshness::Any, ..ListOptions::default() };
        let page = self.storage_in_version(info)?.list(&prefix(namespace), options).await?;
        Ok(page.objects.into_iter().map(|object| listed(info.plural, object)).collect())
    }

    /// Every binding asks for them, so the node is not decoded.
    async fn node_labels(&self, node: &str, keys: &[&'static str]) -> ApiResult<Vec<(&'static str, String)>> {
        let Some(storage) = self.storage("", "nodes") else { return Ok(Vec::new()) };
        let Some(node) = find(&*storage, node, Freshness::Any).await? else { return Ok(Vec::new()) };
        Ok(keys.iter().filter_map(|key| Some((*key, node.selectable().label(key)?.into()))).collect())
    }

    fn resource_of(&self, kind: &GroupVersionKind) -> Option<&'static ResourceInfo> {
        self.registry.iter().into_iter().map(|store| store.info()).find(|info| info.gvk() == *kind)
    }

    async fn catch_up(&self, group: &str, resource: &str) -> bool {
        self.refresh(group, resource).await.is_ok()
    }

    async fn refresh(&self, group: &str, resource: &str) -> ApiResult<()> {
        let storage = self.storage(group, resource).ok_or_else(ApiStatus::no_such_path)?;
        // The newest list is read from the cache once that has got there; a namespace without a name has no objects.
        storage.list("/", ListOptions::default()).await.map(drop)
    }
}
