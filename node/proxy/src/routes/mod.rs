//! Joins the pods of all nodes, and lets masters reach them: by direct routes between machines that share a link, by
//! VXLAN between the others, or by WireGuard between all. Packets that pods send out of the cluster get their node's
//! address. A CNI plugin that joins the nodes makes this unnecessary.
//!
//! ```text
//! API -> follow -> machines -+-> plan -> changes, rules -> kernel
//! kernel -> underlay --------+
//! ```
//!
//! Invariants: a pod sees the same source addresses on all three ways; machines that all share a link get nothing but
//! routes and the masquerading table; with encryption, no packet for a pod of another node leaves unencrypted.

mod changes;
mod follow;
mod ip;
mod kernel;
mod keys;
mod machines;
mod plan;
#[cfg(test)]
mod properties;
mod rules;
mod underlay;
mod wireguard;

use std::{io, net::IpAddr, time::Duration};

use ipnet::IpNet;
use keelstone_client::{Client, ObjectRef};
use keelstone_env::Env;

use self::{
    follow::{Follower, View},
    keys::Key,
    machines::Machines,
    plan::Plan,
};
use crate::{
    Family,
    constants::{CHECK_INTERVAL_MS, PODS_TABLE, ROUTES_RETRY_MS},
    nft::{Nft, PacketFilter},
    warnings::{Warning, Warnings, node_reference},
};

/// The routing protocol by which our routes are told from others. It is also our devices' group and our rule's
/// priority.
pub const MARK: &str = "75";

/// The device of an encrypted pod network.
pub const WIREGUARD_DEVICE: &str = "keelstone-wg";

/// One machine's part in the pod network.
#[derive(Clone)]
pub struct RoutesConfig {
    role: Role,
    own: Vec<IpAddr>,
    cluster: Vec<IpNet>,
    is_encrypted: bool,
    has_direct_routes: bool,
}

#[derive(Clone)]
enum Role {
    Master,
    Node {
        name: String,
        client: Box<Client>,
    },
    /// A node that writes nothing to the API.
    Unnamed,
}

impl RoutesConfig {
    /// A node with the addresses `own`, whose `client` may patch its Node. `cluster` has the addresses of all pods: no
    /// other range gets a route, unless it is empty.
    pub fn node(name: &str, client: Client, own: Vec<IpAddr>, cluster: Vec<IpNet>) -> Self {
        Self::new(Role::Node { name: name.into(), client: Box::new(client) }, own, cluster)
    }

    /// A master. The first of its addresses is the one that it advertises.
    pub fn master(own: Vec<IpAddr>, cluster: Vec<IpNet>) -> Self {
        Self::new(Role::Master, own, cluster)
    }

    fn new(role: Role, own: Vec<IpAddr>, cluster: Vec<IpNet>) -> Self {
        Self { role, own, cluster, is_encrypted: false, has_direct_routes: true }
    }

    /// Whether machines on a shared link use VXLAN too, because that link drops the source addresses of pods.
    #[must_use]
    pub fn always_vxlan(self, is_always: bool) -> Self {
        Self { has_direct_routes: !is_always, ..self }
    }

    /// Whether all traffic to the pods of other machines goes through WireGuard.
    #[must_use]
    pub fn encrypted(self, is_encrypted: bool) -> Self {
        Self { is_encrypted, ..self }
    }
}

/// [`run_with`] without encryption, for the machine with the addresses `own`.
pub async fn run(client: Client, own: Vec<IpAddr>, cluster: Vec<IpNet>) {
    run_with(client, RoutesConfig::new(Role::Unnamed, own, cluster)).await;
}

/// Keeps the machine's routes and tunnels until it is dropped. They stay when it ends.
pub async fn run_with(client: Client, config: RoutesConfig) {
    if let Err(error) = ip::turn_on("ip_forward") {
        tracing::warn!(%error, "pods of this node may not be reached from other nodes");
    }
    if config.cluster.is_empty() {
        tracing::warn!("any range that a Node names gets a route: give --cluster-cidr to allow only the pods' range");
    }
    if config.is_encrypted
        && let Err(error) = kernel::close(&config.cluster).await
    {
        tracing::error!(%error, "failed to remove the unencrypted routes to pods");
    }
    let mut follower = Follower::start(&client, &config).await;
    let mut keeper = Keeper::new(client, config);
    loop {
        let kept = follower.view(&keeper.config);
        let pause_ms = if keeper.keep(&kept).await { CHECK_INTERVAL_MS } else { ROUTES_RETRY_MS };
        let differs = async {
            while follower.view(&keeper.config) == kept {
                follower.changed().await;
            }
        };
        // Also without a change in the API: an interface that is set up anew loses its routes.
        let _ = tokio::time::timeout(Duration::from_millis(pause_ms), differs).await;
    }
}

struct Keeper {
    client: Client,
    config: RoutesConfig,
    /// The events about a node.
    warnings: Option<(ObjectRef, Warnings)>,
    /// What was logged last: the refused Nodes, the Nodes that are cut off, and the failures.
    told: [String; 3],
}

impl Keeper {
    fn new(client: Client, config: RoutesConfig) -> Self {
        let warnings = match &config.role {
            Role::Node { name, .. } => Some((node_reference(name), Warnings::new(&client, "keelstone-routes", name))),
            _ => None,
        };
        Self { client, config, warnings, told: Default::default() }
    }

