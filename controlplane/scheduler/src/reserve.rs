use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        core::v1::ContainerExtendedResourceRequest,
        resource::v1::{AllocationResult, DeviceRequestAllocationResult, ResourceClaim},
    },
    apimachinery::pkg::apis::meta::v1::Condition,
};
use keelstone_client::{Client, ClientError, ClientResult, Object, Store, parse_version};
use keelstone_runtime::devices::{IN_USE, allocation, is_reserved_for, user, users};

use crate::{
    bind::wait_until_decided,
    constants::{BINDING_CHECK_MS, DEVICE_READY_S_MAX, VOLUMES_CHECK_MS, VOLUMES_MS_MAX},
    evict::now,
    extended,
    pod_info::PodInfo,
};

/// A claim that a pod uses, and the devices that it gets for that if it has none.
#[derive(Clone, Debug)]
pub struct Share {
    pub claim: Arc<ResourceClaim>,
    pub allocation: Option<Arc<AllocationResult>>,
    /// Of the claim for the pod's extended resources: which container gets the devices of which request.
    pub mappings: Vec<ContainerExtendedResourceRequest>,
}

impl Share {
    pub fn of(claim: Arc<ResourceClaim>) -> Self {
        Self { claim, allocation: None, mappings: Vec::new() }
    }

    fn is_extended(&self) -> bool {
        !self.mappings.is_empty()
    }
}

/// Why a pod cannot be assigned.
pub enum Refused {
    /// The pod's devices are being made ready. They stay reserved for the pod.
    NotYet,
    Failed(String),
}

/// Reserve and Unreserve for devices: writes a pod's allocations into its claims before it is bound, and
/// undoes that if it is not.
pub struct Reservation {
    client: Client,
    claims: Store<ResourceClaim>,
    pod: Arc<PodInfo>,
    shares: Vec<Share>,
    /// The claims that are to get devices: their keys, and the uids that they had in the decision.
    open: Vec<(String, String)>,
    /// By key, the version that each claim was last seen with.
    versions: BTreeMap<String, u64>,
}

impl Reservation {
    pub fn new(client: Client, claims: Store<ResourceClaim>, pod: Arc<PodInfo>, shares: Vec<Share>) -> Self {
        let open = shares.iter().filter(|share| share.allocation.is_some());
        let open = open.map(|share| (share.claim.key(), share.claim.uid().to_owned())).collect();
        Self { client, claims, pod, shares, open, versions: BTreeMap::new() }
    }

    /// The claims that were to get devices, by uid, with the version from which on the cache shows what became of that.
    pub fn decided(&self) -> Vec<(String, u64)> {
        self.open.iter().map(|(key, uid)| (uid.clone(), self.versions.get(key).copied().unwrap_or(0))).collect()
    }

    /// # Errors
    /// Why the pod cannot have one of its claims now.
    pub async fn carry_out(&mut self) -> Result<(), Refused> {
        if let Some(share) = self.shares.iter_mut().find(|share| share.is_extended()) {
            let made = extended::write::make(&self.client, &self.pod.pod, share).await;
            share.claim = Arc::new(made.map_err(Refused::Failed)?);
        }
        for share in self.shares.clone() {
            if !is_reserved_for(&share.claim, &self.pod.pod) {
                self.write(&share).await.map_err(Refused::Failed)?;
            }
        }
        let mut waited_ms = 0;
        while !self.is_ready().map_err(Refused::Failed)? {
            if waited_ms >= VOLUMES_MS_MAX {
                return Err(Refused::NotYet);
            }
            tokio::time::sleep(Duration::from_millis(VOLUMES_CHECK_MS)).await;
            waited_ms += VOLUMES_CHECK_MS;
        }
        // This comes last, as it cannot be taken back.
        if let Some(share) = self.shares.iter().find(|share| share.is_extended()) {
            extended::write::announce(&self.client, &self.pod.pod, share).await.map_err(Refused::Failed)?;
        }
        Ok(())
    }

    /// The claim as an API server knows it; `None` if it is gone.
    async fn read(&self, claim: &ResourceClaim) -> Option<ResourceClaim> {
        let api = self.client.namespaced::<ResourceClaim>(claim.namespace());
        loop {
            match api.get_opt(claim.name()).await {
                Ok(found) => return found.filter(|found| found.uid() == claim.uid()),
                Err(error) => {
                    tracing::debug!(claim = claim.key(), %error, "the scheduler could not read a claim");
                    tokio::time::sleep(Duration::from_millis(BINDING_CHECK_MS)).await;
                }
            }
        }
    }

    /// Reads the claim after a write that failed, or whose outcome is not known.
    async fn read_after(&self, claim: &ResourceClaim, error: &ClientError) -> Option<ResourceClaim> {
        if error.is_outcome_unknown() {
            wait_until_decided(&self.client).await;
        }
        self.read(claim).await
    }

    fn note(&mut self, claim: &ResourceClaim) {
        self.versions.insert(claim.key(), parse_version(claim.resource_version()));
    }

    async fn write(&mut self, share: &Share) -> Result<(), String> {
        let mut claim = (*share.claim).clone();
        let key = claim.key();
        loop {
            let is_ours = is_reserved_for(&claim, &self.pod.pod);
            if !is_ours && claim.is_terminating() {
                return Err(format!("claim {key} got deleted in the meantime"));
            }
            if !is_ours && allocation(&claim).is_some() != share.allocation.is_none() {
                let what = if share.allocation.is_some() { "allocated" } else { "deallocated" };
                return Err(format!("claim {key} got {what} elsewhere in the meantime"));
            }
            if is_ours {
                self.note(&claim);
                return Ok(());
            }
            claim = match self.try_write(claim.clone(), share).await {
                Ok(written) => written,
                Err(error) if error.is_conflict() || error.is_not_found() || error.is_outcome_unknown() => {
                    let now = self.read_after(&claim, &error).await;
                    now.ok_or_else(|| format!("claim {key} is gone"))?
                }
                Err(error) => return Err(format!("claim {key} cannot be written: {error}")),
            };
        }
    }

