use std::sync::Arc;

use async_trait::async_trait;
use keelstone_env::Env;
use keelstone_machinery::{
    ResourceInfo,
    apply::Versions,
    codec,
    gvk::GroupResource,
    meta,
    schema::Schema,
    status::{ApiResult, ApiStatus},
    validation,
};
use keelstone_storage::{Convert, ListPage, Storage, StoredObject, Unreadable, WatchEvents};
use serde_json::Value;

use crate::{ListParams, SharedResource, WriteContext, WriteRequest, query};

/// The objects of one resource: the generic create, read, update and delete, given its kind by a [`crate::Resource`].
pub struct ResourceStore {
    pub(crate) env: Env,
    pub(crate) resource: SharedResource,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) group_resource: GroupResource,
    /// `None` if the resource has one version.
    convert: Option<Arc<dyn Convert>>,
    /// All its versions, if it has several.
    versions: Vec<SharedResource>,
    stored_as: &'static ResourceInfo,
}

/// The result of a create, update or patch.
#[derive(Clone, Debug)]
pub struct Written {
    pub object: StoredObject,
    /// The object is new: 201 instead of 200.
    pub created: bool,
}

impl ResourceStore {
    pub fn new(env: Env, resource: impl Into<SharedResource>, storage: Arc<dyn Storage>) -> Self {
        let resource = resource.into();
        Self {
            env,
            group_resource: resource.info().group_resource(),
            stored_as: resource.info(),
            resource,
            storage,
            convert: None,
            versions: Vec::new(),
        }
    }

    /// Adds the conversion for a resource with several versions.
    #[must_use]
    pub fn with_versions(self, convert: Arc<dyn Convert>) -> Self {
        Self { convert: Some(convert), ..self }
    }

    /// Lets field ownership follow an object through these versions.
    #[must_use]
    pub(crate) fn with_siblings(self, versions: Vec<SharedResource>, stored_as: &'static ResourceInfo) -> Self {
        Self { versions, stored_as, ..self }
    }

