use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
};

use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_resources::{gets_node_ports, has_health_port, keep_node_ports, settle_families};
use keelstone_storage::{Freshness, Storage};
use serde_json::{Value, json};

use super::{
    Owner, Pools,
    pool::{Claim, Pool},
};

const HEADLESS: &str = "None";
const HEALTH_PORT: &str = "healthCheckNodePort";
const PORT_TAKEN: &str = "provided port is already allocated";

/// The addresses and ports that one write of a Service has taken, so that they can be given back if the write fails.
pub struct ServiceAllocation {
    pools: Pools,
    /// Where the Services themselves are stored.
    services: Arc<dyn Storage>,
    dry_run: bool,
    now_unix_s: i64,
    taken: Mutex<Vec<Taken>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Taken {
    port: bool,
    item: String,
    namespace: String,
    name: String,
}

impl ServiceAllocation {
    pub fn new(pools: Pools, services: Arc<dyn Storage>, dry_run: bool, now_unix_s: i64) -> Self {
        Self { pools, services, dry_run, now_unix_s, taken: Mutex::default() }
    }

    /// Gives a new or changed Service its address and node ports.
    ///
    /// # Errors
    /// 422 for an address or port that is taken or out of range; 500 if none is left.
    pub async fn allocate(&self, service: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        if !service["spec"].is_object() {
            return Ok(());
        }
        if let Some(old) = old {
            keep_allocated(service, old);
        }
        let kind = service["spec"]["type"].as_str().unwrap_or("ClusterIP").to_owned();
        if kind == "ExternalName" {
            return Ok(());
        }
        self.allocate_addresses(service, old).await?;
        if kind == "NodePort" || kind == "LoadBalancer" {
            self.allocate_ports(service, old).await?;
        }
        self.allocate_health_port(service, old).await
    }

    async fn allocate_health_port(&self, service: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        if !has_health_port(&service["spec"]) {
            return Ok(());
        }
        let Some(wanted) = health_port(service) else {
            let given: i64 = self.take_any(&self.pools.ports, true, service).await?.parse().unwrap_or(0);
            service["spec"][HEALTH_PORT] = json!(given);
            return Ok(());
        };
        // Validation refuses a change of the port.
        if old.is_some_and(|old| has_health_port(&old["spec"]) && health_port(old).is_some()) {
            return Ok(());
        }
        let is_used = old.into_iter().chain([&*service]).flat_map(traffic_ports).any(|port| port == wanted);
        self.take_port(wanted, is_used, service, &Path::new("spec").child(HEALTH_PORT)).await
    }

    /// Gives the Service an address of each of its families.
    async fn allocate_addresses(&self, service: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        let all = &self.pools.addresses;
        let old_spec = old.map(|old| &old["spec"]).filter(|spec| spec["type"] != "ExternalName");
        let causes = settle_families(&mut service["spec"], old_spec, all.of_family(true).is_some());
        if !causes.is_empty() {
            return Err(invalid(service, causes));
        }
        let spec = &service["spec"];
        if spec["clusterIP"] == HEADLESS {
            return Ok(());
        }
        let path = Path::new("spec").child("clusterIPs");
        // Validation comes later, and refuses a changed address and a third one.
        let kept = old_spec.and_then(|spec| spec["clusterIPs"].as_array()).map_or(0, Vec::len);
        for wanted in held(service, false).into_iter().take(2).skip(kept) {
            self.take(all, false, &wanted, service, &path, spec["clusterIPs"].clone()).await?;
        }
        let mut addresses = spec["clusterIPs"].as_array().cloned().unwrap_or_default();
        // Validation comes later, and refuses more than two families.
        for family in spec["ipFamilies"].as_array().into_iter().flatten().take(2).skip(addresses.len()) {
            let Some(pool) = all.of_family(family == "IPv6") else { break };
            addresses.push(self.take_any(&pool, false, service).await?.into());
        }
        if spec["clusterIP"].as_str().is_none_or(str::is_empty) {
            service["spec"]["clusterIP"] = json!(addresses.first());
        }
        service["spec"]["clusterIPs"] = addresses.into();
        Ok(())
    }

