//! Reads the objects that an undo is about, as they were and as they are.

use std::collections::BTreeSet;

use futures::{StreamExt, stream};
use keelstone_client::{Client, ClientResult, ListOptions};
use keelstone_history::Moment;
use keelstone_machinery::{
    gvk::{GroupVersionKind, GroupVersionResource},
    meta,
    selector::LabelSelector,
};
use serde_json::Value;

use crate::{
    Cluster, Error, Target,
    constants::{LISTS_MAX, PAGE_OBJECTS_MAX},
    inventory::{CLAIM, DEFINITION, Id, Inventory, NAMESPACE, STATEFUL_SET, VOLUME, is_terminating, text},
    kinds::{Kind, Kinds},
    plan::{self, Options, Plan},
};

/// Nobody wrote their objects, and there are many.
const UNLISTED: [&str; 2] = ["Event", "Lease"];

/// One object of a kind, or without a name all of them in a namespace. Without a namespace, in all namespaces.
#[derive(Clone, Copy)]
struct Read<'a> {
    kind: &'a Kind,
    namespace: &'a str,
    name: &'a str,
}

struct Reader {
    past: Client,
    present: Client,
    past_kinds: Kinds,
    present_kinds: Kinds,
}

impl Cluster {
    /// Plans to put objects back as they were at a time from [`crate::parse_time`]. Changes nothing.
    ///
    /// # Errors
    /// If the history lacks that time or the named object, or the user may not read it.
    pub async fn plan(&self, target: &Target, time: &str, options: Options) -> Result<Plan, Error> {
        let present_kinds = Kinds::read(&self.present).await?;
        let namespace = match present_kinds.named(&target.kind) {
            Some(kind) if (kind.group.as_str(), kind.kind.as_str()) == NAMESPACE => &target.name,
            Some(kind) if !kind.is_namespaced => "",
            _ => &target.namespace,
        };
        let reach = self.reach(namespace, Some(time)).await?;
        let to = reach.at.unwrap_or_default();
        let past = self.past(to.revision, namespace);
        let reader =
            Reader { past_kinds: Kinds::read(&past).await?, past, present: self.present.clone(), present_kinds };
        let mut inventory = Inventory::default();
        reader.read_target(&mut inventory, target, &to).await?;
        reader.read_related(&mut inventory).await;
        Ok(plan::plan(&inventory, options, to, reach.newest))
    }
}

impl Reader {
    fn kind(&self, (group, kind): (&str, &str)) -> Option<&Kind> {
        self.past_kinds.get(group, kind).or_else(|| self.present_kinds.get(group, kind))
    }

    async fn read_target(&self, inventory: &mut Inventory, target: &Target, to: &Moment) -> Result<(), Error> {
        let kind = self.past_kinds.named(&target.kind).or_else(|| self.present_kinds.named(&target.kind));
        let unknown = || Error::Refused(format!("the cluster has no kind {:?}, and had none then", target.kind));
        let namespace = if kind.is_none_or(|kind| kind.is_namespaced) { target.namespace.as_str() } else { "" };
        if !target.name.is_empty() {
            return self
                .read_named(inventory, Read { kind: kind.ok_or_else(unknown)?, namespace, name: &target.name }, to)
                .await;
        }
        let selector = LabelSelector::parse(&target.selector).map_err(|wrong| Error::Refused(wrong.message))?;
        match kind {
            Some(kind) => self.add(inventory, Read { kind, namespace, name: "" }).await?,
            None if target.kind.is_empty() => self.add_namespace(inventory, namespace).await,
            None => return Err(unknown()),
        }
        inventory.select_matching(&selector);
        if kind.is_none() {
            inventory.select_releases();
        }
        self.add_deleted_with_selected(inventory, kind.is_some()).await;
        Ok(())
    }