    async fn try_write(&self, mut claim: ResourceClaim, share: &Share) -> ClientResult<ResourceClaim> {
        let api = self.client.resource::<ResourceClaim>();
        if let Some(found) = &share.allocation {
            let finalizers = claim.metadata.finalizers.get_or_insert_default();
            if !finalizers.iter().any(|name| name == IN_USE) {
                finalizers.push(IN_USE.to_owned());
                claim = api.update(&claim).await?;
            }
            claim.status.get_or_insert_default().allocation = Some(self.complete((**found).clone()));
        }
        claim.status.get_or_insert_default().reserved_for.get_or_insert_default().push(user(&self.pod.pod));
        api.update_status(&claim).await
    }

    /// Adds the values that no pure decision can know: the time, and new ids for shares of devices.
    fn complete(&self, mut found: AllocationResult) -> AllocationResult {
        let env = self.client.env();
        found.allocation_timestamp = Some(now(env));
        let results = found.devices.iter_mut().flat_map(|devices| devices.results.iter_mut().flatten());
        results.filter_map(|result| result.share_id.as_mut()).for_each(|id| *id = env.random().uuid());
        found
    }

    /// Whether all devices with binding conditions are ready.
    fn is_ready(&self) -> Result<bool, String> {
        for share in &self.shares {
            let claim = self.claims.get(&share.claim.key()).filter(|claim| claim.uid() == share.claim.uid());
            let claim = claim.as_deref().unwrap_or(&share.claim);
            let given = allocation(claim).or(share.allocation.as_deref());
            let results = given.iter().flat_map(|given| given.devices.iter()).flat_map(|d| d.results.iter().flatten());
            for device in results.filter(|device| device.binding_conditions.is_some()) {
                if is_device_ready(claim, device)? {
                    continue;
                }
                let since = given.and_then(|given| given.allocation_timestamp.as_ref());
                let late = since
                    .is_some_and(|since| self.client.env().unix_time_s() - since.0.as_second() > DEVICE_READY_S_MAX);
                return if late {
                    Err(format!("device {} did not become ready in time", device.device))
                } else {
                    Ok(false)
                };
            }
        }
        Ok(true)
    }

    /// The pod is not assigned: others may have what it would have used. A claim without users gives up its devices, so
    /// that it can get others elsewhere.
    pub async fn give_back(&mut self) {
        for share in self.shares.clone() {
            let Some(mut claim) = self.read(&share.claim).await else { continue };
            while is_reserved_for(&claim, &self.pod.pod) {
                let status = claim.status.get_or_insert_default();
                let mut left = status.reserved_for.take().unwrap_or_default();
                left.retain(|user| user.uid != self.pod.uid());
                if left.is_empty() {
                    (status.allocation, status.devices) = (None, None);
                } else {
                    status.reserved_for = Some(left);
                }
                let now = match self.client.resource::<ResourceClaim>().update_status(&claim).await {
                    Ok(written) => Some(written),
                    Err(error) if error.is_conflict() || error.is_not_found() || error.is_outcome_unknown() => {
                        self.read_after(&claim, &error).await
                    }
                    Err(error) => {
                        // The next decision on the pod, or its end, frees them.
                        tracing::info!(claim = claim.key(), %error, "failed to release devices");
                        None
                    }
                };
                let Some(now) = now else { break };
                claim = now;
            }
            self.note(&claim);
        }
        if let Some(share) = self.shares.iter().find(|share| share.is_extended()) {
            extended::write::discard(&self.client, &self.pod.pod, share.claim.name()).await;
        }
    }
}

fn is_device_ready(claim: &ResourceClaim, given: &DeviceRequestAllocationResult) -> Result<bool, String> {
    let told = claim.status.iter().flat_map(|status| status.devices.iter().flatten());
    let id = |driver: &str, pool: &str, device: &str| (driver.to_owned(), pool.to_owned(), device.to_owned());
    let mut told =
        told.filter(|told| id(&told.driver, &told.pool, &told.device) == id(&given.driver, &given.pool, &given.device));
    let Some(conditions) = told.next().map(|told| told.conditions.as_deref().unwrap_or_default()) else {
        return Ok(false);
    };
    let holds = |name: &String| conditions.iter().any(|c: &Condition| c.type_ == *name && c.status == "True");
    if let Some(failure) = given.binding_failure_conditions.iter().flatten().find(|name| holds(name)) {
        return Err(format!("device {} cannot be made ready: {failure}", given.device));
    }
    Ok(given.binding_conditions.iter().flatten().all(holds))
}

/// Deallocates a claim that nobody but the pod uses.
pub async fn free(client: Client, claims: Store<ResourceClaim>, pod: Arc<PodInfo>, claim: Arc<ResourceClaim>) {
    if !users(&claim).is_empty() {
        let shares = vec![Share::of(claim)];
        return Reservation::new(client, claims, pod, shares).give_back().await;
    }
    let mut freed = (*claim).clone();
    let status = freed.status.get_or_insert_default();
    (status.allocation, status.devices) = (None, None);
    if let Err(error) = client.resource::<ResourceClaim>().update_status(&freed).await {
        tracing::debug!(claim = claim.key(), %error, "failed to deallocate devices");
    }
}
