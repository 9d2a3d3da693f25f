//! Follows the API and keeps the tables.

use std::{collections::BTreeSet, io, net::IpAddr, sync::Arc};

use keelstone_client::{Client, Index, Informer, InformerOptions, Object, Store, StoreEvent};
use keelstone_env::Env;
use thiserror::Error;
use tokio::sync::watch;

use crate::{
    announce::{self, Announced},
    checks::Checks,
    config::ProxyConfig,
    conntrack,
    endpoints::ready_here,
    family::Family,
    firewall,
    flows::Flows,
    frame, host,
    nft::{Nft, PacketFilter},
    objects::{Node, Service, Slice},
    policy,
    screen::{Screened, screen},
    service,
    table::Part,
    tables::{Changed, Plan, Tables, Turn},
    vitals::Vitals,
    warnings::Warnings,
};

/// Leaves out objects that name another proxy, and headless ones, which have no address of their own.
const SELECTOR: &str = "!service.kubernetes.io/service-proxy-name,!service.kubernetes.io/headless";
const BY_SERVICE: &str = "service";
/// Services by the node that announces their addresses.
const BY_ANNOUNCER: &str = "announcer";
const BY_CLUSTER_IP: &str = "cluster-ip";
/// Services by their external addresses, also those of load balancers.
const BY_EXTERNAL_IP: &str = "external-ip";
/// Wants what does not depend on Services.
const FRAME: &str = "";

/// Why a proxy cannot run.
#[derive(Debug, Error)]
pub enum ProxyError {
    #[error("kube-proxy serves this node: {0} has its rules")]
    KubeProxy(String),
    #[error("the packet filter cannot be used: {0}")]
    Filter(io::Error),
    #[error("cannot listen on {0}: {1}")]
    Listen(String, io::Error),
}

/// Serves the cluster's Services on this node, and holds its NetworkPolicies, until it is dropped. The rules stay when it
/// ends.
///
/// # Errors
/// If it cannot begin. Once it has, it gets over whatever fails.
pub async fn run(client: Client, config: ProxyConfig) -> Result<(), ProxyError> {
    // Else the answer to what went through a Service would come from an address that the client does not know.
    if let Err(error) = Nft.filter_bridged_traffic().await {
        tracing::warn!(%error, "pods of this node may not reach each other through Services");
    }
    let (gate, node) = (config.policies.clone(), config.node_name.clone());
    let policies = client.clone();
    let hold = async {
        match gate {
            Some(gate) => policy::run(policies, node, gate).await,
            None => std::future::pending().await,
        }
    };
    let host = host::keep(config.clone());
    tokio::select! {
        ended = run_on(client, config, Arc::new(Nft)) => ended,
        () = host => Ok(()),
        () = hold => Ok(()),
    }
}

/// Takes away the tables that a proxy has left, and its chains in the machine's firewall.
///
/// # Errors
/// If `nft` cannot do it.
pub async fn clean_up() -> Result<(), ProxyError> {
    // A missing table cannot be deleted, but an existing one can be added: so each table is added first.
    let tables =
        Family::ALL.into_iter().flat_map(|family| [frame::frame(family).table, policy::frame::frame(family).table]);
    let delete: String = tables.map(|table| format!("add table {table}\ndelete table {table}\n")).collect();
    Nft.run(delete).await.map_err(ProxyError::Filter)?;
    firewall::clean_up().await.map_err(ProxyError::Filter)?;
    policy::Ports::default().keep(&Nft, &[]).await.map_err(ProxyError::Filter)
}

/// The Services' part of [`run`], with another packet filter.
///
/// # Errors
/// As [`run`].
pub async fn run_on(client: Client, config: ProxyConfig, filter: Arc<dyn PacketFilter>) -> Result<(), ProxyError> {
    if let Some(rules) = rules_of_kube_proxy(&*filter).await.map_err(ProxyError::Filter)? {
        return Err(ProxyError::KubeProxy(rules));
    }
    let env = client.env().clone();
    let vitals = Arc::new(Vitals::new(&env, client.meter().clone()));
    let _servers = vitals.clone().serve(&config).await?;

    let labels = || InformerOptions::labels(SELECTOR);
    let services = Informer::spawn(client.resource::<Service>(), labels());
    let slices = Informer::spawn(client.resource::<Slice>(), labels());
    let own = InformerOptions::fields(format!("metadata.name={}", config.node_name));
    let nodes = Informer::spawn(client.resource::<Node>(), own);
    services.store().add_index(Index::new(BY_ANNOUNCER, |service: &Service| {
        let names = (!service.balancer_ips.is_empty()).then(|| service.announcer.to_string());
        names.into_iter().collect()
    }));
    services.store().add_index(Index::new(BY_CLUSTER_IP, |service: &Service| {
        service.cluster_ips.iter().map(IpAddr::to_string).collect()
    }));
    services.store().add_index(Index::new(BY_EXTERNAL_IP, |service: &Service| {
        service.external_ips.iter().chain(&service.balancer_ips).map(IpAddr::to_string).collect()
    }));
    slices.store().add_index(Index::new(BY_SERVICE, |slice: &Slice| vec![slice.service_key()]));
    // Half a list would cut connections.
    tokio::join!(services.wait_synced(), slices.wait_synced(), nodes.wait_synced());

    let here = Node::default();
    let warnings = Warnings::new(&client, "keelstone-proxy", &config.node_name);
    let view = View { services: services.store().clone(), slices: slices.store().clone(), config, here };
    let (tables, checks) = (Tables::new(&env, &filter, frame::frame), Checks::new(&env, &vitals));
    let (announced, wanted) = watch::channel(Announced::default());
    let mut proxy = Proxy { env: env.clone(), view, tables, vitals, checks, announced, warnings };
    tokio::select! {
        () = proxy.follow(nodes.store()) => {}
        () = announce::run(env, wanted) => {}
    }
    Ok(())
}