    /// Brings the kernel to what the API says. False if some of it has failed.
    async fn keep(&mut self, view: &View) -> bool {
        let nodes = view.machines.refused.join(", ");
        if is_news(&mut self.told[0], &nodes) {
            tracing::warn!(
                nodes,
                "no route to ranges that are outside --cluster-cidr or overlap those of an older Node"
            );
        }
        let failed = match self.is_agents_job(&view.machines).await {
            true => self.publish(view.published, None).await.err().into_iter().collect(),
            false => self.apply(view).await.unwrap_or_else(|error| vec![error]),
        };
        let error = failed.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        let message = format!("pods of some nodes cannot be reached: {error}");
        if let Some((object, warnings)) = &mut self.warnings {
            let warning = Warning { object: object.clone(), reason: "PodNetworkFailed", message };
            warnings.set(&object.name, (!failed.is_empty()).then_some(warning));
        } else if is_news(&mut self.told[2], &error) {
            tracing::warn!("{message}");
        }
        failed.is_empty()
    }

    /// Whether this is a master on whose machine an agent keeps the pod network. Two would undo each other's work. A
    /// Node with the master's address is no proof, because a Node chooses its address.
    async fn is_agents_job(&self, machines: &Machines) -> bool {
        let family = machines.own.first().map(|range| Family::of(&range.addr()));
        match (&self.config.role, family) {
            (Role::Master, Some(family)) => kernel::has_table(family, PODS_TABLE).await,
            _ => false,
        }
    }

    /// Returns the steps that have failed; all else is done.
    async fn apply(&mut self, view: &View) -> io::Result<Vec<io::Error>> {
        let (env, machines) = (self.client.env().clone(), &view.machines);
        let own = self.config.own.clone();
        let peers: Vec<IpAddr> = machines.peers.iter().flat_map(|peer| peer.addresses.clone()).collect();
        let mut underlay = env.offload(move || underlay::observe(&own, &peers)).await?;
        underlay.paths.values_mut().for_each(|path| path.is_on_link &= self.config.has_direct_routes);
        let plan = match self.config.is_encrypted {
            true => Plan::encrypted(machines, &underlay, &self.config.cluster),
            false => Plan::plain(machines, &underlay),
        };
        let nodes = plan.cut_off.iter().cloned().collect::<Vec<_>>().join(", ");
        if is_news(&mut self.told[1], &nodes) {
            let why = match underlay.sources.is_empty() {
                true => "no interface of this machine has the address that it advertises",
                false => "they have published no WireGuard key; do they run with pod-network-encryption?",
            };
            tracing::warn!(nodes, "no tunnel to the pods of some nodes: {why}");
        }
        let kernel::Outcome { mut failed, key, is_key_old } = kernel::keep(&env, plan, machines).await;
        if !matches!(self.config.role, Role::Master) {
            for rules in Family::ALL.map(|family| rules::masquerade(family, &machines.own, &self.config.cluster)) {
                let Some(rules) = rules else { continue };
                failed.extend(Nft.run(rules).await.err());
            }
        }
        let published = match key {
            Some(key) if is_key_old => self.rotate(&env, key).await,
            // After a failure the device may still have the published key.
            None if !failed.is_empty() => Ok(()),
            _ => self.publish(view.published, key).await,
        };
        failed.extend(published.err());
        Ok(failed)
    }

    /// Peers lose this machine until they know its new key, so the old one stays unless the API takes writes.
    async fn rotate(&self, env: &Env, old: Key) -> io::Result<()> {
        self.publish(None, Some(old)).await?;
        let new = keys::renew(env).await?;
        tracing::info!("rotated the WireGuard key");
        self.publish(Some(old), new).await
    }

    async fn publish(&self, published: Option<Key>, key: Option<Key>) -> io::Result<()> {
        let written = match (&self.config.role, self.config.own.first()) {
            _ if published == key => Ok(()),
            (Role::Node { name, client }, _) => keys::publish_node(client, name, key).await,
            (Role::Master, Some(address)) => keys::publish_master(&self.client, *address, key).await,
            _ => Ok(()),
        };
        written.map_err(|error| io::Error::other(format!("failed to publish the WireGuard key: {error}")))
    }
}

/// Notes a text, and says whether it is worth a line in the log.
fn is_news(told: &mut String, text: &str) -> bool {
    std::mem::replace(told, text.to_owned()) != text && !text.is_empty()
}

/// The names of the tunnel devices that are there.
///
/// # Errors
/// If `ip` cannot list them.
pub async fn tunnels() -> io::Result<Vec<&'static str>> {
    Ok(kernel::devices().await?.keys().map(|device| device.name()).collect())
}

/// Takes away what [`run_with`] has left.
///
/// # Errors
/// If `ip` or `nft` cannot do it.
pub async fn clean_up() -> io::Result<()> {
    let outcome = kernel::keep(&Env::os(), Plan::default(), &Machines::default()).await;
    outcome.failed.into_iter().try_for_each(Err)?;
    for family in Family::ALL {
        if kernel::has_table(family, PODS_TABLE).await {
            Nft.run(rules::removal(family, PODS_TABLE)).await?;
        }
    }
    Ok(())
}
