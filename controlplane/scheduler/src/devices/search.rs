use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::resource::v1::{AllocationResult, Device, DeviceClass, ResourceClaim, ResourceSlice};
use keelstone_client::Object;
use keelstone_machinery::quantity::Quantity;

use super::{
    amounts::{self, Amounts, quantity},
    constraint::Constraint,
    grant::{Given, grant},
    inventory::Inventory,
    pools::{CounterName, Pool, State, consumed, gather, is_device_at},
    selectors::seen,
    taken::id,
    wish::Wish,
};
use crate::{
    constants::{CLAIM_DEVICES_MAX, POD_DEVICES_MAX, SEARCH_STEPS_MAX},
    node_info::NodeInfo,
};

/// In the error of a search in which a selector could not be evaluated for a device.
pub(crate) const SELECTOR_FAILED: &str = "CEL runtime error";

/// Why the search does not go on where it is.
enum Stop {
    /// The claim would have more devices than it can list. Another alternative may need fewer.
    TooMany,
    /// An error that no other choice of devices avoids.
    Fault(String),
}

impl From<String> for Stop {
    fn from(text: String) -> Self {
        Self::Fault(text)
    }
}

type Step = Result<bool, Stop>;

/// A request of a claim, or one of its alternatives.
#[derive(Clone, Copy)]
struct At {
    claim: usize,
    request: usize,
    alternative: usize,
}

/// The facts about a request that are known before the search.
struct PreparedRequest<'a> {
    wish: Wish<'a>,
    class: Arc<DeviceClass>,
    count: usize,
    /// For a request for all devices: which ones these are.
    all: Option<Vec<usize>>,
    /// Whether each device matches the request's selectors, as far as that was evaluated.
    suits: Vec<Option<bool>>,
}

/// A device that may be chosen, and what this search has of it.
struct Candidate<'a> {
    pool: usize,
    slice: &'a ResourceSlice,
    device: &'a Device,
    id: String,
    /// The claims that have it.
    claims: Vec<usize>,
    /// Of a device that can be shared: what is used of it, once somebody has a share.
    used: Option<Amounts>,
}

/// How to take a device back.
struct Undo {
    candidate: usize,
    /// The device's counters were counted.
    counted: bool,
    used_before: Option<Amounts>,
}

/// A backtracking search for devices for all claims of a pod on one node: for one request after the other,
/// and each time with the first device that will do. At a dead end it takes the last one back and tries the
/// next.
pub struct Search<'a> {
    inventory: &'a Inventory,
    node: &'a NodeInfo,
    claims: &'a [Arc<ResourceClaim>],
    pools: Vec<Pool<'a>>,
    candidates: Vec<Candidate<'a>>,
    /// By claim, request and alternative.
    prepared: Vec<Vec<Vec<PreparedRequest<'a>>>>,
    constraints: Vec<Vec<Constraint<'a>>>,
    /// By pool.
    counted: Vec<BTreeMap<CounterName<'a>, Quantity>>,
    /// By claim.
    given: Vec<Vec<Given<'a>>>,
    /// The alternative that was chosen, by claim and request.
    chosen: Vec<Vec<usize>>,
    steps: usize,
}

impl<'a> Search<'a> {
    /// # Errors
    /// Something is wrong with a claim.
    pub fn new(inventory: &'a Inventory, node: &'a NodeInfo, claims: &'a [Arc<ResourceClaim>]) -> Result<Self, String> {
        let pools = gather(inventory, node);
        let usable = pools.iter().enumerate().filter(|(_, pool)| pool.state == State::Usable);
        let candidates = usable.flat_map(|(index, pool)| {
            pool.devices.iter().map(move |&(slice, device)| {
                let id = id(pool.driver, pool.name, &device.name);
                Candidate { pool: index, slice, device, id, claims: Vec::new(), used: None }
            })
        });
        let mut search = Self {
            candidates: candidates.collect(),
            counted: pools.iter().map(|_| BTreeMap::new()).collect(),
            given: claims.iter().map(|_| Vec::new()).collect(),
            chosen: Vec::new(),
            prepared: Vec::new(),
            constraints: Vec::new(),
            steps: 0,
            inventory,
            node,
            claims,
            pools,
        };
        for claim in claims {
            search.read(claim)?;
        }
        let most: usize = search
            .prepared
            .iter()
            .flatten()
            .map(|ways| ways.iter().map(|way| way.count.min(CLAIM_DEVICES_MAX) + 1).max().unwrap_or(0))
            .sum();
        if most > POD_DEVICES_MAX {
            return Err(format!("the pod's claims ask for up to {most} devices, more than {POD_DEVICES_MAX}"));
        }
        Ok(search)
    }

