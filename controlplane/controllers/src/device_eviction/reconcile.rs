use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::Pod,
    resource::v1::{DeviceTaintRule, ResourceClaim, ResourceSlice},
};
use keelstone_client::{Client, EventRecorder, Index, Object, Store, object_key};
use keelstone_runtime::{
    Action, Controller, ReconcileError, Reconciler, SharedInformers, WorkQueue,
    devices::{is_reserved_for, names_of, selects, users},
};
use tokio::time::Instant;

use super::{
    plan,
    status::{self, Counts},
};
use crate::{
    common::{clock, evict::evict, pods},
    constants::{CONTROLLER_WORKERS, DEVICE_RULE_STATUS_S},
};

/// Index of slices by the pool that they are of.
const BY_POOL: &str = "pool";

/// Evicts pods from tainted devices. Its keys are the keys of pods and the names of rules.
pub struct DeviceEviction {
    client: Client,
    events: EventRecorder,
    pods: Store<Pod>,
    claims: Store<ResourceClaim>,
    slices: Store<ResourceSlice>,
    rules: Store<DeviceTaintRule>,
    queue: WorkQueue,
    /// By rule, how many pods this process has evicted.
    evicted: Mutex<BTreeMap<String, usize>>,
    /// By rule, which generation of it was told last, and when. A wall clock that is set must not keep a rule silent.
    told: Mutex<BTreeMap<String, (Option<i64>, Instant)>>,
}

fn pool(driver: &str, name: &str) -> String {
    format!("{driver}/{name}")
}

/// The keys of the pods that use a claim.
fn keys(claim: &ResourceClaim) -> Vec<String> {
    users(claim).iter().map(|user| object_key(claim.namespace(), &user.name)).collect()
}

