use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{PersistentVolumeClaim, Pod, Service},
    resource::v1::ResourceClaim,
};
use keelstone_access::quota::{COUNTED, amounts};
use keelstone_client::{Client, ClientError, ClientResult, DynamicObject, ListOptions, Object, Store};
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::Value;
use tokio::time::Instant;

use super::{
    charges::{Charges, Count},
    extended::Extended,
    overdue::end_overdue,
    plan::{Step, plan_for_sum},
};
use crate::{
    common::{clock, discovery, outline::Outline},
    constants::{QUOTA_RECOUNT_S, QUOTA_SETTLE_MS},
};

/// Keeps the status of ResourceQuotas.
pub struct ResourceQuotaController {
    client: Client,
    quotas: Store<DynamicObject>,
    counted: Vec<(GroupVersionResource, Box<dyn Counted>)>,
    extended: Extended,
    /// By the quota's key.
    charges: Mutex<BTreeMap<String, Charges>>,
    /// Since when a quota, at this resourceVersion, shows more than there is.
    high: Mutex<BTreeMap<String, (String, Instant)>>,
}

/// The store of a kind that quotas count.
trait Counted: Send + Sync {
    /// Has each change of an object queue the quotas of its namespace.
    fn watch(&self, controller: Controller, quotas: Store<DynamicObject>) -> Controller;
    fn count(&self, kind: &GroupVersionResource, namespace: &str, count: &mut Count);
}

impl<T: Object> Counted for Store<T> {
    fn watch(&self, controller: Controller, quotas: Store<DynamicObject>) -> Controller {
        controller.watch_gathered(self, move |object| {
            quotas.list_in(object.namespace()).iter().map(|quota| quota.key()).collect()
        })
    }

    fn count(&self, kind: &GroupVersionResource, namespace: &str, count: &mut Count) {
        count.add(kind, &self.list_in(namespace));
    }
}

impl ResourceQuotaController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("resourcequota-controller");
        let env = client.env().clone();
        let quotas = informers.dynamic(&quotas_resource());
        let follow = |(group, version, resource)| {
            let resource = GroupVersionResource::new(group, version, resource);
            // Other controllers have these stores anyway. Of most kinds only the number of objects matters.
            let store: Box<dyn Counted> = match resource.resource.as_str() {
                "pods" => Box::new(informers.store::<Pod>()),
                "services" => Box::new(informers.store::<Service>()),
                "persistentvolumeclaims" => Box::new(informers.store::<PersistentVolumeClaim>()),
                "resourceclaims" => Box::new(informers.store::<ResourceClaim>()),
                _ => Box::new(informers.store_as::<Outline>(&resource)),
            };
            (resource, store)
        };
        let counted = COUNTED.into_iter().chain([("resource.k8s.io", "v1", "resourceclaims")]).map(follow).collect();
        let (extended, all) = (Extended::new(informers), quotas.clone());
        let this =
            Arc::new(Self { client, quotas, counted, extended, charges: Mutex::default(), high: Mutex::default() });
        let controller = Controller::new(&env, this.clone())
            .watch(&this.quotas)
            .watch_gathered(&this.extended.classes, move |_| all.keys());
        this.counted.iter().fold(controller, |controller, (_, store)| store.watch(controller, this.quotas.clone()))
    }

    /// The objects of the kinds that a quota names as `count/widgets.example.com` and that are not followed.
    async fn count_others(
        &self,
        quota: &DynamicObject,
    ) -> ClientResult<Vec<(GroupVersionResource, Vec<Arc<Outline>>)>> {
        let named = named_kinds(&quota.0["spec"]["hard"]);
        if named.is_empty() {
            return Ok(Vec::new());
        }
        let served = discovery::served(&self.client).await?.resources;
        let mut others = Vec::new();
        for (group, resource) in named {
            let is_followed = self.counted.iter().any(|(kind, _)| kind.group == group && kind.resource == resource);
            let kind = served.iter().find(|one| one.gvr.group == group && one.gvr.resource == resource);
            let Some(kind) = kind.filter(|kind| !is_followed && kind.namespaced && kind.allows(&["list"])) else {
                continue;
            };
            let objects =
                self.client.read_as(&kind.gvr).within(quota.namespace()).list_all(&ListOptions::default()).await?;
            let objects = objects.items.into_iter().map(Arc::new).collect();
            others.push((kind.gvr.clone(), objects));
        }
        Ok(others)
    }

    /// Carries out a step, or says for how long it has to wait.
    async fn write(&self, quota: &DynamicObject, step: Step) -> ClientResult<Option<Duration>> {
        let status = match step {
            Step::Keep => return Ok(None),
            Step::Write(status) => status,
            Step::WriteIfStill(status) => match self.unsettled(&quota.key(), quota.resource_version()) {
                None => status,
                rest => return Ok(rest),
            },
        };
        let mut changed = quota.clone();
        changed.0["status"] = status;
        match self.client.dynamic(&quotas_resource()).update_status(&changed).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(None),
        }
    }

    /// For how long the quota must still stay as it is before a smaller number is believed.
    fn unsettled(&self, key: &str, version: &str) -> Option<Duration> {
        let mut high = self.high.lock().unwrap_or_else(PoisonError::into_inner);
        high.retain(|key, _| self.quotas.get(key).is_some());
        let since = match high.get(key) {
            Some((known, since)) if known == version => *since,
            _ => Instant::now(),
        };
        high.insert(key.to_owned(), (version.to_owned(), since));
        let waited = clock::counted_from(&self.client, since).elapsed();
        clock::wait_for_others(&self.client, Duration::from_millis(QUOTA_SETTLE_MS))
            .checked_sub(waited)
            .filter(|rest| !rest.is_zero())
    }
}

