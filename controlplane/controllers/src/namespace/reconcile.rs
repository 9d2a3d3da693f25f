use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Namespace;
use keelstone_client::{
    Client, ClientError, ClientResult, DeleteOptions, DynamicObject, ListOptions, Object, Propagation, Store,
};
use keelstone_env::fault::{self, Point};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use tokio::time::Instant;

use super::plan::{self, Outcome};
use crate::{
    common::{
        clock,
        discovery::{self, Served, ServedResource},
    },
    constants::{
        CONTROLLER_WORKERS, NAMESPACE_RECHECK_MAX, NAMESPACE_RECHECK_MS, NAMESPACE_STAYS_S, REQUESTS_PER_KEY_MAX,
    },
};

/// Empties namespaces that are being deleted.
pub struct NamespaceController {
    client: Client,
    namespaces: Store<Namespace>,
    /// The uid of each deleted namespace and the moment at which this leader first saw it so, by name.
    deleted: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl NamespaceController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("namespace-controller");
        let namespaces = informers.store::<Namespace>();
        let env = client.env().clone();
        let this = Self { client, namespaces: namespaces.clone(), deleted: Mutex::default() };
        Controller::new(&env, Arc::new(this)).workers(CONTROLLER_WORKERS).watch(&namespaces)
    }

    fn deleted(&self) -> MutexGuard<'_, BTreeMap<String, (String, Instant)>> {
        self.deleted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time since a namespace's deletion. It counts from this leader's first reconcile, so that the clock of another
    /// master does not matter.
    fn deleted_for(&self, namespace: &Namespace) -> Duration {
        let now = self.client.env().now();
        let mut deleted = self.deleted();
        if let Some((_, since)) = deleted.get(namespace.name()).filter(|(uid, _)| uid == namespace.uid()) {
            return now.saturating_duration_since(clock::counted_from(&self.client, *since));
        }
        deleted.insert(namespace.name().to_owned(), (namespace.uid().to_owned(), now));
        Duration::ZERO
    }

    /// Deletes everything that may be deleted by now, and says what is left.
    async fn empty(&self, namespace: &str, served: &Served) -> Result<Outcome, ClientError> {
        fault::pause(Point::NamespaceDelete).await;
        let mut outcome = Outcome {
            undiscovered: served.failed.iter().map(|(group, error)| format!("{group}: {error}")).collect(),
            ..Outcome::default()
        };
        for stage in plan::stages(served) {
            let deletions = Vec::from_iter(stage.iter().map(|resource| self.empty_resource(namespace, resource)));
            let mut results = stream::iter(deletions).buffered(REQUESTS_PER_KEY_MAX);
            for resource in &stage {
                match results.next().await.expect("one result for each resource") {
                    Ok(left) => count_remaining(&mut outcome, resource, &left),
                    Err(error) if error.is_not_leader() => return Err(error),
                    // Not served (any more) in this form: there is nothing to delete.
                    Err(error) if matches!(error.code(), 404 | 405) => {}
                    Err(error) => outcome.failed.push(format!("{}: {error}", resource.gvr.group_resource())),
                }
            }
            if !outcome.remaining.is_empty() || !outcome.failed.is_empty() {
                break;
            }
        }
        Ok(outcome)
    }

    /// Returns the objects that are left.
    async fn empty_resource(&self, namespace: &str, resource: &ServedResource) -> ClientResult<Vec<DynamicObject>> {
        let api = self.client.dynamic(&resource.gvr).within(namespace);
        let everything = ListOptions::default();
        let mut items = api.list_all(&everything).await?.items;
        let untouched = |items: &[DynamicObject]| items.iter().any(|item| !item.is_terminating());
        if untouched(&items) {
            let background = DeleteOptions::default().propagation(Propagation::Background);
            if resource.allows(&["deletecollection"]) {
                api.delete_collection(&background, &everything).await?;
            } else {
                for item in items.iter().filter(|item| !item.is_terminating()) {
                    match api.delete(item.name(), &background).await {
                        Err(error) if !error.is_not_found() => return Err(error),
                        _ => {}
                    }
                }
            }
            items = api.list_all(&everything).await?.items;
        }
        Ok(items)
    }
}

fn count_remaining(outcome: &mut Outcome, resource: &ServedResource, items: &[DynamicObject]) {
    if items.is_empty() {
        return;
    }
    let name = format!("{}.{}", resource.gvr.resource, resource.gvr.group);
    outcome.remaining.insert(name, items.len());
    for item in items {
        for finalizer in item.0["metadata"]["finalizers"].as_array().into_iter().flatten() {
            let finalizer = finalizer.as_str().unwrap_or_default().to_owned();
            *outcome.finalizers.entry(finalizer).or_default() += 1;
        }
    }
}

#[async_trait]
impl Reconciler for NamespaceController {
    fn name(&self) -> &'static str {
        "namespace-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        if !self.namespaces.get(key).is_some_and(|namespace| plan::needs_emptying(&namespace)) {
            self.deleted().remove(key);
            return Ok(Action::Done);
        }
        let api = self.client.resource::<Namespace>();
        let Some(mut namespace) = api.get_opt(key).await? else { return Ok(Action::Done) };
        if !plan::needs_emptying(&namespace) {
            return Ok(Action::Done);
        }
        let phase = namespace.status.as_ref().and_then(|status| status.phase.as_deref());
        if phase != Some("Terminating") {
            namespace.status.get_or_insert_default().phase = Some("Terminating".to_owned());
            namespace = api.update_status(&namespace).await?;
        }
        let age = self.deleted_for(&namespace);
        // Only a pass that begins after the wait has seen all objects.
        let wait = Duration::from_secs(NAMESPACE_STAYS_S).saturating_sub(age);
        let served = discovery::served(&self.client).await?;
        let outcome = self.empty(key, &served).await?;
        let status = plan::status(namespace.status.as_ref(), &outcome, clock::now(self.client.env()));
        // An empty namespace gets its status too, because the finalizers of others may keep it.
        if namespace.status.as_ref() != Some(&status) {
            match api.update_status(&Namespace { status: Some(status), ..namespace.clone() }).await {
                Ok(written) => namespace = written,
                // A status that the API refuses must not keep an empty namespace.
                Err(error) if outcome.is_empty() && matches!(error.code(), 400 | 403 | 422) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if !outcome.is_empty() {
            // Each pass lists every kind, and a finalizer can keep a namespace for months.
            return Ok(Action::Requeue(
                (age / 4).clamp(Duration::from_millis(NAMESPACE_RECHECK_MS), NAMESPACE_RECHECK_MAX),
            ));
        }
        if !wait.is_zero() {
            return Ok(Action::Requeue(wait));
        }
        match api.update_subresource::<Namespace>(key, "finalize", &plan::emptied(&namespace)).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