impl DeviceEviction {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("device-taint-eviction-controller");
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "device-taint-eviction", ""),
            pods: informers.store(),
            claims: informers.store(),
            slices: informers.store(),
            rules: informers.store(),
            queue: WorkQueue::new(client.env()),
            evicted: Mutex::default(),
            told: Mutex::default(),
            client,
        });
        let of_pool = |slice: &ResourceSlice| vec![pool(&slice.spec.driver, &slice.spec.pool.name)];
        this.slices.add_index(Index::new(BY_POOL, of_pool));
        let (of_slice, of_rule) = (this.claims.clone(), this.claims.clone());
        Controller::new(this.client.env(), this.clone())
            .queue(this.queue.clone())
            .workers(CONTROLLER_WORKERS)
            .watch_some(&this.pods, |pod| !names_of(pod).is_empty())
            .watch_mapped(&this.claims, keys)
            .watch_mapped(&this.slices, move |slice| {
                let mut taints = slice.spec.devices.iter().flatten().flat_map(|device| device.taints.iter().flatten());
                if !taints.any(|taint| taint.effect == plan::NO_EXECUTE) {
                    return Vec::new();
                }
                let is_of = |claim: &Arc<ResourceClaim>| {
                    let mut devices = plan::devices(claim);
                    devices.any(|device| device.driver == slice.spec.driver && device.pool == slice.spec.pool.name)
                };
                of_slice.list().iter().filter(|claim| is_of(claim)).flat_map(|claim| keys(claim)).collect()
            })
            .watch_mapped(&this.rules, move |rule| {
                let concerns =
                    |claim: &Arc<ResourceClaim>| plan::devices(claim).any(|device| plan::concerns(rule, device));
                let claims = of_rule.list();
                let pods = claims.iter().filter(|claim| concerns(claim)).flat_map(|claim| keys(claim));
                pods.chain([rule.name().to_owned()]).collect()
            })
    }

    /// Since when the pod must be gone, in Unix seconds, and the rules that say so: uids and names.
    fn evicted_at(&self, pod: &Pod) -> Option<(i64, BTreeMap<String, String>)> {
        let mut evicted: Option<(i64, BTreeMap<String, String>)> = None;
        let rules = self.rules.list();
        let claims = names_of(pod).into_iter().filter_map(|name| self.claims.get_in(pod.namespace(), name));
        for claim in claims.filter(|claim| is_reserved_for(claim, pod)) {
            for device in plan::devices(&claim) {
                let slices = self.slices.by_index(BY_POOL, &pool(&device.driver, &device.pool));
                if let Some((at, by)) = plan::evicted_at(device, &slices, &rules) {
                    let (first, all) = evicted.get_or_insert((at, BTreeMap::new()));
                    *first = at.min(*first);
                    all.extend(by.into_iter().map(|rule| (rule.uid().to_owned(), rule.name().to_owned())));
                }
            }
        }
        evicted
    }

    async fn reconcile_pod(&self, pod: &Pod) -> Result<Action, ReconcileError> {
        let Some((at, rules)) = self.evicted_at(pod) else { return Ok(Action::Done) };
        let left = clock::seconds(at.saturating_sub(self.client.env().unix_time_s()));
        if left > Duration::ZERO {
            return Ok(Action::Requeue(left));
        }
        self.events.normal(pod, "DeviceTaintManagerEviction", "Marking for deletion".to_owned());
        let message = "Device Taint manager: deleting due to NoExecute taint";
        evict(&self.client, pod, "DeletionByDeviceTaintManager", message).await?;
        let mut evicted = self.evicted.lock().unwrap_or_else(PoisonError::into_inner);
        for (uid, name) in rules {
            *evicted.entry(uid).or_default() += 1;
            self.queue.add_after(name, Duration::from_secs(DEVICE_RULE_STATUS_S));
        }
        Ok(Action::Done)
    }

    fn count(&self, rule: &DeviceTaintRule) -> Counts {
        let selector = rule.spec.device_selector.as_ref();
        let offered = self.slices.list().into_iter().map(|slice| {
            let devices = slice.spec.devices.iter().flatten();
            devices.filter(|device| selects(selector, &slice.spec.driver, &slice.spec.pool.name, &device.name)).count()
        });
        let evicted = self.evicted.lock().unwrap_or_else(PoisonError::into_inner).get(rule.uid()).copied();
        let mut counts = Counts { offered: offered.sum(), evicted: evicted.unwrap_or(0), ..Counts::default() };
        let (mut going, mut namespaces) = (BTreeSet::new(), BTreeSet::new());
        for claim in self.claims.list() {
            let devices: Vec<_> = plan::devices(&claim).filter(|device| plan::concerns(rule, device)).collect();
            counts.in_use += devices.len();
            let mut taint = rule.spec.taint.clone();
            plan::NO_EXECUTE.clone_into(&mut taint.effect);
            let is_borne = |tolerations: &Option<Vec<_>>| {
                plan::leaves_at(&taint, tolerations.as_deref().unwrap_or_default()).is_none()
            };
            if devices.iter().all(|device| is_borne(&device.tolerations)) {
                continue;
            }
            let users = users(&claim).iter().filter_map(|user| self.pods.get_in(claim.namespace(), &user.name));
            for pod in users.filter(|pod| is_here(pod)) {
                namespaces.insert(pod.namespace().to_owned());
                going.insert(pod.uid().to_owned());
            }
        }
        (counts.pods, counts.namespaces) = (going.len(), namespaces.len());
        counts
    }

    fn told(&self) -> MutexGuard<'_, BTreeMap<String, (Option<i64>, Instant)>> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn tell(&self, rule: &DeviceTaintRule) -> Result<Action, ReconcileError> {
        let (env, told) = (self.client.env(), status::told(rule));
        let (now, period) = (clock::now(env), Duration::from_secs(DEVICE_RULE_STATUS_S));
        let last = self.told().get(rule.name()).copied().filter(|last| last.0 == rule.metadata.generation);
        if let Some((_, at)) = last {
            let age = env.now().saturating_duration_since(at);
            if age < period {
                return Ok(Action::Requeue(period - age));
            }
        }
        let counts = self.count(rule);
        if status::is_settled(rule, counts) {
            return Ok(Action::Done);
        }
        let mut condition = status::condition(rule, counts, now);
        let is_going_on = condition.status == "True";
        if let Some(told) = told {
            // The time is that of the last change of anything.
            let since = std::mem::replace(&mut condition.last_transition_time, told.last_transition_time.clone());
            if condition == *told {
                return Ok(if is_going_on { Action::Requeue(period) } else { Action::Done });
            }
            condition.last_transition_time = since;
        }
        let mut changed = rule.clone();
        let conditions = changed.status.get_or_insert_default().conditions.get_or_insert_default();
        conditions.retain(|condition| condition.type_ != status::CONDITION);
        conditions.push(condition);
        self.client.resource::<DeviceTaintRule>().update_status(&changed).await?;
        self.told().insert(rule.name().to_owned(), (rule.metadata.generation, env.now()));
        Ok(if is_going_on { Action::Requeue(period) } else { Action::Done })
    }
}

/// The pod is on a node, and stays there as far as is known.
fn is_here(pod: &Pod) -> bool {
    pods::is_active(pod) && !pods::node_name(pod).is_empty()
}

#[async_trait]
impl Reconciler for DeviceEviction {
    fn name(&self) -> &'static str {
        "device-taint-eviction-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        if !key.contains('/') {
            return match self.rules.get(key) {
                Some(rule) => self.tell(&rule).await,
                None => {
                    self.told().remove(key);
                    Ok(Action::Done)
                }
            };
        }
        match self.pods.get(key).filter(|pod| is_here(pod)) {
            Some(pod) => self.reconcile_pod(&pod).await,
            None => Ok(Action::Done),
        }
    }
}