    async fn read_named(&self, inventory: &mut Inventory, read: Read<'_>, to: &Moment) -> Result<(), Error> {
        self.add(inventory, read).await?;
        let id = Id::new((&read.kind.group, &read.kind.kind), read.namespace, read.name);
        let refused = |why: &str| {
            Err(Error::Refused(format!(
                "{id} {why} at revision {}: `keelstone history` shows its changes",
                to.revision
            )))
        };
        match inventory.past.get(&id) {
            None if !inventory.present.contains_key(&id) => return refused("does not exist, and did not exist"),
            Some(past) if is_terminating(past) => return refused("was already being deleted"),
            _ => {}
        }
        inventory.selected.insert(id.clone());
        inventory.named = Some(id);
        self.add_deleted_with_selected(inventory, true).await;
        Ok(())
    }

    /// Reads and selects the content of the selected namespaces, and what was deleted together with the other objects.
    async fn add_deleted_with_selected(&self, inventory: &mut Inventory, needs_namespaces: bool) {
        let mut namespaces = BTreeSet::new();
        for id in inventory.selected.clone() {
            if id.group_kind() == NAMESPACE {
                self.add_namespace(inventory, &id.name).await;
                let content =
                    inventory.past.keys().chain(inventory.present.keys()).filter(|one| one.namespace == id.name);
                inventory.selected.extend(content.cloned());
            } else if id.group_kind() == DEFINITION && inventory.was_deleted(&id) {
                let spec = inventory.past[&id]["spec"].clone();
                let Some(kind) = self.kind((text(&spec["group"]), text(&spec["names"]["kind"]))) else { continue };
                self.add_all(inventory, vec![Read { kind, namespace: "", name: "" }]).await;
                let objects = inventory.past.keys().filter(|one| one.group_kind() == (&kind.group, &kind.kind));
                inventory.selected.extend(objects.cloned());
            } else if needs_namespaces && !id.namespace.is_empty() && inventory.was_deleted(&id) {
                namespaces.insert(id.namespace);
            }
        }
        // Of these kinds, the user has asked only for what depends on the selected objects.
        let forbidden = inventory.forbidden.clone();
        for namespace in &namespaces {
            self.add_namespace(inventory, namespace).await;
        }
        let has_sets = inventory.selected.iter().any(|id| id.group_kind() == STATEFUL_SET);
        inventory
            .forbidden
            .retain(|resource| forbidden.contains(resource) || has_sets && resource == "persistentvolumeclaims");
        inventory.select_dependents();
    }

    /// Reads what the selected objects need: their namespaces, CRDs, owners and volumes.
    async fn read_related(&self, inventory: &mut Inventory) {
        let (mut needed, mut related) = (BTreeSet::new(), BTreeSet::new());
        for (id, object) in inventory.selected_past() {
            if !id.namespace.is_empty() {
                needed.insert(Id::new(NAMESPACE, "", &id.namespace));
            }
            if let (Some(kind), None) = (self.kind(id.group_kind()), self.present_kinds.get(&id.group, &id.kind)) {
                needed.insert(Id::new(DEFINITION, "", &format!("{}.{}", kind.plural, kind.group)));
            }
            if id.group_kind() == CLAIM {
                related.insert(Id::new(VOLUME, "", text(&object["spec"]["volumeName"])));
            }
            let owners = meta::owner_references(object).iter().flat_map(|owner| id.owners(owner));
            related.extend(owners.filter(|owner| {
                self.kind(owner.group_kind()).is_some_and(|kind| kind.is_namespaced != owner.namespace.is_empty())
            }));
        }
        let is_unread = |id: &&Id| !id.name.is_empty() && !inventory.past.contains_key(id);
        let reads = needed.iter().chain(&related).filter(is_unread);
        let reads = reads.filter_map(|id| {
            Some(Read { kind: self.kind(id.group_kind())?, namespace: &id.namespace, name: &id.name })
        });
        let reads = reads.collect();
        self.add_all(inventory, reads).await;
        needed.retain(|id| inventory.past.contains_key(id) && inventory.live(id).is_none());
        inventory.selected.extend(needed);
    }

