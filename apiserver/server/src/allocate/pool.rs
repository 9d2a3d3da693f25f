use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use ipnet::IpNet;
use keelstone_access::{Listed, Lister};
use keelstone_env::Env;
use keelstone_machinery::{
    gvk::GroupResource,
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::Registry;
use keelstone_storage::{Freshness, ListOptions, Preconditions, Storage, StorageConfig, StoredObject, Update, Verdict};

use super::{Owner, items::Items, records::Records};
use crate::constants::ALLOCATION_TRIES_MAX;

/// The group of allocations in the store; it is not served.
pub const GROUP: &str = "allocations.keelstone";

/// Where the items of a pool come from.
#[derive(Clone)]
enum Source {
    /// The cluster's own range of each family, and the ranges of these families in its ServiceCIDRs.
    Addresses {
        own: Vec<IpNet>,
        lister: Arc<dyn Lister>,
        records: Records,
    },
    Ports {
        first: u16,
        last: u16,
    },
}

/// Service addresses or node ports.
#[derive(Clone)]
pub struct Pool {
    env: Env,
    storage: Arc<dyn Storage>,
    source: Source,
}

/// Both pools.
#[derive(Clone)]
pub struct Pools {
    pub addresses: Pool,
    pub ports: Pool,
}

/// Taken items with their owner; `None` if it cannot be read.
pub type Taken = BTreeMap<String, Option<Owner>>;

/// Whether an item was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    Taken,
    HeldByOther,
}

impl Pools {
    pub fn new(
        env: &Env,
        registry: &Arc<Registry>,
        lister: &Arc<dyn Lister>,
        own: Vec<IpNet>,
        (first, last): (u16, u16),
    ) -> Self {
        let pool = |resource: &str, source| {
            let resource = GroupResource { group: GROUP.into(), resource: resource.into() };
            let storage = registry.cacher().direct(StorageConfig::new(resource));
            Pool { env: env.clone(), storage: Arc::new(storage), source }
        };
        let records = Records::new(registry.clone());
        Self {
            addresses: pool("serviceips", Source::Addresses { own, lister: lister.clone(), records }),
            ports: pool("nodeports", Source::Ports { first, last }),
        }
    }
}

/// The ranges of ServiceCIDRs from which addresses can be given.
fn ranges(lister: &Arc<dyn Lister>) -> Vec<IpNet> {
    let is_ready = |range: &Listed| {
        let mut conditions = range["status"]["conditions"].as_array().into_iter().flatten();
        let is_ready = conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
        is_ready && meta::deletion_timestamp(range).is_none()
    };
    let all = lister.list("networking.k8s.io", "servicecidrs", None);
    let texts = all.iter().filter(|range| is_ready(range)).flat_map(|range| {
        let texts = range["spec"]["cidrs"].as_array().into_iter().flatten();
        texts.filter_map(|text| text.as_str().map(str::to_owned)).collect::<Vec<_>>()
    });
    texts.filter_map(|text| text.parse().ok()).collect()
}

/// Removes an allocation that is still its owner's.
struct Release<'a> {
    held: &'a (dyn Fn(Option<&Owner>) -> bool + Sync),
    released: Option<Owner>,
}

#[async_trait]
impl Update for Release<'_> {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        let Some(current) = current else {
            return Ok(Verdict::Keep);
        };
        self.released = Owner::decode(current.value());
        if (self.held)(self.released.as_ref()) {
            return Ok(Verdict::Delete);
        }
        self.released = None;
        Ok(Verdict::Keep)
    }
}

impl Pool {
    fn items(&self) -> Items {
        match &self.source {
            Source::Addresses { own, lister, .. } => {
                let is_served = |range: &IpNet| own.iter().any(|own| own.addr().is_ipv6() == range.addr().is_ipv6());
                let others = ranges(lister).into_iter().filter(|range| is_served(range) && !own.contains(range));
                Items::Addresses(own.iter().copied().chain(others).collect())
            }
            Source::Ports { first, last } => Items::Ports { first: *first, last: *last },
        }
    }

    /// The addresses of one family; `None` if the cluster has none.
    pub fn of_family(&self, is_ipv6: bool) -> Option<Self> {
        let mut pool = self.clone();
        let Source::Addresses { own, .. } = &mut pool.source else { return None };
        own.retain(|range| range.addr().is_ipv6() == is_ipv6);
        (!own.is_empty()).then_some(pool)
    }

