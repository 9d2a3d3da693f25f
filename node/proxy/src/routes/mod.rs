//! Joins the pods of all nodes by plain routes, for machines of one network: a packet for a pod goes to the pod's node.
//! Packets that pods send out of the cluster get their node's address.
//!
//! `plan` says what the kernel should have, and which changes lead there. A CNI plug-in that joins the nodes makes this
//! unnecessary.

mod ip;
mod plan;

use std::{net::IpAddr, time::Duration};

use ipnet::IpNet;
use keelstone_client::{Client, Informer, InformerOptions};

pub use self::plan::MARK;
use self::plan::{Neighbour, Routes};
use crate::{
    constants::CHECK_INTERVAL_MS,
    nft::{Nft, PacketFilter},
    Family,
};

/// Keeps the routes of the machine with the addresses `own` until it is dropped. They stay when it ends. `cluster` has the
/// addresses of all pods: no other range gets a route, unless it is empty.
pub async fn run(client: Client, own: Vec<IpAddr>, cluster: Vec<IpNet>) {
    ip::forward();
    if cluster.is_empty() {
        tracing::warn!("any range that a Node names gets a route: give --cluster-cidr to allow only the pods' range");
    }
    let nodes = Informer::spawn(client.resource::<Neighbour>(), InformerOptions::default());
    // Half a list would cut off the pods of the others.
    nodes.wait_synced().await;
    let mut events = nodes.store().subscribe();
    let (mut kept, mut told, mut refused) = (None, String::new(), Vec::new());
    loop {
        let desired = plan::desired(&nodes.store().list(), &own, &cluster);
        if !desired.refused.is_empty() && desired.refused != refused {
            let nodes = desired.refused.join(", ");
            tracing::warn!(
                nodes,
                "no route to ranges that are outside --cluster-cidr or overlap those of an older Node"
            );
        }
        refused.clone_from(&desired.refused);
        if kept.as_ref() != Some(&desired) {
            let failed = keep(&desired, &cluster).await.err().unwrap_or_default();
            if !failed.is_empty() && failed != told {
                tracing::warn!(error = %failed, "pods of some nodes cannot be reached; are all nodes in one network?");
            }
            told = failed;
            kept = Some(desired);
        }
        tokio::select! {
            _ = events.next() => {}
            // An interface that is set up anew loses its routes.
            () = tokio::time::sleep(Duration::from_millis(CHECK_INTERVAL_MS)) => kept = None,
        }
    }
}

/// Brings the kernel to the wanted state. Returns the failures; all else is done.
async fn keep(desired: &DesiredRoutes, cluster: &[IpNet]) -> Result<(), String> {
    let mut failed = Vec::new();
    for family in Family::ALL {
        match ip::list(family).await {
            Ok(listed) => {
                let changes = plan::changes(&plan::found(&listed), &desired.of(family));
                if !changes.is_empty() {
                    failed.extend(ip::batch(changes).await.err());
                }
            }
            Err(error) => failed.push(error),
        }
        if let Some(rules) = plan::masquerade(family, &desired.own, cluster) {
            failed.extend(Nft.run(rules).await.err());
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(failed.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")),
    }
}

/// Takes away what [`run`] has left.
///
/// # Errors
/// If `ip` or `nft` cannot do it.
pub async fn clean_up() -> std::io::Result<()> {
    for family in Family::ALL {
        let changes = plan::changes(&plan::found(&ip::list(family).await?), &Routes::new());
        if !changes.is_empty() {
            ip::batch(changes).await?;
        }
        let table = plan::table(family);
        Nft.run(format!("add table {table}\ndelete table {table}\n")).await?;
    }
    Ok(())
}

/// The routes and ranges that a node needs so that its pods and the pods of other nodes reach each other.
#[derive(Clone, Debug, Default, PartialEq)]
struct DesiredRoutes {
    routes: Routes,
    /// The ranges of the node's own pods.
    own: Vec<IpNet>,
    /// The Nodes, each with its range, that get no route.
    refused: Vec<String>,
}

impl DesiredRoutes {
    fn of(&self, family: Family) -> Routes {
        self.routes.iter().filter(|(_, via)| family.has(via)).map(|(range, via)| (*range, *via)).collect()
    }
}

/// Whether two ranges have an address in common.
fn meet(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

/// The address by which a node is reached from pods of this range.
fn via(addresses: &[IpAddr], range: &IpNet) -> Option<IpAddr> {
    addresses.iter().copied().find(|address| address.is_ipv4() == range.addr().is_ipv4())
}