    async fn allocate_ports(&self, service: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        let mut has: BTreeSet<i64> = old.into_iter().flat_map(traffic_ports).collect();
        let count = service["spec"]["ports"].as_array().map_or(0, Vec::len);
        let on_demand = !gets_node_ports(&service["spec"]);
        // In a new Service, TCP and UDP on the same service port share the first node port that one of them asks for or gets.
        // An update gives each its own, but lets any ports share one.
        let ports = service["spec"]["ports"].as_array().into_iter().flatten().rev();
        let asked = ports.filter_map(|port| Some((port["port"].as_i64()?, port["nodePort"].as_i64()?)));
        let asked: BTreeMap<i64, i64> = asked.filter(|(_, node_port)| *node_port != 0).collect();
        let mut shared = BTreeMap::new();
        // Found once for all ports of a dry run.
        let mut free = match self.dry_run {
            true => Some(free_items(&self.pools.ports, true, service, count).await?.into_iter()),
            false => None,
        };
        for i in 0..count {
            let port = service["spec"]["ports"][i]["port"].as_i64().unwrap_or(0);
            let wanted = match service["spec"]["ports"][i]["nodePort"].as_i64().filter(|wanted| *wanted != 0) {
                None if on_demand => continue,
                None if old.is_none() => shared.get(&port).or(asked.get(&port)).copied(),
                wanted => wanted,
            };
            let given = if let Some(wanted) = wanted {
                let is_shared = if old.is_none() { shared.get(&port) == Some(&wanted) } else { has.contains(&wanted) };
                if !is_shared {
                    let is_used = has.contains(&wanted) || old.and_then(health_port) == Some(wanted);
                    let path = Path::new("spec").child("ports").index(i).child("nodePort");
                    self.take_port(wanted, is_used, service, &path).await?;
                }
                wanted
            } else if let Some(free) = &mut free {
                free.next().ok_or_else(|| self.pools.ports.full())?.parse().unwrap_or(0)
            } else {
                self.take_any(&self.pools.ports, true, service).await?.parse().unwrap_or(0)
            };
            service["spec"]["ports"][i]["nodePort"] = json!(given);
            shared.entry(port).or_insert(given);
            has.insert(given);
        }
        Ok(())
    }

    /// The pool gives a Service its own port again, so the caller says whether that port `is_used` for something else.
    async fn take_port(&self, port: i64, is_used: bool, service: &Value, path: &Path) -> ApiResult<()> {
        if is_used {
            return Err(refusal(service, path, json!(port), PORT_TAKEN));
        }
        self.take(&self.pools.ports, true, &port.to_string(), service, path, json!(port)).await
    }

    async fn take_any(&self, pool: &Pool, port: bool, service: &Value) -> ApiResult<String> {
        if self.dry_run {
            return free_items(pool, port, service, 1).await?.pop().ok_or_else(|| pool.full());
        }
        let item = pool.take_any(&Owner::of(service, self.now_unix_s)).await?;
        self.remember(port, &item, service);
        Ok(item)
    }

    async fn take(
        &self,
        pool: &Pool,
        port: bool,
        item: &str,
        service: &Value,
        path: &Path,
        shown: Value,
    ) -> ApiResult<()> {
        let refuse = |why: String| Err(refusal(service, path, shown, &why));
        if !pool.contains(item) {
            let range = pool.range();
            return refuse(if port {
                format!("provided port is not in the valid range. The range of valid ports is {range}")
            } else {
                format!("failed to allocate IP {item}: the provided network does not match the current range")
            });
        }
        let owner = Owner::of(service, self.now_unix_s);
        let claim = if self.dry_run {
            let taken = pool.taken().await?;
            let free = taken.get(item).is_none_or(|held| held.as_ref().is_some_and(|h| h.is(service)));
            if free { Claim::Taken } else { Claim::HeldByOther }
        } else {
            pool.take(item, &owner).await?
        };
        if claim == Claim::HeldByOther {
            return refuse(if port {
                PORT_TAKEN.into()
            } else {
                format!("failed to allocate IP {item}: provided IP is already allocated")
            });
        }
        if !self.dry_run {
            self.remember(port, item, service);
        }
        Ok(())
    }

    fn remember(&self, port: bool, item: &str, service: &Value) {
        let taken = Taken {
            port,
            item: item.to_owned(),
            namespace: meta::namespace(service).to_owned(),
            name: meta::name(service).to_owned(),
        };
        self.taken.lock().unwrap_or_else(PoisonError::into_inner).push(taken);
    }

