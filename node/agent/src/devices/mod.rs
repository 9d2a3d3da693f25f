//! Devices of the node that plug-ins offer to containers (graphics processors, network cards) under names of their own, which
//! pods ask for as they ask for memory.

mod given;
mod register;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use given::{Given, Grant, choose};
use k8s_openapi::api::core::v1::{Container, Pod, ResourceHealth, ResourceStatus};
use keelstone_client::Object;
use keelstone_env::Env;
use keelstone_machinery::quantity::Quantity;
use keelstone_plugin_api::device::{
    AllocateRequest, ContainerAllocateRequest, ContainerAllocateResponse, ContainerPreferredAllocationRequest,
    DevicePluginOptions, PreStartContainerRequest, PreferredAllocationRequest,
    device_plugin_client::DevicePluginClient,
};
pub use register::{connect, disconnect, listen, serve_forever};
use serde::{Deserialize, Serialize};
use tonic::{Response, Status, transport::Channel};

use crate::{
    claims::is_claimed, constants::DEVICE_CALL_S_MAX, materials::MaterialError, pod_resources::pb::ContainerDevices,
};

/// The plug-ins' additions to a container that gets their devices.
pub type Extras = Vec<ContainerAllocateResponse>;

pub struct Devices {
    env: Env,
    file: PathBuf,
    state: Mutex<State>,
    /// One container after the other is given devices.
    giving: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    saved: Saved,
    /// By the name of the resource.
    plugins: BTreeMap<String, Plugin>,
    /// By resource, the devices that its plug-in has last called unhealthy. They stay so when the plug-in goes.
    unhealthy: BTreeMap<String, BTreeSet<String>>,
    /// By resource, the socket of its plug-in and the task that follows it. One that registers takes the place of the last.
    followed: BTreeMap<String, (PathBuf, tokio::task::JoinHandle<()>)>,
}

/// The state that outlives the agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Saved {
    given: Given,
    /// Resources that this node has had: without their plug-in it has none of them.
    resources: BTreeSet<String>,
}

#[derive(Clone)]
struct Plugin {
    client: DevicePluginClient<Channel>,
    options: DevicePluginOptions,
    /// By id, whether it can be used.
    devices: BTreeMap<String, bool>,
}

async fn call<T>(work: impl std::future::Future<Output = Result<Response<T>, Status>>) -> Result<T, String> {
    let answered = tokio::time::timeout(Duration::from_secs(DEVICE_CALL_S_MAX), work).await;
    let answered = answered.map_err(|_| "the device plugin does not answer".to_owned())?;
    answered.map(Response::into_inner).map_err(|status| format!("{:?}: {}", status.code(), status.message()))
}

/// Containers that end before the main ones begin.
fn is_passing(pod: &Pod, container: &str) -> bool {
    let inits = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    let mut inits = inits.filter(|init| init.restart_policy.as_deref() != Some("Always"));
    inits.any(|init| init.name == container)
}