    /// The version of the resource in which objects are written to the store.
    pub fn stored_as(&self) -> &'static ResourceInfo {
        self.stored_as
    }

    /// All versions of the resource, also those that are not served. It may be empty if there is only one.
    pub fn versions(&self) -> &[SharedResource] {
        &self.versions
    }

    pub(crate) fn in_version(&self, api_version: &str) -> Option<&SharedResource> {
        self.versions.iter().find(|version| version.info().gvk().api_version() == api_version)
    }

    /// Brings objects of this resource to another version.
    ///
    /// # Errors
    /// The error of the conversion.
    pub async fn convert(&self, objects: Vec<Value>, api_version: &str) -> ApiResult<Vec<Value>> {
        match &self.convert {
            Some(convert) => convert.convert(objects, api_version).await,
            None => Ok(objects),
        }
    }

    pub fn resource(&self) -> &SharedResource {
        &self.resource
    }

    pub fn info(&self) -> &'static ResourceInfo {
        self.resource.info()
    }

    pub fn storage(&self) -> &Arc<dyn Storage> {
        &self.storage
    }

    /// Reads one object. `resource_version` as in the query: empty is the newest, `0` whatever is at hand.
    pub async fn get(&self, namespace: &str, name: &str, resource_version: &str) -> ApiResult<StoredObject> {
        let freshness = query::get_freshness(resource_version)?;
        self.storage.get(&self.key(namespace, name)?, freshness).await
    }

    /// Lists the objects of a namespace, or of all with an empty `namespace`.
    pub async fn list(&self, namespace: &str, params: &ListParams) -> ApiResult<ListPage> {
        let options = query::list_options(&*self.resource, namespace, params)?;
        self.storage.list(&self.prefix(namespace)?, options).await
    }

    /// About how many bytes the JSON of that list has; 0 if nothing is known.
    pub fn list_bytes(&self, namespace: &str, limit: Option<usize>) -> usize {
        let prefix = self.prefix(namespace).unwrap_or_default();
        self.storage.list_bytes(&prefix, limit.unwrap_or(usize::MAX))
    }

    /// The first `objects_max` objects of a namespace, or of all with an empty `namespace`, that cannot be read.
    pub fn unreadable(&self, namespace: &str, objects_max: usize) -> Vec<Unreadable> {
        self.prefix(namespace).map(|prefix| self.storage.unreadable(&prefix, objects_max)).unwrap_or_default()
    }

    /// Watches the objects of a namespace, or of all with an empty `namespace`.
    pub async fn watch(&self, namespace: &str, params: &ListParams) -> ApiResult<WatchEvents> {
        let options = query::watch_options(&*self.resource, namespace, params)?;
        self.storage.watch(&self.prefix(namespace)?, options).await
    }

    pub(crate) fn key(&self, namespace: &str, name: &str) -> ApiResult<String> {
        let wrong = validation::path_segment_name(name);
        if name.is_empty() || !wrong.is_empty() {
            return Err(ApiStatus::bad_request(format!("Name parameter invalid: {name:?}: {}", wrong.join(";"))));
        }
        if !self.info().namespaced {
            return Ok(name.to_owned());
        }
        if namespace.is_empty() {
            return Err(ApiStatus::bad_request("Namespace parameter required."));
        }
        Ok(self.prefix(namespace)? + name)
    }

    fn prefix(&self, namespace: &str) -> ApiResult<String> {
        if namespace.is_empty() || !self.info().namespaced {
            return Ok(String::new());
        }
        let wrong = validation::path_segment_name(namespace);
        if !wrong.is_empty() {
            let text = format!("Namespace parameter invalid: {namespace:?}: {}", wrong.join(";"));
            return Err(ApiStatus::bad_request(text));
        }
        Ok([namespace, "/"].concat())
    }

    pub(crate) fn context(&self, request: &WriteRequest) -> WriteContext {
        WriteContext {
            now_unix_s: self.env.unix_time_s(),
            user: request.user.clone(),
            subresource: request.subresource.clone(),
        }
    }

    pub(crate) fn now(&self) -> String {
        meta::now_rfc3339(self.env.wall_now())
    }

    /// Checks that the object has the namespace of the URL, or none.
    ///
    /// # Errors
    /// 400 for another namespace.
    pub fn check_namespace(&self, namespace: &str, object: &Value) -> ApiResult<()> {
        // Charts write a namespace on everything.
        if !self.info().namespaced || ["", namespace].contains(&meta::namespace(object)) {
            return Ok(());
        }
        Err(ApiStatus::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ))
    }

    /// Checks that the object has the kind, namespace and name of the URL, and adds those that it leaves out.
    ///
    /// # Errors
    /// 400 if one of them differs.
    pub fn check_identity(&self, namespace: &str, name: Option<&str>, object: &mut Value) -> ApiResult<()> {
        let info = self.info();
        if !object.is_object() {
            return Err(ApiStatus::bad_request("the object provided is not a map"));
        }
        let gvk = info.gvk();
        codec::default_gvk(object, &gvk)?;
        codec::check_gvk(object, &gvk)?;
        self.check_namespace(namespace, object)?;
        meta::set_namespace(object, if info.namespaced { namespace } else { "" });
        if let Some(name) = name {
            match meta::name(object) {
                "" => meta::set_name(object, name),
                given if given != name => {
                    return Err(ApiStatus::bad_request(format!(
                        "the name of the object ({given}) does not match the name on the URL ({name})"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Versions for ResourceStore {
    fn schema(&self, api_version: &str) -> Option<Schema> {
        self.in_version(api_version).map(|version| version.schema())
    }

    async fn convert(&self, object: Value, api_version: &str) -> ApiResult<Value> {
        Ok(Self::convert(self, vec![object], api_version).await?.pop().unwrap_or_default())
    }
}