/// Where kube-proxy has rules for services, in its mode nftables or iptables.
async fn rules_of_kube_proxy(filter: &dyn PacketFilter) -> io::Result<Option<String>> {
    for family in Family::ALL.map(Family::name) {
        for (object, mark) in [
            (format!("table {family} kube-proxy"), "service-ips"),
            (format!("chain {family} nat KUBE-SERVICES"), "KUBE-SERVICES"),
        ] {
            if filter.list(&object).await?.is_some_and(|rules| rules.contains(mark)) {
                return Ok(Some(object));
            }
        }
    }
    Ok(None)
}

/// The known state of the cluster and of this node.
struct View {
    services: Store<Service>,
    slices: Store<Slice>,
    config: ProxyConfig,
    here: Node,
}

impl View {
    fn slices(&self, service: &str) -> Vec<Arc<Slice>> {
        self.slices.by_index(BY_SERVICE, service)
    }

    /// A Service as it is served. A cluster IP belongs to its own Service, whoever else names it.
    fn service(&self, key: &str) -> Option<Screened> {
        // The ranges cover Services that this proxy does not see, as that of DNS; the index covers further ranges.
        let is_cluster_ip = |address: &IpAddr| {
            self.config.service_cidrs.iter().any(|range| range.contains(address))
                || !self.services.by_index(BY_CLUSTER_IP, &address.to_string()).is_empty()
        };
        Some(screen(self.services.get(key)?, &self.slices(key), is_cluster_ip))
    }

    /// Takes over the node's object. Returns whether anything changed by which Services are planned.
    fn moved(&mut self, known: Option<&Node>) -> bool {
        let mut here = Node::named(&self.config.node_name, self.config.node_addresses.clone());
        if let Some(known) = known {
            here.zone = known.zone.clone();
            if !known.addresses.is_empty() {
                here.addresses = known.addresses.clone();
            }
        }
        let changed = here != self.here;
        self.here = here;
        changed
    }

    /// Whether the node or the cluster's Services have addresses of this family.
    fn has(&self, family: Family) -> bool {
        let services = self.config.service_cidrs.iter().map(ipnet::IpNet::addr);
        services.chain(self.here.addresses.iter().copied()).any(|address| family.has(&address))
    }
}

impl Plan for View {
    fn owners(&self) -> Vec<String> {
        let mut owners = self.services.keys();
        owners.push(FRAME.to_owned());
        owners
    }

    fn part(&self, owner: &str, family: Family) -> Part {
        if owner == FRAME {
            return frame::rules(family, &self.config, &self.here);
        }
        let Some(Screened { service, .. }) = self.service(owner) else { return Part::default() };
        service::part(&service, &self.slices(owner), family, &self.config, &self.here)
    }
}

/// The changes since the tables were written.
#[derive(Default)]
struct Pending {
    /// By keys of Services.
    changed: Changed,
    /// When the changes of endpoints began, in milliseconds since 1970.
    triggered_unix_ms: Vec<i64>,
}

impl Pending {
    fn service(&mut self, event: StoreEvent<Service>, all: &Store<Service>) {
        let versions = match event {
            StoreEvent::Added(service) | StoreEvent::Deleted(service) => vec![service],
            StoreEvent::Updated { old, new } => vec![old, new],
            StoreEvent::Resync => {
                self.changed.everything = true;
                Vec::new()
            }
        };
        for service in versions {
            self.changed.owners.insert(service.key());
            // Others may lose or gain its cluster IP as an external address.
            let rivals = service.cluster_ips.iter().flat_map(|ip| all.by_index(BY_EXTERNAL_IP, &ip.to_string()));
            self.changed.owners.extend(rivals.map(|rival| rival.key()));
        }
    }

