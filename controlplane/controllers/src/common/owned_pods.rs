use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use futures::{StreamExt, stream};
use k8s_openapi::{
    Resource,
    api::core::v1::{Pod, PodTemplateSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use keelstone_client::{
    Client, ClientError, ClientResult, DeleteOptions, EventRecorder, ListOptions, Object, Store, parse_version,
};
use keelstone_env::bug::{self, Bug};
use keelstone_machinery::{constants::DNS_SUBDOMAIN_BYTES_MAX, selector::LabelSelector};
use keelstone_runtime::{Expectations, ReconcileError, SharedInformers};

use super::{
    outline::Outline,
    ownership::{self, Claim},
    pods, selector,
};
use crate::constants::{REQUESTS_PER_KEY_MAX, SLOW_START_BATCH};

/// The pods that a controller keeps for the owners of one kind: it finds them, adopts and releases them, creates and deletes
/// them, and waits until the cache shows its own writes.
pub struct OwnedPods {
    client: Client,
    pods: Store<Pod>,
    expectations: Expectations,
    /// The newest version that this controller's own writes for an owner have led to. Unlike expectations it does not
    /// expire: counting pods in an older cache would create too many.
    written: Mutex<BTreeMap<String, u64>>,
    /// Each pod gets it when it is adopted.
    finalizer: Option<&'static str>,
    pub events: EventRecorder,
}

impl OwnedPods {
    /// `client` is the controller's own.
    pub fn new(client: &Client, informers: &SharedInformers, controller: &str) -> Self {
        let pods = informers.store::<Pod>();
        pods::add_indexes(&pods);
        Self {
            events: EventRecorder::new(client, controller, ""),
            expectations: Expectations::new(client.env()),
            written: Mutex::default(),
            client: client.clone(),
            pods,
            finalizer: None,
        }
    }

    pub(crate) fn adopting_with(self, finalizer: &'static str) -> Self {
        Self { finalizer: Some(finalizer), ..self }
    }

    pub fn store(&self) -> &Store<Pod> {
        &self.pods
    }

    /// Whether the cache shows all own writes for the owner.
    ///
    /// # Errors
    /// As [`Expectations::caught_up`].
    pub async fn caught_up(&self, key: &str) -> ClientResult<bool> {
        self.expectations.caught_up(key, &self.client.resource::<Pod>(), &self.pods).await
    }

    /// The owner is gone.
    pub fn forget(&self, key: &str) {
        self.expectations.forget(key);
        self.written.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }

    /// Notes a write of a pod for an owner.
    pub fn wrote(&self, key: &str, result: &ClientResult<Pod>) {
        self.note_write(key, result);
    }

    fn note_write(&self, key: &str, result: &ClientResult<impl Object>) {
        self.expectations.wrote(key, result);
        if let Ok(pod) = result {
            let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
            let version = written.entry(key.to_owned()).or_default();
            *version = (*version).max(parse_version(pod.resource_version()));
        }
    }

    /// The owner's pods that `counts` takes, after adoption and release.
    ///
    /// # Errors
    /// If a pod cannot be adopted or released.
    pub async fn claim<T: Object + Resource>(
        &self,
        owner: &T,
        selector: &LabelSelector,
        counts: impl Fn(&Pod) -> bool,
    ) -> Result<Vec<Arc<Pod>>, ReconcileError> {
        let mut candidates = self.pods.by_index(pods::BY_CONTROLLER, owner.uid());
        candidates.extend(self.pods.by_index(pods::ORPHANS, owner.namespace()));
        let api = self.client.resource::<Pod>();
        let mut mine = Vec::new();
        let mut may_adopt = false;
        for pod in candidates {
            if !counts(&pod) {
                continue;
            }
            let matches = selector::matches(selector, pod.metadata.labels.as_ref());
            let references = pod.metadata.owner_references.as_ref();
            match ownership::claim(&*pod, owner.uid(), owner.is_terminating(), matches) {
                Claim::Keep => mine.push(pod),
                Claim::Ignore => {}
                Claim::Adopt => {
                    if !may_adopt {
                        ownership::check_may_adopt(&self.client.resource::<T>(), owner).await?;
                        may_adopt = true;
                    }
                    let reference = ownership::controller_reference(owner);
                    let finalizers = self.finalizer.map(|own| {
                        let others = pod.metadata.finalizers.iter().flatten().map(String::as_str);
                        others.filter(|other| *other != own).chain([own]).collect()
                    });
                    let adopted =
                        ownership::adopt_with_finalizers(&api, &*pod, references, reference, finalizers).await;
                    self.wrote(&owner.key(), &adopted);
                    match adopted {
                        Ok(adopted) => mine.push(Arc::new(adopted)),
                        Err(error) if error.is_not_found() => {}
                        Err(error) => return Err(error.into()),
                    }
                }
                Claim::Release => match ownership::release(&api, &*pod, references, owner.uid()).await {
                    Err(error) if !error.is_not_found() && !error.is_invalid() => return Err(error.into()),
                    _ => {}
                },
            }
        }
        Ok(mine)
    }

    /// The owner's pods, from the cache, or past it when the cache does not show this controller's own writes although
    /// they were waited for.
    ///
    /// # Errors
    /// If the pods cannot be listed.
    pub async fn current<T: Object>(
        &self,
        owner: &T,
        cached: Vec<Arc<Pod>>,
        counts: impl Fn(&Pod) -> bool,
    ) -> ClientResult<Vec<Arc<Pod>>> {
        let written = self.written.lock().unwrap_or_else(PoisonError::into_inner).get(&owner.key()).copied();
        let forgotten = bug::planted(Bug::ExpectationsForgotten);
        if forgotten || written.is_none_or(|version| self.pods.version() >= version) {
            return Ok(cached);
        }
        let all = self.client.namespaced::<Pod>(owner.namespace()).list_all(&ListOptions::default()).await?;
        let mine = |pod: &Pod| counts(pod) && pod.controller_uid() == Some(owner.uid());
        Ok(all.items.into_iter().filter(mine).map(Arc::new).collect())
    }

    /// Creates pods in batches that double while all goes well, so that a mistake in the template costs one request and not
    /// hundreds.
    ///
    /// # Errors
    /// The last error of the batch that failed; no further one is begun.
    pub async fn create<T: Object + Resource>(
        &self,
        owner: &T,
        wanted: impl ExactSizeIterator<Item = Pod>,
    ) -> Result<(), ClientError> {
        let api = self.client.namespaced::<Pod>(owner.namespace());
        let (mut wanted, mut batch) = (wanted, SLOW_START_BATCH);
        while wanted.len() > 0 {
            let calls: Vec<_> = wanted
                .by_ref()
                .take(batch)
                .map(|pod| {
                    let api = api.clone();
                    async move { api.create_as(&pod).await }
                })
                .collect();
            let results: Vec<ClientResult<Outline>> =
                stream::iter(calls).buffer_unordered(REQUESTS_PER_KEY_MAX).collect().await;
            let mut failed = None;
            for result in results {
                self.note_write(&owner.key(), &result);
                match result {
                    Ok(pod) => {
                        self.events.normal(owner, "SuccessfulCreate", format!("Created pod: {}", pod.name()));
                    }
                    Err(error) => failed = Some(error),
                }
            }
            if let Some(error) = failed {
                if !error.is_namespace_terminating() && !error.is_not_leader() {
                    self.events.warning(owner, "FailedCreate", format!("Error creating: {error}"));
                }
                return Err(error);
            }
            batch *= 2;
        }
        Ok(())
    }

    /// Deletes pods of the owner; a pod that is gone already is no error.
    ///
    /// # Errors
    /// The last error, after all were tried.
    pub async fn delete<T: Object + Resource>(&self, owner: &T, victims: Vec<Arc<Pod>>) -> Result<(), ClientError> {
        let api = self.client.namespaced::<Pod>(owner.namespace());
        let calls = victims.into_iter().map(|pod| {
            let api = api.clone();
            async move {
                let result = api.delete(pod.name(), &DeleteOptions::uid(pod.uid())).await;
                (pod, result)
            }
        });
        let results: Vec<_> = stream::iter(calls).buffer_unordered(REQUESTS_PER_KEY_MAX).collect().await;
        let mut failed = None;
        for (pod, result) in results {
            self.expectations.deleted(&owner.key(), &*pod, &result);
            match result {
                Ok(_) => self.events.normal(owner, "SuccessfulDelete", format!("Deleted pod: {}", pod.name())),
                // Gone already, or another pod by now: the cache will say.
                Err(error) if error.is_not_found() || error.is_conflict() => {}
                Err(error) => {
                    self.events.warning(owner, "FailedDelete", format!("Error deleting: {error}"));
                    failed = Some(error);
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }
}

/// The keys of the owners that a pod may concern: its controller, or all whose selector it matches.
pub fn owners_of<T: Object + Resource>(
    pod: &Pod,
    owners: &Store<T>,
    selector: impl Fn(&T) -> LabelSelector,
) -> Vec<String> {
    owners_by_metadata(&pod.metadata, owners, selector)
}

/// [`owners_of`] for any kind of dependent.
pub(crate) fn owners_by_metadata<T: Object + Resource>(
    metadata: &ObjectMeta,
    owners: &Store<T>,
    selector: impl Fn(&T) -> LabelSelector,
) -> Vec<String> {
    let namespace = metadata.namespace.as_deref().unwrap_or_default();
    if let Some(owner) = ownership::controller_of(metadata) {
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        let mine = owner.kind == T::KIND && group == T::GROUP;
        return mine.then(|| format!("{namespace}/{}", owner.name)).into_iter().collect();
    }
    let matches = |owner: &T| selector::matches(&selector(owner), metadata.labels.as_ref());
    owners.list_in(namespace).iter().filter(|owner| matches(owner)).map(|owner| owner.key()).collect()
}

/// A pod made from an owner's template. It is named by the server, unless the caller names it.
pub fn from_template<T: Object + Resource>(owner: &T, template: &PodTemplateSpec) -> Pod {
    let metadata = template.metadata.clone().unwrap_or_default();
    // The API refuses a prefix that is longer than a name may be.
    let dash = if owner.name().len() < DNS_SUBDOMAIN_BYTES_MAX { "-" } else { "" };
    Pod {
        metadata: ObjectMeta {
            generate_name: Some(format!("{}{dash}", owner.name())),
            namespace: Some(owner.namespace().to_owned()),
            labels: metadata.labels,
            annotations: metadata.annotations,
            finalizers: metadata.finalizers,
            owner_references: Some(vec![ownership::controller_reference(owner)]),
            ..ObjectMeta::default()
        },
        spec: template.spec.clone(),
        status: None,
    }
}