/// Group and plural of the kinds in names such as `count/widgets.example.com`.
fn named_kinds(hard: &Value) -> Vec<(String, String)> {
    let kind = |name: &String| {
        let (resource, group) = name.strip_prefix("count/")?.split_once('.')?;
        Some((group.to_owned(), resource.to_owned()))
    };
    hard.as_object().into_iter().flat_map(|hard| hard.keys()).filter_map(kind).collect()
}

fn quotas_resource() -> GroupVersionResource {
    GroupVersionResource::new("", "v1", "resourcequotas")
}

#[async_trait]
impl Reconciler for ResourceQuotaController {
    fn name(&self) -> &'static str {
        "resourcequota-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let charges = self.charges.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
        let Some(quota) = self.quotas.get(key).filter(|quota| !quota.is_terminating()) else { return Ok(Action::Done) };
        let others = self.count_others(&quota).await?;
        let mut pods = self.extended.pods.list_in(quota.namespace());
        let due = end_overdue(&mut pods, clock::now(self.client.env()));
        let recount = Duration::from_secs(QUOTA_RECOUNT_S);
        let next = due.map(|due| due.min(recount)).or((!others.is_empty()).then_some(recount));
        let settled = next.map_or(Action::Done, Action::Requeue);
        let mut count = Count::new(&quota.0, charges);
        for (kind, store) in &self.counted {
            match kind.resource.as_str() {
                "pods" => count.add(kind, &pods),
                _ => store.count(kind, quota.namespace(), &mut count),
            }
        }
        others.iter().for_each(|(kind, objects)| count.add(kind, objects));
        let (mut sum, mut charges) = count.finish();
        amounts::add(&mut sum, self.extended.count(&quota));
        let outcome = self.write(&quota, plan_for_sum(&quota.0, &sum, &charges.released)).await;
        // Unless the status is known to count them still, releases are forgotten: none may count twice.
        if !outcome.as_ref().map_or_else(ClientError::is_conflict, Option::is_some) {
            charges.released.clear();
        }
        self.charges.lock().unwrap_or_else(PoisonError::into_inner).insert(key.to_owned(), charges);
        Ok(outcome?.map_or(settled, Action::Requeue))
    }
}
