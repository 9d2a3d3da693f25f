use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

use k8s_openapi::api::{
    core::v1::NodeSelector,
    resource::v1::{AllocationResult, ResourceClaim},
};
use keelstone_client::{Object, object_key};
use keelstone_runtime::{
    devices::{Place, allocation, claims_of, is_made_for, place, users},
    placement::selector_matches,
};

use crate::{
    constants::DYNAMIC_RESOURCES_WEIGHT,
    devices::{Inventory, SELECTOR_FAILED},
    extended::{Extended, write::is_discarded},
    framework::{Group, Judge, Plugin, Refusal, normalize_by_max},
    node_info::NodeInfo,
    pod_info::PodInfo,
    reserve::Share,
    selectors::labels_of,
    snapshot::Snapshot,
};

/// Dynamic resource allocation (DRA): the devices that the pod's ResourceClaims have can be used on the node,
/// and the devices that they still need are available there.
pub struct DynamicResources;

/// The devices that the pod's claims have or get on a node, or why the pod cannot have them there.
type NodeAllocation = Result<Arc<Vec<Share>>, Cow<'static, str>>;

struct DynamicResourcesState {
    claims: Vec<Arc<ResourceClaim>>,
    extended: Option<Extended>,
    /// All devices that there are, unless all claims have theirs.
    inventory: Option<Inventory>,
    /// The results found so far, by node: pods that come or go do not change them.
    by_node: RefCell<BTreeMap<Arc<str>, NodeAllocation>>,
    /// The first failure of a selector on a node that the filters before this one have passed.
    error: OnceCell<String>,
}

impl Plugin for DynamicResources {
    fn name(&self) -> &'static str {
        "DynamicResources"
    }

    fn weight(&self) -> i64 {
        DYNAMIC_RESOURCES_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        Ok(prepare_state(pod, snapshot)?.map(|state| Box::new(state) as Box<dyn Judge>))
    }
}

/// The plugin's state for a pod; `None` if the pod needs no devices.
fn prepare_state(pod: &PodInfo, snapshot: &Snapshot) -> Result<Option<DynamicResourcesState>, String> {
    let (claims, extended) = (claims(pod, snapshot)?, Extended::of(pod, &snapshot.devices));
    if claims.is_empty() && extended.is_none() {
        return Ok(None);
    }
    if let Some(claim) = claims.iter().find(|claim| is_open(claim) && snapshot.devices.is_pending(claim)) {
        return Err(format!("resource claim {} is in the process of being allocated", claim.key()));
    }
    if let Some(extended) = &extended {
        if extended.is_pending(&snapshot.devices) {
            return Err("the claim for the pod's extended resources is in the process of being allocated".into());
        }
        if let Some(claim) = extended.made.as_ref().filter(|claim| claim.is_terminating()) {
            return Err(format!("resourceclaim \"{}\" is being deleted", claim.name()));
        }
    }
    let searches = extended.is_some() || claims.iter().any(|claim| is_open(claim));
    let inventory = searches.then(|| snapshot.devices.inventory());
    Ok(Some(DynamicResourcesState { claims, extended, inventory, by_node: RefCell::default(), error: OnceCell::new() }))
}

/// Whether the claim is not allocated yet.
fn is_open(claim: &ResourceClaim) -> bool {
    allocation(claim).is_none()
}

/// The pod's claims.
///
/// # Errors
/// One of them cannot be used.
fn claims(pod: &PodInfo, snapshot: &Snapshot) -> Result<Vec<Arc<ResourceClaim>>, String> {
    let mut claims = Vec::new();
    for wanted in claims_of(&pod.pod) {
        let (name, is_own) = match place(&pod.pod, wanted) {
            Place::Given(name) => (name, false),
            Place::Made(name) => (name, true),
            Place::Missing => return Err(format!("pod \"{}\": ResourceClaim not created yet", pod.key)),
            Place::Unneeded => continue,
        };
        let claim = snapshot.devices.claims.get(&object_key(pod.namespace(), name));
        let claim = claim.ok_or_else(|| format!("resourceclaim \"{name}\" not found"))?;
        if claim.is_terminating() {
            return Err(format!("resourceclaim \"{name}\" is being deleted"));
        }
        if is_own && !is_made_for(claim, &pod.pod) {
            return Err(format!(
                "ResourceClaim {} was not created for Pod {} (Pod is not owner)",
                claim.key(),
                pod.key
            ));
        }
        // Two of the pod's names may mean one claim.
        if !claims.iter().any(|known: &Arc<ResourceClaim>| known.uid() == claim.uid()) {
            claims.push(claim.clone());
        }
    }
    Ok(claims)
}

