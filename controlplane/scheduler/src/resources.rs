use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, ContainerStatus, Pod, PodSpec, PodStatus},
    apimachinery::pkg::api::resource::Quantity as ApiQuantity,
};
use keelstone_machinery::{amounts, quantity::Quantity};

use crate::constants::{DEFAULT_CPU_MILLI, DEFAULT_MEMORY_BYTES};

type Quantities = BTreeMap<String, ApiQuantity>;

/// Amounts of resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    pub cpu_milli: i64,
    pub memory_bytes: i64,
    pub storage_bytes: i64,
    /// Any other resource, in its own unit. No zeros.
    pub others: BTreeMap<String, i64>,
}

impl Resources {
    /// The amount of a resource; `None` for an extended resource of which there is nothing.
    pub(crate) fn of(&self, name: &str) -> Option<i64> {
        match name {
            "cpu" => Some(self.cpu_milli),
            "memory" => Some(self.memory_bytes),
            "ephemeral-storage" => Some(self.storage_bytes),
            other => self.others.get(other).copied(),
        }
    }

    /// Reads what an API object says; `pods` is not a resource here, and what cannot be read counts as zero
    /// (the API server has validated it).
    pub fn read(quantities: Option<&Quantities>) -> Self {
        let mut resources = Self::default();
        for (name, quantity) in quantities.into_iter().flatten() {
            let Ok(quantity) = Quantity::parse(&quantity.0) else { continue };
            match name.as_str() {
                "cpu" => resources.cpu_milli = quantity.milli(),
                "memory" => resources.memory_bytes = quantity.units(),
                "ephemeral-storage" => resources.storage_bytes = quantity.units(),
                "pods" => {}
                _ if quantity.is_zero() => {}
                _ => drop(resources.others.insert(name.clone(), quantity.units())),
            }
        }
        resources
    }

    pub fn add(&mut self, other: &Self) {
        self.combine(other, i64::saturating_add);
    }

    pub fn subtract(&mut self, other: &Self) {
        self.combine(other, i64::saturating_sub);
    }

    /// Some sum has come to the end of its numbers: what was added beyond cannot be taken away again.
    pub fn is_capped(&self) -> bool {
        let [cpu, memory, storage] = [self.cpu_milli, self.memory_bytes, self.storage_bytes];
        [cpu, memory, storage].iter().chain(self.others.values()).any(|amount| *amount == i64::MAX)
    }

    /// The larger amount of each resource.
    pub fn raise_to(&mut self, other: &Self) {
        self.combine(other, i64::max);
    }

    fn combine(&mut self, other: &Self, with: impl Fn(i64, i64) -> i64) {
        self.cpu_milli = with(self.cpu_milli, other.cpu_milli);
        self.memory_bytes = with(self.memory_bytes, other.memory_bytes);
        self.storage_bytes = with(self.storage_bytes, other.storage_bytes);
        for (name, amount) in &other.others {
            let mine = self.others.entry(name.clone()).or_default();
            *mine = with(*mine, *amount);
        }
        self.others.retain(|_, amount| *amount != 0);
    }
}

/// The requests assumed for a container without a request for CPU or memory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Defaults {
    cpu_milli: i64,
    memory_bytes: i64,
}

impl Defaults {
    /// For deciding whether a pod fits.
    pub const NONE: Self = Self { cpu_milli: 0, memory_bytes: 0 };
    /// For comparing nodes for a pod, so that pods without requests are spread all the same.
    pub const ALL: Self = Self { cpu_milli: DEFAULT_CPU_MILLI, memory_bytes: DEFAULT_MEMORY_BYTES };

    /// For comparing nodes by the pods that they have. Where a pod asks for something as a whole, only that counts.
    pub fn of_running(pod: &Pod) -> Self {
        let Some(spec) = pod.spec.as_ref().filter(|spec| pod_level(spec).next().is_some()) else { return Self::ALL };
        let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
        let whole = spec.resources.iter().filter_map(|resources| resources.requests.as_ref()).chain(&spec.overhead);
        let asked: Vec<&Quantities> = containers.filter_map(requests_of).chain(whole).collect();
        let asks = |name: &str| asked.iter().any(|amounts| amounts.contains_key(name));
        Self {
            cpu_milli: if asks("cpu") { 0 } else { Self::ALL.cpu_milli },
            memory_bytes: if asks("memory") { 0 } else { Self::ALL.memory_bytes },
        }
    }

    fn read(self, requests: Option<&Quantities>) -> Resources {
        let mut resources = Resources::read(requests);
        let asks = |name: &str| requests.is_some_and(|requests| requests.contains_key(name));
        if !asks("cpu") {
            resources.cpu_milli = self.cpu_milli;
        }
        if !asks("memory") {
            resources.memory_bytes = self.memory_bytes;
        }
        resources
    }
}

/// The resources that a pod takes from its node (the rule of component-helpers' PodRequests): the larger of the
/// requests of all that run together (the containers and the sidecars) and of each init container's requests beside the
/// sidecars started before it, or the requests of the pod as a whole, plus its overhead. While a running pod is being
/// resized, the largest of its requested, promised and actual resources counts.
pub fn pod_requests(pod: &Pod, defaults: Defaults) -> Resources {
    let Some(spec) = pod.spec.as_ref() else { return Resources::default() };
    let resize = pod.status.as_ref().and_then(Resize::of);
    let mut requests = match &resize {
        None => together(spec, &|container| defaults.read(requests_of(container))),
        Some(resize) => resize.requests(spec, defaults),
    };
    for (name, amount) in pod_level(spec) {
        let level = resize.as_ref().map_or(amount, |resize| resize.pod_level(name, amount));
        match name {
            "cpu" => requests.cpu_milli = level.milli(),
            "memory" => requests.memory_bytes = level.units(),
            other => drop(requests.others.insert(other.to_owned(), level.units())),
        }
    }
    requests.add(&Resources::read(spec.overhead.as_ref()));
    requests
}