    /// The ranges, as messages name them.
    pub fn range(&self) -> String {
        match self.items() {
            Items::Addresses(ranges) => ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            Items::Ports { first, last } => format!("{first}-{last}"),
        }
    }

    pub fn contains(&self, item: &str) -> bool {
        self.items().contains(item)
    }

    /// The objects of the API that tell of these items, if there are any.
    pub fn records(&self) -> Option<&Records> {
        match &self.source {
            Source::Addresses { records, .. } => Some(records),
            Source::Ports { .. } => None,
        }
    }

    /// Takes any free item.
    ///
    /// # Errors
    /// 500 if the range is used up; the store's.
    pub async fn take_any(&self, owner: &Owner) -> ApiResult<String> {
        let (random, items) = (self.env.random(), self.items());
        for _ in 0..ALLOCATION_TRIES_MAX {
            let index = u32::try_from(random.below(u64::from(items.size()))).unwrap_or(0);
            let item = items.item(index);
            if !items.is_reserved(index) && self.take_free(&item, owner).await? == Claim::Taken {
                return Ok(item);
            }
        }
        let taken = self.taken().await?;
        for index in 0..items.size() {
            let item = items.item(index);
            if items.is_reserved(index) || taken.contains_key(&item) {
                continue;
            }
            if self.take_free(&item, owner).await? == Claim::Taken {
                return Ok(item);
            }
        }
        Err(self.full())
    }

    /// The error when no item is left.
    pub fn full(&self) -> ApiStatus {
        ApiStatus::internal(format!("failed to allocate from {}: range is full", self.range()))
    }

    /// Takes one item, which must lie in the range. An item that the same owner holds is taken already.
    ///
    /// # Errors
    /// The store's.
    pub async fn take(&self, item: &str, owner: &Owner) -> ApiResult<Claim> {
        let is_taken = self.take_free(item, owner).await? == Claim::Taken
            || self.owner(item).await?.is_some_and(|held| held.is_same(owner));
        Ok(if is_taken { Claim::Taken } else { Claim::HeldByOther })
    }

    /// Takes an item that has no owner yet. One that `owner` holds may be in use for another of its ports.
    async fn take_free(&self, item: &str, owner: &Owner) -> ApiResult<Claim> {
        match self.storage.create(item, owner.encode(), None, false).await {
            Ok(_) => {}
            Err(error) if error.is_already_exists() => return Ok(Claim::HeldByOther),
            Err(error) => return Err(error),
        }
        let Some(records) = self.records() else { return Ok(Claim::Taken) };
        let recorded = records.add(item, owner).await;
        if !matches!(recorded, Ok(Claim::Taken)) {
            self.give_back(item, &|held| held.is_some_and(|held| held.is_same(owner))).await?;
        }
        recorded
    }

    async fn owner(&self, item: &str) -> ApiResult<Option<Owner>> {
        match self.storage.get(item, Freshness::Latest).await {
            Ok(found) => Ok(Owner::decode(found.value())),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Gives an item back if `held` says so of its present owner.
    ///
    /// # Errors
    /// The store's.
    pub async fn give_back(&self, item: &str, held: &(dyn Fn(Option<&Owner>) -> bool + Sync)) -> ApiResult<()> {
        let mut release = Release { held, released: None };
        self.storage.update(item, &Preconditions::default(), &mut release, false).await?;
        match (self.records(), release.released) {
            (Some(records), Some(owner)) => records.remove(item, &owner).await,
            _ => Ok(()),
        }
    }

    /// Everything that is taken.
    ///
    /// # Errors
    /// The store's.
    pub async fn taken(&self) -> ApiResult<Taken> {
        let page = self.storage.list("", ListOptions::default()).await?;
        Ok(page.objects.iter().map(|o| (o.key().to_owned(), Owner::decode(o.value()))).collect())
    }

    /// The first `count` items that are not in `taken`, or as many as there are.
    pub fn free(&self, taken: &Taken, count: usize) -> Vec<String> {
        let items = self.items();
        let free = (0..items.size()).filter(|index| !items.is_reserved(*index)).map(|index| items.item(index));
        free.filter(|item| !taken.contains_key(item)).take(count).collect()
    }
}
