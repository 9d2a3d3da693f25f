//! Devices that pods have claimed (dynamic resource allocation): the scheduler has given them, and the node has their drivers
//! make them ready before the pod's first container starts, and take them back after its last one.
//!
//! A claim is noted on disk (`held`) before a driver is asked to make it ready, so that it is taken back whatever
//! happens.

mod driver;
mod follow;
mod health;
mod held;
mod pod_claims;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use driver::Driver;
pub use follow::follow_forever;
use health::{Health, UNKNOWN};
use held::{Device, Held};
use k8s_openapi::api::{
    core::v1::{Container, Pod, ResourceHealth, ResourceStatus},
    resource::v1::ResourceClaim,
};
use keelstone_client::{Client, Object};
use keelstone_env::Env;
use pod_claims::PodClaim;
pub use pod_claims::is_claimed;
use tokio::{sync::Notify, time::Instant};

use crate::{
    constants::DRIVER_RETURN_S_MAX, materials::MaterialError, objects::Objects, pod_resources::pb::DynamicResource,
};

pub struct Claims {
    env: Env,
    client: Client,
    objects: Arc<Objects>,
    file: PathBuf,
    /// False: containers see no devices, and nothing is made ready for them.
    has_files: bool,
    state: Mutex<State>,
    /// By claim: calls for one are made one after another.
    turns: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
    saving: tokio::sync::Mutex<()>,
    newly_held: Notify,
}

struct State {
    /// By the claim's uid.
    held: BTreeMap<String, Held>,
    /// By name. A new version of a driver comes before the old one leaves; the last one counts.
    drivers: BTreeMap<String, Vec<(PathBuf, Driver)>>,
    /// When the devices of drivers that are not here are no longer offered.
    withdraw_at: Option<Instant>,
}