    fn read(&mut self, claim: &'a ResourceClaim) -> Result<(), String> {
        let devices = claim.spec.as_ref().and_then(|spec| spec.devices.as_ref());
        let (mut requests, mut least) = (Vec::new(), 0_usize);
        for request in devices.into_iter().flat_map(|devices| devices.requests.iter().flatten()) {
            let mut ways = Vec::new();
            for wish in Wish::of(request) {
                ways.push(
                    self.read_wish(wish)
                        .map_err(|error| format!("claim {}, request {}: {error}", claim.key(), wish.name()))?,
                );
            }
            let fewest = ways.iter().map(|way| way.count).min().ok_or("a request of an unknown type")?;
            if fewest > CLAIM_DEVICES_MAX - least {
                return Err(format!(
                    "claim {}, request {}: adding {fewest} devices exceeds the claim limit of {CLAIM_DEVICES_MAX}, with \
                     {least} already accounted for",
                    claim.key(),
                    request.name
                ));
            }
            least += fewest;
            requests.push(ways);
        }
        let constraints = devices.into_iter().flat_map(|devices| devices.constraints.iter().flatten());
        let constraints = constraints.map(Constraint::new).collect::<Option<Vec<_>>>();
        self.constraints
            .push(constraints.ok_or_else(|| format!("claim {}: a constraint of an unknown type", claim.key()))?);
        self.chosen.push(vec![0; requests.len()]);
        self.prepared.push(requests);
        Ok(())
    }