    async fn add_namespace(&self, inventory: &mut Inventory, namespace: &str) {
        let newer = self.present_kinds.0.iter().filter(|kind| self.past_kinds.get(&kind.group, &kind.kind).is_none());
        let is_listed = |kind: &&Kind| kind.is_namespaced && !UNLISTED.contains(&kind.kind.as_str());
        let kinds = self.past_kinds.0.iter().chain(newer).filter(is_listed);
        self.add_all(inventory, kinds.map(|kind| Read { kind, namespace, name: "" }).collect()).await;
    }

    /// Notes what cannot be read, and goes on without it.
    async fn add_all(&self, inventory: &mut Inventory, reads: Vec<Read<'_>>) {
        let fetches = Vec::from_iter(reads.into_iter().map(async |read| (read.kind, self.fetch(read).await)));
        let mut answers = stream::iter(fetches).buffered(LISTS_MAX);
        while let Some((kind, answer)) = answers.next().await {
            let name = kind.in_version("").group_resource().to_string();
            match answer {
                Ok(found) => store(inventory, kind, found),
                Err(error) if error.is_forbidden() => drop(inventory.forbidden.insert(name)),
                Err(error) => drop(inventory.unreadable.insert(name, error.to_string())),
            }
        }
    }

    async fn add(&self, inventory: &mut Inventory, read: Read<'_>) -> ClientResult<()> {
        self.fetch(read).await.map(|found| store(inventory, read.kind, found))
    }

    /// In the first version that can be read. Only the stored one can while a conversion webhook is deleted.
    async fn fetch(&self, read: Read<'_>) -> ClientResult<Found> {
        let [then, now] =
            [&self.past_kinds, &self.present_kinds].map(|kinds| kinds.get(&read.kind.group, &read.kind.kind));
        let is_served = |version: &&String| [then, now].iter().flatten().all(|kind| kind.versions.contains(version));
        let mut result = Err(keelstone_client::ClientError::Decode("no version was served both then and now".into()));
        for version in read.kind.versions.iter().filter(is_served) {
            let resource = read.kind.in_version(version);
            let of = async |client, kind: Option<_>| match kind {
                Some(_) => objects(client, &resource, read).await,
                None => Ok(Vec::new()),
            };
            let both = futures::try_join!(of(&self.past, then), of(&self.present, now));
            result = both.map(|(past, present)| Found { resource, past, present });
            if result.as_ref().err().is_none_or(|error| error.code() < 500) {
                break;
            }
        }
        result
    }
}

struct Found {
    resource: GroupVersionResource,
    past: Vec<Value>,
    present: Vec<Value>,
}

fn store(inventory: &mut Inventory, kind: &Kind, found: Found) {
    inventory.resources.insert((kind.group.clone(), kind.kind.clone()), found.resource);
    inventory.past.extend(found.past.into_iter().map(|object| (Id::of(&object), object)));
    inventory.present.extend(found.present.into_iter().map(|object| (Id::of(&object), object)));
}

async fn objects(client: &Client, resource: &GroupVersionResource, read: Read<'_>) -> ClientResult<Vec<Value>> {
    let api = client.dynamic(resource).within(read.namespace);
    let found = match read.name {
        "" => api.list_all(&ListOptions { limit: Some(PAGE_OBJECTS_MAX), ..ListOptions::default() }).await?.items,
        name => api.get_opt(name).await?.into_iter().collect(),
    };
    // The items of a list have no kind.
    let gvk = GroupVersionKind::new(&resource.group, &resource.version, &read.kind.kind);
    let mut objects = Vec::from_iter(found.into_iter().map(|object| object.0));
    objects.iter_mut().for_each(|object| meta::set_gvk(object, &gvk));
    Ok(objects)
}