fn nodes_of(claim: &ResourceClaim) -> Option<&NodeSelector> {
    allocation(claim)?.node_selector.as_ref()
}

fn reaches(claim: &ResourceClaim, node: &NodeInfo) -> bool {
    nodes_of(claim).is_none_or(|nodes| selector_matches(nodes, labels_of(node)))
}

/// The allocations that the pod's claims need before it can start on this node.
///
/// # Errors
/// The pod cannot start on this node.
pub fn shares(pod: &PodInfo, snapshot: &Snapshot, node: &str) -> Result<Vec<Share>, String> {
    let Some(state) = prepare_state(pod, snapshot)? else { return Ok(Vec::new()) };
    state.share_out(snapshot.node(node).ok_or("the node is gone")?).map_err(Cow::into_owned)
}

/// The claim that an earlier attempt made for the extended resources of a pod that now fits nowhere. It keeps devices from
/// others, and without it the pod may fit.
pub fn left_over(pod: &PodInfo, snapshot: &Snapshot) -> Option<Arc<ResourceClaim>> {
    let extended = Extended::of(pod, &snapshot.devices).filter(|extended| !extended.is_pending(&snapshot.devices))?;
    extended.made.filter(|claim| !is_discarded(claim))
}

/// A claim to deallocate: its devices keep the pod from some nodes and nobody else uses it, so with other
/// devices the pod may fit.
pub fn useless(pod: &PodInfo, snapshot: &Snapshot) -> Option<Arc<ResourceClaim>> {
    let claims = claims(pod, snapshot).unwrap_or_default();
    let is_free = |claim: &ResourceClaim| users(claim).iter().all(|user| user.uid == pod.uid());
    let ties = |claim: &ResourceClaim| snapshot.nodes().any(|node| !reaches(claim, node));
    claims.into_iter().find(|claim| allocation(claim).is_some() && is_free(claim) && ties(claim))
}

impl DynamicResourcesState {
    fn share_out(&self, node: &NodeInfo) -> Result<Vec<Share>, Cow<'static, str>> {
        let mut shares: Vec<Share> = self.claims.iter().cloned().map(Share::of).collect();
        if let Some(extended) = &self.extended {
            shares.extend(extended.share_on(node)?);
        }
        if !shares.iter().all(|share| reaches(&share.claim, node)) {
            return Err("resourceclaim not available on the node".into());
        }
        let open: Vec<_> =
            shares.iter().filter(|share| is_open(&share.claim)).map(|share| share.claim.clone()).collect();
        if let Some(inventory) = self.inventory.as_ref().filter(|_| !open.is_empty()) {
            let found = inventory.allocate(node, &open)?.ok_or("cannot allocate all claims")?;
            for (share, found) in shares.iter_mut().filter(|share| is_open(&share.claim)).zip(found) {
                share.allocation = Some(Arc::new(found));
            }
        }
        Ok(shares)
    }

    fn find(&self, node: &NodeInfo) -> NodeAllocation {
        let mut by_node = self.by_node.borrow_mut();
        by_node.entry(node.name.clone()).or_insert_with(|| self.share_out(node).map(Arc::new)).clone()
    }
}

impl Judge for DynamicResourcesState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let why = self.find(node).err()?;
        if why.contains(SELECTOR_FAILED) {
            self.error.get_or_init(|| why.to_string());
        }
        Refusal::by_node(why)
    }

    fn error(&self) -> Option<String> {
        self.error.get().cloned()
    }

    /// How good the alternatives are that claims get.
    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        let of =
            |share: &Share| Some(preference(&share.claim, allocation(&share.claim).or(share.allocation.as_deref())?));
        marks.push(self.find(node).unwrap_or_default().iter().filter_map(of).sum());
    }

    fn compare(&self, groups: &[Group<'_>], _: &Snapshot) -> Vec<i64> {
        normalize_by_max(groups.iter().map(|group| group.marks[0]).collect(), false)
    }
}

/// The first alternative of a request counts most, the eighth least.
fn preference(claim: &ResourceClaim, allocation: &AllocationResult) -> i64 {
    let devices = claim.spec.as_ref().and_then(|spec| spec.devices.as_ref());
    let results = || allocation.devices.iter().flat_map(|devices| devices.results.iter().flatten());
    let mut sum = 0;
    for request in devices.into_iter().flat_map(|devices| devices.requests.iter().flatten()) {
        for (rank, alternative) in (0..).zip(request.first_available.iter().flatten()) {
            let name = format!("{}/{}", request.name, alternative.name);
            if results().any(|result| result.request == name) {
                sum += 8 - rank;
            }
        }
    }
    sum
}