    fn read_wish(&self, wish: Wish<'a>) -> Result<PreparedRequest<'a>, String> {
        let class = self.inventory.classes.get(wish.class);
        let class = class.ok_or_else(|| format!("device class {} does not exist", wish.class))?.clone();
        let suits = vec![None; self.candidates.len()];
        let mut prepared = PreparedRequest { wish, class, count: 0, all: None, suits };
        match wish.mode {
            "ExactCount" => prepared.count = usize::try_from(wish.count).unwrap_or(0),
            "All" => {
                if let Some(pool) = self.pools.iter().find(|pool| pool.state != State::Usable) {
                    let state = if pool.state == State::Invalid { "invalid" } else { "being updated" };
                    let name = format!("{}/{}", pool.driver, pool.name);
                    return Err(format!("asks for all devices, but resource pool {name} is currently {state}"));
                }
                let mut all = Vec::new();
                for candidate in 0..self.candidates.len() {
                    if self.suits(&prepared, candidate)?
                        && amounts::fits(self.candidates[candidate].device, wish.capacity, &[])?
                    {
                        all.push(candidate);
                    }
                }
                prepared.count = all.len();
                prepared.all = Some(all);
            }
            mode => return Err(format!("unsupported count mode {mode}")),
        }
        Ok(prepared)
    }

    /// The device is what the class and the request select.
    fn suits(&self, prepared: &PreparedRequest<'a>, candidate: usize) -> Result<bool, String> {
        let Candidate { slice, device, id, .. } = &self.candidates[candidate];
        let of_class = prepared.class.spec.iter().flat_map(|spec| spec.selectors.iter().flatten());
        for selector in of_class.chain(prepared.wish.selectors) {
            let Some(cel) = &selector.cel else { return Err("a selector of an unknown type".to_owned()) };
            let compiled = self.inventory.selectors.get(&cel.expression);
            let compiled = compiled.as_ref().as_ref().map_err(|error| format!("CEL compile error: {error}"))?;
            let matches = seen(&slice.spec.driver, device).and_then(|device| compiled.matches(&device));
            if !matches.map_err(|error| format!("device {id}: {SELECTOR_FAILED}: {error}"))? {
                return Ok(false);
            }
        }
        Ok(slice.spec.per_device_node_selection != Some(true) || is_device_at(device, self.node))
    }

    /// # Errors
    /// As [`Inventory::allocate`].
    pub fn run(mut self) -> Result<Option<Vec<AllocationResult>>, String> {
        match self.claim(0) {
            Err(Stop::Fault(error)) => Err(error),
            Ok(true) => Ok(Some(self.results())),
            Ok(false) if self.pools.iter().any(|pool| pool.state == State::Invalid) => {
                Err("invalid resource pools were encountered".into())
            }
            Ok(false) | Err(Stop::TooMany) => Ok(None),
        }
    }

    fn results(&self) -> Vec<AllocationResult> {
        let result = |(index, claim): (usize, &Arc<ResourceClaim>)| {
            let requests = self.prepared[index].iter().zip(&self.chosen[index]);
            let chosen: Vec<_> = requests.map(|(ways, way)| (ways[*way].wish, &*ways[*way].class)).collect();
            grant(claim, &chosen, &self.given[index], &self.node.name)
        };
        self.claims.iter().enumerate().map(result).collect()
    }

    fn claim(&mut self, claim: usize) -> Step {
        if claim == self.claims.len() {
            return Ok(true);
        }
        self.request(claim, 0)
    }

    fn request(&mut self, claim: usize, request: usize) -> Step {
        if request == self.prepared[claim].len() {
            return match self.claim(claim + 1) {
                // With other devices for the claims before, the next one may need fewer.
                Err(Stop::TooMany) => Ok(false),
                step => step,
            };
        }
        let mut is_too_much = true;
        for alternative in 0..self.prepared[claim][request].len() {
            match self.devices(At { claim, request, alternative }, 0, 0) {
                Err(Stop::TooMany) => continue,
                Ok(false) => is_too_much = false,
                Ok(true) => {
                    self.chosen[claim][request] = alternative;
                    return Ok(true);
                }
                fault => return fault,
            }
        }
        if is_too_much { Err(Stop::TooMany) } else { Ok(false) }
    }

    /// Chooses the device number `nth` of a request, beginning with the candidate `from`, and all that follow.
    fn devices(&mut self, at: At, nth: usize, from: usize) -> Step {
        self.steps += 1;
        if self.steps > SEARCH_STEPS_MAX {
            return Err(Stop::Fault("there are too many ways to choose devices".into()));
        }
        let prepared = &self.prepared[at.claim][at.request][at.alternative];
        let (wish, count) = (prepared.wish, prepared.count);
        if prepared.all.as_ref().is_some_and(Vec::is_empty) {
            return Ok(false);
        }
        if nth >= count {
            return self.request(at.claim, at.request + 1);
        }
        if count - nth > CLAIM_DEVICES_MAX - self.given[at.claim].len() {
            return Err(Stop::TooMany);
        }
        if let Some(candidate) = prepared.all.as_ref().map(|all| all[nth]) {
            let Some(undo) = self.take(at, candidate, true)? else { return Ok(false) };
            let step = self.devices(at, nth + 1, 0);
            if !matches!(step, Ok(true)) {
                self.give_back(at, undo);
            }
            return step;
        }
        for candidate in from..self.candidates.len() {
            self.steps += 1;
            if !self.is_free(at, wish, candidate)
                || !self.suits_cached(at, candidate)?
                || !self.has_room(wish, candidate)?
            {
                continue;
            }
            let Some(undo) = self.take(at, candidate, false)? else { continue };
            let step = self.devices(at, nth + 1, candidate + 1);
            if let Ok(true) = step {
                return step;
            }
            self.give_back(at, undo);
            step?;
        }
        Ok(false)
    }

    fn is_free(&self, at: At, wish: Wish, candidate: usize) -> bool {
        let Candidate { claims, id, .. } = &self.candidates[candidate];
        match wish.is_admin {
            true => !claims.contains(&at.claim),
            false => claims.is_empty() && !self.inventory.taken.is_whole(id),
        }
    }

    fn suits_cached(&mut self, at: At, candidate: usize) -> Result<bool, Stop> {
        let prepared = &self.prepared[at.claim][at.request][at.alternative];
        if let Some(known) = prepared.suits[candidate] {
            return Ok(known);
        }
        let suits = self.suits(prepared, candidate).map_err(|error| {
            format!("claim {}, request {}: {error}", self.claims[at.claim].key(), prepared.wish.name())
        })?;
        self.prepared[at.claim][at.request][at.alternative].suits[candidate] = Some(suits);
        Ok(suits)
    }

    fn has_room(&self, wish: Wish, candidate: usize) -> Result<bool, String> {
        let Candidate { device, id, used, .. } = &self.candidates[candidate];
        let used: Vec<&Amounts> = self.inventory.taken.share(id).into_iter().chain(used).collect();
        amounts::fits(device, wish.capacity, &used)
    }

    fn has_counters(&self, pool: usize, device: &Device) -> bool {
        let (left, counted) = (&self.pools[pool].counters, &self.counted[pool]);
        let zero = Quantity::from_units(0);
        let mut sums = counted.clone();
        for (name, counter) in consumed(device) {
            let sum = sums.entry(name).or_insert(zero);
            *sum = sum.add(quantity(&counter.value));
        }
        left.iter().all(|(name, left)| sums.get(name).unwrap_or(&zero) <= left)
    }

    /// Gives a device to a request, if nothing is against it. `must`: the request is for this very device.
    fn take(&mut self, at: At, candidate: usize, must: bool) -> Result<Option<Undo>, Stop> {
        let wish = self.prepared[at.claim][at.request][at.alternative].wish;
        let Candidate { pool, slice, device, .. } = self.candidates[candidate];
        let (driver, is_shared) = (&*slice.spec.driver, device.allow_multiple_allocations == Some(true));
        if !self.is_free(at, wish, candidate) {
            return Ok(None);
        }
        let id = &self.candidates[candidate].id;
        // The first share of a device has already counted the device's counters.
        let has_share =
            is_shared && (self.inventory.taken.share(id).is_some() || self.candidates[candidate].used.is_some());
        let counted = !has_share && consumed(device).next().is_some();
        if counted && !self.has_counters(pool, device) || !wish.tolerates(device.taints.as_ref()) {
            return Ok(None);
        }
        if !self.constraints[at.claim].iter().all(|constraint| constraint.accepts(&wish, driver, device)) {
            let claim = self.claims[at.claim].key();
            let text = format!(
                "claim {claim}, request {}: cannot add device {id} because a claim constraint would not be satisfied",
                wish.name()
            );
            return if must { Err(Stop::Fault(text)) } else { Ok(None) };
        }
        if !self.has_room(wish, candidate)? {
            return Ok(None);
        }
        let amounts = if is_shared { Some(amounts::taken(device, wish.capacity)?) } else { None };
        self.constraints[at.claim].iter_mut().for_each(|constraint| constraint.add(&wish, driver, device));
        if counted {
            for (name, counter) in consumed(device) {
                let sum = self.counted[pool].entry(name).or_insert(Quantity::from_units(0));
                *sum = sum.add(quantity(&counter.value));
            }
        }
        let used_before = self.candidates[candidate].used.clone();
        match &amounts {
            Some(more) => amounts::add(self.candidates[candidate].used.get_or_insert_default(), more),
            None => self.candidates[candidate].claims.push(at.claim),
        }
        self.given[at.claim].push(Given { wish, slice, device, amounts });
        Ok(Some(Undo { candidate, counted, used_before }))
    }

    /// Takes back what [`Search::take`] gave last.
    fn give_back(&mut self, at: At, Undo { candidate, counted, used_before }: Undo) {
        let Some(given) = self.given[at.claim].pop() else { return };
        let Candidate { pool, device, claims, used, .. } = &mut self.candidates[candidate];
        debug_assert!(std::ptr::eq(given.device, *device), "devices are taken back in reverse order");
        if given.amounts.is_none() {
            claims.pop();
        }
        *used = used_before;
        if counted {
            for (name, counter) in consumed(device) {
                if let Some(sum) = self.counted[*pool].get_mut(&name) {
                    *sum = sum.sub(quantity(&counter.value));
                }
            }
        }
        self.constraints[at.claim].iter_mut().for_each(|constraint| constraint.remove(&given.wish));
    }
}
