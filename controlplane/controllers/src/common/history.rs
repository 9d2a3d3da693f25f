use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::{
    Resource,
    api::{apps::v1::ControllerRevision, core::v1::PodTemplateSpec},
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, runtime::RawExtension},
};
use keelstone_client::{Client, ClientResult, DeleteOptions, Index, Object, Store};
use keelstone_machinery::{names::suffix, selector::LabelSelector};
use keelstone_runtime::{ReconcileError, SharedInformers};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{owned_pods::owners_by_metadata, ownership, pods, selector, template::is_equivalent};

/// The label by which pods name the state that they were made from.
pub const REVISION_LABEL: &str = "controller-revision-hash";
/// The label with the hash on a StatefulSet's revisions. Those of a DaemonSet have [`REVISION_LABEL`].
pub(crate) const HASH_LABEL: &str = "controller.kubernetes.io/hash";

/// The templates that the owners of one kind had, as ControllerRevisions: `kubectl rollout undo` goes back to them.
pub struct History {
    client: Client,
    revisions: Store<ControllerRevision>,
    hash_label: &'static str,
}

impl History {
    pub fn new(client: &Client, informers: &SharedInformers) -> Self {
        let revisions = informers.store::<ControllerRevision>();
        revisions.add_index(Index::controller());
        revisions.add_index(pods::orphans());
        Self { client: client.clone(), revisions, hash_label: REVISION_LABEL }
    }

    /// New revisions get their hash in this label instead of [`REVISION_LABEL`].
    pub(crate) fn with_hash_label(self, hash_label: &'static str) -> Self {
        Self { hash_label, ..self }
    }

    pub fn store(&self) -> &Store<ControllerRevision> {
        &self.revisions
    }

    /// The owner's revisions, oldest first.
    pub fn of<T: Object>(&self, owner: &T) -> Vec<Arc<ControllerRevision>> {
        let mut all = self.revisions.by_index(pods::BY_CONTROLLER, owner.uid());
        all.sort_by(|a, b| (number(a), a.name()).cmp(&(number(b), b.name())));
        all
    }

    /// Takes over the revisions that a deleted owner has left as orphans. True if there were any: the cache lacks that yet.
    ///
    /// # Errors
    /// If one cannot be adopted.
    pub async fn adopt<T: Object + Resource>(&self, owner: &T, wanted: &LabelSelector) -> Result<bool, ReconcileError> {
        let mut left = self.revisions.by_index(pods::ORPHANS, owner.namespace());
        left.retain(|one| !one.is_terminating() && selector::matches(wanted, one.metadata.labels.as_ref()));
        if left.is_empty() {
            return Ok(false);
        }
        ownership::check_may_adopt(&self.client.resource::<T>(), owner).await?;
        let api = self.client.resource::<ControllerRevision>().within(owner.namespace());
        for one in left {
            let references = one.metadata.owner_references.as_ref();
            ownership::adopt(&api, &*one, references, ownership::controller_reference(owner)).await?;
        }
        Ok(true)
    }

    /// The revision of the owner's template, which is the newest one from now on. An older one with the same template is
    /// used again.
    ///
    /// # Errors
    /// If it cannot be written, or its name belongs to another object.
    pub async fn newest<T: Object + Resource>(
        &self,
        owner: &T,
        template: &PodTemplateSpec,
    ) -> ClientResult<ControllerRevision> {
        self.newest_annotated(owner, template, None).await
    }

    /// [`History::newest`]. A new revision gets the owner's `annotations`, in which `kubectl rollout history` finds the
    /// cause of the change.
    pub(crate) async fn newest_annotated<T: Object + Resource>(
        &self,
        owner: &T,
        template: &PodTemplateSpec,
        annotations: Option<&BTreeMap<String, String>>,
    ) -> ClientResult<ControllerRevision> {
        let all = self.of(owner);
        let last = all.last().map_or(0, |revision| number(revision));
        let mut wanted = labeled_revision(owner, template, last.saturating_add(1), self.hash_label);
        wanted.metadata.annotations = annotations.cloned();
        let api = self.client.resource::<ControllerRevision>().within(owner.namespace());
        let known = match find_same(&all, &wanted, template) {
            Some(revision) => Some(revision.clone()),
            None => match api.create(&wanted).await {
                Ok(created) => return Ok(created),
                // The cache does not show it yet.
                Err(error) if error.is_already_exists() => api.get_opt(wanted.name()).await?,
                Err(error) => return Err(error),
            },
        };
        match known {
            Some(mut revision) if number(&revision) < last => {
                revision.revision = Some(last.saturating_add(1));
                api.update(&revision).await
            }
            Some(revision) => Ok(revision),
            None => api.create(&wanted).await,
        }
    }

    /// The name of the revision that [`History::newest`] would give. It writes nothing.
    pub(crate) fn newest_name<T: Object + Resource>(&self, owner: &T, template: &PodTemplateSpec) -> String {
        let wanted = revision(owner, template, 0);
        find_same(&self.of(owner), &wanted, template).unwrap_or(&wanted).name().to_owned()
    }

    /// Removes the oldest revisions above `limit` that no pod is made from.
    ///
    /// # Errors
    /// If one cannot be deleted.
    pub async fn truncate<T: Object>(
        &self,
        owner: &T,
        live: &BTreeSet<String>,
        limit: Option<i32>,
    ) -> ClientResult<()> {
        self.truncate_except(owner, |revision| live.contains(revision.name()), limit).await
    }