/// The statuses of both pods agree in all that [`pod_requests`] reads of them. Parses no quantity and allocates nothing.
pub(crate) fn same_reported_resources(old: &Pod, new: &Pod) -> bool {
    match (old.status.as_ref().and_then(Resize::of), new.status.as_ref().and_then(Resize::of)) {
        (Some(before), Some(after)) => {
            before.is_infeasible == after.is_infeasible
                && before.status.resources == after.status.resources
                && before.status.allocated_resources == after.status.allocated_resources
                && before.containers().map(reported).eq(after.containers().map(reported))
        }
        (before, after) => before.is_none() && after.is_none(),
    }
}

/// A container's name, the requests that were allocated to it, and the requests that it runs with.
fn reported(status: &ContainerStatus) -> (&str, Option<&Quantities>, Option<&Quantities>) {
    let given = status.resources.as_ref().and_then(|resources| resources.requests.as_ref());
    (status.name.as_str(), status.allocated_resources.as_ref(), given)
}

/// The resources that a pod without a node takes when nodes are compared for it. The requests of the pod as a whole do
/// not count here: Kubernetes leaves them out, and places the pod accordingly.
pub fn requests_for_score(spec: &PodSpec) -> Resources {
    let mut requests = together(spec, &|container| Defaults::ALL.read(requests_of(container)));
    requests.add(&Resources::read(spec.overhead.as_ref()));
    requests
}

fn requests_of(container: &Container) -> Option<&Quantities> {
    container.resources.as_ref().and_then(|resources| resources.requests.as_ref())
}

/// The requests of the pod as a whole, for the resources that can be requested so.
fn pod_level(spec: &PodSpec) -> impl Iterator<Item = (&str, Quantity)> {
    let requests = spec.resources.iter().flat_map(|resources| resources.requests.iter().flatten());
    let possible =
        requests.filter(|(name, _)| matches!(name.as_str(), "cpu" | "memory") || name.starts_with("hugepages-"));
    possible.filter_map(|(name, amount)| Some((name.as_str(), Quantity::parse(&amount.0).ok()?)))
}

fn together(spec: &PodSpec, of: &dyn Fn(&Container) -> Resources) -> Resources {
    let inits = spec.init_containers.iter().flatten();
    let inits = inits.map(|init| (of(init), init.restart_policy.as_deref() == Some("Always")));
    amounts::peak(spec.containers.iter().map(of), inits, Resources::add, Resources::raise_to)
}

/// A node's report on the resources that a pod's containers were promised and have.
struct Resize<'a> {
    status: &'a PodStatus,
    /// The node can never give what the pod asks for now: that does not count.
    is_infeasible: bool,
}

impl<'a> Resize<'a> {
    /// `None`: the node has reported nothing, as for nearly all pods.
    fn of(status: &'a PodStatus) -> Option<Self> {
        let mut containers = status.container_statuses.iter().chain(&status.init_container_statuses).flatten();
        let is_said = status.resources.is_some()
            || status.allocated_resources.is_some()
            || containers.any(|status| status.allocated_resources.is_some() || status.resources.is_some());
        let pending = status.conditions.iter().flatten().find(|condition| condition.type_ == "PodResizePending");
        let is_infeasible = pending.is_some_and(|condition| condition.reason.as_deref() == Some("Infeasible"));
        (is_said || is_infeasible).then_some(Self { status, is_infeasible })
    }

    fn requests(&self, spec: &PodSpec, defaults: Defaults) -> Resources {
        let wished = |container: &Container| {
            if self.is_infeasible { defaults.read(None) } else { defaults.read(requests_of(container)) }
        };
        let of_pod = self.status.resources.as_ref().and_then(|resources| resources.requests.as_ref());
        let mut most = match (&self.status.allocated_resources, of_pod) {
            (Some(promised), Some(given)) => {
                let mut most = Resources::read(Some(promised));
                most.raise_to(&Resources::read(Some(given)));
                most
            }
            _ => {
                let promised = |container: &Container| match self.container(&container.name) {
                    Some(ContainerStatus { allocated_resources: Some(promised), .. }) => defaults.read(Some(promised)),
                    _ => wished(container),
                };
                let given = |container: &Container| {
                    let resources = self.container(&container.name).and_then(|status| status.resources.as_ref());
                    match resources.and_then(|resources| resources.requests.as_ref()) {
                        Some(given) => defaults.read(Some(given)),
                        None => promised(container),
                    }
                };
                let mut most = together(spec, &promised);
                most.raise_to(&together(spec, &given));
                most
            }
        };
        if !self.is_infeasible {
            most.raise_to(&together(spec, &wished));
        }
        most
    }

    fn containers(&self) -> impl Iterator<Item = &'a ContainerStatus> + use<'a> {
        let status: &'a PodStatus = self.status;
        status.container_statuses.iter().chain(&status.init_container_statuses).flatten()
    }

    fn container(&self, name: &str) -> Option<&ContainerStatus> {
        self.containers().find(|status| status.name == name)
    }

    /// The same for one resource of the pod as a whole.
    fn pod_level(&self, name: &str, wished: Quantity) -> Quantity {
        let Some(given) = &self.status.resources else { return wished };
        let said = [given.requests.as_ref(), self.status.allocated_resources.as_ref()];
        let said = said.into_iter().flatten().filter_map(|amounts| Quantity::parse(&amounts.get(name)?.0).ok());
        said.chain((!self.is_infeasible).then_some(wished)).max().unwrap_or(wished)
    }
}
