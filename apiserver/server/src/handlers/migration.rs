//! Keeps a StorageVersionMigration from succeeding too early. An operator removes the old key or version after that, and only an
//! API server can see how objects are stored.

use keelstone_env::bug::LifecycleBug;
use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus, MIGRATION_INCOMPLETE},
};
use keelstone_storage::{Freshness, ListOptions, Storage};
use serde_json::Value;

use super::Call;
use crate::constants::MIGRATION_CHECK_OBJECTS_MAX;

impl Call<'_> {
    /// Checks a write that makes a migration succeed; any other write passes.
    ///
    /// # Errors
    /// 409 while an object is stale or another master would make one so; 422 if an object cannot be read.
    pub(super) async fn check_migration(&self, new: Option<&Value>, old: Option<&Value>) -> ApiResult<()> {
        let info = self.store.info();
        let is_migration = (info.group, info.plural) == ("storagemigration.k8s.io", "storageversionmigrations");
        let Some(new) = new.filter(|new| is_migration && has_succeeded(new) && !old.is_some_and(has_succeeded)) else {
            return Ok(());
        };
        if LifecycleBug::IdleMigration.is_planted() {
            return Ok(());
        }
        let text = |field: &str| new["spec"]["resource"][field].as_str().unwrap_or_default().to_owned();
        let resource = GroupResource { group: text("group"), resource: text("resource") };
        if !self.state.definitions.catch_up(self.state).await {
            return Err(incomplete("the current storage version is not known".into()));
        }
        let Some(store) = self.state.registry.by_resource(&resource) else { return Ok(()) };
        Box::pin(self.state.config.encryption.check_kms_keys()).await.map_err(incomplete)?;
        self.check_masters_agree(&resource)?;
        check_objects(&**store.storage()).await
    }

    fn check_masters_agree(&self, resource: &GroupResource) -> ApiResult<()> {
        let (own, masters) = (self.state.config.encryption.write_keys(), self.state.write_keys.borrow());
        if masters.is_empty() {
            return Err(incomplete("the other masters are not known yet".into()));
        }
        for (name, keys) in masters.iter().filter(|(name, _)| *name != self.state.config.name) {
            let why = match keys {
                Some(keys) if keys.of(resource) != own.of(resource) => format!(
                    "the masters {} and {name} write {resource} with different keys: restart them with the same \
                     --encryption-provider-config",
                    self.state.config.name
                ),
                None if self.state.config.encryption.keys(resource).is_some() => {
                    format!("the master {name} does not report the key with which it writes {resource}: upgrade it")
                }
                _ => continue,
            };
            return Err(incomplete(why));
        }
        Ok(())
    }
}

async fn check_objects(storage: &dyn Storage) -> ApiResult<()> {
    let mut options =
        ListOptions { freshness: Freshness::Latest, limit: MIGRATION_CHECK_OBJECTS_MAX, ..ListOptions::default() };
    loop {
        let page = storage.list("", options.clone()).await?;
        if page.objects.iter().any(|object| object.is_stale()) {
            return Err(incomplete("some objects are still stored with another key or in another version".into()));
        }
        if page.continue_token.is_empty() {
            break;
        }
        options.continue_token = page.continue_token;
    }
    // Lists leave these out, so the migration has not seen them.
    storage.unreadable("", 1).pop().map_or(Ok(()), |object| Err(ApiStatus::unprocessable(object.to_string())))
}

fn has_succeeded(migration: &Value) -> bool {
    let mut conditions = migration["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Succeeded" && condition["status"] == "True")
}

fn incomplete(why: String) -> ApiStatus {
    ApiStatus::new(409, MIGRATION_INCOMPLETE, why)
}
