//! `GET /history/changes`: the writes to an object, a namespace or the cluster.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use keelstone_access::Attributes;
use keelstone_history::{Action, Change, Changes, Moment};
use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::{Encryption, constants::ROOT};
use serde_json::Value;

use super::{
    Archive,
    reach::{self, When},
    rights,
};
use crate::{allocate::ALLOCATIONS_GROUP, constants::HISTORY_PAGE_CHANGES_MAX, context::Context, state::State};

/// These change all the time and say as little as a status does, as group and resource.
const NOISE: [(&str, &str); 2] = [("", "events"), ("coordination.k8s.io", "leases")];

/// The parts of a key of the store. A Namespace counts as being in itself.
struct Key<'a> {
    group: &'a str,
    resource: &'a str,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Key<'a> {
    /// `None` for a key that is no object of the API.
    fn parse(key: &'a [u8]) -> Option<Self> {
        let (group, rest) = str::from_utf8(key).ok()?.strip_prefix(ROOT)?.split_once('/')?;
        let (group, (resource, rest)) = (if group == "core" { "" } else { group }, rest.split_once('/')?);
        let own = if (group, resource) == ("", "namespaces") { rest } else { "" };
        let (namespace, name) = rest.split_once('/').unwrap_or((own, rest));
        (group != ALLOCATIONS_GROUP).then_some(Self { group, resource, namespace, name })
    }

    fn group_resource(&self) -> GroupResource {
        GroupResource { group: self.group.into(), resource: self.resource.into() }
    }
}

/// The parameters that select objects. An empty one selects all.
#[derive(Clone)]
struct Scope {
    resource: GroupResource,
    namespace: String,
    name: String,
    has_status: bool,
}

impl Scope {
    fn of(state: &State, context: &Context) -> ApiResult<Self> {
        let text = |parameter| context.query.get(parameter).to_owned();
        let (named, name) = (GroupResource { group: text("group"), resource: text("resource") }, text("name"));
        if named.resource.is_empty() && !name.is_empty() {
            return Err(ApiStatus::bad_request("the parameter name needs the parameter resource"));
        }
        let stored = state.registry.by_resource(&named).and_then(|store| store.resource().conversion());
        let resource = stored.map_or(named, |stored| stored.resource);
        Ok(Self { resource, namespace: text("namespace"), name, has_status: context.query.flag("status") })
    }

    fn has(&self, key: &Key) -> bool {
        let is_kind = match self.resource.resource.as_str() {
            "" => self.has_status || !NOISE.contains(&(key.group, key.resource)),
            resource => (key.group, key.resource) == (&*self.resource.group, resource),
        };
        let is_or_any = |wanted: &str, own: &str| wanted.is_empty() || wanted == own;
        is_kind && is_or_any(&self.namespace, key.namespace) && is_or_any(&self.name, key.name)
    }

    /// What the keys of all these objects begin with.
    fn prefix(&self) -> String {
        let Self { resource: GroupResource { group, resource }, namespace, name, .. } = self;
        let group = if group.is_empty() { "core" } else { group };
        match resource.as_str() {
            "" => ROOT.into(),
            _ if namespace.is_empty() || self.resource == rights::namespaces() => format!("{ROOT}{group}/{resource}/"),
            _ => format!("{ROOT}{group}/{resource}/{namespace}/{name}"),
        }
    }

    /// The request that would show these objects of a resource today.
    fn read(&self, context: &Context, GroupResource { group, resource }: &GroupResource) -> Attributes {
        let is_own_namespace = (group.as_str(), resource.as_str()) == ("", "namespaces") && !self.namespace.is_empty();
        let name = if is_own_namespace { &self.namespace } else { &self.name };
        let verb = if name.is_empty() { "list" } else { "get" };
        Attributes::resource(&context.user, verb, group, resource, &self.namespace, name)
    }
}

pub async fn answer(state: &State, context: &Context, archive: &dyn Archive, allowed_from: i64) -> ApiResult<Changes> {
    let (scope, since) = (Scope::of(state, context)?, When::of(state, context, "since")?);
    let mut allowed = BTreeMap::new();
    if !scope.resource.resource.is_empty() {
        let oldest = rights::oldest_revision(state, &scope.read(context, &scope.resource)).await?;
        allowed.insert(scope.resource.clone(), oldest);
    }
    let below = match context.query.number("below")? {
        Some(below) => below.min(archive.reach(0).await?.1 + 1),
        None => reach::current(state, archive).await?.1 + 1,
    };
    let wanted = scope.clone();
    let is_wanted = Arc::new(move |key: &[u8]| Key::parse(key).is_some_and(|key| wanted.has(&key)));
    let stored = archive.changes(below, scope.prefix(), is_wanted, HISTORY_PAGE_CHANGES_MAX).await?;
    let is_in_time = |at: &Moment| match since {
        _ if at.revision < allowed_from => false,
        Some(When::Revision(revision)) => at.revision > revision,
        Some(When::UnixMs(unix_ms)) => at.unix_s() >= (unix_ms / 1000).cast_signed(),
        None => true,
    };
    let mut readable = Vec::new();
    for item in stored.items.into_iter().filter(|(at, ..)| is_in_time(at)) {
        let Some(resource) = Key::parse(&item.1).map(|key| key.group_resource()) else { continue };
        if !allowed.contains_key(&resource) {
            let oldest = match rights::oldest_revision(state, &scope.read(context, &resource)).await {
                Err(refusal) if refusal.code == 403 => i64::MAX,
                oldest => oldest?,
            };
            allowed.insert(resource.clone(), oldest);
        }
        if item.0.revision >= allowed[&resource] {
            for value in item.2.iter().flatten() {
                state.config.encryption.fetch_key(value).await.map_err(ApiStatus::service_unavailable)?;
            }
            readable.push(item);
        }
    }
    let encryption = state.config.encryption.clone();
    let show = move || {
        let changes = readable.into_iter().filter_map(|item| change(&encryption, item));
        changes.filter(|change| scope.has_status || change.action != Action::Status).collect()
    };
    let mut page = Changes::default();
    page.items = state.env.offload_background(show).await;
    (page.gap, page.next) = (stored.gap, stored.next.filter(is_in_time));
    Ok(page)
}

fn change(encryption: &Encryption, (at, key, [before, after]): (Moment, Bytes, [Option<Bytes>; 2])) -> Option<Change> {
    let open = |value: Option<Bytes>| value.map_or(Ok(Value::Null), |value| encryption.open(&key, &value));
    let versions = open(before).and_then(|before| Ok((before, open(after)?))).map_err(|error| error.to_string());
    let parts = Key::parse(&key)?;
    let resource = parts.group_resource();
    let namespace = if resource == rights::namespaces() { "" } else { parts.namespace };
    Some(Change::new(at, resource, (namespace.into(), parts.name.into()), versions))
}
