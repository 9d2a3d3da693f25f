use std::collections::BTreeMap;

use keelstone_machinery::{meta, status::ApiResult};
use keelstone_storage::Unreadable;
use serde_json::Value;

use super::{Owner, Pools, pool::Pool, service::held};
use crate::constants::ALLOCATION_GRACE_S;

/// Makes allocations and Services agree again: takes the addresses and ports that a Service shows and that are free,
/// and gives back those that are held for a Service that does not show them. `services` must be a consistent list
/// that was read after `now`. The Services that are `unreadable` keep what they hold.
///
/// # Errors
/// The store's.
pub async fn repair(pools: &Pools, services: &[&Value], unreadable: &[Unreadable], now_unix_s: i64) -> ApiResult<()> {
    repair_pool(&pools.addresses, false, services, unreadable, now_unix_s).await?;
    repair_pool(&pools.ports, true, services, unreadable, now_unix_s).await
}

async fn repair_pool(
    pool: &Pool,
    port: bool,
    services: &[&Value],
    unreadable: &[Unreadable],
    now_unix_s: i64,
) -> ApiResult<()> {
    let taken = pool.taken().await?;
    let mut holders: BTreeMap<String, Vec<Owner>> = BTreeMap::new();
    for service in services {
        for item in held(service, port) {
            let owner = Owner::of(service, now_unix_s);
            if !taken.contains_key(&item) && pool.contains(&item) {
                tracing::info!(
                    %item,
                    service = meta::name(service),
                    "repaired a missing allocation of a Service's address or port"
                );
                pool.take(&item, &owner).await?;
            }
            holders.entry(item).or_default().push(owner);
        }
    }
    for (item, owner) in taken.iter().filter_map(|(item, owner)| Some((item, owner.as_ref()?))) {
        if unreadable
            .iter()
            .any(|service| service.key.split_once('/') == Some((owner.namespace.as_str(), owner.name.as_str())))
        {
            holders.entry(item.clone()).or_default().push(owner.clone());
        }
    }
    for item in taken.keys() {
        // A young allocation may belong to a Service that is being written just now.
        let orphan = |owner: Option<&Owner>| {
            let used = holders.get(item).into_iter().flatten().any(|holder| owner.is_none_or(|o| o.is_same(holder)));
            let young = owner.is_some_and(|o| now_unix_s - o.since_unix_s < ALLOCATION_GRACE_S);
            !used && !young
        };
        if orphan(taken[item].as_ref()) {
            tracing::info!(%item, "released an allocation that no Service uses");
            pool.give_back(item, &orphan).await?;
        }
    }
    let Some(records) = pool.records() else { return Ok(()) };
    holders.retain(|item, _| pool.contains(item));
    records.repair(&holders, now_unix_s).await
}
