//! The resources that a status reports for a pod and its containers. Pure.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, ResourceRequirements},
    apimachinery::pkg::api::resource::Quantity as Text,
};
use keelstone_machinery::{
    amounts::{Amounts, add, add_to_limits, peak, raise},
    quantity::Quantity,
};

use super::view::{View, is_sidecar};
use crate::{
    cgroups::{
        Qos,
        amounts::{Side, is_of_pods},
    },
    runtime::ContainerState,
};

type List = BTreeMap<String, Text>;

const OF_CGROUP: [&str; 2] = ["cpu", "memory"];

/// The requests that are allocated to a container, and the resources of its newest run.
pub(super) fn of_container(view: &View, run: &ContainerState) -> (Option<List>, Option<ResourceRequirements>) {
    let Some(allocation) = &view.memory.allocation else { return (None, None) };
    let given = allocation.given.get(&run.name);
    let mut actual = allocation.actual.get(&run.id).or(given).cloned();
    if let Some(actual) = &mut actual {
        actual.requests.take_if(|requests| requests.is_empty());
        actual.limits.take_if(|limits| limits.is_empty());
        if let Some(limits) = allocation.of_pod().and_then(|(_, own)| own.limits.as_ref()).filter(|_| run.is_running())
        {
            inherit(actual, limits);
        }
    }
    (given.and_then(|given| given.requests.clone()).filter(|requests| !requests.is_empty()), actual)
}

/// A container's cgroup has the pod's limits where it has none, and its CPU weight then follows that limit. A kubelet
/// shows these values only in the lists that the container has.
fn inherit(container: &mut ResourceRequirements, pod_limits: &List) {
    for (list, names) in [(&mut container.limits, &OF_CGROUP[..]), (&mut container.requests, &["cpu"][..])] {
        let Some(list) = list else { continue };
        for (name, limit) in names.iter().filter_map(|name| pod_limits.get_key_value(*name)) {
            list.entry(name.clone()).or_insert_with(|| limit.clone());
        }
    }
}

/// The requests that are allocated to the whole pod, and the resources that it has. While it runs, the latter are only
/// CPU, memory and those that the pod names itself.
pub(super) fn of_pod(view: &View, is_running: bool) -> (Option<List>, Option<ResourceRequirements>) {
    let Some(allocation) = &view.memory.allocation else { return (None, None) };
    let (given_to_pod, own) = allocation.of_pod().unzip();
    let given = |container: &Container| allocation.given.get(&container.name);
    let actual = |container: &Container| {
        view.newest(&container.name).and_then(|run| allocation.actual.get(&run.id)).or(given(container))
    };
    let [mut requests, mut limits] = [Side::Requests, Side::Limits].map(|side| total(view, side, own, &actual));
    if is_running {
        for (side, totals) in [(Side::Requests, &mut requests), (Side::Limits, &mut limits)] {
            let own = amounts(own, side);
            totals.retain(|name, _| own.contains_key(name) || OF_CGROUP.contains(&name.as_str()));
        }
        // A kubelet takes these from the cgroup and from the spec, which have them without the overhead.
        if Qos::of(view.pod) == Qos::BestEffort {
            requests.remove("cpu");
        }
        requests.extend(amounts(own, Side::Requests).remove_entry("memory"));
    }
    let resources = ResourceRequirements { requests: list(requests), limits: list(limits), claims: None };
    (list(total(view, Side::Requests, given_to_pod, &given)), Some(resources))
}

/// The pod's `own` amounts, for other resources the most that its containers need at one time, and the overhead.
fn total<'a>(
    view: &View,
    side: Side,
    own: Option<&ResourceRequirements>,
    of: &dyn Fn(&Container) -> Option<&'a ResourceRequirements>,
) -> Amounts {
    let mains = view.mains().iter().map(|main| amounts(of(main), side));
    let inits = view.inits().iter().map(|init| (amounts(of(init), side), is_sidecar(init)));
    let mut total = peak(mains, inits, |sum, more| add(sum, more.clone()), raise);
    total.extend(amounts(own, side).into_iter().filter(|(name, _)| is_of_pods(name)));
    let overhead = parsed(view.pod.spec.as_ref().and_then(|spec| spec.overhead.as_ref()));
    match side {
        Side::Requests => add(&mut total, overhead),
        Side::Limits => add_to_limits(&mut total, overhead),
    }
    total
}

fn amounts(resources: Option<&ResourceRequirements>, side: Side) -> Amounts {
    parsed(resources.and_then(|resources| match side {
        Side::Requests => resources.requests.as_ref(),
        Side::Limits => resources.limits.as_ref(),
    }))
}

fn parsed(list: Option<&List>) -> Amounts {
    let amount = |(name, text): (&String, &Text)| Some((name.clone(), Quantity::parse(&text.0).ok()?));
    list.into_iter().flatten().filter_map(amount).collect()
}

fn list(amounts: Amounts) -> Option<List> {
    (!amounts.is_empty()).then(|| amounts.into_iter().map(|(name, amount)| (name, Text(amount.to_string()))).collect())
}