    fn slice(&mut self, event: StoreEvent<Slice>) {
        match event {
            StoreEvent::Added(slice) => self.endpoints(&slice),
            StoreEvent::Updated { old, new } => {
                // It may have gone from one Service to another.
                self.changed.owners.insert(old.service_key());
                self.endpoints(&new);
            }
            StoreEvent::Deleted(slice) => drop(self.changed.owners.insert(slice.service_key())),
            StoreEvent::Resync => self.changed.everything = true,
        }
    }

    fn endpoints(&mut self, slice: &Slice) {
        self.changed.owners.insert(slice.service_key());
        self.triggered_unix_ms.extend(slice.triggered_unix_ms);
    }
}

struct Proxy {
    env: Env,
    view: View,
    tables: Tables,
    vitals: Arc<Vitals>,
    checks: Checks,
    announced: watch::Sender<Announced>,
    warnings: Warnings,
}

impl Proxy {
    async fn follow(&mut self, nodes: &Store<Node>) {
        let (mut services, mut slices) = (self.view.services.subscribe(), self.view.slices.subscribe());
        let mut node = nodes.subscribe();
        let mut pending = Pending::default();
        loop {
            let has_changes = !pending.changed.is_empty();
            if has_changes || self.tables.is_behind() {
                self.vitals.waiting(self.env.now());
            }
            // Events that have come already are taken first, so that their changes go out together.
            tokio::select! {
                biased;
                event = services.next() => {
                    self.vitals.service_changed();
                    pending.service(event, &self.view.services);
                }
                event = slices.next() => {
                    self.vitals.endpoints_changed();
                    pending.slice(event);
                }
                _ = node.next() => {
                    let known = nodes.get(&self.view.config.node_name);
                    self.vitals.set_leaving(known.as_ref().is_some_and(|node| node.is_leaving));
                    pending.changed.everything |= self.view.moved(known.as_deref());
                    Family::ALL.into_iter().filter(|family| self.view.has(*family)).for_each(|f| self.tables.serve(f));
                }
                turn = self.tables.turn(has_changes) => match turn {
                    Turn::Write => self.write(std::mem::take(&mut pending)).await,
                    Turn::Tidy => self.tables.tidy().await.into_iter().for_each(|family| self.vitals.not_tidied(family)),
                    Turn::Look => self.tables.check_presence().await,
                },
            }
        }
    }

    async fn write(&mut self, pending: Pending) {
        let written = self.tables.write(&self.view, &pending.changed).await;
        written.iter().for_each(|written| self.vitals.wrote(written));
        if written.iter().all(|written| written.is_written) {
            self.vitals.up_to_date(&pending.triggered_unix_ms);
        }
        let services = match pending.changed.everything {
            true => self.view.services.keys().into_iter().collect(),
            false => pending.changed.owners,
        };
        self.warn(&services, pending.changed.everything);
        self.check(&services).await;
        self.announce();
        self.forget_flows(&services).await;
    }

    /// Tells the owners of Services what is not served. `is_all`: there are no other Services.
    fn warn(&mut self, services: &BTreeSet<String>, is_all: bool) {
        let warnings = services.iter().map(|key| (key, self.view.service(key).and_then(|screened| screened.warning)));
        match is_all {
            true => self.warnings.replace(&warnings.filter_map(|(key, is)| Some((key.clone(), is?))).collect()),
            false => warnings.for_each(|(key, warning)| self.warnings.set(key, warning)),
        }
    }

    /// Takes the addresses that this node is to announce. Their rules are there by now.
    fn announce(&self) {
        let here = &self.view.here;
        let services = self.view.services.by_index(BY_ANNOUNCER, here.name());
        let services = services.iter().filter_map(|service| self.view.service(&service.key()));
        let addresses = services.flat_map(|screened| screened.service.balancer_ips.clone()).collect();
        let wanted = Announced { addresses, node: here.addresses.clone() };
        self.announced.send_if_modified(|now| {
            let is_news = *now != wanted;
            *now = wanted;
            is_news
        });
    }

    /// Tells load balancers how many endpoints are here.
    async fn check(&mut self, services: &BTreeSet<String>) {
        for key in services {
            let port = self.view.services.get(key).and_then(|service| service.health_check_port);
            let endpoints = port.map(|_| ready_here(&self.view.slices(key), &self.view.here));
            self.checks.put(key, port, endpoints.unwrap_or_default()).await;
        }
    }

    /// Lets UDP clients go on whose endpoint is gone.
    async fn forget_flows(&self, services: &BTreeSet<String>) {
        for family in self.tables.families() {
            let mut flows = Flows::default();
            for key in services {
                if let Some(Screened { service, .. }) = self.view.service(key) {
                    flows.add(&service, &self.view.slices(key), family, &self.view.here);
                }
            }
            if flows.is_empty() {
                continue;
            }
            let forget = move || conntrack::forget_udp(family, |to, endpoint| flows.is_stale(to, endpoint));
            match self.env.offload(forget).await {
                Ok(count) => self.vitals.forgot_flows(family, count),
                Err(error) => tracing::warn!(%error, "UDP clients may send to endpoints that are gone"),
            }
        }
    }
}