impl Claims {
    /// With what an earlier agent has had made ready.
    ///
    /// # Errors
    /// If that cannot be read.
    pub fn new(env: &Env, client: &Client, objects: Arc<Objects>, root: &Path, has_files: bool) -> io::Result<Self> {
        let file = root.join("claims.json");
        let held = match env.disk().read(&file) {
            Ok(text) if has_files => serde_json::from_slice(&text).map_err(io::Error::other)?,
            Err(error) if has_files && error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => BTreeMap::new(),
        };
        let mut state = State { held, drivers: BTreeMap::new(), withdraw_at: None };
        state.withdraw_soon(env);
        Ok(Self {
            env: env.clone(),
            client: client.clone(),
            objects,
            file,
            has_files,
            state: Mutex::new(state),
            turns: Mutex::default(),
            saving: tokio::sync::Mutex::default(),
            newly_held: Notify::new(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A driver has come to the node.
    ///
    /// # Errors
    /// If none of its versions is known here.
    pub fn install(&self, name: &str, endpoint: &Path, versions: &[String]) -> Result<(), String> {
        let driver = Driver::new(&self.env, endpoint, versions)?;
        let mut state = self.state();
        let known = state.drivers.entry(name.to_owned()).or_default();
        known.retain(|(at, _)| at != endpoint);
        known.push((endpoint.to_owned(), driver));
        Ok(())
    }

    pub fn uninstall(&self, name: &str, endpoint: &Path) {
        let mut state = self.state();
        state.drivers.entry(name.to_owned()).or_default().retain(|(at, _)| at != endpoint);
        state.drivers.retain(|_, known| !known.is_empty());
        state.withdraw_soon(&self.env);
    }

    fn driver(&self, name: &str) -> Result<Driver, String> {
        let known = self.state().drivers.get(name).and_then(|known| known.last()).map(|(_, driver)| driver.clone());
        known.ok_or_else(|| format!("DRA driver {name} is not registered"))
    }

    /// Has all of the pod's claims made ready, unless they are. Returns the devices of this container, as the runtime knows
    /// them. `live`: some container of the pod runs.
    ///
    /// # Errors
    /// The obstacle that stopped this call: the next call goes on from there.
    pub async fn give(&self, pod: &Pod, container: &Container, live: bool) -> Result<Vec<String>, MaterialError> {
        if !self.has_files {
            return Ok(Vec::new());
        }
        let claims = pod_claims::claims(pod).map_err(MaterialError::Claims)?;
        for claim in &claims {
            if !self.has(pod, claim, live) {
                self.prepare(pod, claim).await.map_err(MaterialError::Claims)?;
            }
        }
        let (state, mut ids) = (self.state(), Vec::new());
        for claim in &claims {
            let held = state.held.values().find(|held| is_of(held, pod, claim));
            for request in pod_claims::requests(pod, container, claim) {
                ids.extend(held.iter().flat_map(|held| held.cdi_ids(request)).cloned());
            }
        }
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(id.clone()));
        Ok(ids)
    }

    /// The claims of which a container has been given devices.
    pub fn of_container(&self, pod: &Pod, container: &Container) -> Vec<DynamicResource> {
        let (claims, state) = (pod_claims::claims(pod).unwrap_or_default(), self.state());
        let listed = claims.iter().filter_map(|claim| {
            let held = state.held.values().find(|held| is_of(held, pod, claim))?;
            Some(held.listed(&pod_claims::requests(pod, container, claim)))
        });
        listed.filter(|claim| !claim.claim_resources.is_empty()).collect()
    }

    /// The health of the devices that a container has by its `resources.claims`.
    pub fn health(&self, pod: &Pod, container: &Container) -> Vec<ResourceStatus> {
        let (claims, state, mut all) = (pod_claims::claims(pod).unwrap_or_default(), self.state(), Vec::new());
        for claim in &claims {
            let held = state.held.values().find(|held| is_of(held, pod, claim));
            let Some((alias, held)) = claim.alias.zip(held) else { continue };
            for request in pod_claims::requests(pod, container, claim) {
                let mut by_id = BTreeMap::new();
                for (driver, device) in held.devices().filter(|(_, device)| device.is_for(request)) {
                    let id = device.cdi_ids.first().cloned();
                    let id = id.unwrap_or_else(|| format!("{driver}/{}/{}", device.pool, device.name));
                    by_id.entry(id).or_insert_with(|| state.health(driver, device, &self.env));
                }
                let shown = |(resource_id, (health, message)): (String, Health)| ResourceHealth {
                    resource_id,
                    health: Some(health.into()),
                    message,
                };
                let name =
                    if request.is_empty() { format!("claim:{alias}") } else { format!("claim:{alias}/{request}") };
                if !by_id.is_empty() {
                    all.push(ResourceStatus { name, resources: Some(by_id.into_iter().map(shown).collect()) });
                }
            }
        }
        all
    }

    /// The health of all devices that pods use here.
    fn all_health(&self) -> Vec<Health> {
        let state = self.state();
        let devices = state.held.values().flat_map(Held::devices);
        devices.map(|(driver, device)| state.health(driver, device, &self.env)).collect()
    }

    fn has(&self, pod: &Pod, claim: &PodClaim<'_>, live: bool) -> bool {
        let state = self.state();
        let held = state.held.values().find(|held| is_of(held, pod, claim));
        held.is_some_and(|held| held.is_ready() && (held.is_fresh || live))
    }

    async fn prepare(&self, pod: &Pod, pod_claim: &PodClaim<'_>) -> Result<(), String> {
        let api = self.client.namespaced::<ResourceClaim>(pod.namespace());
        let claim = self.objects.retry_forbidden(|| api.get(pod_claim.name)).await;
        let claim = claim.map_err(|error| format!("fetch ResourceClaim {}: {error}", pod_claim.name))?;
        // Nothing is noted for drivers that are not here: the pod can go without them.
        let drivers = pod_claims::drivers(pod, pod_claim, &claim)?.into_iter();
        let drivers = drivers.map(|name| Ok((name, self.driver(name)?))).collect::<Result<Vec<_>, String>>()?;
        let turn = self.turn(claim.uid());
        let _turn = turn.lock().await;
        let held = {
            let mut state = self.state();
            let held = state.held.entry(claim.uid().to_owned()).or_insert_with(|| Held {
                namespace: claim.namespace().to_owned(),
                name: claim.name().to_owned(),
                pods: BTreeSet::new(),
                drivers: drivers.iter().map(|(name, _)| ((*name).to_owned(), None)).collect(),
                is_fresh: false,
            });
            held.pods.insert(pod.uid().to_owned());
            held.clone()
        };
        self.newly_held.notify_one();
        self.save().await?;
        if held.is_fresh {
            return Ok(());
        }
        for (name, driver) in drivers {
            let devices = driver.prepare(&held.claim(claim.uid())).await?;
            if let Some(held) = self.state().held.get_mut(claim.uid()) {
                held.drivers.insert(name.to_owned(), Some(devices));
            }
        }
        if let Some(held) = self.state().held.get_mut(claim.uid()) {
            held.is_fresh = true;
        }
        self.save().await
    }

    /// The pods that use claims here.
    pub fn pods(&self) -> BTreeSet<String> {
        self.state().held.values().flat_map(|held| held.pods.clone()).collect()
    }

    /// Takes back the claims of a pod of which nothing runs any more, unless another pod uses them.
    ///
    /// # Errors
    /// The reason why a claim cannot be taken back.
    pub async fn take_back(&self, pod: &str) -> Result<(), String> {
        let state = || self.state();
        let held =
            state().held.iter().filter(|(_, held)| held.pods.contains(pod)).map(|(uid, _)| uid.clone()).collect();
        let claims: Vec<String> = held;
        for uid in &claims {
            let turn = self.turn(uid);
            let _turn = turn.lock().await;
            let Some(held) = state().held.get(uid).cloned() else { continue };
            if held.pods.iter().all(|user| user == pod) {
                for name in held.drivers.keys() {
                    self.driver(name)?.unprepare(&held.claim(uid)).await?;
                }
                state().held.remove(uid);
            } else if let Some(held) = state().held.get_mut(uid) {
                held.pods.remove(pod);
            }
        }
        match claims.is_empty() {
            true => Ok(()),
            false => self.save().await,
        }
    }

    fn turn(&self, claim: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        turns.entry(claim.to_owned()).or_default().clone()
    }

    async fn save(&self) -> Result<(), String> {
        let _one = self.saving.lock().await;
        let (env, file, held) = (self.env.clone(), self.file.clone(), self.state().held.clone());
        let write = move || env.disk().write_atomically(&file, &serde_json::to_vec(&held).map_err(io::Error::other)?);
        let written = self.env.offload(write).await;
        written.map_err(|error| format!("failed to record which claims are in use: {error}"))
    }
}

impl State {
    fn health(&self, driver: &str, device: &Device, env: &Env) -> Health {
        let driver = self.drivers.get(driver).and_then(|known| known.last());
        driver.map_or(UNKNOWN, |(_, driver)| driver.health(device, env))
    }

    fn withdraw_soon(&mut self, env: &Env) {
        self.withdraw_at = Some(env.now() + Duration::from_secs(DRIVER_RETURN_S_MAX));
    }
}

/// Whether the pod claims devices.
pub fn has_claims(pod: &Pod) -> bool {
    !pod_claims::claims(pod).is_ok_and(|claims| claims.is_empty())
}

fn is_of(held: &Held, pod: &Pod, claim: &PodClaim<'_>) -> bool {
    held.name == claim.name && held.pods.contains(pod.uid())
}