impl Devices {
    /// With what an earlier agent has given.
    pub fn new(env: &Env, root: &Path) -> Self {
        let file = root.join("devices.json");
        let saved = env.disk().read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let state = State { saved: saved.unwrap_or_default(), ..State::default() };
        Self { env: env.clone(), file, state: Mutex::new(state), giving: tokio::sync::Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// By resource: how many devices there are, and how many of them can be used.
    pub fn counts(&self) -> BTreeMap<String, (usize, usize)> {
        let state = self.state();
        let count = |resource: &String| {
            let devices = state.plugins.get(resource).map(|plugin| &plugin.devices);
            devices.map_or((0, 0), |all| (all.len(), all.values().filter(|is_healthy| **is_healthy).count()))
        };
        state.saved.resources.iter().map(|resource| (resource.clone(), count(resource))).collect()
    }

    /// The devices that can be used, given or not.
    pub fn healthy(&self) -> Vec<ContainerDevices> {
        let listed = |(resource, plugin): (&String, &Plugin)| {
            let healthy = plugin.devices.iter().filter(|(_, is_healthy)| **is_healthy);
            ContainerDevices {
                resource_name: resource.clone(),
                device_ids: healthy.map(|(id, _)| id.clone()).collect(),
            }
        };
        self.state().plugins.iter().map(listed).collect()
    }

    /// The devices that a container has been given.
    pub fn of_container(&self, pod: &str, container: &str) -> Vec<ContainerDevices> {
        let listed = |grant: &Grant| ContainerDevices {
            resource_name: grant.resource.clone(),
            device_ids: grant.devices.iter().cloned().collect(),
        };
        self.state()
            .saved
            .given
            .0
            .iter()
            .filter(|grant| grant.pod == pod && grant.container == container)
            .map(listed)
            .collect()
    }

    /// The health of those devices.
    pub fn health(&self, pod: &str, container: &str) -> Vec<ResourceStatus> {
        let (given, state) = (self.of_container(pod, container), self.state());
        let of_resource = |ContainerDevices { resource_name: name, device_ids }| {
            let of_device = |resource_id: String| {
                let is_broken = state.unhealthy.get(&name).is_some_and(|ids| ids.contains(&resource_id));
                let health = Some(if is_broken { "Unhealthy" } else { "Healthy" }.into());
                ResourceHealth { resource_id, health, message: None }
            };
            ResourceStatus { resources: Some(device_ids.into_iter().map(of_device).collect()), name }
        };
        given.into_iter().map(of_resource).collect()
    }

    /// Takes a plug-in's list of devices. Returns the pods that have a device whose health has changed.
    fn update(&self, resource: &str, plugin: &Plugin) -> BTreeSet<String> {
        let broken = plugin.devices.iter().filter(|(_, is_healthy)| !**is_healthy);
        let (broken, mut state) = (broken.map(|(id, _)| id.clone()).collect::<BTreeSet<_>>(), self.state());
        let changed = &state.unhealthy.insert(resource.to_owned(), broken.clone()).unwrap_or_default() ^ &broken;
        state.plugins.insert(resource.to_owned(), plugin.clone());
        let grants = state.saved.given.0.iter().filter(|grant| grant.resource == resource);
        grants.filter(|grant| !grant.devices.is_disjoint(&changed)).map(|grant| grant.pod.clone()).collect()
    }

    /// The extras that a container gets with the devices that it asks for. `is_here`: the pod still needs its devices.
    ///
    /// # Errors
    /// If there are too few, or their plug-in fails.
    pub async fn give(
        &self,
        pod: &Pod,
        container: &Container,
        is_here: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Extras, MaterialError> {
        let limits = container.resources.as_ref().and_then(|resources| resources.limits.clone()).unwrap_or_default();
        let mut extras = Extras::new();
        for (resource, amount) in limits {
            // A node remembers the resource of a plug-in that has gone, and a claim may serve it now.
            if !self.state().saved.resources.contains(&resource) || is_claimed(pod, &container.name, &resource) {
                continue;
            }
            let count =
                Quantity::parse(&amount.0).ok().and_then(|q| usize::try_from(q.milli() / 1000).ok()).unwrap_or(0);
            if count > 0 {
                let given = self.give_one(pod, container, &resource, count, is_here).await;
                let failed = |said| MaterialError::Missing(format!("Allocate failed for {resource}: {said}"));
                extras.extend(given.map_err(failed)?);
            }
        }
        Ok(extras)
    }

    async fn give_one(
        &self,
        pod: &Pod,
        container: &Container,
        resource: &str,
        count: usize,
        is_here: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Option<ContainerAllocateResponse>, String> {
        let _one = self.giving.lock().await;
        let plugin = self.state().plugins.get(resource).cloned();
        let mut plugin = plugin.ok_or("its device plugin is not registered")?;
        let known = self.state().saved.given.of(pod.uid(), &container.name, resource).cloned();
        let devices = match known {
            Some(devices) => devices,
            None => {
                let (passed, free) = {
                    let mut state = self.state();
                    state.saved.given.0.retain(|grant| is_here(&grant.pod));
                    let healthy = plugin.devices.iter().filter(|(_, is_healthy)| **is_healthy);
                    state.saved.given.free(pod.uid(), resource, &healthy.map(|(id, _)| id.clone()).collect())
                };
                let preferred = plugin.preferred(&passed, &free, count).await;
                let chosen = choose(&passed, &free, &preferred, count);
                chosen.ok_or_else(|| format!("{count} requested, {} available", passed.len() + free.len()))?
            }
        };
        let ids: Vec<String> = devices.iter().cloned().collect();
        let asked = vec![ContainerAllocateRequest { devices_ids: ids.clone() }];
        let answer = call(plugin.client.allocate(AllocateRequest { container_requests: asked })).await?;
        // Noted before the container can start: after a crash nobody else is given them.
        self.note(Grant {
            pod: pod.uid().to_owned(),
            container: container.name.clone(),
            resource: resource.to_owned(),
            devices,
            is_passing: is_passing(pod, &container.name),
        })
        .await?;
        if plugin.options.pre_start_required {
            call(plugin.client.pre_start_container(PreStartContainerRequest { devices_ids: ids })).await?;
        }
        Ok(answer.container_responses.into_iter().next())
    }

    async fn note(&self, grant: Grant) -> Result<(), String> {
        {
            let given = &mut self.state().saved.given;
            if given.of(&grant.pod, &grant.container, &grant.resource).is_some() {
                return Ok(());
            }
            given.0.push(grant);
        }
        self.save().await.map_err(|error| format!("failed to record the device allocation: {error}"))
    }

    async fn save(&self) -> std::io::Result<()> {
        let (env, file, saved) = (self.env.clone(), self.file.clone(), self.state().saved.clone());
        let write =
            move || env.disk().write_atomically(&file, &serde_json::to_vec(&saved).map_err(std::io::Error::other)?);
        self.env.offload(write).await
    }
}

impl Plugin {
    async fn preferred(&mut self, passed: &BTreeSet<String>, free: &BTreeSet<String>, count: usize) -> Vec<String> {
        if !self.options.get_preferred_allocation_available {
            return Vec::new();
        }
        let asked = ContainerPreferredAllocationRequest {
            available_device_i_ds: passed.union(free).cloned().collect(),
            must_include_device_i_ds: passed.iter().take(count).cloned().collect(),
            allocation_size: i32::try_from(count).unwrap_or(i32::MAX),
        };
        let asked = PreferredAllocationRequest { container_requests: vec![asked] };
        // Any will do if it does not say.
        let answer = call(self.client.get_preferred_allocation(asked)).await.unwrap_or_default();
        answer.container_responses.into_iter().flat_map(|one| one.device_i_ds).collect()
    }
}
