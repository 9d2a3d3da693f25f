use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::{
    api::storagemigration::v1::StorageVersionMigration, apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp,
};
use keelstone_client::{Client, ClientError, ListOptions, Object, Patch, PatchOptions, Store};
use keelstone_machinery::{gvk::GroupVersionKind, status::MIGRATION_INCOMPLETE};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::json;

use super::plan::{Stage, VERBS, conditions, has_ended, waiting};
use crate::{
    common::{
        clock,
        discovery::{self, ServedResource},
    },
    constants::{MIGRATION_PAGE_OBJECTS, MIGRATION_RESOURCE_WAIT_S, MIGRATION_RETRY_S},
};

/// Carries out StorageVersionMigrations.
pub struct StorageMigration {
    client: Client,
    migrations: Store<StorageVersionMigration>,
}

impl StorageMigration {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("storage-version-migrator-controller");
        let migrations = informers.store::<StorageVersionMigration>();
        let env = client.env().clone();
        let this = Self { client, migrations: migrations.clone() };
        Controller::new(&env, Arc::new(this)).watch(&migrations)
    }

    async fn tell(&self, migration: &mut StorageVersionMigration, stage: Stage<'_>) -> Result<(), ClientError> {
        self.write(migration, |known, now| conditions(known, stage, now)).await
    }

    /// Changes the conditions. If that is refused, `migration` stays as it is.
    async fn write(
        &self,
        migration: &mut StorageVersionMigration,
        change: impl FnOnce(&[Condition], Timestamp) -> Vec<Condition>,
    ) -> Result<(), ClientError> {
        let mut changed = migration.clone();
        let known = changed.status.get_or_insert_default().conditions.get_or_insert_default();
        *known = change(known, clock::now(self.client.env()));
        *migration = self.client.resource::<StorageVersionMigration>().update_status(&changed).await?;
        Ok(())
    }

    /// Updates every object without a change, which makes the API server write those that are stale. The server refuses
    /// the last status if any is left.
    async fn migrate(
        &self,
        migration: &mut StorageVersionMigration,
        resource: &ServedResource,
    ) -> Result<(), ClientError> {
        let (all, gvr) = (self.client.dynamic(&resource.gvr), &resource.gvr);
        let kind = GroupVersionKind::new(&gvr.group, &gvr.version, &resource.kind);
        let mut page = ListOptions { limit: Some(MIGRATION_PAGE_OBJECTS), ..ListOptions::default() };
        let is_resumed = migration.status.as_ref().is_some_and(|status| status.resource_version.is_some());
        let mut done = 0;
        loop {
            let list = all.list(&page).await?;
            let left = usize::try_from(list.remaining_items.unwrap_or(0)).unwrap_or(0);
            let count = done + list.items.len() + left;
            // The API server refuses a second version in the status. A later attempt also reports no progress, because
            // each report wakes the controller, which would then repeat a failing attempt without a pause.
            if !is_resumed {
                let status = migration.status.get_or_insert_default();
                status.resource_version.get_or_insert_with(|| list.resource_version.clone());
                self.tell(migration, Stage::Running(done, count)).await?;
            }
            for object in &list.items {
                let same = Patch::Merge(json!({
                    "apiVersion": kind.api_version(), "kind": kind.kind,
                    "metadata": {"resourceVersion": object.resource_version()},
                }));
                match all.within(object.namespace()).patch(object.name(), &same, &PatchOptions::default()).await {
                    // Somebody else has just written it, or it is gone.
                    Err(error) if error.is_conflict() || error.is_not_found() => {}
                    Err(error) => return Err(error),
                    Ok(_) => {}
                }
                done += 1;
            }
            if list.continue_token.is_empty() {
                let succeeded = |known: &[Condition], now| {
                    conditions(&conditions(known, Stage::Running(done, done), now), Stage::Succeeded, now)
                };
                return self.write(migration, succeeded).await;
            }
            page.continue_token = Some(list.continue_token);
        }
    }
}

#[async_trait]
impl Reconciler for StorageMigration {
    fn name(&self) -> &'static str {
        "storage-version-migrator-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let open = |migration: &StorageVersionMigration| !has_ended(migration) && !migration.is_terminating();
        if !self.migrations.get(key).is_some_and(|migration| open(&migration)) {
            return Ok(Action::Done);
        }
        let known = self.client.resource::<StorageVersionMigration>().get_opt(key).await?;
        let Some(mut migration) = known.filter(open) else { return Ok(Action::Done) };
        let wanted = migration.spec.as_ref().map(|spec| spec.resource.clone()).unwrap_or_default();
        let served = discovery::served(&self.client).await?;
        let mut served = served.resources.into_iter();
        let found = served.find(|served| served.gvr.group == wanted.group && served.gvr.resource == wanted.resource);
        let Some(resource) = found else {
            let now = clock::now(self.client.env());
            let age = clock::age(migration.metadata.creation_timestamp.as_ref(), now);
            // Its definition may have been made together with the migration.
            if age < Duration::from_secs(MIGRATION_RESOURCE_WAIT_S) {
                return Ok(Action::Requeue(Duration::from_secs(1)));
            }
            self.tell(&mut migration, Stage::Failed("resource does not exist in discovery")).await?;
            return Ok(Action::Done);
        };
        if !resource.allows(&VERBS) {
            let why = format!("resource {:?} does not support discovery operations: {VERBS:?}", resource.gvr.resource);
            self.tell(&mut migration, Stage::Failed(&why)).await?;
            return Ok(Action::Done);
        }
        match self.migrate(&mut migration, &resource).await {
            Ok(()) => Ok(Action::Done),
            Err(ClientError::Status(refusal)) if refusal.reason == MIGRATION_INCOMPLETE => {
                self.write(&mut migration, |known, now| waiting(known, &refusal.message, now)).await?;
                Ok(Action::Requeue(Duration::from_secs(MIGRATION_RETRY_S)))
            }
            // An object that is refused is refused again; all else is tried again. A webhook's default code is 400.
            Err(error) if matches!(error.code(), 400 | 403 | 413 | 422) => {
                self.tell(&mut migration, Stage::Failed(&error.to_string())).await?;
                Ok(Action::Done)
            }
            Err(error) => Err(error.into()),
        }
    }
}