    /// After the write: gives back what was taken and is not part of the outcome. `outcome` is `None` if the
    /// write failed for certain.
    pub async fn settle(&self, outcome: Option<&Value>) {
        let taken = std::mem::take(&mut *self.taken.lock().unwrap_or_else(PoisonError::into_inner));
        let holdings = holdings(outcome);
        for one in taken {
            let kept = outcome.is_some_and(|service| meta::name(service) == one.name)
                && holdings.contains(&(one.port, one.item.clone()));
            if !kept {
                self.give_back(&one).await;
            }
        }
    }

    /// After a change or deletion: gives back what `old` held and `new` does not.
    pub async fn release(&self, new: Option<&Value>, old: &Value) {
        let entry = |port: bool, item: String| Taken {
            port,
            item,
            namespace: meta::namespace(old).to_owned(),
            name: meta::name(old).to_owned(),
        };
        for (port, item) in &holdings(Some(old)) - &holdings(new) {
            self.give_back(&entry(port, item)).await;
        }
    }

    async fn give_back(&self, one: &Taken) {
        // A Service of the same name may have been written meanwhile, perhaps by another master, and use it.
        match self.services.get(&format!("{}/{}", one.namespace, one.name), Freshness::Latest).await {
            Ok(service) if holds(service.value(), one.port, &one.item) => return,
            Ok(_) => {}
            Err(error) if error.is_not_found() => {}
            // The repair loop finds it.
            Err(_) => return,
        }
        let pool = if one.port { &self.pools.ports } else { &self.pools.addresses };
        if let Err(error) = pool
            .give_back(&one.item, &|owner| owner.is_some_and(|o| o.namespace == one.namespace && o.name == one.name))
            .await
        {
            // The repair loop finds it.
            tracing::info!(item = %one.item, %error, "failed to release an allocation; will retry");
        }
    }
}

/// Up to `count` items for a dry run. They are shown and not kept, so the pool does not know those that the Service has already.
async fn free_items(pool: &Pool, port: bool, service: &Value, count: usize) -> ApiResult<Vec<String>> {
    let mut taken = pool.taken().await?;
    taken.extend(held(service, port).into_iter().map(|item| (item, None)));
    Ok(pool.free(&taken, count))
}

fn invalid(service: &Value, causes: Causes) -> ApiStatus {
    ApiStatus::invalid(&GroupKind { group: String::new(), kind: "Service".into() }, meta::name(service), causes)
}

fn refusal(service: &Value, path: &Path, shown: Value, why: &str) -> ApiStatus {
    let mut causes = Causes::new();
    causes.invalid(path, shown, why);
    invalid(service, causes)
}

/// An update that omits the node ports keeps them. The Service's strategy does this too, but only after allocation.
fn keep_allocated(service: &mut Value, old: &Value) {
    keep_node_ports(&mut service["spec"], &old["spec"]);
    if has_health_port(&service["spec"]) && has_health_port(&old["spec"]) && health_port(service).is_none() {
        service["spec"][HEALTH_PORT] = old["spec"][HEALTH_PORT].clone();
    }
}

fn health_port(service: &Value) -> Option<i64> {
    service["spec"][HEALTH_PORT].as_i64().filter(|port| *port != 0)
}

/// A Service's node ports without that of its health check.
fn traffic_ports(service: &Value) -> impl Iterator<Item = i64> + '_ {
    let ports = service.pointer("/spec/ports").and_then(Value::as_array).into_iter().flatten();
    ports.filter_map(|p| p["nodePort"].as_i64()).filter(|p| *p != 0)
}

/// A Service's node ports or its addresses, as the pools write them: an IPv6 address has many spellings.
pub(super) fn held(service: &Value, port: bool) -> Vec<String> {
    if port {
        return traffic_ports(service).chain(health_port(service)).map(|port| port.to_string()).collect();
    }
    let addresses = service["spec"]["clusterIPs"].as_array().into_iter().flatten();
    addresses.filter_map(|address| Some(address.as_str()?.parse::<IpAddr>().ok()?.to_string())).collect()
}

/// The addresses (false) and node ports (true) of a Service.
fn holdings(service: Option<&Value>) -> BTreeSet<(bool, String)> {
    let of_pool = |port| service.into_iter().flat_map(move |service| held(service, port)).map(move |item| (port, item));
    of_pool(false).chain(of_pool(true)).collect()
}

fn holds(service: &Value, port: bool, item: &str) -> bool {
    held(service, port).iter().any(|own| own == item)
}