    /// [`History::truncate`] for a caller that does not know the names of the live revisions.
    pub(crate) async fn truncate_except<T: Object>(
        &self,
        owner: &T,
        is_live: impl Fn(&ControllerRevision) -> bool,
        limit: Option<i32>,
    ) -> ClientResult<()> {
        let limit = usize::try_from(limit.unwrap_or(10)).unwrap_or(0);
        let unused: Vec<_> = self.of(owner).into_iter().filter(|revision| !is_live(revision)).collect();
        let api = self.client.resource::<ControllerRevision>().within(owner.namespace());
        for revision in unused.iter().take(unused.len().saturating_sub(limit)) {
            match api.delete(revision.name(), &DeleteOptions::uid(revision.uid())).await {
                Err(error) if !error.is_not_found() && !error.is_conflict() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Maps a revision to the key of its owner, or to the keys of the `owners` that may adopt it.
pub(crate) fn owners_in<T: Object + Resource>(
    owners: &Store<T>,
    selector: fn(&T) -> LabelSelector,
) -> impl Fn(&ControllerRevision) -> Vec<String> + use<T> {
    let owners = owners.clone();
    move |revision| owners_by_metadata(&revision.metadata, &owners, selector)
}

/// Kubernetes' controllers may have written the same template in other words. Of several equal revisions the newest
/// counts, because they would otherwise overtake one another without end.
fn find_same<'a>(
    all: &'a [Arc<ControllerRevision>],
    wanted: &ControllerRevision,
    template: &PodTemplateSpec,
) -> Option<&'a ControllerRevision> {
    all.iter().map(Arc::as_ref).rfind(|one| one.data == wanted.data || holds(one, template))
}

fn holds(revision: &ControllerRevision, wanted: &PodTemplateSpec) -> bool {
    template(revision).is_some_and(|own| is_equivalent(&own, wanted))
}

/// The hash of `newest`, and the hashes of its duplicates among `others`. A DaemonSet does not update pods with these.
pub(crate) fn current_hashes<'a>(
    newest: &'a ControllerRevision,
    others: &'a [Arc<ControllerRevision>],
) -> Vec<&'a str> {
    let wanted = LazyCell::new(|| template(newest));
    let is_duplicate = |one: &&ControllerRevision| wanted.as_ref().is_some_and(|wanted| holds(one, wanted));
    others.iter().map(Arc::as_ref).filter(is_duplicate).chain([newest]).map(hash_of).collect()
}

/// A revision that holds `template` as a patch, which replaces whatever template the owner has.
pub fn revision<T: Object + Resource>(owner: &T, template: &PodTemplateSpec, number: i64) -> ControllerRevision {
    labeled_revision(owner, template, number, REVISION_LABEL)
}

fn labeled_revision<T: Object + Resource>(
    owner: &T,
    template: &PodTemplateSpec,
    number: i64,
    hash_label: &str,
) -> ControllerRevision {
    let mut patch = serde_json::to_value(template).unwrap_or_default();
    if let Some(patch) = patch.as_object_mut() {
        patch.insert("$patch".into(), "replace".into());
    }
    let data = json!({"spec": {"template": patch}});
    let name = format!("{}-{}", owner.name(), hash(&data));
    let labels = template.metadata.as_ref().and_then(|metadata| metadata.labels.clone());
    ControllerRevision {
        metadata: ObjectMeta {
            name: Some(name),
            namespace: Some(owner.namespace().to_owned()),
            labels: Some(labels.into_iter().flatten().chain([(hash_label.to_owned(), hash(&data))]).collect()),
            owner_references: Some(vec![ownership::controller_reference(owner)]),
            ..ObjectMeta::default()
        },
        data: RawExtension(data),
        revision: Some(number),
    }
}

/// The place of a revision in its owner's history.
pub fn number(revision: &ControllerRevision) -> i64 {
    revision.revision.unwrap_or(0)
}

/// The template that a revision holds.
pub fn template(revision: &ControllerRevision) -> Option<PodTemplateSpec> {
    let mut template = revision.data.0.pointer("/spec/template")?.clone();
    template.as_object_mut()?.remove("$patch");
    serde_json::from_slice(template.to_string().as_bytes()).ok()
}

/// The part of a revision's name that is its own.
pub fn hash_of(revision: &ControllerRevision) -> &str {
    revision.label(REVISION_LABEL).or(revision.label(HASH_LABEL)).unwrap_or_default()
}

fn hash(data: &Value) -> String {
    let digest = Sha256::digest(data.to_string());
    suffix(digest.into_iter().take(10))
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::apps::v1::DaemonSet;

    #[test]
    fn a_revision_gives_its_template_back() {
        let owner: DaemonSet = serde_json::from_value(
            json!({"metadata": {"name": "a", "namespace": "n", "uid": "u"}, "spec": {"selector": {}, "template": {}}}),
        )
        .unwrap();
        let one: PodTemplateSpec = serde_json::from_value(json!({"metadata": {"labels": {"a": "b"}}})).unwrap();
        let made = revision(&owner, &one, 3);
        assert_eq!(template(&made), Some(one.clone()));
        assert_eq!(made.name(), format!("a-{}", hash_of(&made)));
        assert_eq!(made.name(), revision(&owner, &one, 4).name(), "the number is no part of the state");
        assert_ne!(made.name(), revision(&owner, &PodTemplateSpec::default(), 3).name());
    }
}
